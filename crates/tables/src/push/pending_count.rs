//! Counts the pending pushes and deliveries of each app, for metrics. Withdrawn pushes are not counted.
//!
//! No row holds these sums, so they are counted from snapshots, one page at a time, without blocking apply.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{AppId, PushId, State};

use super::{sets::PushSets, stored};
use crate::{
    Tables,
    storage::{
        db::Read,
        error::StoreError,
        keys::{self, Key},
    },
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwedCount {
    /// The number of pushes that are pending for at least one released terminal.
    pub pushes: u64,
    /// The number of released, pending terminals, summed over those pushes.
    pub deliveries: u64,
}

/// A count in progress. Each page is read from a new snapshot.
#[derive(Debug, Default)]
pub struct PendingCount {
    pub by_app: BTreeMap<AppId, OwedCount>,
    after: Option<Key>,
    /// The counted ids that may appear again under a later key of the expiry queue, and must not be counted twice. For
    /// example, a bundle's key moves when only some of its pushes expire.
    moving: BTreeSet<PushId>,
}

impl Tables {
    /// Counts up to `limit` more pushes or bundles, and returns whether the count is complete. Does not delay commits.
    pub fn count_owed(&self, pending_count: &mut PendingCount, limit: usize) -> bool {
        let from = pending_count.after.take().map_or_else(keys::expiries, keys::after);
        let counted = self.scan_all(|tables| {
            let mut page = Vec::new();
            tables.scan(&from, keys::prefix_end(&keys::expiries()), &mut |key, _| {
                page.push(Key::from(key));
                Ok(page.len() < limit)
            })?;
            for key in &page {
                let pushes = stored::expiring(&*tables, key, u64::MAX)?;
                if pending_count.is_first_visit(key, &pushes) {
                    pushes.iter().try_for_each(|push| pending_count.add(&*tables, push))?;
                }
            }
            Ok(if page.len() < limit { None } else { page.pop() })
        });
        pending_count.after = self.or_record_failure(counted);
        pending_count.after.is_none()
    }
}

impl PendingCount {
    fn is_first_visit(&mut self, key: &Key, pushes: &[PushSets]) -> bool {
        let Some(id) = keys::push_of(key) else { return false };
        if pushes.iter().all(|push| Some(push.row.expires_at_ms) == keys::time_of(key)) {
            !self.moving.contains(&id)
        } else {
            self.moving.insert(id)
        }
    }

    fn add(&mut self, tables: &impl Read, push: &PushSets) -> Result<(), StoreError> {
        let deliveries = match push.row.release.map(|release| release.released) {
            Some(0) => 0,
            // Terminals can settle before their release, so only the sets show how many pending ones are released.
            Some(released) if released < push.row.audience_len => {
                push.released(tables, &push.all_in_state(tables, State::Pending)?)?.len()
            }
            _ => push.count(State::Pending),
        };
        let owed = self.by_app.entry(push.row.app).or_default();
        owed.pushes += u64::from(deliveries > 0);
        owed.deliveries += deliveries;
        Ok(())
    }
}
