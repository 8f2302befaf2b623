//! The queue of releases that wait for their time. From level 9 it is also indexed by app, so that the leader finds one
//! app's releases behind any number of another's.

use std::collections::BTreeSet;

use cluster_proto::{AppId, Level, PushId};

use super::sets::PushSets;
use crate::{
    Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

/// So many of the first due releases are opened to find their apps.
const OPENED_MAX: usize = 64;
/// If more are due, one call also searches the queues of this many apps.
const APPS_SEARCHED_MAX: usize = 512;

impl Tables {
    /// Returns apps that have a release due at `now_ms`, in ascending order, or `None` until the queue is indexed. In a
    /// cluster with many apps, successive values of `round` find them all.
    pub fn apps_with_releases_due(&self, now_ms: u64, round: usize) -> Option<Vec<AppId>> {
        self.ask(|view| {
            if view.agreed.level < Level::V0_4 || view.agreed.deferred.is_indexing {
                return Ok(None);
            }
            let (first, mut apps) = (due(view, None, now_ms, OPENED_MAX)?, BTreeSet::new());
            for push in &first {
                apps.extend(PushSets::open(view, *push)?.map(|push| push.row.app));
            }
            if first.len() == OPENED_MAX {
                let page = round % view.apps.len().div_ceil(APPS_SEARCHED_MAX).max(1);
                for app in view.apps.keys().skip(page * APPS_SEARCHED_MAX).take(APPS_SEARCHED_MAX) {
                    apps.extend(due(view, Some(*app), now_ms, 1)?.first().map(|_| *app));
                }
            }
            Ok(Some(apps.into_iter().collect()))
        })
    }
}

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
