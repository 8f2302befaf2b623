//! Remembers which terminals reported a push as displayed or opened after the user that it was released to had signed
//! out.
//!
//! The former or the current user may have caused such a report, so it counts for the terminal but for no user.

use cluster_proto::{AppReceipt, Feature, PushId, TerminalNo};
use roaring::RoaringBitmap;

use super::{recipients::Recipients, sets::PushSets};
use crate::storage::{db::Read, error::StoreError, keys, txn::Txn, value::decode_set};

/// Records the report as late if the terminal has ever been signed out, and its user has changed since the push was
/// released to it. Must be called for a terminal's first report of each kind.
pub(crate) fn note(
    txn: &mut Txn<'_>,
    push: &PushSets,
    no: TerminalNo,
    what: AppReceipt,
) -> Result<(), StoreError> {
    if txn.has(Feature::SignIns)
        && txn.get(&keys::logged_out_at(no))?.is_some()
        && Recipients::of(txn, push, RoaringBitmap::from([no.0]))?.current.is_empty()
    {
        txn.set_mut(keys::late_reports(push.id, what))?.insert(no.0);
    }
    Ok(())
}

pub(crate) fn of(tables: &impl Read, push: PushId, what: AppReceipt) -> Result<RoaringBitmap, StoreError> {
    let key = keys::late_reports(push, what);
    Ok(tables.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default())
}

/// Deletes the late reports and the button clicks of a purged push.
pub(crate) fn forget(txn: &mut Txn<'_>, push: PushId) -> Result<(), StoreError> {
    txn.keys(&keys::clicks(push), usize::MAX)?.into_iter().for_each(|key| txn.delete(key));
    for what in AppReceipt::ALL {
        if !of(txn, push, what)?.is_empty() {
            txn.delete(keys::late_reports(push, what));
        }
    }
    Ok(())
}
