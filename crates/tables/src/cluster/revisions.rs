//! Records when each kind of settings last changed, so that a change can be refused if its caller has read outdated
//! settings.
//!
//! A *revision* is a count of applied commands. All apps share the rows, so there are only a few and none is removed.

use cluster_proto::{Feature, audit::Act};

use crate::storage::{error::StoreError, keys, txn::Txn};

/// From level 9, stores the number of the current command as the revision of the settings that `act` changes, if any.
pub(crate) fn note(txn: &mut Txn<'_>, act: &Act) {
    if let Some(settings) = act.settings().filter(|_| txn.has(Feature::ConfigurationFiles)) {
        let revision = txn.head.commands;
        txn.put(keys::settings_revision(settings), &revision);
    }
}

/// Returns whether settings of this kind have changed after `revision`.
pub(crate) fn has_changed(txn: &Txn<'_>, settings: &str, revision: u64) -> Result<bool, StoreError> {
    Ok(txn.read::<u64>(&keys::settings_revision(settings))?.is_some_and(|changed| changed > revision))
}
