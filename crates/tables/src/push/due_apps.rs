//! Finds the apps that have due releases, so that they can take turns.

use std::collections::BTreeSet;

use cluster_proto::{AppId, Level};

use super::{release_queue::due, sets::PushSets};
use crate::Tables;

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
