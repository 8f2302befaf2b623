//! The event stream of an app: appends events, reads them in pages, and purges the oldest.
//!
//! Each event is one row. Ids ascend but are not consecutive, and they jump after a restore, so that no id is ever used
//! for two events.

use std::ops::Range;

use cluster_proto::{
    AppId, NodeId, TerminalId,
    event::{Event, EventCount, What},
    receipts::StreamCursor,
    restoration::Gap,
};

use crate::{
    Applied, Tables, app,
    cluster::restoration::gaps,
    erased::Erased,
    receipts::PageLimits,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
};

/// A purge stops once it has removed this many bytes of events, because it must read what it removes.
const PURGE_LEN_MAX: usize = 8 * 1024 * 1024;
/// Reading this many bytes of an event is charged to the budget as one row. Apply depends on this.
const BYTES_PER_ROW: usize = 2_048;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventPage {
    /// The events with their ids, oldest first.
    pub events: Vec<(u64, Event)>,
    /// Whether events between the cursor and this page were purged, or may have been lost.
    pub has_missed: bool,
    /// The period whose events a restore or recovery has lost between the cursor and this page. Several
    /// periods are merged into one.
    pub lost: Option<Gap>,
    /// The id after which the next page begins.
    pub upto: u64,
    /// Whether more events or a gap follow this page.
    pub has_more: bool,
}

impl Tables {
    pub fn events_begin(&self, app: AppId) -> StreamCursor {
        StreamCursor::events(app, self.query(|view| begin(view, app)))
    }

    pub fn events_end(&self, app: AppId) -> StreamCursor {
        StreamCursor::events(app, self.query(|view| end(view, app)))
    }

    pub fn events(&self, from: StreamCursor, limits: PageLimits) -> EventPage {
        let page = self.query_snapshot(|tables| page(tables, from.app(), from.index(), limits).map(Some));
        page.unwrap_or_else(|| EventPage { upto: from.index(), ..EventPage::default() })
    }

    /// Returns whether any app has events from before `before_ms`, or more than `bytes_max` bytes of events.
    pub fn events_due(&self, before_ms: u64, bytes_max: u64) -> bool {
        self.query(counts).iter().any(|(_, count)| is_due(count, before_ms, bytes_max))
    }

    /// Returns the size in bytes of the stored events of all apps.
    pub fn events_kept(&self) -> u64 {
        self.query(counts).iter().map(|(_, count)| count.bytes).sum()
    }
}

pub(crate) fn count(tables: &impl Read, app: AppId) -> Result<EventCount, StoreError> {
    Ok(read(tables, &keys::event_count(app))?.unwrap_or_default())
}

/// Returns the cursor id from which a reader gets all of an app's stored events, without being told of gaps
/// that restores left before the oldest of them.
fn begin(tables: &impl Read, app: AppId) -> Result<u64, StoreError> {
    let removed = count(tables, app)?.removed;
    Ok(gap_before_next(tables, app, removed)?.map_or(removed, |gap| gap.event))
}

/// Returns the cursor id from which a reader gets only future events, and no gaps of past restores.
pub(crate) fn end(tables: &impl Read, app: AppId) -> Result<u64, StoreError> {
    Ok(count(tables, app)?.last.max(gaps(tables)?.last().map_or(0, |gap| gap.event)))
}

/// Returns the gaps that restores and recoveries have left between the id `after` and the next stored event, merged
/// into one.
fn gap_before_next(tables: &impl Read, app: AppId, after: u64) -> Result<Option<Gap>, StoreError> {
    let mut later = gaps(tables)?;
    later.retain(|gap| gap.event > after);
    if let Some(last) = later.last().copied() {
        tables.scan(&keys::event(app, after + 1), keys::event(app, last.event), &mut |key, _| {
            let next = id_in(key)?;
            later.retain(|gap| gap.event < next);
            Ok(false)
        })?;
    }
    Ok(later.into_iter().reduce(|first, last| Gap { from_ms: first.from_ms, ..last }))
}

fn counts(tables: &impl Read) -> Result<Vec<(AppId, EventCount)>, StoreError> {
    let mut all = Vec::new();
    tables.scan_prefix(&keys::event_counts(), &mut |key, bytes| {
        let app = keys::app_of(key).ok_or_else(|| StoreError::damaged("event count key", key))?;
        all.push((app, EventCount::decode(key, bytes)?));
        Ok(true)
    })?;
    Ok(all)
}

fn is_due(count: &EventCount, before_ms: u64, bytes_max: u64) -> bool {
    count.last > count.removed && (count.first_at_ms < before_ms || count.bytes > bytes_max)
}

fn id_in(key: &[u8]) -> Result<u64, StoreError> {
    keys::event_id_of(key).ok_or_else(|| StoreError::damaged("event key", key))
}

fn page(tables: &impl Read, app: AppId, after: u64, limits: PageLimits) -> Result<EventPage, StoreError> {
    let EventCount { last, removed, .. } = count(tables, app)?;
    let lost = gap_before_next(tables, app, after)?;
    let upto = after.max(removed).max(lost.map_or(0, |gap| gap.event));
    let mut page = EventPage { has_missed: after < upto, lost, upto, ..EventPage::default() };
    // A page ends before a gap, and the next page reports that gap.
    let next_gap = gaps(tables)?.into_iter().map(|gap| gap.event).find(|gap| *gap > upto);
    let (mut len, erased) = (0, Erased::of(tables, app)?);
    if page.upto < last {
        let end = keys::event(app, next_gap.unwrap_or(last + 1));
        tables.scan(&keys::event(app, page.upto + 1), end, &mut |key, bytes| {
            len += bytes.len();
            page.has_more =
                page.events.len() >= limits.rows || (len > limits.bytes && !page.events.is_empty());
            if !page.has_more {
                page.upto = id_in(key)?;
                let event = Event::decode(key, bytes)?;
                if !erased.map_or(Ok(false), |erased| erased.has_event(tables, page.upto, &event.terminal))? {
                    page.events.push((page.upto, event));
                }
            }
            Ok(!page.has_more)
        })?;
    }
    page.has_more |= next_gap.is_some();
    if !page.has_more {
        // The newest events may have been erased, so the scan may have ended before `last`.
        page.upto = page.upto.max(last);
    }
    Ok(page)
}

/// Appends an event to an app's stream, unless the app is deleted.
pub(crate) fn append(
    txn: &mut Txn<'_>,
    app: AppId,
    terminal: TerminalId,
    edge: NodeId,
    what: What,
) -> Result<(), StoreError> {
    if !app::exists(txn, app)? {
        return Ok(());
    }
    let mut count = count(txn, app)?;
    let at_ms = txn.now_ms();
    if count.last == count.removed {
        count.first_at_ms = at_ms;
    }
    // Ids follow the count of commands, which jumps ahead in a restore, so no id is used for two events.
    count.last = txn.head.commands.max(count.last + 1);
    let key = keys::event(app, count.last);
    let bytes = Event { at_ms, terminal, edge, what }.encode();
    count.bytes += (key.len() + bytes.len()) as u64;
    txn.insert_bytes(key, bytes);
    txn.put(keys::event_count(app), &count);
    Ok(())
}

/// Removes the events of erased users among `ids`, as far as the budget allows. Returns the id at which to continue, or
/// `None` when done.
pub(crate) fn remove_erased(
    txn: &mut Txn<'_>,
    app: AppId,
    erased: Erased,
    ids: Range<u64>,
) -> Result<Option<u64>, StoreError> {
    let (mut removed, mut next, mut rows) = (Vec::new(), None, 0);
    let (tables, rows_max) = (&*txn, txn.budget.items(1).max(1));
    tables.scan(&keys::event(app, ids.start), keys::event(app, ids.end), &mut |key, bytes| {
        let id = id_in(key)?;
        if rows >= rows_max {
            next = Some(id);
        } else if erased.has_event(tables, id, &Event::decode(key, bytes)?.terminal)? {
            removed.push((Key::from(key), (key.len() + bytes.len()) as u64));
        }
        rows += 2 + bytes.len() / BYTES_PER_ROW;
        Ok(next.is_none())
    })?;
    txn.budget.charge(rows);
    if !removed.is_empty() && app::exists(txn, app)? {
        let mut count = count(txn, app)?;
        count.bytes = count.bytes.saturating_sub(removed.iter().map(|(_, len)| len).sum());
        txn.put(keys::event_count(app), &count);
    }
    removed.into_iter().for_each(|(key, _)| txn.delete(key));
    Ok(next)
}

/// Removes the oldest events of the streams that have events from before `before_ms` or exceed `bytes_max`. Removes at
/// most `limit` events in all.
pub(crate) fn purge(
    txn: &mut Txn<'_>,
    before_ms: u64,
    bytes_max: u64,
    limit: u32,
) -> Result<Applied, StoreError> {
    let mut rows_left = limit;
    let mut len_left = PURGE_LEN_MAX;
    for (app, mut count) in counts(txn)?.into_iter().filter(|(_, it)| is_due(it, before_ms, bytes_max)) {
        let mut removed = Vec::new();
        let mut is_empty = true;
        txn.scan(
            &keys::event(app, count.removed + 1),
            keys::event(app, count.last + 1),
            &mut |key, bytes| {
                count.first_at_ms = Event::decode(key, bytes)?.at_ms;
                is_empty = rows_left > 0 && len_left > 0 && is_due(&count, before_ms, bytes_max);
                if is_empty {
                    let len = key.len() + bytes.len();
                    (count.removed, count.bytes) = (id_in(key)?, count.bytes.saturating_sub(len as u64));
                    (rows_left, len_left) = (rows_left - 1, len_left.saturating_sub(len));
                    removed.push(Key::from(key));
                }
                Ok(is_empty)
            },
        )?;
        if is_empty {
            // No event is left, so reset the count. It may be too high, because the removal of an app deletes events
            // without updating it.
            (count.removed, count.bytes) = (count.last, 0);
        }
        removed.into_iter().for_each(|key| txn.delete(key));
        txn.put(keys::event_count(app), &count);
    }
    Ok(Applied::Done)
}
