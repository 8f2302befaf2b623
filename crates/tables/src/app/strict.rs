//! The cluster setting `strict-apps`, which gives new apps stricter settings for alias changes and unknown ids.

use cluster_proto::{AppId, settings::UnknownIds};

use crate::{
    Applied, Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns whether new apps sign a user out when an alias changes, and refuse unknown ids.
    pub fn has_strict_apps(&self) -> bool {
        self.query(is_on)
    }
}

pub(crate) fn set(txn: &mut Txn<'_>, is_on: bool) -> Applied {
    match is_on {
        true => txn.put(keys::strict_apps(), &()),
        false => txn.delete(keys::strict_apps()),
    }
    Applied::Done
}

/// Writes the settings of a new app. They are the app's own, so a later change of `strict-apps` does not affect them.
pub(super) fn initialise(txn: &mut Txn<'_>, app: AppId) -> Result<(), StoreError> {
    if is_on(txn)? {
        txn.put(keys::alias_change_logs_out(app), &());
        txn.put(keys::unknown_ids(app), &UnknownIds::Refuse);
    }
    Ok(())
}

fn is_on(tables: &impl Read) -> Result<bool, StoreError> {
    Ok(tables.get(&keys::strict_apps())?.is_some())
}
