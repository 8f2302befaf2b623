//! The per-app setting for pushes that name unregistered terminal ids.
//!
//! Version 0.1.0 refused such a push, and 0.2.0 skips the ids. An upgraded cluster keeps the behaviour that its
//! back-ends expect, until an operator changes the setting for an app.

use cluster_proto::{AppId, Feature, settings::UnknownIds};

use crate::{
    Applied, Refusal, Tables, app,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns whether an app's pushes skip unregistered terminal ids or are refused.
    pub fn unknown_ids(&self, app: AppId) -> UnknownIds {
        if !self.has(Feature::SkippedUnknownIds) {
            return UnknownIds::Refuse;
        }
        let stored = self.query(|view| match read(view, &keys::unknown_ids(app))? {
            Some(own) => Ok(Some(own)),
            None => read(view, &keys::unknown_ids_default()),
        });
        stored.unwrap_or(UnknownIds::Skip)
    }
}

pub(crate) fn set(txn: &mut Txn<'_>, app: AppId, setting: UnknownIds) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    txn.put(keys::unknown_ids(app), &setting);
    Ok(Applied::Done)
}
