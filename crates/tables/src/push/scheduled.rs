//! The index of each app's scheduled pushes. A push is *scheduled* if it has a start time, a pace or stages, and its
//! release is waiting or held.

use cluster_proto::{
    Feature, PushId,
    command::ReleasePlan,
    rows::{PushRow, ReleasePhase},
};

use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys,
    txn::Txn,
};

pub(super) fn is_scheduled(push: &PushRow) -> bool {
    has_schedule(push) && (is_held(push) || push.release.is_some_and(|it| it.phase == ReleasePhase::Waiting))
}

pub(super) fn is_held(push: &PushRow) -> bool {
    push.release.is_some_and(|it| matches!(it.phase, ReleasePhase::Held | ReleasePhase::HeldLow(_)))
}

fn has_schedule(push: &PushRow) -> bool {
    push.options.release.as_ref().is_some_and(ReleasePlan::is_schedule)
}

pub(super) fn add(txn: &mut Txn<'_>, id: PushId, push: &PushRow) {
    if txn.has(Feature::ReleaseControl) && is_scheduled(push) {
        txn.insert(keys::scheduled(push.app, id), &());
    }
}

/// Removes a push from the index if it is no longer scheduled. Called after the phase of its release has changed.
pub(super) fn remove_if_over(txn: &mut Txn<'_>, id: PushId, push: &PushRow) {
    if txn.has(Feature::ReleaseControl) && has_schedule(push) && !is_scheduled(push) {
        txn.delete(keys::scheduled(push.app, id));
    }
}

/// Starts the index at the next push id. The existing pushes stay unindexed, because there may be too many for one log
/// entry.
pub(crate) fn begin_index(txn: &mut Txn<'_>) {
    if txn.head.last_push >= txn.head.oldest_push.max(1) {
        let first = txn.push_id(txn.head.last_push + 1);
        txn.put(keys::first_scheduled(), &first.0);
    }
}

/// Returns the first push id that the index covers. The index exists only from level 8 on.
pub(super) fn first_indexed(tables: &impl Read) -> Result<PushId, StoreError> {
    Ok(PushId(read(tables, &keys::first_scheduled())?.unwrap_or_default()))
}
