//! Logs which pushes may have been written to a connection when its edge cannot report that in time.
//! Otherwise a later recall, expiry or logout could wrongly say that the terminal did not get them.
//!
//! Normally the edge's receipts are committed before the leader learns that a connection has ended. Below
//! level 9, the log has no such records, and this module proposes none.

use cluster_proto::{
    Feature, NodeId, Outcome, PushId, TerminalNo, TerminalSet, limits::PROPOSAL_BATCH_LEN_MAX, link::Receipt,
};
use fabric_core::link::{Binding, InFlightDeliveries};
use raft_store::CommandBody;
use tables::{ENTRY_WEIGHT_MAX, weight_of_set};

use super::{
    context::Context,
    edges::Edge,
    losses::{BLOCKS_PER_COMMAND, split},
    outages,
    roster::Roster,
    shares::Shares,
};

const RECEIPTS_PER_COMMAND: usize = 256;
/// The most blocks in one receipt. A full receipt takes about 64 KiB and half the weight of an entry.
const BLOCKS_PER_RECEIPT: u32 = 8;
/// Up to this total weight, the pushes in flight to a lost edge's terminals are logged one by one. The rest are logged
/// together, as a set of terminals and the last push that any of them was handed. Pushes of shares do not count.
const EXACT_WEIGHT_MAX: u64 = 16 * ENTRY_WEIGHT_MAX;

pub(super) struct Unreported<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) roster: &'a mut Roster,
    pub(super) handed: &'a InFlightDeliveries,
    pub(super) shares: &'a Shares,
}

impl Unreported<'_> {
    /// Logs the pushes that an edge may have written, before the end of its incarnation is logged. If the cluster has
    /// fallbacks, also logs that the edge's terminals need time to reconnect.
    pub(super) fn of_lost_edge(&mut self, node: NodeId) {
        self.of_unreachable_edge(node);
        let bound = self.roster.by_edge().get(&node).map(|edge| edge.bound.clone()).unwrap_or_default();
        let sent_away = std::mem::take(&mut self.roster.sent_away);
        outages::record_lost(self.cx, &mut self.roster.edges, bound | &sent_away);
        if self.roster.edges.get(node).is_some_and(|edge| !edge.has_reported) {
            let unreported = self.roster.take_unreported();
            outages::record_lost(self.cx, &mut self.roster.edges, unreported.clone());
            let is_lost = |share: &TerminalNo| {
                self.cx.tables.share_members(*share).iter().any(|(member, _)| unreported.contains(*member))
            };
            let shares: TerminalSet = self.cx.tables.share_numbers().iter().filter(is_lost).collect();
            self.record_lost(unreported | &shares, self.cx.term.inherited);
        }
    }

    /// Logs the pushes that may have been written to a terminal's previous connection, if a new one replaces it before
    /// its edge has confirmed the end.
    pub(super) fn of_replaced(&mut self, no: TerminalNo, old: Option<Binding>, is_unconfirmed: bool) {
        match old {
            Some(old) if !self.roster.edges.get(old.edge).is_some_and(Edge::is_live) => {
                self.of_unreachable_edge(old.edge);
            }
            Some(old) if is_unconfirmed => {
                self.roster.set_live(no, old.epoch, false);
                self.of_ended(&TerminalSet::one(no));
            }
            _ => {}
        }
        if self.roster.connected.take_one_unreported(no, old.is_some())
            && !self.roster.edges.all_have_reported()
        {
            let shares = self.cx.tables.memberships(no).into_iter().map(|(share, _)| share);
            self.record_lost(shares.chain([no]).collect(), self.cx.term.inherited);
        }
    }

    /// Logs all pushes in flight to these terminals as possibly written. Their connections have ended or are being
    /// closed, and a withdrawal may overtake their edge's uncommitted receipts.
    pub(super) fn of_ended(&mut self, ended: &TerminalSet) {
        let pushes = self.in_flight_to(ended).chain(self.shares.held_by_any(ended)).collect();
        self.record_possibly_written(pushes);
    }

    /// Records that each of these pushes may have been written to its terminals or shares.
    pub(super) fn record_possibly_written(&mut self, pushes: Vec<(PushId, TerminalSet)>) {
        if !self.is_logged_at_this_level() {
            return;
        }
        for items in receipts_by_command(pushes.into_iter().map(unacknowledged)) {
            let body = CommandBody::RecordReceipts { items, steps: Vec::new() };
            self.roster.edges.losses.propose(&mut self.cx.out, body);
        }
    }

    /// Logs the pushes in flight at an edge as possibly written, because the edge is not live and may never report.
    fn of_unreachable_edge(&mut self, node: NodeId) {
        if !self.is_logged_at_this_level() || !self.roster.note_loss_logged(node) {
            return;
        }
        let Some(edge) = self.roster.by_edge().get(&node) else { return };
        let (mut terminals, mut upto) = (TerminalSet::new(), PushId::default());
        let (mut exact, mut weight) = (Vec::new(), 0);
        for (push, holders) in self.in_flight_to(&edge.bound) {
            weight += weight_of_set(&holders);
            if weight <= EXACT_WEIGHT_MAX {
                exact.push((push, holders));
            } else {
                terminals |= &holders;
                upto = push;
            }
        }
        exact.extend(self.shares.held_by_any(&edge.bound));
        self.record_lost(terminals, upto);
        self.record_possibly_written(exact);
    }

    fn record_lost(&mut self, terminals: TerminalSet, upto: PushId) {
        if !self.is_logged_at_this_level() {
            return;
        }
        for terminals in split(terminals, BLOCKS_PER_COMMAND) {
            let body = CommandBody::ConnectionsLost { terminals, upto };
            self.roster.edges.losses.propose(&mut self.cx.out, body);
        }
    }

    fn in_flight_to(&self, terminals: &TerminalSet) -> impl Iterator<Item = (PushId, TerminalSet)> {
        let is_wanted = self.is_logged_at_this_level() && !terminals.is_empty();
        let all = self.handed.iter().take_while(move |_| is_wanted);
        all.map(move |(push, holders)| (push, holders & terminals)).filter(|(_, holders)| !holders.is_empty())
    }

    fn is_logged_at_this_level(&self) -> bool {
        self.cx.tables.has(Feature::ExactOutcomes)
    }
}

fn unacknowledged((push, terminals): (PushId, TerminalSet)) -> Receipt {
    Receipt { push, outcome: Outcome::Unacknowledged, terminals }
}

/// Divides receipts among commands that each fit a log entry.
pub(super) fn receipts_by_command(receipts: impl IntoIterator<Item = Receipt>) -> Vec<Vec<Receipt>> {
    let (mut commands, mut items) = (Vec::new(), Vec::new());
    let (mut bytes, mut weight) = (0, 0);
    for Receipt { push, outcome, terminals } in receipts {
        for terminals in split(terminals, BLOCKS_PER_RECEIPT) {
            let (own_bytes, own_weight) = (terminals.serialized_size(), weight_of_set(&terminals));
            if items.len() == RECEIPTS_PER_COMMAND
                || bytes + own_bytes > PROPOSAL_BATCH_LEN_MAX
                || weight + own_weight > ENTRY_WEIGHT_MAX
            {
                commands.push(std::mem::take(&mut items));
                (bytes, weight) = (0, 0);
            }
            bytes += own_bytes;
            weight += own_weight;
            items.push(Receipt { push, outcome, terminals });
        }
    }
    if !items.is_empty() {
        commands.push(items);
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_receipts_for_large_sets_are_divided_among_commands_that_fit_an_entry() {
        for (step, end) in [(2, 2_400_000), (16, 4_000_000)] {
            let all: TerminalSet = (0..end).step_by(step).map(TerminalNo).collect();
            let mut recorded = [TerminalSet::new(), TerminalSet::new()];
            for items in receipts_by_command([0, 1].map(|id| unacknowledged((PushId(id), all.clone())))) {
                let bytes: usize = items.iter().map(|item| item.terminals.serialized_size()).sum();
                assert!(bytes <= PROPOSAL_BATCH_LEN_MAX);
                for item in &items {
                    recorded[usize::from(item.push == PushId(1))] |= &item.terminals;
                }
                let body = CommandBody::RecordReceipts { items, steps: Vec::new() };
                assert!(tables::weight(&body) <= ENTRY_WEIGHT_MAX);
            }
            assert_eq!(recorded, [all.clone(), all]);
        }
    }
}
