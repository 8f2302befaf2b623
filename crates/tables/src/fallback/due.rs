//! Processes the fallback deadlines of each app, earliest first. A deadline records its progress, so that a large
//! audience can be spread over many small log entries.

use cluster_proto::{
    AppId, TerminalNo, TerminalSet,
    fallback::{DeadlineRow, FallbackRow},
    receipts::Feed,
    rows::{AudienceRow, ReleasePhase, Slice},
};
use roaring::RoaringBitmap;

use super::{
    gate, held, names, newer_names, outage,
    quiet::{self, LocalMinutes},
    selection::Selection,
    stream,
    users::Users,
};
use crate::{
    Applied, Queue,
    push::{broad, deadlines, members, sets::PushSets, supersede::Search, waiting},
    storage::{
        db::Read,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    timers,
};

/// A deadline counts as at least this many terminals against the `limit` of [`step`]. Apply depends on this.
const DEADLINE_COST: u64 = 8;
/// With a fallback per user, each terminal counts as this many against the `limit` of [`step`]. Apply depends on this.
const USER_COST: u64 = 8;

/// Returns the keys of the earliest due deadlines of `app`, or of all apps. Returns no more than a [`step`]
/// with this `limit` can process.
pub(super) fn earliest(
    tables: &impl Read,
    app: Option<AppId>,
    due_before_ms: u64,
    limit: u64,
) -> Result<Vec<Key>, StoreError> {
    timers::due(tables, Queue::Fallback, app, due_before_ms, limit.div_ceil(DEADLINE_COST) as usize)
}

/// Processes due deadlines for about `limit` terminals. Each of `apps` gets an equal part of `limit`. If `apps` is
/// empty, processes the earliest deadlines of all apps.
pub(super) fn step(
    txn: &mut Txn<'_>,
    apps: &[AppId],
    due_before_ms: u64,
    limit: u64,
    local_minutes: &LocalMinutes,
) -> Result<Applied, StoreError> {
    if gate::is_holding(txn)? {
        return Ok(Applied::Done);
    }
    for app in apps.iter().copied().map(Some).chain(apps.is_empty().then_some(None)) {
        let mut left = limit.div_ceil(apps.len().max(1) as u64);
        for key in earliest(txn, app, due_before_ms, left)? {
            if left == 0 {
                break;
            }
            let cost = match Search::of_key(&key) {
                Some(search) => search.resume(txn, left)?,
                None => take(txn, app, key, left, local_minutes)?,
            };
            left = left.saturating_sub(cost.max(DEADLINE_COST));
        }
    }
    Ok(Applied::Done)
}

/// Removes up to `limit` entries from the fallback queue of a deleted app whose pushes are gone, and returns how many
/// it removed.
pub(crate) fn forget_app(txn: &mut Txn<'_>, app: AppId, limit: usize) -> Result<usize, StoreError> {
    let all = timers::due(txn, Queue::Fallback, Some(app), u64::MAX, limit)?;
    for key in &all {
        if Search::of_key(key).is_none()
            && let Some(deadline) = txn.read::<DeadlineRow>(key)?
        {
            deadlines::forget(txn, &deadline);
        }
        txn.delete_timer(app, key.clone());
    }
    Ok(all.len())
}

fn take(
    txn: &mut Txn<'_>,
    app: Option<AppId>,
    key: Key,
    limit: u64,
    local_minutes: &LocalMinutes,
) -> Result<u64, StoreError> {
    let due_ms = keys::time_of(&key).ok_or_else(|| StoreError::damaged("deadline key", &key))?;
    let deadline = txn.read::<DeadlineRow>(&key)?;
    let app = if app.is_some() { app } else { timers::owner(txn, Queue::Fallback, &key)? };
    // The app is unknown if the command named no apps and the push is purged. The timer's row in the index by app then
    // stays until the deadlines of that app are next processed.
    txn.delete_timer(app.unwrap_or(timers::NO_APP), key);
    deadline.map_or(Ok(0), |deadline| process(txn, due_ms, deadline, limit, local_minutes))
}

/// Hands over, postpones or skips a deadline's next terminals, and returns the cost, which is about `limit` at most.
fn process(
    txn: &mut Txn<'_>,
    due_ms: u64,
    deadline: DeadlineRow,
    limit: u64,
    local_minutes: &LocalMinutes,
) -> Result<u64, StoreError> {
    let key_at = |due_ms| keys::deadline(due_ms, deadline.push, deadline.ordinal);
    // A push can be purged despite an open deadline, for example if it was recalled or its app was deleted.
    let Some((push, mut row)) =
        PushSets::open_by_own_id(txn, deadline.push)?.zip(deadlines::row(txn, deadline.push)?)
    else {
        deadlines::forget(txn, &deadline);
        return Ok(0);
    };
    let restarted_ms = txn.read::<u64>(&keys::deadlines_restarted())?.unwrap_or(0);
    let is_for_users = deadline.is_listed && deadline.slice == deadlines::AFTER_RELEASE;
    let released_ms = match push.row.release.filter(|_| deadline.is_for_over_quota || is_for_users) {
        Some(release) if release.phase == ReleasePhase::Done => release.due_ms,
        Some(release) if is_for_users && waiting::is_parked(txn, &push)? => release.due_ms,
        Some(release) if !matches!(release.phase, ReleasePhase::Halted(_)) => {
            release.due_ms.max(txn.now_ms())
        }
        _ => 0,
    };
    let earliest_ms = restarted_ms.max(released_ms).saturating_add(row.options.after_ms);
    if due_ms < earliest_ms {
        txn.put_timer(push.row.app, key_at(earliest_ms), &deadline);
        return Ok(0);
    }
    let selection = Selection { push: &push, row, selected_at: deadline.selected_at };
    if selection.has_ended(txn)? || txn.get(&keys::webhook(push.row.app, Feed::Fallback))?.is_none() {
        close(txn, &push, &deadline, row)?;
        return Ok(0);
    }

    let is_per_user = txn.agreed.has_rules && names::count(txn, push.id)?.is_some();
    let unit_cost = if is_per_user { USER_COST } else { 1 };
    let count = limit.div_ceil(unit_cost) as usize;
    let mut rest = next_terminals(txn, &push, &deadline, count + 1)?.into_iter();
    let mut terminals: RoaringBitmap = rest.by_ref().take(count).collect();
    let cost = terminals.len() * unit_cost;
    let named = newer_names::examine(txn, &push, &names::split_off(&mut terminals), limit)?;
    let cost = cost + named.cost;
    let candidates = &terminals - quiet::superseded(txn, &push, &terminals, local_minutes)?;
    let mut by_state = selection.choose(txn, &candidates, deadline.is_for_over_quota)?;
    let users = if is_per_user {
        Users::select(txn, &selection, &mut by_state, named.names)?
    } else {
        Users::default()
    };
    if !by_state.is_empty() && held::set_aside(txn, &push, &deadline)? {
        return Ok(cost);
    }
    users.postpone_until_released(txn, &push, &deadline, &mut row, &mut by_state)?;
    quiet::postpone(txn, &push, (&deadline, &mut row), (&mut by_state, &users), local_minutes)?;
    outage::postpone(txn, &push, (&deadline, due_ms), &mut row, (&mut by_state, &users))?;
    users.admit(txn, &selection, &mut by_state)?;
    stream::append(txn, push.row.app, &deadline, &mut row, by_state)?;
    match named.next.or(rest.next()) {
        Some(next) => {
            txn.put_timer(push.row.app, key_at(due_ms), &DeadlineRow { next: TerminalNo(next), ..deadline });
            txn.put(keys::fallback(push.id), &row);
        }
        None => close(txn, &push, &deadline, row)?,
    }
    Ok(cost)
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

fn close(
    txn: &mut Txn<'_>,
    push: &PushSets,
    deadline: &DeadlineRow,
    mut row: FallbackRow,
) -> Result<(), StoreError> {
    deadlines::forget(txn, deadline);
    row.open_deadlines = row.open_deadlines.saturating_sub(1);
    if row.open_deadlines == 0 {
        deadlines::unindex(txn, push);
        held::end_if_released(txn, push)?;
    }
    txn.put(keys::fallback(push.id), &row);
    Ok(())
}
