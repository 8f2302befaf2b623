//! Lists the pushes in flight to terminals whose users are about to change, for the command that changes them. From
//! level 9, a deletion and the registration of a connected client get such a list too.
//!
//! Apply uses the list to tell the pushes that count as sent from those that it drops. To keep the list complete until
//! the command is applied, these terminals cannot pull any push in the range of ids that it covers. Newer pushes count
//! as sent for a connected terminal, so that dispatch never has to wait.

use std::collections::BTreeMap;

use cluster_proto::{PushId, TerminalNo, TerminalSet, sign_in::HandedPushes};
use fabric_core::link::InFlightDeliveries;
use raft_store::{Command, CommandBody};
use tokio::sync::oneshot;

use super::{context::Context, output::Waiting, roster::Roster};

/// The most pushes in flight that are searched for one list. Later ones count as sent for connected terminals.
const SEARCHED_MAX: usize = 64 * 1024;
/// The size in bytes at which a list ends. Later pushes count as sent for connected terminals.
const LIST_SIZE_MAX: usize = 64 * 1024;
/// Once pushes are withheld from this many terminals, further changes get no list. All released pushes then count as
/// sent for their connected terminals.
const TERMINALS_MAX: usize = 256 * 1024;

#[derive(Debug, Default)]
pub(super) struct UserChanges {
    /// The terminals of each change, with a channel that is closed once its command is queued for the log, or
    /// abandoned.
    proposing: Vec<(TerminalSet, oneshot::Sender<()>)>,
    /// For each terminal, the number of its changes in progress, and the last push that they withhold.
    terminals: BTreeMap<TerminalNo, (u32, PushId)>,
}

impl UserChanges {
    pub(super) fn withholds(&self, id: PushId, no: TerminalNo) -> bool {
        self.terminals.get(&no).is_some_and(|(_, upto)| id <= *upto)
    }

    pub(super) fn begin(
        &mut self,
        cx: &Context,
        roster: &Roster,
        handed: &InFlightDeliveries,
        dispatched: PushId,
        terminals: TerminalSet,
        proposing: oneshot::Sender<()>,
    ) -> HandedPushes {
        if !roster.edges.are_writes_known() || self.terminals.len() >= TERMINALS_MAX {
            return HandedPushes::unknown(terminals);
        }
        // While delivery is paused no terminal is live, so pushes that are not dispatched yet could only be
        // pulled. The list can cover them too.
        let mut upto = if cx.is_delivery_paused { cx.tables.applied().last_push } else { dispatched };
        let after = cx.term.inherited.min(cx.tables.last_without_record());
        let (mut pushes, mut size) = (Vec::new(), 0);
        for (searched, (id, holders)) in handed.iter().enumerate() {
            if searched == SEARCHED_MAX || size >= LIST_SIZE_MAX {
                upto = upto.min(PushId(id.0.saturating_sub(1)));
                break;
            }
            let holders = holders & &terminals;
            if id > after && !holders.is_empty() {
                size += size_of::<PushId>() + holders.serialized_size();
                pushes.push((id, holders));
            }
        }
        for no in terminals.iter() {
            let (changes, last) = self.terminals.entry(no).or_default();
            *changes += 1;
            *last = upto.max(*last);
        }
        self.proposing.push((terminals.clone(), proposing));
        HandedPushes { terminals, after, upto, pushes }
    }

    /// Proposes an empty command behind the changes that have been queued for the log. Once it is applied, their
    /// outcome is final, even if their callers have left or timed out.
    pub(super) fn tick(&mut self, cx: &mut Context) {
        let queued = self.proposing.extract_if(.., |(_, proposing)| proposing.is_closed());
        let changes: Vec<_> = queued.map(|(terminals, _)| terminals).collect();
        if !changes.is_empty() {
            cx.out.propose_until_applied(Command::own(CommandBody::Nothing), Waiting::UsersChanged(changes));
        }
    }

    /// Ends these changes, and returns the terminals that have no other in progress, so that their pulls may continue.
    pub(super) fn end(&mut self, changes: &[TerminalSet]) -> TerminalSet {
        let mut released = TerminalSet::new();
        for no in changes.iter().flat_map(TerminalSet::iter) {
            if let Some((left @ 2.., _)) = self.terminals.get_mut(&no) {
                *left -= 1;
            } else {
                self.terminals.remove(&no);
                released.insert(no);
            }
        }
        released
    }
}
