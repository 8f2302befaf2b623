//! Divides the push ids into *spans*, and indexes the spans in which each app has stored a push. A scan for
//! an app with few pushes can then skip most pushes of a busy app. An index row for each push would cost too
//! much.

use cluster_proto::{AppId, Feature, PushId};

use crate::storage::{
    db::{Read, Snapshot, read},
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

// Apply depends on these constants.

const SPAN_LEN: u64 = 1_024;
/// Adding a row for an app deletes up to this many of its rows for spans whose pushes are all purged.
const DELETED_PER_ADDED: usize = 4;

/// Returns the first id of the span that contains `id`.
pub(super) fn span_of(id: PushId) -> PushId {
    PushId(id.0 - id.0 % SPAN_LEN)
}

/// Records the next push id as the first that the indexes of level 9 cover. Must be called when the cluster reaches
/// that level.
pub(crate) fn begin(txn: &mut Txn<'_>) {
    let first = txn.push_id(txn.head.last_push + 1);
    txn.put(keys::first_of_level_9(), &first.0);
}

/// Returns the id from which pushes are in the indexes of level 9.
pub(super) fn first_indexed(tables: &impl Read) -> Result<PushId, StoreError> {
    Ok(PushId(read(tables, &keys::first_of_level_9())?.unwrap_or(u64::MAX)))
}

/// Records that `app` has a push in the span of `id`. Must be called for each push that is stored, in id order.
#[inline]
pub(super) fn add(txn: &mut Txn<'_>, app: AppId, id: PushId) -> Result<(), StoreError> {
    let span = (app, span_of(id));
    if !txn.has(Feature::IndexByApp) || txn.last_span.replace(span) == Some(span) {
        return Ok(());
    }
    add_row(txn, app, id)
}

fn add_row(txn: &mut Txn<'_>, app: AppId, id: PushId) -> Result<(), StoreError> {
    let span = span_of(id);
    // For the first id of a span, the row cannot exist yet. Skip the lookup, which would miss the cache.
    if id != span && txn.get(&keys::span(app, span))?.is_some() {
        return Ok(());
    }
    let oldest = span_of(txn.push_id(txn.head.oldest_push)).min(span);
    let mut purged = Vec::new();
    txn.scan(&keys::spans_of(app), keys::span(app, oldest), &mut |key, _| {
        purged.push(Key::from(key));
        Ok(purged.len() < DELETED_PER_ADDED)
    })?;
    purged.into_iter().for_each(|key| txn.delete(key));
    txn.put(keys::span(app, span), &());
    Ok(())
}

/// Returns the first id from `from` on that may be a push of the app. `from` must not be below `first_indexed`.
pub(super) fn next(tables: &impl Read, app: AppId, from: PushId) -> Result<Option<PushId>, StoreError> {
    let mut next = None;
    tables.scan(&keys::span(app, span_of(from)), keys::prefix_end(&keys::spans_of(app)), &mut |key, _| {
        next = Some(keys::push_in(key)?.max(from));
        Ok(false)
    })?;
    Ok(next)
}

/// Returns the last indexed id up to `upto` that may be a push of the app.
pub(super) fn previous(
    tables: &Snapshot<'_>,
    app: AppId,
    upto: PushId,
) -> Result<Option<PushId>, StoreError> {
    let mut previous = None;
    tables.scan_back(&keys::spans_of(app), keys::after(keys::span(app, upto)), &mut |key, _| {
        previous = Some(PushId(keys::push_in(key)?.0 + (SPAN_LEN - 1)).min(upto));
        Ok(false)
    })?;
    Ok(previous)
}
