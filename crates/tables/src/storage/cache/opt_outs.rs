//! Caches the decoded blocks of the opt-out indexes, against which apply checks the audiences of pushes.

use roaring::RoaringBitmap;

use crate::storage::keys::Key;

/// The maximum number of cached blocks, which take at most 32 MiB. At the limit the cache is cleared.
const LEN_MAX: usize = if cfg!(debug_assertions) { 4 } else { 4_096 };

/// The committed rows of the opt-out indexes, by key. A row that does not exist is cached as an empty set.
#[derive(Debug, Default)]
pub(crate) struct OptOuts(foldhash::HashMap<Key, RoaringBitmap>);

impl OptOuts {
    #[inline]
    pub(in crate::storage) fn get(&self, key: &Key) -> Option<&RoaringBitmap> {
        self.0.get(key)
    }

    pub(in crate::storage) fn remember(&mut self, key: Key, terminals: RoaringBitmap) {
        if self.0.len() >= LEN_MAX {
            self.0.clear();
        }
        self.0.insert(key, terminals);
    }

    /// Invalidates a row. Must be called for every row of an opt-out index that is written or deleted.
    pub(in crate::storage) fn forget(&mut self, key: &Key) {
        self.0.remove(key);
    }
}
