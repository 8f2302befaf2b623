//! Stores the queues of deferred work.
//!
//! A command whose cost depends on the stored data does what the entry's [budget](crate::storage::budget) allows, and
//! queues the rest. [`crate::spanning::steps`] continues the queues in turn, each from its stored cursor.

use std::ops::Range;

use cluster_proto::{
    Feature, TerminalNo,
    rows::{CutOffCount, DeferredRow, QueueId, QueueRow, Work, WorkRow},
};

use crate::{
    Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        txn::{Agreed, Txn},
        value::Stored as _,
    },
};

/// The key at which unfinished work continues, or `None` if the work is finished.
pub(crate) type Rest = Option<Key>;

impl Tables {
    pub fn deferred_len(&self) -> u64 {
        self.view().agreed.deferred.items
    }

    /// Returns the numbers ([`crate::Position::commands`]) of the commands that queued the first and the last item of a
    /// queue, or `None` if the queue is empty.
    pub fn deferred_by(&self, queue: QueueId) -> Option<(u64, u64)> {
        self.query(|view| {
            if view.agreed.deferred.items == 0 {
                return Ok(None);
            }
            let Some(row) = read::<QueueRow>(view, &keys::work_queue(queue))? else { return Ok(None) };
            Ok(Some((item(view, queue, row.first)?.command, item(view, queue, row.end - 1)?.command)))
        })
    }

    /// Returns the number of the command that queued the next item of deferred work.
    pub fn deferred_due(&self) -> Option<u64> {
        self.query(|view| {
            let next = next_queue(view, view.agreed.deferred)?;
            next.map(|queue| Ok(item(view, queue.id, queue.first)?.command)).transpose()
        })
    }

    /// Returns whether a cut-off (a session's end, a sign-out or a deletion) has yet to settle the terminal's
    /// pending pushes. The terminal cannot pull its backlog until that deferred work is done.
    pub fn is_cut_off(&self, no: TerminalNo) -> bool {
        self.query(|view| is_cut_off(view, &view.agreed, no))
    }
}

#[inline]
pub(crate) fn is_cut_off(tables: &impl Read, agreed: &Agreed, no: TerminalNo) -> Result<bool, StoreError> {
    Ok(agreed.deferred.items > 0 && read::<CutOffCount>(tables, &keys::cut_off(no))?.is_some())
}

pub(crate) fn ordinals(tables: &impl Read, id: QueueId) -> Result<Range<u64>, StoreError> {
    Ok(read::<QueueRow>(tables, &keys::work_queue(id))?.map_or(0..0, |queue| queue.first..queue.end))
}

/// Returns whether any queue whose id satisfies `is_meant` has an item.
pub(crate) fn any_queue(tables: &impl Read, is_meant: impl Fn(QueueId) -> bool) -> Result<bool, StoreError> {
    let mut is_found = false;
    tables.scan_prefix(&keys::work_queues(), &mut |key, bytes| {
        is_found = is_meant(QueueRow::decode(key, bytes)?.id);
        Ok(!is_found)
    })?;
    Ok(is_found)
}

/// Queues work that the current command defers.
pub(crate) fn append(txn: &mut Txn<'_>, id: QueueId, work: Work) -> Result<(), StoreError> {
    debug_assert!(txn.has(Feature::DeferredWork));
    let empty = QueueRow { id, first: 0, end: 0, begun: 0, cursor: Vec::new() };
    let queue = txn.read(&keys::work_queue(id))?.unwrap_or(empty);
    txn.put(keys::work(id, queue.end), &WorkRow { command: txn.head.commands, work });
    txn.put(keys::work_queue(id), &QueueRow { end: queue.end + 1, ..queue });
    update(txn, |all| all.items += 1);
    Ok(())
}

pub(crate) fn item(tables: &impl Read, queue: QueueId, ordinal: u64) -> Result<WorkRow, StoreError> {
    let key = keys::work(queue, ordinal);
    read(tables, &key)?.ok_or_else(|| StoreError::damaged(WorkRow::NAME, &key))
}

/// Returns the queue whose turn is next. While `all.is_indexing` is set, the queues do not take turns: the
/// one that indexes pushes by app always goes first.
pub(crate) fn next_queue(tables: &impl Read, all: DeferredRow) -> Result<Option<QueueRow>, StoreError> {
    if all.items == 0 {
        return Ok(None);
    }
    let after_last = all.last_turn.filter(|_| !all.is_indexing).map(|id| keys::after(keys::work_queue(id)));
    let mut next = None;
    for from in after_last.into_iter().chain([keys::work_queues()]) {
        if next.is_none() {
            tables.scan(&from, keys::prefix_end(&keys::work_queues()), &mut |key, bytes| {
                next = Some(QueueRow::decode(key, bytes)?);
                Ok(false)
            })?;
        }
    }
    Ok(next)
}

/// Ends a queue's turn, which has worked on its first `begun` items. If `rest` is `None`, those items are
/// finished and are removed. Otherwise the queue's next turn continues them at the key `rest`.
pub(crate) fn end_turn(txn: &mut Txn<'_>, id: QueueId, begun: u32, rest: Rest) -> Result<(), StoreError> {
    let key = keys::work_queue(id);
    // Read the queue again, because the work may have appended to it.
    let queue = txn.read::<QueueRow>(&key)?.ok_or_else(|| StoreError::damaged(QueueRow::NAME, &key))?;
    let finished = if rest.is_none() { u64::from(begun) } else { 0 };
    let first = queue.first + finished;
    (queue.first..first).for_each(|ordinal| txn.delete(keys::work(id, ordinal)));
    match rest {
        Some(cursor) => txn.put(key, &QueueRow { begun, cursor: cursor.into_vec(), ..queue }),
        None if first == queue.end => txn.delete(key),
        None => txn.put(key, &QueueRow { first, begun: 0, cursor: Vec::new(), ..queue }),
    }
    update(txn, |all| (all.items, all.last_turn) = (all.items - finished, Some(id)));
    Ok(())
}

/// Changes the row that all queues share.
pub(crate) fn update(txn: &mut Txn<'_>, change: impl FnOnce(&mut DeferredRow)) {
    let mut all = txn.agreed.deferred;
    change(&mut all);
    if all.items == 0 {
        txn.agreed.deferred = DeferredRow::default();
        txn.delete(keys::deferred());
    } else {
        txn.agreed.deferred = all;
        txn.put(keys::deferred(), &all);
    }
}

/// Returns up to `limit` keys that start with `prefix`, from `cursor` on, and the next such key if there is one.
pub(crate) fn page(
    tables: &impl Read,
    prefix: &Key,
    cursor: &Key,
    limit: usize,
) -> Result<(Vec<Key>, Rest), StoreError> {
    let (mut page, mut rest) = (Vec::new(), None);
    let end = keys::prefix_end(prefix);
    if *cursor >= end {
        return Ok((page, rest));
    }
    tables.scan(cursor.max(prefix), end, &mut |key, _| {
        if page.len() < limit {
            page.push(Key::from(key));
        } else {
            rest = Some(Key::from(key));
        }
        Ok(rest.is_none())
    })?;
    Ok((page, rest))
}
