//! Finds the pushes that a resuming edge still holds despite a logout, and withdraws them again.
//!
//! A logout counts a push in flight as sent at once, so no periodic task repeats a Withdraw that was lost with a link.
//! The same holds for a push that the terminal has reported to its inbox as delivered.

use std::collections::BTreeMap;

use cluster_proto::{
    Level, NodeId, PushId, State, TerminalNo, TerminalSet,
    link::{Deliver, LeaderControl, OutboundStage},
};
use fabric_core::link::chunks_of_sets;
use tables::Tables;

use super::{edges::Edges, event::LinkId, output::Output, roster::Roster};

/// Reads of the tables between two checks for heartbeats.
const READS_PER_STEP_MAX: usize = 256;
/// An edge below level 8 needs a frame for each push, and gets only the newest, so that its queue does not overflow.
const SINGLE_FRAMES_MAX: usize = 1_024;

#[derive(Debug)]
pub(super) struct MissedLogouts {
    /// The reported pushes whose status has not been read.
    unread: Vec<PushId>,
    /// The reported deliveries that count as sent or delivered, and whose session has not been read.
    sent: Vec<(PushId, TerminalNo)>,
    found: BTreeMap<PushId, TerminalSet>,
}

impl MissedLogouts {
    pub(super) fn new(in_flight: &BTreeMap<PushId, TerminalSet>) -> Self {
        Self { unread: in_flight.keys().copied().collect(), sent: Vec::new(), found: BTreeMap::new() }
    }

    /// Checks some more of what the edge has reported, and returns whether that was all.
    pub(super) fn step(
        &mut self,
        tables: &Tables,
        roster: &Roster,
        edge: NodeId,
        in_flight: &BTreeMap<PushId, TerminalSet>,
    ) -> bool {
        let has_inboxes = !tables.waking_apps().is_empty();
        for _ in 0..READS_PER_STEP_MAX {
            if let Some((push, no)) = self.sent.pop() {
                // The reports also name shares, and connections that have ended.
                if roster.is_bound_at(no, edge) && !must_be_completed(tables, push, no) {
                    self.found.entry(push).or_default().insert(no);
                }
            } else if let Some(push) = self.unread.pop() {
                let reported_in =
                    |state| &tables.targets(push, state).unwrap_or_default() & &in_flight[&push];
                let mut sent = reported_in(State::Sent);
                if has_inboxes {
                    sent |= &reported_in(State::Delivered);
                }
                self.sent.extend(sent.iter().map(|no| (push, no)));
            } else {
                return true;
            }
        }
        false
    }

    pub(super) fn withdraw(self, out: &mut Output, edges: &Edges, link: LinkId) {
        if edges.on(link).is_some_and(|(_, edge)| edge.speaks(Level::V0_3)) {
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

/// A begun QoS 2 delivery also counts as sent when it expires, but continues ([MQTT-4.3.3-7]).
fn must_be_completed(tables: &Tables, push: PushId, no: TerminalNo) -> bool {
    tables.outbound(no).iter().any(|it| (it.push, it.target, it.stage) == (push, no, OutboundStage::Begun))
}
