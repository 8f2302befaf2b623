//! Estimates how many rows a push to a topic writes, so that the proposer can limit such pushes in one log entry.
//!
//! Apply updates a filter's estimate when it adds a subscriber or reads the subscribers from the tables. A new leader
//! loads all estimates in steps. The estimates affect only how work is divided among commands and entries.

use std::collections::BTreeMap;

use cluster_proto::{AppId, TerminalSet};
use fabric_core::subscriptions::FilterTree;
use parking_lot::RwLock;

use crate::storage::{
    blocks::blocks_of,
    db::Read,
    error::StoreError,
    keys::{self, Key},
    value::decode_filter,
};

/// A filter with at most this many subscribers gets no estimate. `load` and `subscribed` apply the limit per block.
const FEW: u64 = 8;
/// The highest cost of a filter's subscribers in one block, in rows. Further subscribers add no rows, because a broad
/// push stores them in the block's bitmaps.
const ROWS_PER_BLOCK_MAX: u64 = 64;
/// When an app has estimates for this many filters, all of them are discarded.
const FILTERS_PER_APP_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(crate) struct FilterCosts(RwLock<BTreeMap<AppId, FilterTree<u64>>>);

impl FilterCosts {
    /// Loads the estimates of the filters from the key `from` on, reading about `rows` rows. Returns the key at which
    /// to continue, or `None` at the end.
    pub(crate) fn load(
        &self,
        tables: &impl Read,
        from: &[u8],
        mut rows: usize,
    ) -> Result<Option<Key>, StoreError> {
        let (mut costs, mut rest) = (BTreeMap::<(AppId, String), u64>::new(), None);
        let all = keys::filters();
        tables.scan(from.max(&all), keys::prefix_end(&all), &mut |key, bytes| {
            let (app, filter) = keys::app_of(key)
                .zip(keys::filter_in(key))
                .ok_or_else(|| StoreError::damaged("filter key", key))?;
            // Finish the current filter before stopping. Its estimate is the sum over its blocks, and a later
            // call would overwrite that sum.
            if rows == 0 && !costs.contains_key(&(app, filter.to_owned())) {
                rest = Some(Key::from(key));
                return Ok(false);
            }
            rows = rows.saturating_sub(1 + bytes.len() / 1_024);
            let in_block = decode_filter(key, bytes)?.any.len();
            if in_block > FEW {
                *costs.entry((app, filter.to_owned())).or_default() += in_block.min(ROWS_PER_BLOCK_MAX);
            }
            Ok(true)
        })?;
        for ((app, filter), cost) in costs {
            self.change(app, &filter, |rows| *rows = cost);
        }
        Ok(rest)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    pub(crate) fn of_topic(&self, app: AppId, topic: &str) -> u64 {
        let mut rows = 0;
        if let Some(filters) = self.0.read().get(&app) {
            filters.for_each_match(topic, |more| rows += more);
        }
        rows
    }

    /// Adds a new subscriber to a filter's estimate. `in_block` counts the filter's subscribers in the same block,
    /// including the new one.
    pub(crate) fn subscribed(&self, app: AppId, filter: &str, in_block: u64) {
        if (FEW + 1..=ROWS_PER_BLOCK_MAX).contains(&in_block) {
            self.change(app, filter, |rows| *rows += if in_block == FEW + 1 { in_block } else { 1 });
        }
    }

    /// Recomputes a filter's estimate from all its subscribers.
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
