//! An LRU cache of the decoded blocks of broad pushes, bounded by their size in bytes.
//!
//! The cache holds committed state only. A block that is not cached is read from the database.

use std::sync::Arc;

use cluster_proto::PushId;
use foldhash::fast::RandomState;
use lru::LruCache;

use crate::storage::blocks::BlockSets;

#[derive(Debug)]
pub(crate) struct BlockCache {
    /// The number of entries is unbounded, because `insert` evicts by their size in bytes.
    blocks: LruCache<(PushId, u16), Slot, RandomState>,
    /// Bytes of all cached blocks.
    len: usize,
    len_max: usize,
}

#[derive(Debug)]
struct Slot {
    sets: Arc<BlockSets>,
    len: usize,
}

impl BlockCache {
    pub(crate) fn new(len_max: usize) -> Self {
        Self { blocks: LruCache::unbounded_with_hasher(RandomState::default()), len: 0, len_max }
    }

    /// Returns a block, and marks it as the most recently used.
    pub(crate) fn get(&mut self, push: PushId, block: u16) -> Option<Arc<BlockSets>> {
        self.blocks.get(&(push, block)).map(|slot| slot.sets.clone())
    }

    /// Returns whether a block is cached, without changing the eviction order.
    pub(crate) fn contains(&self, push: PushId, block: u16) -> bool {
        self.blocks.contains(&(push, block))
    }

    /// Removes and returns a block, either because it is outdated or so that the caller can change it without a copy.
    /// Until the block is inserted again, readers load it from the database.
    pub(crate) fn take(&mut self, push: PushId, block: u16) -> Option<Arc<BlockSets>> {
        let slot = self.blocks.pop(&(push, block))?;
        self.len -= slot.len;
        Some(slot.sets)
    }

    /// Inserts or replaces a block, and then evicts the least recently used blocks until the rest fit.
    pub(crate) fn insert(&mut self, push: PushId, block: u16, sets: Arc<BlockSets>) {
        let slot = Slot { len: sets.size(), sets };
        self.len += slot.len;
        if let Some(replaced) = self.blocks.put((push, block), slot) {
            self.len -= replaced.len;
        }
        while self.len > self.len_max
            && let Some((_, evicted)) = self.blocks.pop_lru()
        {
            self.len -= evicted.len;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_block_leaves_first() {
        let sets = Arc::new(BlockSets::new((0..100).collect(), Default::default()));
        let mut cache = BlockCache::new(sets.size() * 2);
        cache.insert(PushId(1), 0, sets.clone());
        cache.insert(PushId(2), 0, sets.clone());
        assert!(cache.get(PushId(1), 0).is_some());
        cache.insert(PushId(3), 0, sets);
        assert!(cache.get(PushId(2), 0).is_none());
        assert!(cache.get(PushId(1), 0).is_some() && cache.get(PushId(3), 0).is_some());
    }

    #[test]
    fn replacing_a_block_counts_as_a_use_and_contains_does_not() {
        let sets = Arc::new(BlockSets::new((0..100).collect(), Default::default()));
        let mut cache = BlockCache::new(sets.size() * 2);
        for push in [1, 2, 1] {
            cache.insert(PushId(push), 0, sets.clone());
        }
        assert!(cache.contains(PushId(2), 0));
        cache.insert(PushId(3), 0, sets.clone());
        assert!(!cache.contains(PushId(2), 0));
        assert!(cache.take(PushId(1), 0).is_some());
        assert_eq!(cache.len, sets.size());
    }

    #[test]
    fn a_block_larger_than_the_cache_does_not_stay() {
        let mut cache = BlockCache::new(10);
        cache.insert(PushId(1), 0, Arc::new(BlockSets::default()));
        assert!(cache.get(PushId(1), 0).is_none());
        assert_eq!((cache.len, cache.blocks.len()), (0, 0));
    }
}
