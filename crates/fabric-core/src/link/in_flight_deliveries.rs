//! The leader's record of pushes *in flight*: handed to an edge, and without a committed receipt.
//!
//! The record is deliberately a superset. For example, a disconnect alone does not remove a terminal from it.
//!
//! An extra entry does little harm: the leader may ask an edge needlessly, or count a push as sent that was only
//! queued. With a missing entry, the leader could settle a push as unsent while the terminal is reading it.

use cluster_proto::{PushId, TerminalNo, TerminalSet};

use super::push_map::PushMap;

/// The terminals and shares to which each push is in flight. Bounded by the pushes pending for terminals that were
/// connected, and for their shares.
#[derive(Debug, Default)]
pub struct InFlightDeliveries {
    pushes: PushMap<TerminalSet>,
    /// The sum of the sizes of all sets.
    deliveries: u64,
}

impl InFlightDeliveries {
    pub fn add(&mut self, push: PushId, terminals: &TerminalSet) {
        if !terminals.is_empty() {
            let handed = self.pushes.get_or_insert_with(push, TerminalSet::new);
            let before = handed.len();
            *handed |= terminals;
            self.deliveries += handed.len() - before;
        }
    }

    /// Records that `push` was handed to `no`, and returns whether it was already in flight to that terminal.
    pub fn add_one(&mut self, push: PushId, no: TerminalNo) -> bool {
        let is_new = self.pushes.get_or_insert_with(push, TerminalSet::new).insert(no);
        self.deliveries += u64::from(is_new);
        !is_new
    }

    /// Records that `push` is no longer in flight to `terminals`, usually because their receipts are committed.
    pub fn settle(&mut self, push: PushId, terminals: &TerminalSet) {
        self.pushes.remove_if(push, |handed| {
            let before = handed.len();
            *handed -= terminals;
            self.deliveries -= before - handed.len();
            handed.is_empty()
        });
    }

    /// Removes `push`. Call this only when the push is owed to no terminal.
    pub fn forget(&mut self, push: PushId) {
        self.deliveries -= self.pushes.remove_if(push, |_| true).map_or(0, |handed| handed.len());
    }

    /// Returns the terminals that may hold `push`.
    pub fn of(&self, push: PushId) -> TerminalSet {
        self.pushes.get(push).cloned().unwrap_or_default()
    }

    pub fn holds(&self, push: PushId, no: TerminalNo) -> bool {
        self.pushes.get(push).is_some_and(|handed| handed.contains(no))
    }

    /// Returns all pushes in order, each with the terminals that may hold it.
    pub fn iter(&self) -> impl Iterator<Item = (PushId, &TerminalSet)> {
        self.pushes.iter_from(PushId(0))
    }

    pub fn iter_after(&self, push: PushId) -> impl Iterator<Item = (PushId, &TerminalSet)> {
        self.pushes.iter_from(push).filter(move |(id, _)| *id > push)
    }

    pub fn after(&self, push: PushId, limit: usize) -> Vec<PushId> {
        self.iter_after(push).map(|(id, _)| id).take(limit).collect()
    }

    /// Returns the number of pushes in flight.
    pub fn len(&self) -> usize {
        self.pushes.len()
    }

    /// Returns the number of deliveries in flight, counting each terminal once per push.
    pub fn deliveries(&self) -> u64 {
        self.deliveries
    }

    pub fn is_empty(&self) -> bool {
        self.pushes.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_push_with_all_receipts_committed_is_forgotten() {
        let mut handed = InFlightDeliveries::default();
        let push = PushId(9);
        assert!(!handed.add_one(push, TerminalNo(1)));
        assert!(handed.add_one(push, TerminalNo(1)), "the second time it may be a duplicate");
        handed.add(push, &TerminalSet::one(TerminalNo(2)));
        handed.settle(push, &TerminalSet::one(TerminalNo(1)));
        assert_eq!(handed.of(push), TerminalSet::one(TerminalNo(2)));
        handed.settle(push, &TerminalSet::one(TerminalNo(2)));
        assert!(handed.is_empty());
    }

    #[test]
    fn a_terminal_counts_once_for_each_push_that_it_may_hold() {
        let mut handed = InFlightDeliveries::default();
        handed.add(PushId(1), &(0..10).map(TerminalNo).collect());
        handed.add(PushId(1), &(5..20).map(TerminalNo).collect());
        handed.add_one(PushId(1), TerminalNo(3));
        handed.add_one(PushId(2), TerminalNo(3));
        handed.settle(PushId(1), &(15..99).map(TerminalNo).collect());
        assert_eq!(handed.deliveries(), 16);
        handed.forget(PushId(1));
        assert_eq!(handed.deliveries(), 1);
    }
}
