//! Ends sessions: removes their subscriptions and exchanges, settles their pending topic pushes, publishes their wills,
//! and frees their temporary numbers.
//!
//! If a session has more rows than the entry's budget allows, it stays as a *remnant* that belongs to no connection and
//! cannot be resumed, and the rest of its removal is deferred. The terminal's next CONNECT must wait for that. In a
//! remnant, `SessionRow::present` says whether the last connection may still be open. That matters because the
//! remaining subscriptions still deliver to such a connection.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, DropReason, Feature, SessionId, State, TerminalNo, TerminalSet,
    rows::{Cause, QueueId, SessionRow, TerminalRow, Work},
};

use super::{NO_CONNECTION, exchanges, imported, is_remnant, room, will_rules::DueWill, wills};
use crate::{
    Applied, Queue,
    backlog::ROWS_PER_STEP_MAX,
    deferred::{self, Rest},
    push::{abandon, cut_off, sets::written},
    session,
    storage::{
        budget::Budget,
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    subscription,
    terminal::{connected, numbers},
    timers,
};

// Apply depends on these constants.

/// How many sessions expire between two checks of the cost of their wills: `[at level 8, from level 9]`.
const EXPIRED_TOGETHER: [usize; 2] = [256, 32];
/// The cost in rows of ending a session that has at most `FEW_PARTS` subscriptions and exchanges.
pub(super) const ROWS_PER_SESSION: usize = 16;
/// The number of a session's subscriptions and exchanges that are removed even if the budget is spent.
const FEW_PARTS: usize = 4;
/// The cost in rows of removing each subscription or exchange beyond `FEW_PARTS`.
const ROWS_PER_PART: usize = 4;
/// The most subscriptions and exchanges that a session may have before [`needs_steps`] considers it too large.
const PARTS_AT_ONCE_MAX: usize = 1_024;

pub(crate) fn expire(txn: &mut Txn<'_>, apps: &[AppId], limit: u32) -> Result<Applied, StoreError> {
    txn.budget.grant(txn.agreed.step_rows);
    let limit = (limit as usize).min(txn.budget.items(ROWS_PER_SESSION));
    let due = timers::in_turns(txn, Queue::Session, apps, limit)?;
    let mut due: Vec<_> = due.iter().filter_map(|key| keys::no_of(key)).collect();
    if txn.has(Feature::BoundedRemoval) && !txn.has(Feature::DeferredWork) {
        due.truncate(room::endable(txn, &due)?);
    }
    if !txn.has(Feature::BoundedSessionEnd) {
        return end(txn, &due).map(|()| Applied::Done);
    }
    let mut rows = 0;
    for part in due.chunks(EXPIRED_TOGETHER[usize::from(txn.has(Feature::DeferredWork))]) {
        txn.budget.charge(part.len() * ROWS_PER_SESSION);
        let wills = end_without_wills(txn, part, Ended::default())?;
        rows += wills::publish(txn, wills)?;
        if rows >= ROWS_PER_STEP_MAX || txn.budget.is_spent() {
            break;
        }
    }
    Ok(Applied::Done)
}

/// Ends sessions and publishes their wills, even those whose Will Delay Interval has not passed.
pub(super) fn end(txn: &mut Txn<'_>, nos: &[TerminalNo]) -> Result<(), StoreError> {
    let wills = end_without_wills(txn, nos, Ended::default())?;
    wills::publish(txn, wills).map(drop)
}

/// Ends sessions whose connections may still be open, without publishing their wills.
pub(crate) fn end_discarding_wills(txn: &mut Txn<'_>, nos: &[TerminalNo]) -> Result<(), StoreError> {
    end_without_wills(txn, nos, Ended::forced()).map(drop)
}

/// Returns whether a session has too many subscriptions and exchanges to end in one entry. Always
/// `false` below level 9.
pub(super) fn needs_steps(txn: &Txn<'_>, no: TerminalNo) -> Result<bool, StoreError> {
    Ok(txn.has(Feature::DeferredWork) && KeysToRemove::read(txn, no, None, PARTS_AT_ONCE_MAX)?.rest.is_some())
}

/// Ends a session and removes all its rows in this entry, whatever the budget, for a command that cannot be repeated.
/// Settling its backlog may still be deferred.
pub(crate) fn end_at_once(txn: &mut Txn<'_>, no: TerminalNo, publishes_will: bool) -> Result<(), StoreError> {
    let mut ended = Ended::forced();
    let budget = std::mem::replace(&mut txn.budget, Budget::UNLIMITED);
    end_one(txn, no, false, &mut ended)?;
    txn.budget = budget;
    retire(txn, &ended.to_retire, &ended.open)?;
    wills::publish(txn, ended.wills.into_iter().filter(|_| publishes_will)).map(drop)
}

/// Ends the sessions of terminals that are being deleted, in order. Stops at the first session that is too
/// large to remove in this entry, and returns how many terminals precede it. The caller settles the pushes of
/// the terminals.
pub(crate) fn end_of_deleted(txn: &mut Txn<'_>, nos: &[TerminalNo]) -> Result<usize, StoreError> {
    let mut ended = Ended::forced();
    let mut len = 0;
    while len < nos.len() && end_one(txn, nos[len], true, &mut ended)? {
        len += 1;
    }
    retire(txn, &ended.to_retire, &ended.open).map(|()| len)
}

/// Continues removing the rows of a session that has ended (a remnant), and returns whether all are gone.
pub(crate) fn remove_remnant(txn: &mut Txn<'_>, no: TerminalNo, id: SessionId) -> Result<bool, StoreError> {
    txn.budget.charge(1);
    if !txn.read::<SessionRow>(&keys::session(no))?.is_some_and(|row| row.session == id && is_remnant(&row)) {
        return Ok(true);
    }
    end_discarding_wills(txn, &[no])?;
    txn.budget.charge(ROWS_PER_SESSION);
    Ok(txn.get(&keys::session(no))?.is_none())
}

/// The work that remains after sessions have ended: the arguments for [`retire`], and the wills to publish.
#[derive(Default)]
struct Ended {
    /// The sessions that are gone, except those of deleted terminals, and the shares that have lost their last member.
    to_retire: Vec<(AppId, TerminalNo)>,
    wills: Vec<DueWill>,
    /// Whether the sessions are ended while their connections may still be open.
    is_forced: bool,
    /// The terminals that may still be connected when their session is ended by force, and the shares whose last
    /// members they were.
    open: TerminalSet,
}

impl Ended {
    fn forced() -> Self {
        Self { is_forced: true, ..Self::default() }
    }
}

fn end_without_wills(
    txn: &mut Txn<'_>,
    nos: &[TerminalNo],
    mut ended: Ended,
) -> Result<Vec<DueWill>, StoreError> {
    for no in nos {
        end_one(txn, *no, false, &mut ended)?;
    }
    retire(txn, &ended.to_retire, &ended.open)?;
    Ok(ended.wills)
}

/// Ends a terminal's session, if it has one. Returns `false` if the budget did not cover all its rows, so that a
/// remnant is left to be removed later.
fn end_one(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    is_deleted: bool,
    ended: &mut Ended,
) -> Result<bool, StoreError> {
    let Some(mut row) = txn.read::<SessionRow>(&keys::session(no))? else { return Ok(true) };
    let Some(TerminalRow { app, .. }) = txn.read(&keys::terminal(no))? else { return Ok(true) };
    let cursor = if is_remnant(&row) { txn.get(&keys::remnant_cursor(no))? } else { None };
    let limit = FEW_PARTS + txn.budget.items(ROWS_PER_PART);
    let KeysToRemove { subscriptions, exchanges, rest } =
        KeysToRemove::read(txn, no, cursor.as_deref(), limit)?;
    txn.budget.charge((subscriptions.len() + exchanges.len()).saturating_sub(FEW_PARTS) * ROWS_PER_PART);
    let are_all = rest.is_none();
    match rest {
        Some(rest) => txn.put_bytes(keys::remnant_cursor(no), rest.into_vec()),
        None if cursor.is_some() => txn.delete(keys::remnant_cursor(no)),
        None => {}
    }
    let retired_before = ended.to_retire.len();
    let mut remaining = TerminalSet::new();
    for key in &subscriptions {
        let filter = keys::text_of(key).ok_or_else(|| StoreError::damaged("subscription key", key))?;
        let removed = subscription::remove(txn, app, no, filter)?;
        ended.to_retire.extend(removed.emptied.map(|share| (app, share)));
        if let Some(share) = removed.remaining {
            remaining.insert(share);
        }
    }
    let was_open =
        if is_remnant(&row) { row.present } else { ended.is_forced && row.detached_at_ms.is_none() };
    let is_open = was_open
        && txn.has(Feature::ExactOutcomes)
        && !connected::among(txn, &TerminalSet::one(no))?.is_empty();
    if is_open {
        ended.open |=
            &ended.to_retire[retired_before..].iter().map(|(_, share)| *share).chain([no]).collect();
        // This member's edge reports only later what it has written. If a share lost its other members before that
        // report, its pushes would settle as never sent. So for the shares that still have members, record that every
        // push so far may have been written.
        if !remaining.is_empty() {
            let upto = txn.push_id(txn.head.last_push);
            written::record_lost(txn, &remaining, upto)?;
        }
    }
    exchanges::remove(txn, no, exchanges, is_deleted && are_all)?;
    session::retained_left::clear(txn, no)?;
    imported::take_resubscribe(txn, no, &row)?;
    ended.wills.extend(wills::take(txn, no, &mut row)?);
    session::unindex(txn, no, &row)?;
    if are_all {
        txn.delete(keys::session(no));
        txn.head.sessions -= 1;
        ended.to_retire.extend((!is_deleted).then_some((app, no)));
    } else {
        if !is_remnant(&row) {
            deferred::append(txn, QueueId::Endings(app), Work::RemoveSession(no, row.session))?;
        }
        row.subscriptions = row.subscriptions.saturating_sub(subscriptions.len() as u32);
        (row.bind_no, row.expiry_s, row.detached_at_ms) = (NO_CONNECTION, 0, Some(txn.now_ms()));
        row.present = is_open;
        txn.put(keys::session(no), &row);
    }
    Ok(are_all)
}

/// The keys of a session's rows that are removed in this entry.
struct KeysToRemove {
    subscriptions: Vec<Key>,
    exchanges: Vec<Key>,
    rest: Rest,
}

impl KeysToRemove {
    /// Reads up to `limit` keys of a session's subscriptions and exchanges, from `cursor` on. Without the cursor, each
    /// step would pass over the tombstones of all earlier steps.
    fn read(txn: &Txn<'_>, no: TerminalNo, cursor: Option<&[u8]>, limit: usize) -> Result<Self, StoreError> {
        let cursor = Key::from(cursor.unwrap_or_default());
        let (subscriptions, more) = deferred::page(txn, &keys::subscriptions(no), &cursor, limit)?;
        let (exchanges, rest) =
            deferred::page(txn, &keys::exchanges(no), &cursor, limit - subscriptions.len())?;
        Ok(Self { subscriptions, exchanges, rest: more.or(rest) })
    }
}

/// Settles the pending topic pushes of sessions or shares that have no subscription left, in steps if need be, and
/// frees their temporary numbers. For `open`, see [`Ended::open`].
pub(super) fn retire(
    txn: &mut Txn<'_>,
    ended: &[(AppId, TerminalNo)],
    open: &TerminalSet,
) -> Result<(), StoreError> {
    let all: TerminalSet = ended.iter().map(|(_, no)| *no).collect();
    if txn.has(Feature::DeferredWork) {
        let mut by_app = BTreeMap::<AppId, TerminalSet>::new();
        for (app, no) in ended {
            by_app.entry(*app).or_default().insert(*no);
        }
        for (app, terminals) in by_app {
            let open = open & &terminals;
            cut_off::record(txn, app, terminals, open, Cause::SessionEnded)?;
        }
    } else {
        abandon::topics(txn, &all.bitmap(), State::Dropped(DropReason::SessionGone))?;
    }
    all.iter().try_for_each(|no| numbers::free(txn, no))
}
