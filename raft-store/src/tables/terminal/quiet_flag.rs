//! Records that the cluster has had quiet hours. Until then, delivery reads no profiles.
//!
//! The flag is never cleared, because a new leader must find what its predecessor has held.

use crate::tables::{
    Tables,
    storage::{keys, txn::Txn},
};

impl Tables {
    /// Returns whether any terminal or app has ever had quiet hours.
    pub fn has_quiet_hours(&self) -> bool {
        self.ask(|view| Ok(view.agreed.has_quiet_hours))
    }
}

pub(crate) fn set(txn: &mut Txn<'_>) {
    if !std::mem::replace(&mut txn.agreed.has_quiet_hours, true) {
        txn.put(keys::has_quiet_hours(), &());
    }
}
