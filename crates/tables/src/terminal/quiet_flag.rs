//! Records whether the cluster, and each app, has ever had quiet hours. Until then, delivery does not check them.
//!
//! The flags are not cleared when quiet hours are removed, because a new leader must find the pushes that its
//! predecessor has held back.

use cluster_proto::AppId;

use crate::{
    Tables,
    storage::{keys, txn::Txn},
};

impl Tables {
    /// Returns whether any app, user or terminal has ever had quiet hours.
    pub fn has_quiet_hours(&self) -> bool {
        self.query(|view| Ok(view.agreed.has_quiet_hours))
    }

    /// Returns whether an app, or any of its users or terminals, has ever had quiet hours.
    pub fn app_has_quiet_hours(&self, app: AppId) -> bool {
        self.view().quiet_apps.contains(&app)
    }
}

pub(crate) fn set(txn: &mut Txn<'_>, app: AppId) {
    txn.put(keys::app_has_quiet_hours(app), &());
    if !std::mem::replace(&mut txn.agreed.has_quiet_hours, true) {
        txn.put(keys::has_quiet_hours(), &());
    }
}
