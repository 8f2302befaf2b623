//! Holds the unfinished fallbacks after a restore or a loss of data, until an operator decides on them.
//!
//! The lost entries may have contained receipts, recalls and posts to the webhook. A terminal cannot repeat a
//! lost receipt while it is offline or after the push has expired, so the fallback might hand over a terminal that
//! already has the push.
//!
//! The deadlines of a held fallback are still processed, but a deadline that would hand a terminal over is
//! set aside. Items that are not known to be posted leave the stream, and get a new deadline.

use cluster_proto::{
    AppId, DropReason, Feature, PushId, State,
    fallback::{DeadlineRow, HandOverRow},
    receipts::StreamCursor,
    rows::{QueueId, ReleasePhase, Work},
};

use super::{gate, stream};
use crate::{
    Applied, Tables,
    deferred::{self, Rest},
    push::{deadlines, sets::PushSets},
    storage::{
        db::Read,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

/// The cost in rows of examining a push or a batch, or of moving a deadline. Apply depends on this.
const ROWS_PER_ITEM: usize = 8;
/// A listing examines at most this many pushes beyond its limit, to make up for those whose fallbacks have ended since
/// they were held.
const SKIPPED_MAX: usize = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldFallback {
    pub push: PushId,
    /// When the push was accepted, in true time.
    pub accepted_ms: u64,
    /// When the push expires, in true time.
    pub expires_ms: u64,
    pub audience: u64,
    /// The number of terminals that are known to have the push.
    pub delivered: u64,
}

impl Tables {
    /// Returns an app's oldest held fallbacks that could still hand a terminal over.
    pub fn held_fallbacks(&self, app: AppId, limit: usize) -> Vec<HeldFallback> {
        let pushes = self.pushes_with_held_fallback(app, limit.saturating_add(SKIPPED_MAX));
        let describe = |push| {
            let (push, row) = self.query(|view| stream::open(view, push))?;
            (row.open_deadlines > 0 || !is_released(&push)).then(|| HeldFallback {
                push: push.id,
                accepted_ms: self.true_ms(push.row.accepted_at_ms),
                expires_ms: self.true_ms(push.row.expires_at_ms),
                audience: push.row.audience_len,
                delivered: push.count(State::Delivered),
            })
        };
        pushes.into_iter().filter_map(describe).take(limit).collect()
    }

    /// Like [`Self::held_fallbacks`], but includes the fallbacks that have ended since they were held.
    pub fn pushes_with_held_fallback(&self, app: AppId, limit: usize) -> Vec<PushId> {
        let all = self.query(|view| view.keys(&keys::held_fallbacks_of(app), limit));
        all.iter().filter_map(|key| keys::push_of(key)).collect()
    }

    /// Returns the apps for which [`Self::held_fallbacks`] lists a push, with their names.
    pub fn apps_with_held_fallbacks(&self) -> Vec<(AppId, String)> {
        let is_any_held = self.query(|view| Ok(!view.keys(&keys::held_fallbacks(), 1)?.is_empty()));
        let apps = if is_any_held { self.apps() } else { Vec::new() };
        apps.into_iter().filter(|(app, _)| !self.held_fallbacks(*app, 1).is_empty()).collect()
    }

    /// Returns whether a push's fallback is held. `push` must be its own id, not that of one of its waves.
    pub fn is_fallback_held(&self, push: PushId) -> bool {
        self.query(|view| match stream::open(view, push)? {
            Some((push, _)) => is_held(view, &push),
            None => Ok(false),
        })
    }

    pub fn is_fallback_discarded(&self, push: PushId) -> bool {
        self.query(|view| Ok(view.get(&keys::discarded_fallback(push))?.is_some()))
    }
}

fn is_held(tables: &impl Read, push: &PushSets) -> Result<bool, StoreError> {
    Ok(tables.get(&keys::held_fallback(push.row.app, push.id))?.is_some())
}

fn is_released(push: &PushSets) -> bool {
    push.row.release.is_none_or(|release| release.phase == ReleasePhase::Done)
}

/// Returns whether there is an unfinished fallback for [`begin`] to hold. May read every push that has a fallback.
pub(crate) fn is_needed(txn: &Txn<'_>) -> Result<bool, StoreError> {
    for key in txn.keys(&keys::has_fallbacks(), usize::MAX)? {
        if let Some(push) = keys::push_of(&key)
            && unfinished(txn, push)?.is_some()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Starts holding the unfinished fallbacks of all existing pushes, as deferred work. Does nothing below level 9.
pub(crate) fn begin(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    if !txn.has(Feature::FallbackControl) || !txn.agreed.has_fallbacks {
        return Ok(());
    }
    let upto = txn.push_id(txn.head.last_push);
    deferred::append(txn, QueueId::Fallbacks, Work::HoldFallbacks(upto))
}

/// Continues [`Work::HoldFallbacks`]: holds the unfinished fallbacks of the pushes up to `upto`, and then reopens the
/// unposted batches. One cursor serves both, because the keys of batches sort after those of pushes.
pub(crate) fn step(txn: &mut Txn<'_>, upto: PushId, cursor: &Key) -> Result<Rest, StoreError> {
    let (pushes, rest) =
        deferred::page(txn, &keys::has_fallbacks(), cursor, txn.budget.items(ROWS_PER_ITEM))?;
    txn.budget.charge(pushes.len() * ROWS_PER_ITEM);
    for push in pushes.iter().filter_map(|key| keys::push_of(key)).filter(|push| *push <= upto) {
        if let Some(push) = unfinished(txn, push)? {
            deadlines::hold(txn, &push)?;
        }
    }
    if rest.is_some() {
        return Ok(rest);
    }
    let (batches, rest) = deferred::page(txn, &keys::hand_overs(), cursor, txn.budget.items(ROWS_PER_ITEM))?;
    for key in batches {
        if txn.budget.is_spent() {
            return Ok(Some(key));
        }
        txn.budget.charge(ROWS_PER_ITEM);
        // Charge the writes too, because reopening the deadline of a small push may write a row for each terminal.
        txn.charged(|txn| reopen(txn, key))?;
    }
    Ok(rest)
}

/// Returns the push if the lost entries may have changed its fallback. That is so if it has an open deadline, an
/// unposted batch, or a release that is due or held, which those entries may have continued.
fn unfinished(txn: &Txn<'_>, push: PushId) -> Result<Option<PushSets>, StoreError> {
    let Some((push, row)) = stream::open(txn, push)? else { return Ok(None) };
    let may_have_continued = push.row.release.is_some_and(|release| match release.phase {
        ReleasePhase::Waiting => release.due_ms <= txn.now_ms(),
        ReleasePhase::Held | ReleasePhase::HeldLow(_) => true,
        ReleasePhase::Halted(_) | ReleasePhase::Done => false,
    });
    let is_unfinished = may_have_continued
        || row.open_deadlines > 0
        || stream::last_unposted(txn, push.row.app, &row)?.is_some();
    Ok(is_unfinished.then_some(push))
}

/// Moves the unposted terminals of a batch to a new deadline. The emptied batch stays, because it links to its push's
/// previous batch.
fn reopen(txn: &mut Txn<'_>, key: Key) -> Result<(), StoreError> {
    let (app, number) =
        keys::app_of(&key).zip(keys::batch_of(&key)).ok_or_else(|| StoreError::damaged("batch key", &key))?;
    let Some(posted) = gate::committed(txn, app)?.filter(|posted| posted.index() <= number) else {
        return Ok(());
    };
    let Some(batch) = txn.read::<HandOverRow>(&key)? else { return Ok(()) };
    let Some((push, _)) = stream::open(txn, batch.push)? else { return Ok(()) };
    let rest = stream::rest(&batch, gate::later(StreamCursor::fallback(app, number), Some(posted)));
    if !rest.is_empty() {
        let over_quota = State::Dropped(DropReason::OverQuota).code();
        let is_for_over_quota =
            push.row.release.is_some() && batch.by_state.iter().any(|(code, _)| *code == over_quota);
        deadlines::reopen(txn, &push, rest.into(), is_for_over_quota, batch.selected_at)?;
        txn.put(key, &HandOverRow { by_state: Vec::new(), ..batch });
    }
    Ok(())
}

/// If the push's fallback is held, stores the deadline until an operator decides, and returns `true`. The caller has
/// already removed the deadline from its queue.
pub(super) fn set_aside(
    txn: &mut Txn<'_>,
    push: &PushSets,
    deadline: &DeadlineRow,
) -> Result<bool, StoreError> {
    let is_held = is_held(txn, push)?;
    if is_held {
        txn.put(keys::held_deadline(push.id, deadline.ordinal), deadline);
    }
    Ok(is_held)
}

/// Stops holding a push's fallback if nothing is left to release, because the operator then has nothing to decide.
/// Must be called when the push has no open deadline left.
pub(super) fn end_if_released(txn: &mut Txn<'_>, push: &PushSets) -> Result<(), StoreError> {
    if is_released(push) && is_held(txn, push)? {
        txn.delete(keys::held_fallback(push.row.app, push.id));
    }
    Ok(())
}

/// Applies [`cluster_proto::fallback::FallbackChange::DecideHeld`].
pub(super) fn decide(
    txn: &mut Txn<'_>,
    app: AppId,
    pushes: &[PushId],
    sends: bool,
) -> Result<Applied, StoreError> {
    let mut changed = 0;
    for &push in pushes {
        let key = keys::held_fallback(app, push);
        if txn.get(&key)?.is_none() {
            continue;
        }
        txn.delete(key);
        changed += u64::from(stream::open(txn, push)?.is_some());
        if !sends {
            txn.put(keys::discarded_fallback(push), &());
        }
        if requeue(txn, app, push)?.is_some() {
            deferred::append(txn, QueueId::Pushes(app), Work::RequeueDeadlines(app, push))?;
        }
    }
    if !sends && changed > 0 {
        gate::change(txn, app, |gate| gate.discarded_pushes += changed)?;
    }
    Ok(Applied::Changed { changed, full: 0, next: None })
}

/// Moves the deadlines that were set aside back to their queue, as far as the budget allows.
pub(crate) fn requeue(txn: &mut Txn<'_>, app: AppId, push: PushId) -> Result<Rest, StoreError> {
    let (page, rest) =
        deferred::page(txn, &keys::held_deadlines(push), &Key::new(), txn.budget.items(ROWS_PER_ITEM))?;
    txn.budget.charge(page.len() * ROWS_PER_ITEM);
    for key in page {
        if let Some(deadline) = txn.read::<DeadlineRow>(&key)? {
            txn.put_timer(app, keys::deadline(txn.now_ms(), push, deadline.ordinal), &deadline);
        }
        txn.delete(key);
    }
    Ok(rest)
}
