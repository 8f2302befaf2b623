//! Logs which pushes may have been written to connections whose edge has not reported that, so that no later recall,
//! expiry or logout says that their terminals did not get them.
//!
//! Normally the edge's receipts are committed before the leader learns that a connection has ended.

use cluster_proto::{Level, NodeId, Outcome, PushId, TerminalNo, TerminalSet, link::Receipt};
use fabric_core::link::{Binding, Handed};
use raft_store::CommandBody;

use super::{context::Context, edges::Edge, roster::Roster, shares::Shares};

const RECEIPTS_PER_COMMAND: usize = 256;
/// The most blocks of 65,536 terminals in one command.
const BLOCKS_PER_COMMAND: u32 = 32;

/// What logging a loss reads and changes. Below level 9, nothing is logged.
pub(super) struct Unreported<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) roster: &'a mut Roster,
    pub(super) handed: &'a Handed,
    pub(super) shares: &'a Shares,
}

impl Unreported<'_> {
    /// Records the connections of an incarnation that is about to end.
    pub(super) fn of_lost_edge(&mut self, node: NodeId) {
        self.of_unreachable_edge(node);
        if self.roster.edges.get(node).is_some_and(|edge| !edge.told) {
            let unreported = self.roster.take_unreported();
            let is_lost = |share: &TerminalNo| {
                self.cx.tables.share_members(*share).iter().any(|(member, _)| unreported.contains(*member))
            };
            let shares: TerminalSet = self.cx.tables.share_numbers().iter().filter(is_lost).collect();
            self.record_lost(unreported | &shares, self.cx.term.inherited);
        }
    }

    /// Records a terminal's last connection, if a new one replaces it before its edge has confirmed the end.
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
        if self.roster.connected.take_one_unreported(no, old.is_some()) && !self.roster.edges.all_told() {
            let shares = self.cx.tables.memberships(no).into_iter().map(|(share, _)| share);
            self.record_lost(shares.chain([no]).collect(), self.cx.term.inherited);
        }
    }

    /// Records terminals whose edge has yet to get its receipts committed, which a withdrawal may overtake.
    pub(super) fn of_ended(&mut self, ended: &TerminalSet) {
        let pushes = self.in_flight_to(ended).chain(self.shares.held_by_any(ended)).collect();
        self.record_exactly(pushes);
    }

    /// Records that each of these pushes may have been written to its terminals or shares.
    pub(super) fn record_exactly(&mut self, pushes: Vec<(PushId, TerminalSet)>) {
        let receipt = |(push, terminals)| Receipt { push, outcome: Outcome::Unacknowledged, terminals };
        let mut all =
            pushes.into_iter().filter(|(_, terminals)| !terminals.is_empty()).map(receipt).peekable();
        while all.peek().is_some() && self.is_possible() {
            let items = all.by_ref().take(RECEIPTS_PER_COMMAND).collect();
            let body = CommandBody::RecordReceipts { items, steps: Vec::new() };
            self.roster.edges.losses.propose(&mut self.cx.out, body);
        }
    }

    /// Records the terminals of an edge that is not live, and may never report again.
    fn of_unreachable_edge(&mut self, node: NodeId) {
        if !self.is_possible() || !self.roster.note_loss_logged(node) {
            return;
        }
        let Some(edge) = self.roster.by_edge().get(&node) else { return };
        let (mut terminals, mut upto) = (TerminalSet::new(), PushId::default());
        for (push, holders) in self.in_flight_to(&edge.bound) {
            terminals |= &holders;
            upto = push;
        }
        let of_shares = self.shares.held_by_any(&edge.bound).collect();
        self.record_lost(terminals, upto);
        self.record_exactly(of_shares);
    }

    fn record_lost(&mut self, terminals: TerminalSet, upto: PushId) {
        let mut left = terminals.into_bitmap();
        while let Some(first) = left.min().filter(|_| self.is_possible()) {
            let last = (first | 0xffff).saturating_add((BLOCKS_PER_COMMAND - 1) << 16);
            let mut part = left.clone();
            left.remove_range(..=last);
            part -= &left;
            let body = CommandBody::ConnectionsLost { terminals: part.into(), upto };
            self.roster.edges.losses.propose(&mut self.cx.out, body);
        }
    }

    fn in_flight_to(&self, terminals: &TerminalSet) -> impl Iterator<Item = (PushId, TerminalSet)> {
        let is_wanted = self.is_possible() && !terminals.is_empty();
        let all = self.handed.iter().take_while(move |_| is_wanted);
        all.map(move |(push, holders)| (push, holders & terminals)).filter(|(_, holders)| !holders.is_empty())
    }

    fn is_possible(&self) -> bool {
        self.cx.tables.level() >= Level::V0_4
    }
}
