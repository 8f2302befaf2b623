//! Finds the pushes that a resuming edge still holds despite a logout, and withdraws them again.
//!
//! A `Withdraw` can be lost with its link. Periodic tasks repeat it only for pending pushes, but a logout
//! settles a push in flight as sent at once. This module also covers pushes that the terminal has
//! acknowledged through its inbox, or has opted out of.

use std::collections::BTreeMap;

use cluster_proto::{
    Feature, NodeId, PushId, State, TerminalNo, TerminalSet,
    link::{Deliver, LeaderControl},
};
use fabric_core::link::chunks_of_sets;
use tables::Tables;

use super::{declined::Declined, edges::Edges, event::LinkId, output::Output, roster::Roster};

/// Reading a push's status costs one extra item of a step's budget per this many terminals in its audience.
const AUDIENCE_PER_ITEM: u64 = 16 * 1024;
/// An edge below level 8 needs one frame per withdrawn push. It is sent frames for at most this many pushes, the newest
/// ones, so that its queue does not overflow.
const SINGLE_FRAMES_MAX: usize = 1_024;

#[derive(Debug, Default)]
pub(super) struct MissedLogouts {
    /// The reported push that is being checked, and its terminals that are left to check.
    sent: Option<(PushId, std::vec::IntoIter<TerminalNo>)>,
    found: BTreeMap<PushId, TerminalSet>,
}

impl MissedLogouts {
    /// Checks about `items` of the reported pushes and their terminals, and removes those pushes from `in_flight`.
    /// Returns whether the check is complete.
    pub(super) fn step(
        &mut self,
        tables: &Tables,
        (roster, edge): (&Roster, NodeId),
        declined: &mut Declined,
        in_flight: &mut BTreeMap<PushId, TerminalSet>,
        mut items: usize,
    ) -> bool {
        let has_inboxes = !tables.waking_apps().is_empty();
        while items > 0 {
            items -= 1;
            if let Some((push, no)) = self.sent.as_mut().and_then(|(push, nos)| Some((*push, nos.next()?))) {
                // Skip the shares and the ended connections that the edge has also reported.
                if roster.is_bound_at(no, edge) && !must_be_completed(tables, push, no) {
                    self.found.entry(push).or_default().insert(no);
                }
            } else if let Some((push, reported)) = in_flight.pop_last() {
                if let Some(declining) = declined.check_reported(tables, (roster, edge), push, &reported) {
                    self.found.insert(push, declining);
                }
                let reported_in = |state| &tables.targets(push, state).unwrap_or_default() & &reported;
                let mut sent = reported_in(State::Sent);
                if has_inboxes {
                    sent |= &reported_in(State::Delivered);
                }
                self.sent = Some((push, Vec::from_iter(sent.iter()).into_iter()));
                let audience = tables.counts(push).map_or(0, |counts| counts.audience);
                items = items.saturating_sub((audience / AUDIENCE_PER_ITEM) as usize);
            } else {
                return true;
            }
        }
        false
    }

    pub(super) fn withdraw(self, out: &mut Output, edges: &Edges, link: LinkId) {
        if edges.on(link).is_some_and(|(_, edge)| edge.supports(Feature::OrderedRevocations)) {
            for part in chunks_of_sets(self.found) {
                out.control(link, LeaderControl::Withdrawn(part));
            }
        } else {
            for (push, targets) in self.found.into_iter().rev().take(SINGLE_FRAMES_MAX) {
                out.deliver(link, Deliver::Withdraw { push, targets });
            }
        }
    }
}

/// Returns whether the terminal's session has begun a QoS 2 delivery of `push`. Such a delivery also counts as sent
/// when it expires, but must continue ([MQTT-4.3.3-7]).
fn must_be_completed(tables: &Tables, push: PushId, no: TerminalNo) -> bool {
    tables.outbound(no).iter().any(|it| (it.push, it.target) == (push, no) && it.stage.is_begun())
}
