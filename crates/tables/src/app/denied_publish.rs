//! The per-app setting that drops a PUBLISH which the terminal is not allowed to send, and keeps the connection open.

use cluster_proto::AppId;

use crate::{
    Applied, Effect, Refusal, Tables, app,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
};

impl Tables {
    pub fn drops_denied(&self, app: AppId) -> bool {
        self.query(|view| Ok(view.get(&keys::dropping_app(app))?.is_some()))
    }

    pub fn dropping_apps(&self) -> Vec<AppId> {
        self.query(|view| {
            let rows = view.keys(&keys::dropping_apps(), usize::MAX)?;
            rows.iter().map(|key| keys::app_of(key).ok_or_else(|| StoreError::damaged("app", key))).collect()
        })
    }
}

pub(crate) fn set(txn: &mut Txn<'_>, app: AppId, drops: bool) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    match drops {
        true => txn.put(keys::dropping_app(app), &()),
        false => txn.delete(keys::dropping_app(app)),
    }
    txn.effects.push(Effect::AppsChanged);
    Ok(Applied::Done)
}
