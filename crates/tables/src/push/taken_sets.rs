//! Stores why a push is [taken back](super::take_back) from terminals that are still pending.
//!
//! There is one set for each of `STATES`, and each is a subset of `PushSets::collapsing`. For a collapsing terminal
//! that is in none of them, the push was replaced by a newer one.

use cluster_proto::{DropReason, PushId, State};
use roaring::RoaringBitmap;

use crate::storage::{db::Read, error::StoreError, keys, txn::Txn, value::decode_set};

/// The final states that `PushSets::take_back` accepts.
pub(super) const STATES: [State; 2] = [State::Expired, State::Dropped(DropReason::OtherDevice)];

pub(super) fn of(tables: &impl Read, push: PushId, state: State) -> Result<RoaringBitmap, StoreError> {
    let key = keys::taken_back(push, state);
    Ok(tables.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default())
}

pub(super) fn all(tables: &impl Read, push: PushId) -> Result<RoaringBitmap, StoreError> {
    STATES.into_iter().try_fold(RoaringBitmap::new(), |all, state| Ok(all | of(tables, push, state)?))
}

/// Removes the terminals that are not in `pending` from the push's sets.
pub(super) fn retain(txn: &mut Txn<'_>, push: PushId, pending: &RoaringBitmap) -> Result<(), StoreError> {
    for state in STATES {
        if !of(txn, push, state)?.is_subset(pending) {
            *txn.set_mut(keys::taken_back(push, state))? &= pending;
        }
    }
    Ok(())
}
