//! Looks up many rows together that are unlikely to exist. RocksDB then visits each memtable and file once for all.

use super::Txn;
use crate::storage::{error::StoreError, keys::Key};

/// A key that the committed tables do not have. It is valid for one transaction.
#[derive(Debug)]
pub(crate) struct Unstored(Key);

impl Txn<'_> {
    /// Returns for each key `None` if the committed tables have it. The keys must belong to one family.
    pub(crate) fn unstored(&self, keys: Vec<Key>) -> Result<Vec<Option<Unstored>>, StoreError> {
        let stored = self.db.has_each(&keys)?;
        Ok(keys
            .into_iter()
            .zip(stored)
            .map(|(key, is_stored)| (!is_stored).then_some(Unstored(key)))
            .collect())
    }

    /// Returns `true` if this slice has not written the row either, so that it certainly does not exist.
    pub(crate) fn is_still_absent(&self, Unstored(key): &Unstored) -> bool {
        self.work.changes.get(key).is_none()
    }
}
