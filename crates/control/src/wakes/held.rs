//! Keeps the wakes of terminals in their quiet hours outside the schedule, where they take no room from other wakes.

use std::collections::BTreeMap;

use cluster_proto::{PushId, TerminalSet};
use wake::schedule::JobKey;

use super::WakeSender;
use crate::quiet;

/// A round ends its review after about this many terminals.
const REVIEWED_PER_ROUND: u64 = 65_536;
/// A job counts as at least this many terminals.
const JOB_COST: u64 = 128;

#[derive(Debug, Default)]
pub(super) struct HeldJobs {
    /// Bounded by the app's stored pushes.
    pub(super) jobs: BTreeMap<PushId, TerminalSet>,
    /// Jobs whose push was settled or withdrawn while they were held.
    pub(super) ended: Vec<PushId>,
    /// Where the review under way continues.
    review_from: Option<PushId>,
    next_review_ms: u64,
}

impl WakeSender {
    /// Returns those of `terminals` that a job must not wake now.
    pub(super) fn quiet_among(&self, job: JobKey, terminals: &TerminalSet) -> TerminalSet {
        match job.is_urgent() {
            true => TerminalSet::new(),
            false => quiet::among(&self.tables, self.app, terminals, self.now_ms),
        }
    }

    /// Holds the quiet ones of `terminals`, and returns the others.
    pub(super) fn hold_quiet(&mut self, job: JobKey, terminals: TerminalSet) -> TerminalSet {
        let quiet = self.quiet_among(job, &terminals);
        if quiet.is_empty() {
            return terminals;
        }
        *self.held.jobs.entry(job.id).or_default() |= &quiet;
        terminals - &quiet
    }

    /// Reviews one round's share of the held jobs, and schedules the terminals that are no longer quiet.
    pub(super) fn review_held(&mut self) {
        let held = &mut self.held;
        if held.review_from.is_none() && !held.jobs.is_empty() && self.now_ms >= held.next_review_ms {
            let count = held.jobs.values().map(TerminalSet::len).sum();
            held.review_from = Some(PushId(0));
            held.next_review_ms = quiet::next_review_ms(&self.tables, self.now_ms, count);
        }
        let mut reviewed = 0;
        while reviewed < REVIEWED_PER_ROUND
            && self.schedule.has_room()
            && let Some(from) = self.held.review_from.take()
            && let Some(job) = self.held.jobs.range(from..).next().map(|(job, _)| *job)
            && let Some(terminals) = self.held.jobs.remove(&job)
        {
            self.held.review_from = Some(PushId(job.0 + 1));
            reviewed += terminals.len().max(JOB_COST);
            self.review(JobKey::new(job, false), terminals);
        }
    }

    fn review(&mut self, job: JobKey, terminals: TerminalSet) {
        if !self.tables.is_job_live(job.id) {
            return self.held.ended.push(job.id);
        }
        let released = self.hold_quiet(job, terminals);
        if !released.is_empty() {
            // Connected terminals get the push only now, so their grace period begins again.
            let options =
                self.tables.app_and_own_id(job.id).and_then(|(_, id)| self.tables.wake_status(id).options);
            let grace_ms = options.map_or(0, |options| options.grace_ms);
            self.schedule.extend(job, released.into_bitmap(), self.now_ms + grace_ms);
        }
    }
}
