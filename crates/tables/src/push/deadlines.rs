//! Queues the deadlines of pushes that have a fallback. A deadline normally starts when a push or wave is released.
//!
//! Pushes with an open deadline are indexed by their collapse key, for [`super::supersede`].

use cluster_proto::{
    Feature, PushId, TerminalNo, TerminalSet,
    fallback::{DeadlineRow, FallbackOptions, FallbackRow},
    rows::{AudienceFilterRow, AudienceRow, Slice},
};
use roaring::RoaringBitmap;

use super::{
    collapse_keys::{BROAD, Keyed},
    sets::PushSets,
    small::OVER_QUOTA,
};
use crate::storage::{
    blocks::by_block,
    db::Read as _,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

/// A special value for the `slice` of a deadline that lists its terminals, and so needs no slice. It means
/// that the deadline is postponed until the push's release has ended.
pub(crate) const AFTER_RELEASE: Slice = Slice::Buckets { from: 0, to: 0 };

/// Returns a push's fallback row, if it has one. Reads nothing in a cluster that has never used fallbacks.
pub(crate) fn row(txn: &Txn<'_>, push: PushId) -> Result<Option<FallbackRow>, StoreError> {
    if txn.agreed.has_fallbacks { txn.read(&keys::fallback(push)) } else { Ok(None) }
}

pub(super) fn attach(txn: &mut Txn<'_>, push: PushId, options: FallbackOptions, filter: &AudienceFilterRow) {
    if !std::mem::replace(&mut txn.agreed.has_fallbacks, true) {
        txn.put(keys::has_fallbacks(), &());
    }
    let row = FallbackRow {
        options,
        ignores_opt_out: filter.ignores_opt_out,
        selected_at: filter.late.is_none().then_some(txn.head.commands),
        deadlines: 0,
        open_deadlines: 0,
        handed_over: 0,
        last_batch: None,
    };
    txn.put(keys::fallback(push), &row);
}

pub(super) fn start(txn: &mut Txn<'_>, push: &PushSets, slice: Slice) -> Result<(), StoreError> {
    queue(txn, push, slice, None, false)
}

/// Starts the deadlines of terminals that get no wave, because a push at a local time has skipped their zone or has
/// expired there.
pub(super) fn start_for_missed(
    txn: &mut Txn<'_>,
    push: &PushSets,
    missed: &RoaringBitmap,
) -> Result<(), StoreError> {
    if row(txn, push.id)?.is_some() {
        // Each block gets its own deadline, because every step of a deadline reads its whole list of terminals.
        for (_, part) in by_block(missed) {
            queue(txn, push, Slice::All, Some(part.into()), false)?;
        }
    }
    Ok(())
}

/// Starts a deadline for the terminals that were dropped for being over their quota, and so are in no wave.
/// This deadline is postponed until the release has ended. Must be called when a push with waves gets its
/// audience.
pub(super) fn start_for_over_quota(txn: &mut Txn<'_>, push: &PushSets) -> Result<(), StoreError> {
    if push.count(OVER_QUOTA) > 0 { queue(txn, push, Slice::All, None, true) } else { Ok(()) }
}

/// Starts the deadline of the users that a new push names by alias. `numbers` has a stand-in terminal number for each.
pub(crate) fn start_for_names(
    txn: &mut Txn<'_>,
    push: &PushSets,
    numbers: TerminalSet,
) -> Result<(), StoreError> {
    // For a push at a local time, each user waits for their own zone instead of the end of the release.
    let slice = if super::local_time::of(txn, push)?.is_some() { Slice::All } else { AFTER_RELEASE };
    queue(txn, push, slice, Some(numbers), false)
}

/// If the push is held, sets the stored count of the users that it names by alias to 0, so that the fallback does not
/// hand them over. Must be called for every expiring push, before it is withdrawn.
pub(super) fn stop_names_if_held(txn: &mut Txn<'_>, push: &PushSets) -> Result<(), StoreError> {
    let key = keys::fallback_per_user(push.id);
    if push.is_held() && txn.agreed.has_rules && txn.get(&key)?.is_some() {
        txn.put(key, &0_u32);
    }
    Ok(())
}

fn queue(
    txn: &mut Txn<'_>,
    push: &PushSets,
    slice: Slice,
    list: Option<TerminalSet>,
    is_for_over_quota: bool,
) -> Result<(), StoreError> {
    queue_selected(txn, push, (slice, list), is_for_over_quota, None)
}

/// Starts another deadline for terminals that were handed over, but not yet posted to the webhook.
pub(crate) fn reopen(
    txn: &mut Txn<'_>,
    push: &PushSets,
    terminals: TerminalSet,
    is_for_over_quota: bool,
    selected_at: u64,
) -> Result<(), StoreError> {
    queue_selected(txn, push, (Slice::All, Some(terminals)), is_for_over_quota, Some(selected_at))
}

fn queue_selected(
    txn: &mut Txn<'_>,
    push: &PushSets,
    (slice, list): (Slice, Option<TerminalSet>),
    is_for_over_quota: bool,
    selected_at: Option<u64>,
) -> Result<(), StoreError> {
    let Some(mut row) = row(txn, push.id)? else { return Ok(()) };
    let next = TerminalNo(if let Slice::Numbers { first, .. } = slice { first } else { 0 });
    let selected_at = selected_at.or(row.selected_at).unwrap_or(txn.head.commands);
    let deadline = DeadlineRow {
        push: push.id,
        ordinal: row.deadlines,
        slice,
        is_listed: list.is_some(),
        is_for_over_quota,
        next,
        selected_at,
    };
    if let Some(list) = list {
        txn.put(keys::deadline_terminals(push.id, deadline.ordinal), &list);
    }
    let due_ms = txn.now_ms().saturating_add(row.options.after_ms);
    txn.put_timer(push.row.app, keys::deadline(due_ms, push.id, deadline.ordinal), &deadline);
    if row.open_deadlines == 0 {
        index_keys(push).into_iter().for_each(|key| txn.put(key, &()));
    }
    row.deadlines += 1;
    row.open_deadlines += 1;
    txn.put(keys::fallback(push.id), &row);
    Ok(())
}

/// Queues a new deadline at `due_ms` for some `terminals` of `deadline`, and returns its ordinal. The caller must write
/// `row`.
pub(crate) fn postpone(
    txn: &mut Txn<'_>,
    push: &PushSets,
    deadline: &DeadlineRow,
    row: &mut FallbackRow,
    (terminals, due_ms): (&TerminalSet, u64),
) -> u32 {
    let ordinal = row.deadlines;
    let later = DeadlineRow { ordinal, is_listed: true, ..*deadline };
    txn.put_timer(push.row.app, keys::deadline(due_ms, push.id, ordinal), &later);
    txn.put(keys::deadline_terminals(push.id, ordinal), terminals);
    row.deadlines += 1;
    row.open_deadlines += 1;
    ordinal
}

/// Deletes a deadline's list of terminals, and the count of how often outages have postponed it. Only a
/// deadline with `is_listed` has these rows.
pub(crate) fn forget(txn: &mut Txn<'_>, deadline: &DeadlineRow) {
    if deadline.is_listed {
        txn.delete(keys::deadline_terminals(deadline.push, deadline.ordinal));
        if txn.has(Feature::FallbackControl) {
            txn.delete(keys::outage_waits(deadline.push, deadline.ordinal));
        }
    }
}

/// From level 9, holds a push's fallback, if it has one, until an operator decides on it.
pub(crate) fn hold(txn: &mut Txn<'_>, push: &PushSets) -> Result<(), StoreError> {
    let key = keys::held_fallback(push.row.app, push.id);
    if txn.has(Feature::FallbackControl) && row(txn, push.id)?.is_some() && txn.get(&key)?.is_none() {
        txn.put(key, &txn.now_ms());
    }
    Ok(())
}

/// Removes a push from the index of open deadlines by collapse key. Must be called when it has no open deadline left.
pub(crate) fn unindex(txn: &mut Txn<'_>, push: &PushSets) {
    index_keys(push).into_iter().for_each(|key| txn.delete(key));
}

fn index_keys(push: &PushSets) -> Vec<Key> {
    let Some(Keyed { app, key }) = push.keyed() else { return Vec::new() };
    let key_of = |no| keys::fallback_key(app, key, no, push.id);
    match &push.row.audience {
        AudienceRow::Small(targets) => targets.iter().map(|target| key_of(TerminalNo(target.no))).collect(),
        AudienceRow::Broad(_) => vec![key_of(BROAD)],
    }
}
