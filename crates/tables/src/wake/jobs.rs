//! The queue of *jobs*, the pushes and waves whose terminals have to be woken, and the *claims* that the leader logs
//! before it tries to wake a terminal.
//!
//! A job stores no progress. The remaining work follows from the push's pending terminals and their recorded results
//! (each a `Mark`), so a new leader repeats the attempts whose results were not recorded.

use cluster_proto::{
    AppId, PushId, State, TerminalSet,
    wake::{JobRow, Mark, Unwakeable, WakeOptions, WakePushRow},
};
use roaring::RoaringBitmap;

use super::{marks, settings};
use crate::{
    Applied, Tables, app,
    push::{
        sets::{PushSets, sign_outs},
        wake_sets::{self, WakeSet},
    },
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
    terminal::opt_out,
};

impl Tables {
    /// Returns up to `limit` of an app's jobs after an id, in the order of their release.
    pub fn wake_jobs(&self, app: AppId, after: PushId, limit: usize) -> Vec<JobRow> {
        self.query_snapshot(|tables| {
            let mut jobs = Vec::new();
            if limit > 0 {
                let end = keys::prefix_end(&keys::wake_jobs(app));
                tables.scan(&keys::after(keys::wake_job(app, after)), end, &mut |key, bytes| {
                    jobs.push(JobRow::decode(key, bytes)?);
                    Ok(jobs.len() < limit)
                })?;
            }
            Ok(jobs)
        })
    }

    pub fn is_job_live(&self, job: PushId) -> bool {
        let push = self.query(|view| PushSets::open(view, job));
        push.is_some_and(|push| push.row.withdrawn.is_none() && push.row.settled_at_ms.is_none())
    }

    /// Returns the terminals that a job still has to wake.
    pub fn to_wake(&self, job: PushId) -> TerminalSet {
        self.query_snapshot(|tables| remaining(tables, job)).into()
    }

    /// Returns those of `terminals` for which the job's push is still pending and not withdrawn.
    pub fn to_wake_among(&self, job: PushId, terminals: &RoaringBitmap) -> TerminalSet {
        let lacking = self.query(|view| {
            let push = PushSets::open(view, job)?.filter(|push| push.row.withdrawn.is_none());
            push.map(|push| push.pending_of(view, terminals)).transpose()
        });
        lacking.unwrap_or_default().into()
    }
}

/// Makes a push that was just accepted wake its terminals.
pub(crate) fn attach(
    txn: &mut Txn<'_>,
    app: AppId,
    push: PushId,
    options: WakeOptions,
    ignores_opt_out: bool,
) -> Result<(), StoreError> {
    let Some(sets) = PushSets::open(txn, push)? else { return Ok(()) };
    settings::enable(txn, app)?;
    txn.put(
        keys::wake_push(push),
        &WakePushRow { options: Some(options), counts: Vec::new(), ignores_opt_out },
    );
    if sets.row.release.is_none() {
        wake_sets::queue(txn, app, push, push, sets.row.options.urgent)?;
    }
    Ok(())
}

pub(super) fn claim(
    txn: &mut Txn<'_>,
    job: PushId,
    with_message: &RoaringBitmap,
    with_signal: &RoaringBitmap,
) -> Result<Applied, StoreError> {
    let nobody = Ok(Applied::Claimed(TerminalSet::new()));
    let Some(push) = PushSets::open(txn, job)? else { return nobody };
    let Some(row) = wake_sets::row(txn, push.id)?.filter(|row| row.options.is_some()) else { return nobody };
    let mut claimed =
        marks::unmarked(txn, push.id, &row, deliverable(txn, job, &push, &(with_message | with_signal))?)?;
    if !row.ignores_opt_out && opt_out::may_apply(txn, push.row.app)? {
        let opted_out = opt_out::of_push(txn, push.row.app, push.id, &claimed.clone().into())?;
        claimed -= &opted_out;
        marks::add(txn, push.row.app, push.id, Mark::Unwakeable(Unwakeable::OptedOut), opted_out)?;
    }
    // A terminal that is still in `Claimed` had an earlier attempt that was not refused, and may have the
    // message. Record that in `Exposed`, because a refusal of this attempt will remove it from `Claimed`.
    let repeated = WakeSet::Claimed.among(txn, push.id, &claimed)?;
    WakeSet::Exposed.add(txn, push.id, &repeated)?;
    WakeSet::Claimed.add(txn, push.id, &(with_message & &claimed))?;
    Ok(Applied::Claimed(claimed.into()))
}

pub(super) fn finish(txn: &mut Txn<'_>, app: AppId, jobs: &[PushId]) -> Result<Applied, StoreError> {
    for job in jobs {
        if remaining(txn, *job)?.is_empty() {
            txn.delete(keys::wake_job(app, *job));
        }
    }
    Ok(Applied::Done)
}

/// Returns those of `terminals` that may be given the message now (I3). `id` is the id of the push or wave with which
/// `push` was opened.
pub(super) fn deliverable(
    txn: &Txn<'_>,
    id: PushId,
    push: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let is_released = push.row.release.is_none() || id != push.id;
    let is_live = push.row.withdrawn.is_none() && push.expires_at_ms() > txn.now_ms();
    if !is_released || !is_live || !app::exists(txn, push.row.app)? {
        return Ok(RoaringBitmap::new());
    }
    let in_wave = push.in_part(txn, terminals)?;
    sign_outs::without_signed_out(txn, push, push.pending_of(txn, &in_wave)? - push.collapsing(txn)?)
}

fn remaining(tables: &impl Read, job: PushId) -> Result<RoaringBitmap, StoreError> {
    let push = PushSets::open(tables, job)?.filter(|push| push.row.withdrawn.is_none());
    let Some(push) = push else { return Ok(RoaringBitmap::new()) };
    let row = read(tables, &keys::wake_push(push.id))?.unwrap_or_default();
    marks::unmarked(tables, push.id, &row, push.in_state(tables, State::Pending)? - push.collapsing(tables)?)
}
