//! Looks terminals up in the opt-out indexes, through [apply's cache](crate::storage::cache::opt_outs).

use cluster_proto::TerminalNo;
use roaring::RoaringBitmap;

use super::Txn;
use crate::storage::{
    db::Read as _,
    error::StoreError,
    keys::{self, Key},
    value,
};

impl Txn<'_> {
    /// Returns whether the block of an opt-out index under `key` has a terminal.
    #[inline]
    pub(crate) fn is_in_opt_out_index(&mut self, key: Key, no: TerminalNo) -> Result<bool, StoreError> {
        debug_assert!(keys::may_be_opt_out_index(&key));
        let is_changed = self.work.changes.get(&key).is_some();
        if let Some(cached) = self.memory.opt_outs.get(&key).filter(|_| !is_changed) {
            debug_assert_eq!(*cached, self.read_set(&key)?, "the cache is wrong about {key:?}");
            return Ok(cached.contains(no.0));
        }
        let terminals = self.read_set(&key)?;
        let has_it = terminals.contains(no.0);
        if !is_changed {
            self.memory.opt_outs.remember(key, terminals);
        }
        Ok(has_it)
    }

    fn read_set(&self, key: &Key) -> Result<RoaringBitmap, StoreError> {
        Ok(self.show(key, |bytes| value::decode_set(key, bytes))?.transpose()?.unwrap_or_default())
    }
}
