//! Remembers, from level 9, which alias a terminal had when its alias was last removed, so that erasing that user also
//! covers the terminal. The [history](super::history) is not enough: it has only changes that matter to stored pushes.
//!
//! The rows hold a hash of the alias instead of the alias. They stay when the terminal gets another user.

use cluster_proto::{AppId, Feature, TerminalNo};
use xxhash_rust::xxh3::xxh3_64;

use crate::storage::{db::Read as _, error::StoreError, keys, txn::Txn};

/// Records that the user `alias` has left a terminal, which now has no user.
pub(super) fn record(txn: &mut Txn<'_>, app: AppId, no: TerminalNo, alias: &str) -> Result<(), StoreError> {
    if txn.has(Feature::UserRecords) {
        forget(txn, app, no)?;
        txn.put(keys::abandoned_by(no), &hash(alias));
        txn.put(keys::abandoned(app, hash(alias), no), &());
    }
    Ok(())
}

pub(crate) fn forget(txn: &mut Txn<'_>, app: AppId, no: TerminalNo) -> Result<(), StoreError> {
    if txn.has(Feature::UserRecords)
        && let Some(user) = txn.read::<u64>(&keys::abandoned_by(no))?
    {
        txn.delete(keys::abandoned_by(no));
        txn.delete(keys::abandoned(app, user, no));
    }
    Ok(())
}

pub(crate) fn is_recorded(txn: &Txn<'_>, no: TerminalNo) -> Result<bool, StoreError> {
    Ok(txn.read::<u64>(&keys::abandoned_by(no))?.is_some())
}

/// Returns up to `limit` of the terminals that are recorded for a user, and forgets that the user left them.
pub(crate) fn take(
    txn: &mut Txn<'_>,
    app: AppId,
    alias: &str,
    limit: usize,
) -> Result<Vec<TerminalNo>, StoreError> {
    let mut terminals = Vec::new();
    for key in txn.keys(&keys::all_abandoned(app, hash(alias)), limit)? {
        let no = keys::no_of(&key).ok_or_else(|| StoreError::damaged("abandoned terminal", &key))?;
        txn.delete(key);
        // Keep an `abandoned_by` row that names nobody. Without it, an erasure would consult the history, and could
        // take an earlier user for the last one.
        txn.put(keys::abandoned_by(no), &0_u64);
        terminals.push(no);
    }
    Ok(terminals)
}

/// Apply depends on this.
fn hash(alias: &str) -> u64 {
    xxh3_64(alias.as_bytes())
}
