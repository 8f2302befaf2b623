//! Queues a fallback deadline whenever a push or wave is released.
//!
//! A newer push with the same collapse key ends the fallback for its terminals. Their states cannot show that, because
//! only a pending terminal becomes collapsed, so pushes with an open deadline have an index of their own.

use cluster_proto::{
    PushId, TerminalNo,
    fallback::{DeadlineRow, FallbackOptions, FallbackRow},
    limits::SMALL_AUDIENCE_MAX,
    rows::{AudienceFilterRow, AudienceRow, Slice},
};
use roaring::RoaringBitmap;

use super::{
    collapse_keys::{BROAD, Keyed},
    sets::PushSets,
    small::OVER_QUOTA,
    wake_sets::WakeSet,
};
use crate::tables::storage::{
    db::Read as _,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

/// One release reads at most this many index entries of small pushes, and as many of broad ones. Apply depends on this.
const ENTRIES_MAX: usize = 16 * 1024;
/// One release supersedes at most this many broad pushes, the newest ones. Apply depends on this.
const BROAD_PUSHES_MAX: usize = 32;

/// Returns a push's row, without a read in a cluster that never used fallbacks.
pub(crate) fn row(txn: &Txn<'_>, push: PushId) -> Result<Option<FallbackRow>, StoreError> {
    if txn.agreed.has_fallbacks { txn.read(&keys::fallback(push)) } else { Ok(None) }
}

/// Gives a new push a fallback.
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

/// Starts the deadline of a slice that is released now.
pub(super) fn start(txn: &mut Txn<'_>, push: &PushSets, slice: Slice) -> Result<(), StoreError> {
    queue(txn, push, slice, false)
}

/// Must be called when a push with a plan gets its audience. The deadline is postponed until the release has ended.
pub(super) fn start_for_over_quota(txn: &mut Txn<'_>, push: &PushSets) -> Result<(), StoreError> {
    if push.count(OVER_QUOTA) > 0 { queue(txn, push, Slice::All, true) } else { Ok(()) }
}

fn queue(
    txn: &mut Txn<'_>,
    push: &PushSets,
    slice: Slice,
    is_for_over_quota: bool,
) -> Result<(), StoreError> {
    let Some(mut row) = row(txn, push.id)? else { return Ok(()) };
    let next = TerminalNo(if let Slice::Numbers { first, .. } = slice { first } else { 0 });
    let selected_at = row.selected_at.unwrap_or(txn.head.commands);
    let deadline =
        DeadlineRow { push: push.id, ordinal: row.deadlines, slice, is_for_over_quota, next, selected_at };
    let due_ms = txn.now_ms().saturating_add(row.options.after_ms);
    txn.put(keys::deadline(due_ms, push.id, deadline.ordinal), &deadline);
    if row.open_deadlines == 0 {
        index_keys(push).into_iter().for_each(|key| txn.put(key, &()));
    }
    row.deadlines += 1;
    row.open_deadlines += 1;
    txn.put(keys::fallback(push.id), &row);
    Ok(())
}

/// Must be called when a push has no open deadline left.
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

/// Must be called when a push that waits for offline terminals is released to `terminals`.
pub(super) fn supersede_older(
    txn: &mut Txn<'_>,
    newer: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<(), StoreError> {
    let Some(Keyed { app, key }) = newer.keyed().filter(|_| txn.agreed.has_fallbacks) else { return Ok(()) };
    let prefixes = if terminals.len() <= SMALL_AUDIENCE_MAX as u64 {
        terminals.iter().map(|no| keys::fallback_keys_of(app, key, TerminalNo(no))).collect()
    } else {
        vec![keys::fallback_keys(app, key)]
    };
    let mut small = Vec::new();
    for prefix in prefixes {
        small.extend(txn.keys(&prefix, ENTRIES_MAX - small.len())?);
    }
    for entry in small {
        let (no, older) =
            keys::collapse_key_of(&entry).ok_or_else(|| StoreError::damaged("collapse key", &entry))?;
        if older < newer.id && terminals.contains(no.0) {
            WakeSet::Superseded.add(txn, older, &RoaringBitmap::from([no.0]))?;
            txn.delete(entry);
        }
    }
    let broad = txn.keys(&keys::fallback_keys_of(app, key, BROAD), ENTRIES_MAX)?;
    let newest_first = broad.iter().rev().filter_map(|entry| keys::push_of(entry));
    for older in newest_first.filter(|older| *older < newer.id).take(BROAD_PUSHES_MAX) {
        let gained = terminals - WakeSet::Superseded.among(txn, older, terminals)?;
        WakeSet::Superseded.add(txn, older, &gained)?;
    }
    Ok(())
}
