//! The per-app setting that makes publishers wait for a subscriber whose backlog is full.

use cluster_proto::AppId;

use crate::{
    Applied, Refusal, Tables, app,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns whether a subscriber's full backlog slows and then refuses publishers, instead of dropping messages.
    pub fn waits_when_full(&self, app: AppId) -> bool {
        self.query(|view| waits(view, app))
    }
}

/// Returns whether the app's publishers wait while a subscriber's backlog is full. Always `false` below level 9, where
/// the row cannot exist.
pub(crate) fn waits(tables: &impl Read, app: AppId) -> Result<bool, StoreError> {
    Ok(tables.with_value(&keys::waits_when_full(app), |_| ())?.is_some())
}

pub(crate) fn set(txn: &mut Txn<'_>, app: AppId, waits: bool) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    match waits {
        true => txn.put(keys::waits_when_full(app), &()),
        false => txn.delete(keys::waits_when_full(app)),
    }
    Ok(Applied::Done)
}
