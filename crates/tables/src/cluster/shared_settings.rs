//! Stores the configuration values that are set for all nodes of the cluster. The tables do not interpret
//! them.

use std::sync::Arc;

use cluster_proto::settings::{SettingReports, SharedChange, SharedSettings};

use crate::{
    Applied, Effect, Tables,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns the settings that are set for the whole cluster, from memory. Every change replaces the `Arc`.
    pub fn shared_settings(&self) -> Arc<SharedSettings> {
        self.view().shared_settings.clone()
    }

    /// Returns each node's last report of what its own configuration sets.
    pub fn setting_reports(&self) -> SettingReports {
        self.query(|view| read::<SettingReports>(view, &keys::setting_reports())).unwrap_or_default()
    }
}

pub(crate) fn change(txn: &mut Txn<'_>, change: &SharedChange) -> Result<Applied, StoreError> {
    if !(change.set.is_empty() && change.adopted.is_empty()) {
        let before = txn.read::<SharedSettings>(&keys::shared_settings())?.unwrap_or_default();
        txn.put(keys::shared_settings(), &before.changed(change));
        txn.effects.push(Effect::AgreementChanged);
    }
    if let Some(reports) = &change.reports {
        txn.put(keys::setting_reports(), reports);
    }
    Ok(Applied::Done)
}
