//! Indexes by push the deliveries that are *handed out*: they are unfinished and may have been written to a
//! connection, and the persistent session will resume them.
//!
//! Such a delivery may have arrived. So if its push is recalled, expires or is replaced, the terminal settles as sent.
//! A broad push can have millions of these deliveries, so from level 9 their targets (terminals or shares) are also
//! stored as bitmaps.

use cluster_proto::{Feature, PushId, TerminalNo};
use roaring::RoaringBitmap;

use super::spans;
use crate::{
    Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn, value::decode_set},
};

impl Tables {
    /// Returns the member whose session has begun the QoS 2 delivery of a share's push.
    pub fn begun_by(&self, push: PushId, share: TerminalNo) -> Option<TerminalNo> {
        self.query(|view| resuming_terminal(view, push, share))
    }

    /// Returns whether [`Self::begun_by`] finds a member for any of `pushes`, which must be sorted.
    pub fn is_any_begun(&self, pushes: impl Iterator<Item = PushId>, share: TerminalNo) -> bool {
        let prefixes: Vec<_> = pushes.map(|push| keys::handed_out_for(push, share)).collect();
        let (Some(first), Some(last)) = (prefixes.first(), prefixes.last()) else { return false };
        self.query(|view| {
            let mut rows = view.db.steps(first, keys::prefix_end(last))?;
            prefixes.iter().try_fold(false, |is_found, prefix| Ok(is_found || rows.has(prefix)?))
        })
    }
}

/// Returns a terminal whose session will resume the delivery of `push` for `target`, which is the terminal
/// itself or its share.
pub(super) fn resuming_terminal(
    tables: &impl Read,
    push: PushId,
    target: TerminalNo,
) -> Result<Option<TerminalNo>, StoreError> {
    let keys = tables.keys(&keys::handed_out_for(push, target), 1)?;
    Ok(keys.first().and_then(|key| keys::handed_out_no_of(key)))
}

/// Records that the session of `no` will resume a delivery for `target`, which is `no` itself or its share.
pub(crate) fn insert(
    txn: &mut Txn<'_>,
    (push, is_broad): (PushId, bool),
    target: TerminalNo,
    no: TerminalNo,
    packet_id: u16,
) -> Result<(), StoreError> {
    txn.put(keys::handed_out(push, target, no, packet_id), &());
    if has_sets(txn, push, is_broad)? {
        txn.set_mut(keys::handed_out_set(push, target))?.insert(target.0);
    }
    Ok(())
}

pub(crate) fn remove(
    txn: &mut Txn<'_>,
    push: PushId,
    target: TerminalNo,
    no: TerminalNo,
    packet_id: u16,
) -> Result<(), StoreError> {
    txn.delete(keys::handed_out(push, target, no, packet_id));
    let key = keys::handed_out_set(push, target);
    // Skip the read for a push in a young bundle: it is small, and only broad pushes have bitmaps.
    if txn.has(Feature::ExactOutcomes)
        && !txn.is_in_young_bundle(push)
        && txn.existing_set_mut(key.clone())?.is_some()
        && resuming_terminal(txn, push, target)?.is_none()
    {
        txn.set_mut(key)?.remove(target.0);
    }
    Ok(())
}

/// Returns the targets among `terminals` for which a session will resume a delivery of `push`. May also return such
/// targets outside `terminals`.
pub(crate) fn targets_around(
    tables: &impl Read,
    push: PushId,
    is_broad: bool,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut targets = RoaringBitmap::new();
    let Some(ends) = terminals.min().zip(terminals.max()) else { return Ok(targets) };
    let ends = <[u32; 2]>::from(ends).map(TerminalNo);
    if has_sets(tables, push, is_broad)? {
        let [first, last] = ends.map(|no| keys::handed_out_set(push, no));
        tables.scan(&first, keys::after(last), &mut |key, bytes| {
            targets |= decode_set(key, bytes)?;
            Ok(true)
        })?;
    } else {
        let [first, last] = ends.map(|no| keys::handed_out_for(push, no));
        tables.scan(&first, keys::prefix_end(&last), &mut |key, _| {
            targets.extend(keys::handed_out_target_of(key).map(|no| no.0));
            Ok(true)
        })?;
    }
    Ok(targets)
}

fn has_sets(tables: &impl Read, push: PushId, is_broad: bool) -> Result<bool, StoreError> {
    Ok(is_broad && push >= spans::first_indexed(tables)?)
}
