//! The queue of releases that wait for their time. From level 9 it is also indexed by app, so that the leader finds one
//! app's releases behind any number of another's.

use cluster_proto::{AppId, Level, PushId};

use crate::storage::{db::Read, error::StoreError, keys, txn::Txn};

/// Returns the first pushes whose release is due at `now_ms`: those of one app, or of all.
pub(super) fn due(
    tables: &impl Read,
    app: Option<AppId>,
    now_ms: u64,
    limit: usize,
) -> Result<Vec<PushId>, StoreError> {
    let end_ms = now_ms.saturating_add(1);
    let (from, end) = match app {
        Some(app) => (keys::app_releases_due(app), keys::app_release_due(app, end_ms, PushId(0))),
        None => (keys::releases_due(), keys::release_due(end_ms, PushId(0))),
    };
    let mut due = Vec::new();
    if limit > 0 {
        tables.scan(&from, end, &mut |key, _| {
            due.push(keys::push_in(key)?);
            Ok(due.len() < limit)
        })?;
    }
    Ok(due)
}

pub(super) fn add(txn: &mut Txn<'_>, app: AppId, due_ms: u64, push: PushId) {
    txn.put(keys::release_due(due_ms, push), &());
    index(txn, app, due_ms, push);
}

/// Indexes a release that is in the queue.
pub(super) fn index(txn: &mut Txn<'_>, app: AppId, due_ms: u64, push: PushId) {
    if txn.level() >= Level::V0_4 {
        txn.put(keys::app_release_due(app, due_ms, push), &());
    }
}

pub(super) fn remove(txn: &mut Txn<'_>, app: AppId, due_ms: u64, push: PushId) {
    txn.delete(keys::release_due(due_ms, push));
    if txn.level() >= Level::V0_4 {
        txn.delete(keys::app_release_due(app, due_ms, push));
    }
}
