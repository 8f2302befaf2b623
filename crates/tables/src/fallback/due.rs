//! Processes fallback deadlines, earliest first. A deadline records its progress, so that a large audience takes many
//! small log entries, and each terminal is decided once.

use cluster_proto::{
    PushId, TerminalNo, TerminalSet,
    fallback::{DeadlineRow, FallbackRow},
    receipts::Feed,
    rows::{AudienceRow, ReleasePhase, Slice},
};
use roaring::RoaringBitmap;

use super::{
    quiet::{self, LocalMinutes},
    selection::Selection,
    stream,
};
use crate::{
    Applied,
    push::{broad, deadlines, members, sets::PushSets, supersede::Search},
    storage::{db::Read, error::StoreError, keys, txn::Txn, value::Stored as _},
};

/// A deadline counts as at least this many terminals of a step. Apply depends on this.
const DEADLINE_COST: u64 = 8;

/// An item in the queue of deadlines.
enum Due {
    Deadline(u64, DeadlineRow),
    Search(Search),
}

/// Returns the items that one step can reach.
fn earliest(tables: &impl Read, due_before_ms: u64, limit: u64) -> Result<Vec<Due>, StoreError> {
    let mut due = Vec::new();
    tables.scan(&keys::deadlines(), keys::deadline(due_before_ms, PushId(0), 0), &mut |key, bytes| {
        let due_ms = keys::time_of(key).ok_or_else(|| StoreError::damaged("deadline key", key))?;
        due.push(match Search::of_key(key) {
            Some(search) => Due::Search(search),
            None => Due::Deadline(due_ms, DeadlineRow::decode(key, bytes)?),
        });
        Ok(due.len() as u64 * DEADLINE_COST < limit)
    })?;
    Ok(due)
}

/// Returns the pushes whose deadlines one step can reach.
pub(super) fn pushes(tables: &impl Read, due_before_ms: u64, limit: u64) -> Result<Vec<PushId>, StoreError> {
    let push = |item| if let Due::Deadline(_, deadline) = item { Some(deadline.push) } else { None };
    Ok(earliest(tables, due_before_ms, limit)?.into_iter().filter_map(push).collect())
}

pub(super) fn step(
    txn: &mut Txn<'_>,
    due_before_ms: u64,
    limit: u64,
    local_minutes: &LocalMinutes,
) -> Result<Applied, StoreError> {
    let mut left = limit;
    for item in earliest(txn, due_before_ms, limit)? {
        if left == 0 {
            break;
        }
        let cost = match item {
            Due::Deadline(due_ms, deadline) => process(txn, due_ms, deadline, left, local_minutes)?,
            Due::Search(search) => search.resume(txn, left)?,
        };
        left = left.saturating_sub(cost.max(DEADLINE_COST));
    }
    Ok(Applied::Done)
}

/// Decides on up to `limit` terminals, and returns how many they were.
fn process(
    txn: &mut Txn<'_>,
    due_ms: u64,
    deadline: DeadlineRow,
    limit: u64,
    local_minutes: &LocalMinutes,
) -> Result<u64, StoreError> {
    let key_at = |due_ms| keys::deadline(due_ms, deadline.push, deadline.ordinal);
    txn.delete(key_at(due_ms));
    // The push is gone only if it was recalled, or its app was deleted.
    let Some((push, mut row)) =
        PushSets::open_whole(txn, deadline.push)?.zip(deadlines::row(txn, deadline.push)?)
    else {
        forget_list(txn, &deadline);
        return Ok(0);
    };
    let restarted_ms = txn.read::<u64>(&keys::deadlines_restarted())?.unwrap_or(0);
    let released_ms = match push.row.release.filter(|_| deadline.is_for_over_quota) {
        Some(release) if release.phase == ReleasePhase::Done => release.due_ms,
        Some(release) if !matches!(release.phase, ReleasePhase::Halted(_)) => {
            release.due_ms.max(txn.now_ms())
        }
        _ => 0,
    };
    let earliest_ms = restarted_ms.max(released_ms).saturating_add(row.options.after_ms);
    if due_ms < earliest_ms {
        txn.put(key_at(earliest_ms), &deadline);
        return Ok(0);
    }
    let selection = Selection { push: &push, row, selected_at: deadline.selected_at };
    if selection.has_ended(txn)? || txn.get(&keys::webhook(push.row.app, Feed::Fallback))?.is_none() {
        close(txn, &push, &deadline, row);
        return Ok(0);
    }

    let mut rest = next_terminals(txn, &push, &deadline, limit as usize + 1)?.into_iter();
    let terminals: RoaringBitmap = rest.by_ref().take(limit as usize).collect();
    let mut by_state = selection.choose(txn, &terminals, deadline.is_for_over_quota)?;
    quiet::postpone(txn, &push, &deadline, &mut row, &mut by_state, local_minutes)?;
    stream::append(txn, push.row.app, &deadline, &mut row, by_state)?;
    match rest.next() {
        Some(next) => {
            txn.put(key_at(due_ms), &DeadlineRow { next: TerminalNo(next), ..deadline });
            txn.put(keys::fallback(push.id), &row);
        }
        None => close(txn, &push, &deadline, row),
    }
    Ok(terminals.len())
}

/// Returns the next `limit` terminals of a deadline, loading only their blocks.
fn next_terminals(
    txn: &Txn<'_>,
    push: &PushSets,
    deadline: &DeadlineRow,
    limit: usize,
) -> Result<Vec<u32>, StoreError> {
    if deadline.is_listed {
        let listed = txn.read::<TerminalSet>(&keys::deadline_terminals(push.id, deadline.ordinal))?;
        let listed = listed.map(TerminalSet::into_bitmap).unwrap_or_default();
        return Ok(listed.range(deadline.next.0..).take(limit).collect());
    }
    let DeadlineRow { next, slice, .. } = *deadline;
    if let Slice::Members { wave, .. } = slice {
        return members::page(txn, push.id, wave, next, limit);
    }
    let pick = |audience: &RoaringBitmap, limit| -> Result<Vec<u32>, StoreError> {
        Ok(push.in_slice(txn, slice, audience)?.range(next.0..).take(limit).collect())
    };
    if let AudienceRow::Small(_) = push.row.audience {
        return pick(&push.audience(txn)?, limit);
    }
    let mut found = Vec::new();
    for block in broad::blocks(txn, push.id)? {
        if found.len() < limit && (next.block()..=slice.last().block()).contains(&block) {
            found.extend(pick(&txn.block(push.id, block)?.audience, limit - found.len())?);
        }
    }
    Ok(found)
}

fn close(txn: &mut Txn<'_>, push: &PushSets, deadline: &DeadlineRow, mut row: FallbackRow) {
    forget_list(txn, deadline);
    row.open_deadlines = row.open_deadlines.saturating_sub(1);
    if row.open_deadlines == 0 {
        deadlines::unindex(txn, push);
    }
    txn.put(keys::fallback(push.id), &row);
}

fn forget_list(txn: &mut Txn<'_>, deadline: &DeadlineRow) {
    if deadline.is_listed {
        txn.delete(keys::deadline_terminals(deadline.push, deadline.ordinal));
    }
}
