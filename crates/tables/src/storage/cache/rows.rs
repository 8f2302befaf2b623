//! Caches the committed values of rows that apply has recently read or written.
//!
//! Commands read the same rows repeatedly: those of their app and their edge, of a terminal that connects and then
//! subscribes, and of a push that is acknowledged a moment after it was accepted.

use foldhash::fast::RandomState;
use indexmap::IndexMap;

use crate::storage::{
    keys::{self, Key},
    value::Value,
};

/// The maximum number of rows in one generation. They fill a hash table of 65,536 slots, which takes 7 MiB.
const ROWS_MAX: usize = if cfg!(debug_assertions) { 448 } else { 57_344 };
/// Longer values are not cached.
const ROW_LEN_MAX: usize = 256;

/// A cached value. `None` records that the row does not exist.
type Known = Option<Value>;

/// A cache with two generations. When `young` is full, it replaces `old` and starts empty. A row that is used
/// moves to the young generation, whose entries take precedence. The maps are `IndexMap`s, so that rows
/// that were cached together are neighbours in memory.
#[derive(Debug, Default)]
pub(crate) struct RowCache {
    young: IndexMap<Key, Known, RandomState>,
    old: IndexMap<Key, Known, RandomState>,
}

impl RowCache {
    /// Returns a row if it is in the young generation.
    pub(crate) fn recent(&self, key: &Key) -> Option<&Known> {
        self.young.get(key)
    }

    /// Moves a row that is not [recent](Self::recent) to the young generation, and returns it.
    pub(crate) fn promote(&mut self, key: &Key) -> Option<Known> {
        let known = self.old.swap_remove(key)?;
        self.set(key, known.as_deref());
        Some(known)
    }

    /// Records the value that the database has for `key`. Must be called whenever a cacheable row changes.
    #[inline]
    pub(crate) fn set(&mut self, key: &Key, value: Option<&[u8]>) {
        if keys::is_worth_caching(key) {
            self.insert(key, value);
        }
    }

    fn insert(&mut self, key: &Key, value: Option<&[u8]>) {
        if value.is_some_and(|value| value.len() > ROW_LEN_MAX) {
            self.young.swap_remove(key);
            self.old.swap_remove(key);
            return;
        }
        if self.young.len() >= ROWS_MAX {
            std::mem::swap(&mut self.young, &mut self.old);
            self.young.clear();
        }
        self.young.insert(key.clone(), value.map(Value::from));
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::PushId;

    use super::*;

    fn get(cache: &mut RowCache, key: &Key) -> Option<Known> {
        cache.recent(key).cloned().or_else(|| cache.promote(key))
    }

    fn fill(cache: &mut RowCache, from: u64) {
        (from..).take(ROWS_MAX).for_each(|id| cache.set(&keys::push(PushId(id)), None));
    }

    #[test]
    fn the_old_generation_never_returns_an_outdated_value() {
        for newer in [Some(&b"new"[..]), None, Some(&[0; ROW_LEN_MAX + 1][..])] {
            let (mut cache, key) = (RowCache::default(), keys::push(PushId(0)));
            cache.set(&key, Some(b"old"));
            fill(&mut cache, 1);
            cache.set(&key, newer);
            assert!(get(&mut cache, &key).is_none_or(|known| known.as_deref() == newer));
        }
    }

    #[test]
    fn a_row_in_use_is_not_evicted() {
        let (mut cache, used) = (RowCache::default(), keys::push(PushId(0)));
        cache.set(&used, Some(b"row"));
        for id in 1..=3 * ROWS_MAX as u64 {
            cache.set(&keys::push(PushId(id)), None);
            assert!(get(&mut cache, &used).is_some());
        }
        assert!(get(&mut cache, &keys::push(PushId(1))).is_none());
    }
}
