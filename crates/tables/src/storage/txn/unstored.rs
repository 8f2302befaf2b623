//! Looks up rows that are unlikely to exist, and shares the fixed cost of a RocksDB lookup among many of them.

use cluster_proto::TerminalNo;

use super::Txn;
use crate::storage::{
    error::StoreError,
    keys::{self, Family, Key},
};

/// A key that the committed tables do not have. It is valid for one transaction.
#[derive(Debug)]
pub(crate) struct Unstored(Key);

impl Txn<'_> {
    /// Looks up all keys at once, and returns for each an `Unstored`, or `None` if the committed tables have it. The
    /// keys must belong to one family.
    pub(crate) fn unstored(&self, keys: Vec<Key>) -> Result<Vec<Option<Unstored>>, StoreError> {
        let stored = self.db.has_each(&keys)?;
        Ok(keys
            .into_iter()
            .zip(stored)
            .map(|(key, is_stored)| (!is_stored).then_some(Unstored(key)))
            .collect())
    }

    /// Returns `true` if the row is certainly still absent, and `false` if this transaction has changed it.
    pub(crate) fn is_still_absent(&self, Unstored(key): &Unstored) -> bool {
        self.work.changes.get(key).is_none()
    }

    /// Returns whether the terminal may have an owed row. Only `false` is certain.
    pub(crate) fn may_have_owed_rows(&mut self, no: TerminalNo) -> Result<bool, StoreError> {
        let prefix = keys::owed_all(no);
        let changes = self.work.changes.in_order(Family::Owed);
        if changes.range(prefix.clone(), keys::prefix_end(&prefix)).next().is_some() {
            return Ok(true);
        }
        let rows = match &mut self.owed_rows {
            Some(rows) => rows,
            none => none.insert(self.db.brief_owed_steps()?),
        };
        rows.has(&prefix).or_else(|error| if rows.has_given_up() { Ok(true) } else { Err(error) })
    }
}
