//! The caches of apply, for data that is too expensive to read from the tables for every command.
//!
//! Everything here is derived from the tables, so no result depends on what is cached. Code that changes the underlying
//! rows must update the cache too.

use std::sync::Arc;

use cluster_proto::{AppId, TerminalNo, TerminalSet, login::Logins};
use foldhash::HashMap;
use parking_lot::RwLock;

use super::{
    devices::Devices, filter_costs::FilterCosts, numbers::Numbers, opt_outs::OptOuts, wildcards::Wildcards,
};
use crate::storage::{
    db::Read,
    error::StoreError,
    keys::{self, Key},
};

/// The number of consecutive terminals whose counts of owed small pushes are cached in one page.
const PAGE_LEN: u32 = 1_024;
/// The maximum number of cached pages of owed counts: enough for 16 million terminals, in 64 MiB. At the limit the
/// cache is cleared, and counts are read again on demand.
const PAGES_MAX: usize = 16 * 1_024;
const UNCOUNTED: u32 = u32::MAX;

/// The maximum number of filters with cached subscribers. At the limit the cache is cleared.
const FILTERS_MAX: usize = 50_000;

/// Filters with more subscribers than this are not cached.
const SUBSCRIBERS_MAX: u64 = 1_024;

/// The subscribers of a filter: the union of its [`cluster_proto::rows::FilterChunk`]s.
#[derive(Clone, Debug)]
pub(crate) struct Subscribers {
    pub(crate) any: TerminalSet,
    pub(crate) qos0: TerminalSet,
    pub(crate) no_local: TerminalSet,
}

/// Apply's caches. Queries read only `devices` and `filter_costs`.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// All wildcard filters that have a subscriber. A share's filter is listed without its `$share/name/` prefix.
    pub(crate) wildcards: Wildcards,
    /// The decoded login configuration, and the value of `LoginCounts::changes` when it was read.
    pub(crate) logins: Option<(u64, Arc<Logins>)>,
    pub(crate) numbers: Numbers,
    /// Shared with the view.
    pub(crate) devices: Arc<RwLock<Devices>>,
    pub(in crate::storage) opt_outs: OptOuts,
    /// Shared with [`crate::Tables`].
    pub(crate) filter_costs: Arc<FilterCosts>,
    owed: HashMap<u32, Box<[u32; PAGE_LEN as usize]>>,
    /// Subscribers by the key prefix of their filter. Saves a database scan for a publish with few subscribers.
    filters: HashMap<Key, Subscribers>,
}

impl Memory {
    pub(crate) fn load(
        tables: &impl Read,
        devices: Arc<RwLock<Devices>>,
        filter_costs: Arc<FilterCosts>,
    ) -> Result<Self, StoreError> {
        let mut wildcards = Wildcards::default();
        tables.scan_prefix(&keys::wildcards(), &mut |key, _| {
            let damaged = || StoreError::damaged("wildcard filter", key);
            let app: AppId = keys::app_of(key).ok_or_else(damaged)?;
            wildcards.insert(app, keys::text_of(key).ok_or_else(damaged)?);
            Ok(true)
        })?;
        Ok(Self { wildcards, devices, filter_costs, ..Self::default() })
    }

    pub(crate) fn owed(&self, no: TerminalNo) -> Option<u32> {
        let count = self.owed.get(&(no.0 / PAGE_LEN))?[(no.0 % PAGE_LEN) as usize];
        (count != UNCOUNTED).then_some(count)
    }

    pub(crate) fn remember_owed(&mut self, no: TerminalNo, count: u32) {
        if self.owed.len() >= PAGES_MAX {
            self.owed.clear();
        }
        let page = self.owed.entry(no.0 / PAGE_LEN).or_insert_with(|| Box::new([UNCOUNTED; _]));
        page[(no.0 % PAGE_LEN) as usize] = count;
    }

    /// Adds `by` to a terminal's cached count of owed small pushes, and returns the new count. Returns `None` if the
    /// count is not cached.
    pub(crate) fn change_owed(&mut self, no: TerminalNo, by: i32) -> Option<u32> {
        let count = self.owed.get_mut(&(no.0 / PAGE_LEN)).map(|page| &mut page[(no.0 % PAGE_LEN) as usize]);
        let count = count.filter(|count| **count != UNCOUNTED)?;
        *count = count.saturating_add_signed(by);
        Some(*count)
    }

    pub(crate) fn subscribers(&self, filter: &Key) -> Option<Subscribers> {
        self.filters.get(filter).cloned()
    }

    pub(crate) fn remember_subscribers(&mut self, filter: Key, subscribers: &Subscribers) {
        if subscribers.any.len() > SUBSCRIBERS_MAX {
            return;
        }
        if self.filters.len() >= FILTERS_MAX {
            self.filters.clear();
        }
        self.filters.insert(filter, subscribers.clone());
    }

    /// Invalidates a filter. Must be called whenever its subscribers change.
    pub(crate) fn forget_subscribers(&mut self, filter: &Key) {
        self.filters.remove(filter);
    }
}
