//! Stores each app's rules for sending, such as its frequency caps.

use cluster_proto::{
    AppId,
    sending::{Cap, RulesChange, SendingRules},
};

use crate::{
    Applied, Refusal, Tables,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns an app's rules, or `None` if it never had any.
    pub fn sending_rules(&self, app: AppId) -> Option<SendingRules> {
        self.query(|view| if view.agreed.has_rules { read(view, &keys::rules(app)) } else { Ok(None) })
    }
}

/// Returns an app's rules. Skips the read if no app has ever had any.
pub(crate) fn of(txn: &Txn<'_>, app: AppId) -> Result<Option<SendingRules>, StoreError> {
    if txn.agreed.has_rules { txn.read(&keys::rules(app)) } else { Ok(None) }
}

pub(crate) fn caps(txn: &Txn<'_>, app: AppId, category: Option<&str>) -> Result<Vec<Cap>, StoreError> {
    let Some(category) = category else { return Ok(Vec::new()) };
    Ok(of(txn, app)?.map(|rules| rules.caps_of(category)).unwrap_or_default())
}

/// Changes an app's rules. The row stays even if it has only defaults, because the leader uses it to find the apps
/// whose counts for frequency caps must expire.
pub(crate) fn set(txn: &mut Txn<'_>, app: AppId, change: RulesChange) -> Result<Applied, StoreError> {
    if !super::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let rules = of(txn, app)?.unwrap_or_default().changed(change);
    if !std::mem::replace(&mut txn.agreed.has_rules, true) {
        txn.put(keys::has_rules(), &());
    }
    txn.put(keys::rules(app), &rules);
    Ok(Applied::Done)
}
