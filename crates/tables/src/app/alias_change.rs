//! The per-app setting that makes every change of alias sign the previous user out.

use cluster_proto::AppId;

use crate::{
    Applied, Refusal, Tables, app,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    pub fn alias_change_logs_out(&self, app: AppId) -> bool {
        self.query(|view| logs_out(view, app))
    }
}

pub(crate) fn logs_out(tables: &impl Read, app: AppId) -> Result<bool, StoreError> {
    Ok(tables.get(&keys::alias_change_logs_out(app))?.is_some())
}

pub(crate) fn set(txn: &mut Txn<'_>, app: AppId, logs_out: bool) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    match logs_out {
        true => txn.put(keys::alias_change_logs_out(app), &()),
        false => txn.delete(keys::alias_change_logs_out(app)),
    }
    Ok(Applied::Done)
}
