//! An in-memory index from topic filters to shares (shared subscriptions).

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{AppId, TerminalNo, TerminalSet, rows::ShareRow};
use fabric_core::subscriptions::FilterTree;

use crate::storage::{db::Read, error::StoreError, keys, value::Stored as _};

/// A change that apply made to the shares. [`ShareIndex`] is updated with it at commit.
#[derive(Debug)]
pub(crate) enum ShareChange {
    Added(TerminalNo, ShareRow),
    Removed(TerminalNo),
}

/// All committed shares, kept in memory because relayed QoS 0 messages are matched against them. The shares' members
/// are left out, because they are far more numerous.
#[derive(Debug, Default)]
pub(crate) struct ShareIndex {
    rows: BTreeMap<TerminalNo, ShareRow>,
    filters: BTreeMap<AppId, FilterTree<BTreeSet<TerminalNo>>>,
}

impl ShareIndex {
    pub(crate) fn load(tables: &impl Read) -> Result<Self, StoreError> {
        let mut index = Self::default();
        tables.scan_prefix(&keys::shares(), &mut |key, bytes| {
            let share = keys::no_of(key).ok_or_else(|| StoreError::damaged("share key", key))?;
            index.follow(ShareChange::Added(share, ShareRow::decode(key, bytes)?));
            Ok(true)
        })?;
        Ok(index)
    }

    pub(crate) fn follow(&mut self, change: ShareChange) {
        match change {
            ShareChange::Added(share, row) => {
                let filters = self.filters.entry(row.app).or_default();
                filters.get_or_insert_with(&row.filter, BTreeSet::new).insert(share);
                self.rows.insert(share, row);
            }
            ShareChange::Removed(share) => {
                let Some(row) = self.rows.remove(&share) else { return };
                let Some(filters) = self.filters.get_mut(&row.app) else { return };
                if let Some(shares) = filters.get_mut(&row.filter) {
                    shares.remove(&share);
                    if shares.is_empty() {
                        filters.remove(&row.filter);
                    }
                }
                if filters.is_empty() {
                    self.filters.remove(&row.app);
                }
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn has_any_of(&self, app: AppId) -> bool {
        self.filters.contains_key(&app)
    }

    pub(crate) fn contains(&self, no: TerminalNo) -> bool {
        self.rows.contains_key(&no)
    }

    pub(crate) fn numbers(&self) -> TerminalSet {
        self.rows.keys().copied().collect()
    }

    /// Returns the shares whose filter matches `topic`, sorted by number.
    pub(crate) fn matching(&self, app: AppId, topic: &str) -> Vec<TerminalNo> {
        let mut shares = Vec::new();
        if let Some(filters) = self.filters.get(&app) {
            filters.for_each_match(topic, |found| shares.extend(found));
        }
        shares.sort_unstable();
        shares
    }
}
