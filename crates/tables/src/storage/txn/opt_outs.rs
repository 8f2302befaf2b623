//! Looks terminals up in the opt-out indexes, through [apply's cache](crate::storage::cache::opt_outs).

use roaring::RoaringBitmap;

use super::Txn;
use crate::storage::{
    db::Read as _,
    error::StoreError,
    keys::{self, Key},
    value,
};

impl Txn<'_> {
    /// Calls `look` with the terminals in the row `key`, which must be one block of an opt-out index.
    #[inline]
    pub(crate) fn show_opt_out_index<T>(
        &mut self,
        key: Key,
        look: impl FnOnce(&RoaringBitmap) -> T,
    ) -> Result<T, StoreError> {
        debug_assert!(keys::may_be_opt_out_index(&key));
        let is_changed = self.work.changes.get(&key).is_some();
        if let Some(cached) = self.memory.opt_outs.get(&key).filter(|_| !is_changed) {
            debug_assert_eq!(*cached, self.read_set(&key)?, "the cache is wrong about {key:?}");
            return Ok(look(cached));
        }
        let terminals = self.read_set(&key)?;
        let shown = look(&terminals);
        if !is_changed {
            self.memory.opt_outs.remember(key, terminals);
        }
        Ok(shown)
    }

    fn read_set(&self, key: &Key) -> Result<RoaringBitmap, StoreError> {
        Ok(self.with_value(key, |bytes| value::decode_set(key, bytes))?.transpose()?.unwrap_or_default())
    }
}
