//! Removes the data of a deleted app in bounded steps. The app's row records the progress, so a step can be lost or
//! repeated without harm.
//!
//! ```text
//!  Pending ──► Terminals ──► Pushes ──► Numbers ──► Rest ──► gone, and its name is free
//! ```
//!
//! Pushes are settled before terminals are removed, so that each push is changed once, and not once per batch
//! of terminals. Temporary numbers are freed after the pushes are removed, when no push can name them.

use cluster_proto::{
    AppId, DropReason, Feature, Level, PushId, State, TerminalNo,
    receipts::Feed,
    rows::{AppRow, QueueId, Removal, TerminalRow},
};

use super::{bridges, purge, terminals};
use crate::{
    Applied, Effect,
    cluster::{audit, revocations},
    events, fallback, login,
    push::{audience_filter, recalls, sets::PushSets, stored},
    receipts::webhooks,
    retained,
    session::{ending, room},
    storage::{
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
    terminal::{numbers, registry, users},
};

/// The cost of removing a terminal that has a session. Apply depends on this.
const ROWS_PER_TERMINAL: usize = 32;

pub(crate) fn step(txn: &mut Txn<'_>, app: AppId, limit: u32) -> Result<Applied, StoreError> {
    let Some(row) = txn.read::<AppRow>(&keys::app(app))? else { return Ok(Applied::Done) };
    let (Some(removal), 1..) = (row.removal, limit) else { return Ok(Applied::Done) };
    let limit = limit as usize;
    txn.budget.grant(txn.agreed.step_rows);
    let next = match removal {
        Removal::Pending(after) => settle_pushes(txn, app, after, limit)?,
        // Use a lower limit: a terminal has several rows of its own and may be owed thousands of pushes.
        Removal::Terminals => {
            remove_terminals(txn, app, limit.div_ceil(8).min(txn.budget.items(ROWS_PER_TERMINAL)))?
        }
        Removal::Pushes(after) => remove_pushes(txn, app, after, limit)?,
        Removal::Numbers(upto, no) => return_numbers(txn, app, (upto, no), limit)?,
        Removal::Rest => match remove_rest(txn, app, limit)? && audit::keep_deleted(txn, app, limit)? {
            true => return finish(txn, app, &row.name),
            false => Removal::Rest,
        },
    };
    txn.put(keys::app(app), &AppRow { removal: Some(next), ..row });
    Ok(Applied::Done)
}

/// Removes up to `limit` of the app's registered terminals and sessions of unregistered clients.
fn remove_terminals(txn: &mut Txn<'_>, app: AppId, limit: usize) -> Result<Removal, StoreError> {
    let mut ids = Vec::new();
    let mut nos = Vec::new();
    txn.scan_prefix(&keys::terminal_ids(app), &mut |key, bytes| {
        ids.push(Key::from(key));
        nos.push(TerminalNo::decode(key, bytes)?);
        Ok(nos.len() < limit)
    })?;
    let now = if txn.has(Feature::DeferredWork) { nos.len() } else { room::removable(txn, &nos)? };
    let mut is_last = nos.len() < limit && now == nos.len();
    nos.truncate(now);
    let (mut registered, temporary): (Vec<_>, Vec<_>) =
        nos.iter().copied().partition(|no| no.is_registered());
    if !txn.has(Feature::DeferredWork) {
        terminals::clear_at_once(txn, &registered)?;
    } else {
        let cleared = terminals::clear(txn, app, &registered)?;
        is_last &= registered.split_off(cleared).is_empty();
    }
    registry::remove(txn, app, &registered)?;
    ending::end_discarding_wills(txn, &temporary)?;
    // Remove the id of each unregistered client. A client whose session is only partly removed keeps its id, so that
    // the next step finds it again.
    for (id, no) in ids.into_iter().zip(nos).filter(|(_, no)| !no.is_registered()) {
        match txn.get(&keys::session(no))? {
            Some(_) => is_last = false,
            None => txn.delete(id),
        }
    }
    // Wait for deferred session removals too. The scan of ids misses such a session if its client has been
    // registered under a new number since.
    is_last &= txn.get(&keys::work_queue(QueueId::Endings(app)))?.is_none();
    Ok(if is_last { Removal::Pushes(PushId(0)) } else { Removal::Terminals })
}

/// The result of one bounded scan. First, the app's pushes, each with the time at which it settled. Second,
/// the last push of any app that was scanned, or `None` if no more follow.
type Next = (Vec<(PushId, Option<u64>)>, Option<PushId>);

fn next_pushes(txn: &mut Txn<'_>, app: AppId, after: PushId, limit: usize) -> Result<Next, StoreError> {
    let first = after.max(txn.push_id(txn.head.oldest_push.saturating_sub(1)));
    let mut found = Vec::new();
    let mut last = after;
    let mut work = 0;
    txn.write_bundles();
    stored::scan_for(
        txn,
        app,
        PushId(first.0 + 1)..=txn.push_id(txn.head.last_push),
        &mut |PushSets { id, row, .. }| {
            last = id;
            work += 1;
            if row.app == app {
                found.push((last, row.settled_at_ms));
                if txn.has(Feature::BoundedRemoval) {
                    // Larger audiences cost more: a small push has rows per terminal, and a broad one per block.
                    work += (row.audience_len.min(64) / 4 + row.audience_len / 4_096) as usize;
                }
            }
            Ok(work < limit)
        },
    )?;
    Ok((found, (work >= limit).then_some(last)))
}

fn settle_pushes(txn: &mut Txn<'_>, app: AppId, after: PushId, limit: usize) -> Result<Removal, StoreError> {
    let (found, last) = next_pushes(txn, app, after, limit)?;
    for (push, _) in found.into_iter().filter(|(_, settled_at_ms)| settled_at_ms.is_none()) {
        let Some(mut sets) = PushSets::open(txn, push)? else { continue };
        // Delete the audience filter first. While it says that a late audience is awaited, the push cannot settle.
        audience_filter::forget(txn, &sets)?;
        let pending = sets.in_state(txn, State::Pending)?;
        sets.settle(txn, &pending, State::Dropped(DropReason::TerminalDeleted))?;
        sets.close(txn)?;
    }
    Ok(last.map_or(Removal::Terminals, Removal::Pending))
}

fn remove_pushes(txn: &mut Txn<'_>, app: AppId, after: PushId, limit: usize) -> Result<Removal, StoreError> {
    let (found, last) = next_pushes(txn, app, after, limit)?;
    let mut step = purge::Step::default();
    for (push, settled_at_ms) in found {
        debug_assert!(settled_at_ms.is_some(), "a push must be settled once its terminals are removed");
        if !step.remove(txn, push, u64::MAX)? {
            return Ok(Removal::Pushes(PushId(push.0 - 1)));
        }
    }
    let Some(last) = last else {
        purge::find_oldest(txn)?;
        recalls::forget_purged(txn)?;
        return Ok(Removal::Numbers(PushId(0), TerminalNo(0)));
    };
    Ok(Removal::Pushes(last))
}

/// Examines the next `limit` temporary numbers that wait to be freed, and frees those of the app's clients
/// and shares.
fn return_numbers(
    txn: &mut Txn<'_>,
    app: AppId,
    (upto, no): (PushId, TerminalNo),
    limit: usize,
) -> Result<Removal, StoreError> {
    let mut waiting = Vec::new();
    let end = keys::prefix_end(&keys::temporary_waiting_all());
    txn.scan(&keys::after(keys::temporary_waiting(upto, no)), end, &mut |key, _| {
        let at = keys::time_of(key).map(PushId).zip(keys::no_of(key));
        waiting.push(at.ok_or_else(|| StoreError::damaged("waiting number", key))?);
        Ok(waiting.len() < limit)
    })?;
    let next = match waiting.last() {
        Some((upto, no)) if waiting.len() == limit => Removal::Numbers(*upto, *no),
        _ => Removal::Rest,
    };
    for (upto, no) in waiting {
        if txn.read::<TerminalRow>(&keys::terminal(no))?.is_some_and(|row| row.app == app) {
            numbers::give_back_waiting(txn, upto, no)?;
        }
    }
    Ok(next)
}

/// Removes up to `limit` rows from the app's remaining key ranges, and returns `true` once it finds them all empty.
fn remove_rest(txn: &mut Txn<'_>, app: AppId, limit: usize) -> Result<bool, StoreError> {
    let mut left = limit - users::forget_app(txn, app, limit)?;
    let of_terminals =
        [keys::revocations(app), keys::former_nos(app), keys::receipts_of(app), keys::events_of(app)];
    let by_name =
        [keys::user(app, ""), keys::readmissions(app), keys::saved_audience(app, ""), keys::opt_outs(app)];
    let of_level_8 =
        [keys::owners(app), keys::owner_checks(app), keys::categories(app), keys::mixed_opt_outs(app)];
    for all in of_terminals.into_iter().chain(by_name).chain(of_level_8).chain([
        keys::recent_departures_of(app),
        keys::spans_of(app),
        keys::imports(app),
        keys::successors(app),
        keys::record(app, ""),
        keys::record_zone(app, ""),
        keys::totals_of(app),
        keys::alias(app, ""),
        keys::cap_places_of(app),
        keys::counted_user(app, ""),
        keys::cap_expiries(app),
    ]) {
        let some = txn.keys(&all, left)?;
        left -= some.len();
        some.into_iter().for_each(|key| txn.delete(key));
    }
    left -= fallback::due::forget_app(txn, app, left)?;
    Ok(left > 0 && retained::remove_of_app(txn, app, left)? < left)
}

fn finish(txn: &mut Txn<'_>, app: AppId, name: &str) -> Result<Applied, StoreError> {
    txn.memory.filter_costs.forget(app);
    // The rows are grouped by the level that added them.
    if txn.level() >= Level::V0_2 {
        txn.delete(keys::subscription_quota(app));
        txn.delete(keys::opt_out_count(app));
        login::forget_app(txn, app)?;
        bridges::forget_app(txn, app)?;
        events::choices::forget_app(txn, app)?;
        txn.delete(keys::event_count(app));
        webhooks::remove(txn, app, Feed::Events)?;
    }
    if txn.level() >= Level::V0_3 {
        txn.delete(keys::unknown_ids(app));
        txn.delete(keys::profile_defaults(app));
        txn.delete(keys::app_has_quiet_hours(app));
        txn.delete(keys::dropping_app(app));
        txn.delete(keys::alias_change_logs_out(app));
        txn.delete(keys::has_sign_outs(app));
        revocations::forget_app(txn, app)?;
        webhooks::remove(txn, app, Feed::Fallback)?;
        txn.delete(keys::next_hand_over(app));
    }
    if txn.level() >= Level::V0_4 {
        txn.delete(keys::waits_when_full(app));
        txn.delete(keys::wakes_by_default(app));
        txn.delete(keys::fallback_gate(app));
        txn.delete(keys::rules(app));
        if crate::erased::Erased::of(txn, app)?.is_none() {
            txn.delete(keys::sweep(app));
        }
    }
    if txn.agreed.has_wakes {
        txn.delete(keys::wake_app(app));
    }
    txn.delete(keys::app_count(app));
    txn.delete(keys::retained_count(app));
    txn.delete(keys::receipt_count(app));
    txn.delete(keys::webhook(app, Feed::Receipts));
    txn.delete(keys::webhook_place(app, Feed::Receipts));
    webhooks::forget_old_secrets(txn, app, Feed::Receipts, u64::MAX)?;
    webhooks::forget_skipped(txn, app, Feed::Receipts)?;
    webhooks::forget_delay(txn, app, Feed::Receipts)?;
    txn.delete(keys::app_name(name));
    txn.delete(keys::app(app));
    txn.effects.push(Effect::AppsChanged);
    Ok(Applied::Done)
}
