//! Reads the queues of work that becomes due with time. From level 9, most queues are also indexed by app. The
//! apps can then take turns, so that one app with much due work does not delay the others.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, Feature, PushId, TerminalNo,
    rows::{QueueId, Work},
};

use crate::{
    Tables,
    backlog::Queue,
    deferred::{self, Rest},
    storage::{
        bundle::StoredPush,
        db::Read,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value,
        view::View,
    },
};

/// The indexed queues, in the order of their keys.
const QUEUES: [Queue; 6] =
    [Queue::Session, Queue::Will, Queue::Expiry, Queue::Release, Queue::Retained, Queue::Fallback];
/// The most queue items that one search reads to learn their apps. It reads the oldest due item, and then
/// those that have become due since the last search.
const ITEMS_READ_MAX: usize = 64;
/// If a search has not read all due items, it also checks the indexes of this many apps for due items.
const APPS_SEARCHED_MAX: usize = 512;
/// A placeholder app for indexing fallback deadlines whose push was purged below level 9, so that their app
/// is unknown. No real app has this id.
pub(crate) const NO_APP: AppId = AppId(0);
/// The cost in rows of indexing one item: it reads the item and its push or terminal, and writes one row. Apply depends
/// on this.
const ROWS_PER_INDEXED: usize = 3;

/// The apps that have due items in one queue, as far as successive searches have found them.
#[derive(Debug, Default)]
pub struct DueApps {
    apps: BTreeSet<AppId>,
    /// The `before_ms` of the last search. The next search scans from there, to avoid the tombstones among earlier
    /// items. Those arise because the apps take turns, which removes items out of order.
    searched_ms: u64,
    /// Which page of `APPS_SEARCHED_MAX` apps was checked last, in a cluster with too many apps for one search.
    round: usize,
}

impl Tables {
    /// Returns the apps found so far to have an item in `queue` before `before_ms`, in ascending order. Returns `None`
    /// if items are due but the index by app is incomplete.
    pub fn apps_due(&self, queue: Queue, before_ms: u64, known: &mut DueApps) -> Option<Vec<AppId>> {
        self.query(|view| {
            let Some(oldest) = due(view, queue, None, before_ms, 1)?.pop() else {
                *known = DueApps { searched_ms: before_ms, ..DueApps::default() };
                return Ok(Some(Vec::new()));
            };
            if !is_indexed(view)? {
                return Ok(None);
            }
            known.search(view, queue, &oldest, before_ms)?;
            Ok(Some(known.apps.iter().copied().collect()))
        })
    }
}

impl DueApps {
    fn search(&mut self, view: &View, queue: Queue, oldest: &Key, before_ms: u64) -> Result<(), StoreError> {
        let searched_ms = std::mem::replace(&mut self.searched_ms, before_ms).min(before_ms);
        let [from, end] = [searched_ms, before_ms].map(|at_ms| keys::before_time(queue.prefix(), at_ms));
        let mut opened = vec![oldest.clone()];
        view.scan(&from, end, &mut |key, _| {
            opened.push(Key::from(key));
            Ok(opened.len() < ITEMS_READ_MAX)
        })?;
        let mut is_incomplete = *oldest < from || opened.len() == ITEMS_READ_MAX;
        let mut candidates: BTreeSet<_> = self.apps.iter().copied().take(APPS_SEARCHED_MAX).collect();
        self.apps.clear();
        for key in &opened {
            match owner(view, queue, key)? {
                Some(app) => _ = self.apps.insert(app),
                None => is_incomplete = true,
            }
        }
        if is_incomplete {
            self.round = (self.round + 1) % view.apps.len().div_ceil(APPS_SEARCHED_MAX).max(1);
            let page = view.apps.keys().skip(self.round * APPS_SEARCHED_MAX).take(APPS_SEARCHED_MAX);
            candidates.extend(page.chain(&[NO_APP]));
        }
        for app in candidates {
            if !self.apps.contains(&app) && !due(view, queue, Some(app), before_ms, 1)?.is_empty() {
                self.apps.insert(app);
            }
        }
        Ok(())
    }
}

#[cfg(feature = "testing")]
impl Tables {
    /// Returns the keys that are missing from the index by app, or that are in it without an item. Returns none until
    /// the index is built, and ignores leftover rows of fallback deadlines.
    pub fn wrong_timers(&self) -> Vec<Vec<u8>> {
        self.query(|view| {
            let (mut wrong, all_apps) = (Vec::new(), || view.apps.keys().copied().chain([NO_APP]));
            if !is_indexed(view)? {
                return Ok(wrong);
            }
            for queue in QUEUES {
                for key in due(view, queue, None, u64::MAX, usize::MAX)? {
                    let mut is_found = false;
                    let apps =
                        owner(view, queue, &key)?.map_or_else(|| all_apps().collect(), |app| vec![app]);
                    for app in apps {
                        is_found |= view.get(&keys::timer_of_app(app, &key))?.is_some();
                    }
                    wrong.extend((!is_found).then(|| key.into_vec()));
                }
                for app in all_apps().filter(|_| queue != Queue::Fallback) {
                    for key in due(view, queue, Some(app), u64::MAX, usize::MAX)? {
                        if view.get(&key)?.is_none() {
                            wrong.push(keys::timer_of_app(app, &key).into_vec());
                        }
                    }
                }
            }
            Ok(wrong)
        })
    }
}

/// Visits a queue's keys before `before_ms`, earliest first: those of one app, or of all.
pub(crate) fn scan(
    tables: &impl Read,
    queue: Queue,
    app: Option<AppId>,
    before_ms: u64,
    mut visit: impl FnMut(&[u8]) -> Result<bool, StoreError>,
) -> Result<(), StoreError> {
    let from = app.map_or_else(|| queue.prefix(), |app| keys::timer_of_app(app, &queue.prefix()));
    let end = keys::before_time(from.clone(), before_ms);
    tables.scan(&from, end, &mut |key, _| visit(if app.is_some() { keys::timer_in(key) } else { key }))
}

/// Returns the first `limit` keys that [`scan`] visits.
pub(crate) fn due(
    tables: &impl Read,
    queue: Queue,
    app: Option<AppId>,
    before_ms: u64,
    limit: usize,
) -> Result<Vec<Key>, StoreError> {
    let mut due = Vec::new();
    if limit > 0 {
        scan(tables, queue, app, before_ms, |key| {
            due.push(Key::from(key));
            Ok(due.len() < limit)
        })?;
    }
    Ok(due)
}

/// Returns up to `limit` keys that are due at the entry's time, taking one from each of `apps` in turn. If `apps` is
/// empty, returns the earliest keys of the whole queue.
pub(crate) fn in_turns(
    txn: &Txn<'_>,
    queue: Queue,
    apps: &[AppId],
    limit: usize,
) -> Result<Vec<Key>, StoreError> {
    let before_ms = txn.now_ms().saturating_add(1);
    if apps.is_empty() {
        return due(txn, queue, None, before_ms, limit);
    }
    let mut ranked = Vec::new();
    for app in apps {
        ranked.extend(
            due(txn, queue, Some(*app), before_ms, limit.div_ceil(apps.len()))?.into_iter().enumerate(),
        );
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    Ok(ranked.into_iter().map(|(_, key)| key).take(limit).collect())
}

/// Adds the key of a terminal's session expiry or delayed will to its queue, and from level 9 to the index by app.
pub(crate) fn put_of_terminal(txn: &mut Txn<'_>, no: TerminalNo, key: Key) -> Result<(), StoreError> {
    match indexed_app(txn, no)? {
        Some(app) => txn.put_timer(app, key, &()),
        None => txn.put(key, &()),
    }
    Ok(())
}

/// Reverses [`put_of_terminal`].
pub(crate) fn delete_of_terminal(txn: &mut Txn<'_>, no: TerminalNo, key: Key) -> Result<(), StoreError> {
    match indexed_app(txn, no)? {
        Some(app) => txn.delete_timer(app, key),
        None => txn.delete(key),
    }
    Ok(())
}

/// Starts indexing the existing items by app, and defers what exceeds the entry's budget. Must be called when the
/// cluster reaches level 9.
pub(crate) fn begin_index(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    match index_step(txn, &Key::new())? {
        Some(_) => deferred::append(txn, QueueId::Timers, Work::IndexTimers),
        None => Ok(()),
    }
}

/// Continues indexing the items from before level 9.
pub(crate) fn index_step(txn: &mut Txn<'_>, cursor: &Key) -> Result<Rest, StoreError> {
    txn.write_bundles();
    for queue in QUEUES {
        let (page, rest) = deferred::page(txn, &queue.prefix(), cursor, txn.budget.items(ROWS_PER_INDEXED))?;
        txn.budget.charge(page.len() * ROWS_PER_INDEXED);
        for key in page {
            // A held release never comes due, so it is not indexed.
            if keys::time_of(&key) != Some(u64::MAX) {
                let app = owner(txn, queue, &key)?.unwrap_or(NO_APP);
                txn.index_timer(app, &key);
            }
        }
        if rest.is_some() {
            return Ok(rest);
        }
    }
    Ok(None)
}

/// Returns the app of an item, or `None` if the item's push or terminal is gone. Always `None` for `Queue::Token`.
pub(crate) fn owner(tables: &impl Read, queue: Queue, key: &[u8]) -> Result<Option<AppId>, StoreError> {
    let of_push = |push: Option<PushId>| {
        let found = push.map(|push| tables.find_push(push)).transpose()?.flatten();
        Ok(found.map(|found| match found {
            StoredPush::Row(row) => row.app,
            StoredPush::Bundle(bundle) => bundle.app(),
        }))
    };
    match queue {
        Queue::Expiry | Queue::Release | Queue::Settled(_) => of_push(keys::push_of(key)),
        Queue::Session | Queue::Will => keys::no_of(key).map_or(Ok(None), |no| app_of_terminal(tables, no)),
        Queue::Retained => Ok(keys::retained_topic_of(key).map(|(app, _)| app)),
        Queue::Fallback => match keys::supersede_search_of(key) {
            Some((_, _, from)) => Ok(keys::app_of(&from)),
            None => of_push(keys::deadline_push_of(key)),
        },
        Queue::Token => Ok(None),
    }
}

fn is_indexed(view: &View) -> Result<bool, StoreError> {
    Ok(view.agreed.level.has(Feature::IndexByApp)
        && (view.agreed.deferred.items == 0 || deferred::ordinals(view, QueueId::Timers)?.is_empty()))
}

fn indexed_app(txn: &Txn<'_>, no: TerminalNo) -> Result<Option<AppId>, StoreError> {
    if txn.has(Feature::IndexByApp) { app_of_terminal(txn, no) } else { Ok(None) }
}

fn app_of_terminal(tables: &impl Read, no: TerminalNo) -> Result<Option<AppId>, StoreError> {
    let key = keys::terminal(no);
    let holder = tables.with_value(&key, |bytes| value::decode_holder(&key, bytes))?.transpose()?;
    Ok(holder.map(|(app, _)| app))
}
