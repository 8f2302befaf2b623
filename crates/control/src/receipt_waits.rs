//! Tracks which of the edges' receipts nobody awaits, so that they can share the log entry of a later command.

use std::collections::BTreeMap;

use cluster_proto::{
    Feature, NodeId,
    link::{EdgeControl, Lane},
};
use raft_store::Command;

use crate::leader::{Event, LinkId};

/// Tracks only the edges that send `AwaitReceipts` when they wait for a commit.
#[derive(Debug, Default)]
pub struct ReceiptWaits {
    links: BTreeMap<LinkId, NodeId>,
    edges: BTreeMap<NodeId, Batches>,
}

/// Sequence numbers in an edge's lane of receipts.
#[derive(Debug, Default)]
struct Batches {
    /// The edge waits for all batches up to this one.
    awaited: u64,
    /// The last batch whose contents allow it to wait.
    small: u64,
}

impl ReceiptWaits {
    /// Returns whether the event ends the wait of receipts that may be queued already.
    pub fn observe(&mut self, event: &Event) -> bool {
        match event {
            Event::Opened(link, caller, hello) => {
                self.edges.remove(&hello.edge);
                if caller.level.has(Feature::ReceiptWaits) {
                    self.links.insert(*link, hello.edge);
                    self.edges.insert(hello.edge, Batches::default());
                }
            }
            Event::LinkClosed(link) => {
                let edge = self.links.remove(link);
                if let Some(edge) = edge.filter(|edge| !self.links.values().any(|other| other == edge)) {
                    self.edges.remove(&edge);
                }
            }
            Event::Receipts(link, receipts) if receipts.may_wait() => {
                if let Some(batches) = self.on(*link) {
                    batches.small = receipts.seq;
                }
            }
            Event::Control(link, EdgeControl::AwaitReceipts(seq)) => {
                let Some(batches) = self.on(*link) else { return false };
                return std::mem::replace(&mut batches.awaited, *seq) < batches.small;
            }
            _ => {}
        }
        false
    }

    /// Whether the command records receipts that nobody awaits.
    pub fn may_wait(&self, command: &Command) -> bool {
        let Some(origin) = command.origin.filter(|origin| origin.lane == Lane::Receipts) else {
            return false;
        };
        self.edges
            .get(&origin.edge)
            .is_some_and(|batches| origin.seq == batches.small && origin.seq > batches.awaited)
    }

    fn on(&mut self, link: LinkId) -> Option<&mut Batches> {
        self.edges.get_mut(self.links.get(&link)?)
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{
        Incarnation, Level, Outcome, PushId, TerminalNo, TerminalSet,
        link::{Hello, NodeAddresses, Origin, Receipt, Receipts},
    };
    use raft_store::CommandBody;

    use super::*;
    use crate::leader::Caller;

    const EDGE: NodeId = NodeId(2);
    const LINK: LinkId = LinkId(1);

    fn linked(level: Level) -> ReceiptWaits {
        let mut waits = ReceiptWaits::default();
        let hello = Hello { edge: EDGE, incarnation: Incarnation(1), addresses: NodeAddresses::default() };
        waits.observe(&Event::Opened(LINK, Caller { level, address: None }, hello));
        waits
    }

    /// Receives a batch, and returns whether its command may wait.
    fn receive(waits: &mut ReceiptWaits, seq: u64, outcome: Outcome) -> bool {
        let items = vec![Receipt { push: PushId(1), outcome, terminals: TerminalSet::one(TerminalNo(1)) }];
        waits.observe(&Event::Receipts(LINK, Receipts { seq, items: items.clone(), steps: Vec::new() }));
        let origin = Some(Origin { edge: EDGE, incarnation: Incarnation(1), lane: Lane::Receipts, seq });
        waits.may_wait(&Command { origin, body: CommandBody::RecordReceipts { items, steps: Vec::new() } })
    }

    #[test]
    fn only_deliveries_from_an_edge_of_level_9_may_wait() {
        assert!(receive(&mut linked(Level::V0_4), 1, Outcome::Delivered));
        assert!(!receive(&mut linked(Level::V0_4), 1, Outcome::NotWritten));
        assert!(!receive(&mut linked(Level::V0_3), 1, Outcome::Delivered));
    }

    #[test]
    fn an_announcement_ends_the_wait_whether_it_precedes_or_follows_its_batch() {
        let mut waits = linked(Level::V0_4);
        let awaits = |seq| Event::Control(LINK, EdgeControl::AwaitReceipts(seq));
        assert!(!waits.observe(&awaits(1)));
        assert!(!receive(&mut waits, 1, Outcome::Delivered));
        assert!(receive(&mut waits, 2, Outcome::Delivered));
        assert!(waits.observe(&awaits(2)));
    }

    #[test]
    fn an_edge_is_forgotten_with_its_last_link() {
        let mut waits = linked(Level::V0_4);
        waits.observe(&Event::LinkClosed(LINK));
        assert!(waits.links.is_empty() && waits.edges.is_empty());
    }
}
