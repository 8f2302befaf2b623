//! The queue of connections that their shard has to serve.

use std::collections::VecDeque;

/// The slots of connections in the order in which they became ready, each at most once.
#[derive(Debug, Default)]
pub(super) struct ReadyList {
    slots: VecDeque<u32>,
    is_listed: Vec<bool>,
}

impl ReadyList {
    pub(super) fn push(&mut self, slot: u32) {
        let at = slot as usize;
        if self.is_listed.len() <= at {
            self.is_listed.resize(at + 1, false);
        }
        if !std::mem::replace(&mut self.is_listed[at], true) {
            self.slots.push_back(slot);
        }
    }

    /// Moves up to `most` slots into `slots`, which is empty.
    pub(super) fn take(&mut self, most: usize, slots: &mut Vec<u32>) {
        slots.extend(self.slots.drain(..self.slots.len().min(most)));
        slots.iter().for_each(|slot| self.is_listed[*slot as usize] = false);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(list: &mut ReadyList, most: usize) -> Vec<u32> {
        let mut slots = Vec::new();
        list.take(most, &mut slots);
        slots
    }

    #[test]
    fn connections_are_taken_once_and_in_the_order_they_became_ready() {
        let mut list = ReadyList::default();
        for slot in [2, 0, 2, 3, 0] {
            list.push(slot);
        }
        assert_eq!(taken(&mut list, 2), [2, 0]);
        list.push(2);
        assert_eq!(taken(&mut list, 9), [3, 2]);
        assert!(list.is_empty());
    }
}
