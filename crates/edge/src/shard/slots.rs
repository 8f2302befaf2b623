//! A slab in pages. A single vector would copy all connections whenever it doubles, which stalls their shard and needs
//! their memory twice.

use std::ops::{Index, IndexMut};

const PAGE_LEN: usize = 64;

/// Values by slot. The slot that was freed last is used first.
#[derive(Debug)]
pub(super) struct Slots<T> {
    pages: Vec<Box<[Option<T>; PAGE_LEN]>>,
    vacant: Vec<usize>,
}

impl<T> Slots<T> {
    pub(super) fn new() -> Self {
        Self { pages: Vec::new(), vacant: Vec::new() }
    }

    /// Returns the number of allocated slots. Every slot in use is below it.
    pub(super) fn capacity(&self) -> usize {
        self.pages.len() * PAGE_LEN
    }

    pub(super) fn next_slot(&self) -> usize {
        self.vacant.last().copied().unwrap_or(self.capacity())
    }

    pub(super) fn insert(&mut self, value: T) -> usize {
        let slot = self.vacant.pop().unwrap_or_else(|| self.add_page());
        self.pages[slot / PAGE_LEN][slot % PAGE_LEN] = Some(value);
        slot
    }

    /// Returns the first slot of the new page, and lists the others as vacant.
    #[cold]
    fn add_page(&mut self) -> usize {
        let first = self.capacity();
        self.pages.push(Box::new([const { None }; PAGE_LEN]));
        self.vacant.extend((first + 1..first + PAGE_LEN).rev());
        first
    }

    pub(super) fn remove(&mut self, slot: usize) -> Option<T> {
        let value = self.pages.get_mut(slot / PAGE_LEN)?[slot % PAGE_LEN].take()?;
        self.vacant.push(slot);
        Some(value)
    }

    #[inline]
    pub(super) fn get(&self, slot: usize) -> Option<&T> {
        self.pages.get(slot / PAGE_LEN)?[slot % PAGE_LEN].as_ref()
    }

    #[inline]
    pub(super) fn get_mut(&mut self, slot: usize) -> Option<&mut T> {
        self.pages.get_mut(slot / PAGE_LEN)?[slot % PAGE_LEN].as_mut()
    }

    /// Returns the values with their slots, in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &T)> {
        (0..self.capacity()).filter_map(|slot| Some((slot, self.get(slot)?)))
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.pages.iter_mut().flat_map(|page| page.iter_mut().flatten())
    }
}

impl<T> Index<usize> for Slots<T> {
    type Output = T;

    fn index(&self, slot: usize) -> &T {
        self.get(slot).expect("the slot is in use")
    }
}

impl<T> IndexMut<usize> for Slots<T> {
    fn index_mut(&mut self, slot: usize) -> &mut T {
        self.get_mut(slot).expect("the slot is in use")
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
    use slab::Slab;

    use super::*;

    #[test]
    fn slots_behave_like_a_slab() {
        let (mut slots, mut slab, mut random) = (Slots::new(), Slab::new(), StdRng::seed_from_u64(1));
        for value in 0..2_000 {
            assert_eq!(slots.next_slot(), slab.vacant_key());
            if random.random() {
                assert_eq!(slots.insert(value), slab.insert(value));
            } else {
                let slot = random.random_range(0..4 * PAGE_LEN);
                assert_eq!(slots.remove(slot), slab.try_remove(slot));
            }
            assert!(slots.iter().eq(slab.iter()));
        }
        assert!(slots.values_mut().eq(slab.iter_mut().map(|(_, value)| value)));
    }
}
