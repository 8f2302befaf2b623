//! Estimates how many rows a push to a topic writes, so that the proposer can limit such pushes in one log entry.
//!
//! The filters with many subscribers are read once after a start, and apply notes them when it changes or reads them.
//! The estimates decide only how commands are divided among entries.

use std::collections::BTreeMap;

use cluster_proto::{AppId, TerminalSet};
use fabric_core::subscriptions::FilterTree;
use parking_lot::RwLock;

use crate::storage::{blocks::blocks_of, db::Read, error::StoreError, keys, value::decode_filter};

/// A filter with at most this many subscribers is not noted.
const FEW: u64 = 8;
/// Many subscribers of a block share its sets, which cost as much as this many rows.
const ROWS_PER_BLOCK_MAX: u64 = 64;
/// At this many filters, an app's estimates start afresh.
const FILTERS_PER_APP_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(crate) struct FilterCosts(RwLock<BTreeMap<AppId, FilterTree<u64>>>);

impl FilterCosts {
    /// Replaces all estimates.
    pub(crate) fn load(&self, tables: &impl Read) -> Result<(), StoreError> {
        let loaded = Self::default();
        tables.scan_prefix(&keys::filters(), &mut |key, bytes| {
            let in_block = decode_filter(key, bytes)?.any.len();
            if in_block > FEW {
                let (app, filter) = keys::app_of(key)
                    .zip(keys::filter_in(key))
                    .ok_or_else(|| StoreError::damaged("filter key", key))?;
                loaded.change(app, filter, |rows| *rows += in_block.min(ROWS_PER_BLOCK_MAX));
            }
            Ok(true)
        })?;
        *self.0.write() = loaded.0.into_inner();
        Ok(())
    }

    pub(crate) fn of_topic(&self, app: AppId, topic: &str) -> u64 {
        let mut rows = 0;
        if let Some(filters) = self.0.read().get(&app) {
            filters.for_each_match(topic, |more| rows += more);
        }
        rows
    }

    /// Notes a new subscriber, which is number `in_block` of its block.
    pub(crate) fn subscribed(&self, app: AppId, filter: &str, in_block: u64) {
        if (FEW + 1..=ROWS_PER_BLOCK_MAX).contains(&in_block) {
            self.change(app, filter, |rows| *rows += if in_block == FEW + 1 { in_block } else { 1 });
        }
    }

    /// Notes all subscribers of a filter.
    pub(crate) fn set(&self, app: AppId, filter: &str, subscribers: &TerminalSet) {
        if subscribers.len() > FEW {
            let all = subscribers.bitmap();
            let of_block = |block: u16| {
                let first = u32::from(block) << 16;
                all.range_cardinality(first..=first | 0xffff).min(ROWS_PER_BLOCK_MAX)
            };
            let sum = blocks_of(&all).map(of_block).sum();
            self.change(app, filter, |rows| *rows = sum);
        } else if let Some(filters) = self.0.write().get_mut(&app) {
            filters.remove(filter);
        }
    }

    pub(crate) fn forget(&self, app: AppId) {
        self.0.write().remove(&app);
    }

    fn change(&self, app: AppId, filter: &str, change: impl FnOnce(&mut u64)) {
        let mut apps = self.0.write();
        let filters = apps.entry(app).or_default();
        if filters.len() >= FILTERS_PER_APP_MAX {
            *filters = FilterTree::new();
        }
        change(filters.get_or_insert_with(filter, || 0));
    }
}
