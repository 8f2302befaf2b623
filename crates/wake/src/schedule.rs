//! Decides which of an app's wakes are sent when. It does no I/O, and takes the time as an argument.
//!
//! ```text
//!  job ──► unrouted ──► destination's queue ──► in flight ──► result
//!   │         ▲                                     │
//!   └─► delayed (grace period, retry) ◄─────────────┘
//! ```
//!
//! Every queue holds bitmaps of terminal numbers, so a waiting wake takes about two bytes at most in a broad push.

mod destination;
mod queue;
mod quota;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    ops::Bound::{Excluded, Unbounded},
    sync::Arc,
};

use cluster_proto::{
    TerminalNo,
    wake::{Mark, Service, Unwakeable, WakePause},
};
use roaring::RoaringBitmap;

pub use self::queue::JobKey;
use self::{
    destination::Destination,
    queue::Queue,
    quota::{DEVICE_PERIOD_MS, Quota},
};
use crate::{Verdict, address::channel_destination};

/// The most attempts without a recorded result, and so the most that a new leader repeats.
pub const IN_FLIGHT_MAX: u64 = 4_096;
/// The verdict of an attempt whose node has not reported it. A node that has lost the leader stops within this wait.
pub const LOST: Verdict = Verdict::Unknown(std::time::Duration::from_secs(2));
/// Destinations that have accepted nothing since their last failure share this part, so they cannot crowd out the others.
const UNPROVEN_IN_FLIGHT_MAX: u64 = 1_024;
/// Beyond either limit, further jobs wait in the tables.
const JOBS_MAX: usize = 200_000;
const WAITING_MAX: u64 = 200_000_000;
/// Further jobs of one destination are evicted, so that its outage does not fill the schedule.
const DESTINATION_JOBS_MAX: usize = 10_000;
/// Wakes for further Web Push hosts are delayed.
const DESTINATIONS_MAX: usize = 10_000;
const NO_ROOM_DELAY_MS: u64 = 5_000;
/// The most pauses that a new leader learns of.
const STORED_PAUSES_MAX: usize = 64;
/// Delays are rounded up to this, so that terminals share bitmaps.
const DELAY_STEP_MS: u64 = 100;
const RETRY_MIN_MS: u64 = 1_000;
const BACK_OFF_MAX_MS: u64 = 300_000;
/// An attempt without a response may have arrived, so it is repeated only this often.
const UNANSWERED_RETRIES: usize = 2;

/// Terminals to claim and wake. Each must be passed to [`Schedule::respond`], [`Schedule::postpone`] or
/// [`Schedule::release`].
#[derive(Debug)]
pub struct Batch {
    /// See [`crate::destination`].
    pub destination: Arc<str>,
    /// The push or wave.
    pub job: JobKey,
    /// The terminals' numbers.
    pub terminals: RoaringBitmap,
}

#[derive(Debug, Default)]
struct Job {
    /// How many terminals are queued or in flight.
    waiting: u64,
    /// The terminals with at least one, and at least two, attempts without a response.
    unanswered: [RoaringBitmap; UNANSWERED_RETRIES],
    /// Retries back off by half of the time since then.
    first_failure_ms: Option<u64>,
}

/// The waiting wakes of one app.
#[derive(Debug, Default)]
pub struct Schedule {
    jobs: BTreeMap<JobKey, Job>,
    waiting: u64,
    finished: Vec<JobKey>,
    unrouted: Queue,
    delayed: BTreeMap<u64, Queue>,
    destinations: BTreeMap<Arc<str>, Destination>,
    /// The rates of the webhook's channels, by destination.
    rates: BTreeMap<String, u32>,
    swept_upto: Option<JobKey>,
}

impl Schedule {
    /// Returns an empty schedule that continues the [`Self::pauses`] of another.
    pub fn with_pauses(pauses: &[WakePause]) -> Self {
        let paused = |pause: &WakePause| {
            let mut destination = Destination::new(pause.service, 0);
            destination.paused_until_ms = pause.until_ms;
            (pause.destination.as_str().into(), destination)
        };
        Self { destinations: pauses.iter().map(paused).collect(), ..Self::default() }
    }

    /// Returns the pauses to store: the longest of Web Push, and all others.
    pub fn pauses(&self, now_ms: u64) -> Vec<WakePause> {
        let mut paused: Vec<_> =
            self.destinations.iter().filter(|(_, it)| it.paused_until_ms > now_ms).collect();
        paused.sort_by_key(|(_, it)| (it.service == Service::WebPush, Reverse(it.paused_until_ms)));
        let stored = paused.into_iter().take(STORED_PAUSES_MAX);
        stored
            .map(|(name, it)| WakePause {
                service: it.service,
                destination: name.to_string(),
                until_ms: it.paused_until_ms,
            })
            .collect()
    }

    /// Returns how many wakes are queued or in flight. An evicted job counts as one.
    pub fn waiting(&self) -> u64 {
        self.waiting + self.destinations.values().map(|destination| destination.evicted.len()).sum::<u64>()
    }

    /// Returns whether another job may be added.
    pub fn has_room(&self) -> bool {
        self.jobs.len() < JOBS_MAX && self.waiting < WAITING_MAX
    }

    /// Adds a job. Its connected terminals wait until `grace_until_ms`.
    pub fn add(
        &mut self,
        job: JobKey,
        offline: RoaringBitmap,
        connected: RoaringBitmap,
        grace_until_ms: u64,
    ) {
        let waiting = offline.len() + connected.len();
        self.jobs.insert(job, Job { waiting, ..Job::default() });
        self.waiting += waiting;
        self.unrouted.add(job, offline);
        self.delay(job, connected, grace_until_ms);
        self.complete(job, 0);
    }

    /// Adds terminals that are not in the schedule to a job, which may have finished. They wait until `until_ms`.
    pub fn extend(&mut self, job: JobKey, terminals: RoaringBitmap, until_ms: u64) {
        // An evicted job is read again as a whole.
        if !self.destinations.values().any(|destination| destination.evicted.contains(job)) {
            self.jobs.entry(job).or_default().waiting += terminals.len();
            self.waiting += terminals.len();
            self.delay(job, terminals, until_ms);
        }
    }

    /// Returns terminals whose addresses must be read. Each must be passed to [`Self::route`] or [`Self::complete`].
    pub fn take_unrouted(&mut self, now_ms: u64, limit: u64) -> Vec<(JobKey, RoaringBitmap)> {
        while let Some(due) = self.delayed.first_entry().filter(|first| *first.key() <= now_ms) {
            for (job, terminals) in due.remove().take(u64::MAX) {
                self.unrouted.add(job, terminals);
            }
        }
        let mut taken = self.unrouted.take(limit);
        // Paused destinations get only what is left of the limit, so that they delay no new wake.
        let mut left = limit - queue::count(&taken);
        for destination in self.destinations.values_mut() {
            let page = destination.take_to_reroute(now_ms, left);
            left -= queue::count(&page);
            taken.extend(page);
        }
        taken
    }

    /// Queues a terminal at its destination.
    pub fn route(&mut self, job: JobKey, no: TerminalNo, service: Service, destination: &str, now_ms: u64) {
        let has_room = self.destinations.len() < DESTINATIONS_MAX || service != Service::WebPush;
        if has_room && !self.destinations.contains_key(destination) {
            let mut new = Destination::new(service, now_ms);
            if let Some(per_s) = self.rates.get(destination) {
                new.quota = Some(Quota::fixed(f64::from(*per_s), now_ms));
            }
            self.destinations.insert(destination.into(), new);
        }
        match self.destinations.get_mut(destination) {
            Some(destination) => destination.queue.insert(job, no),
            None => self.delay(job, [no.0].into(), now_ms + NO_ROOM_DELAY_MS),
        }
    }

    /// Returns what may be sent now. The destination that has waited longest comes first.
    pub fn take_batches(&mut self, now_ms: u64) -> Vec<Batch> {
        self.evict();
        self.destinations.retain(|_, destination| !destination.is_idle(now_ms));
        let (mut room, mut unproven_room) = (IN_FLIGHT_MAX, UNPROVEN_IN_FLIGHT_MAX);
        for destination in self.destinations.values() {
            room -= destination.in_flight;
            unproven_room = unproven_room.saturating_sub(destination.unproven_in_flight());
        }
        let mut ready: Vec<_> = self.destinations.iter_mut().filter(|(_, it)| !it.queue.is_empty()).collect();
        ready.sort_by_key(|(_, destination)| destination.served_at_ms);
        let mut batches = Vec::new();
        for (name, destination) in ready {
            // No destination holds more than it leaves free, so slow ones always leave room.
            let share = room.saturating_sub(destination.in_flight).div_ceil(2);
            let is_proven = destination.is_proven();
            for (job, terminals) in
                destination.take(now_ms, if is_proven { share } else { share.min(unproven_room) })
            {
                room -= terminals.len();
                unproven_room -= if is_proven { 0 } else { terminals.len() };
                batches.push(Batch { destination: Arc::clone(name), job, terminals });
            }
        }
        for batch in &mut batches {
            if let Some(quota) =
                self.destinations.get_mut(&batch.destination).and_then(|it| it.quota.as_mut())
            {
                let over = quota.spend(&batch.terminals);
                self.postpone(batch, over, (now_ms + 1).next_multiple_of(DEVICE_PERIOD_MS));
            }
        }
        batches.retain(|batch| !batch.terminals.is_empty());
        batches
    }

    /// Takes some terminals out of a batch, to be routed anew at `until_ms`.
    pub fn postpone(&mut self, batch: &mut Batch, terminals: RoaringBitmap, until_ms: u64) {
        if let Some(destination) = self.destinations.get_mut(&batch.destination) {
            destination.release(&terminals);
        }
        batch.terminals -= &terminals;
        self.delay(batch.job, terminals, until_ms);
    }

    /// Takes back terminals of a batch that were not sent. Those in `again` are routed anew; those in `done` are complete.
    pub fn release(&mut self, batch: &Batch, again: RoaringBitmap, done: &RoaringBitmap) {
        if let Some(destination) = self.destinations.get_mut(&batch.destination) {
            destination.release(&(&again | done));
        }
        self.delay(batch.job, again, 0);
        self.complete(batch.job, done.len());
    }

    /// Handles a service's response. Returns the terminal's mark, or `None` if the wake is retried.
    pub fn respond(
        &mut self,
        destination: &str,
        job: JobKey,
        no: TerminalNo,
        verdict: Verdict,
        now_ms: u64,
    ) -> Option<Mark> {
        let pause_ms = self.destinations.get_mut(destination)?.respond(no, verdict, now_ms);
        self.mark_or_retry(job, no, verdict, (now_ms, pause_ms))
    }

    /// Like [`Self::respond`] with [`LOST`], but the destination is not blamed.
    pub fn lose(&mut self, destination: &str, job: JobKey, no: TerminalNo, now_ms: u64) -> Option<Mark> {
        self.destinations.get_mut(destination)?.in_flight -= 1;
        self.mark_or_retry(job, no, LOST, (now_ms, 0))
    }

    /// Returns whether an earlier attempt for this terminal had no response.
    pub fn is_repetition(&self, job: JobKey, no: TerminalNo) -> bool {
        self.jobs.get(&job).is_some_and(|job| job.unanswered[0].contains(no.0))
    }

    fn mark_or_retry(
        &mut self,
        job: JobKey,
        no: TerminalNo,
        verdict: Verdict,
        (now_ms, pause_ms): (u64, u64),
    ) -> Option<Mark> {
        let retry_after_ms = match verdict {
            Verdict::Accepted => return self.mark(job, Mark::Woken),
            Verdict::Failed(reason) => return self.mark(job, Mark::Unwakeable(reason)),
            Verdict::RetryAddress(after) => millis(after),
            // The others get a turn first, in case this address caused the failure.
            Verdict::RetryService(after) | Verdict::RetryWake(after) => {
                millis(after).max(pause_ms + RETRY_MIN_MS)
            }
            Verdict::Unknown(after) => {
                if !self.jobs.get_mut(&job)?.unanswered.iter_mut().any(|set| set.insert(no.0)) {
                    return self.mark(job, Mark::Unwakeable(Unwakeable::NoResponse));
                }
                millis(after)
            }
        };
        let failing_ms =
            now_ms.saturating_sub(*self.jobs.get_mut(&job)?.first_failure_ms.get_or_insert(now_ms));
        let retry_after_ms = retry_after_ms.max((failing_ms / 2).clamp(RETRY_MIN_MS, BACK_OFF_MAX_MS));
        let jitter_ms = retry_after_ms * u64::from(no.0 % 16) / 64;
        self.delay(job, [no.0].into(), now_ms + retry_after_ms + jitter_ms);
        None
    }

    /// Counts terminals of a job that need no further attempt.
    pub fn complete(&mut self, key: JobKey, count: u64) {
        let Some(job) = self.jobs.get_mut(&key) else { return };
        job.waiting -= count;
        self.waiting -= count;
        if job.waiting == 0 {
            self.jobs.remove(&key);
            self.finished.push(key);
        }
    }

    /// Checks the next `limit` jobs, and finishes those that are no longer live, even if their destination is paused.
    pub fn sweep(&mut self, limit: usize, is_live: impl Fn(JobKey) -> bool) {
        let next = self.jobs.range((self.swept_upto.map_or(Unbounded, Excluded), Unbounded));
        let mut next: Vec<_> = next.take(limit).map(|(key, job)| (*key, job.waiting)).collect();
        self.swept_upto = next.last().map(|(key, _)| *key).filter(|_| next.len() == limit);
        next.retain(|(key, _)| !is_live(*key));
        if next.is_empty() {
            return;
        }
        for (key, waiting) in next {
            self.complete(key, waiting);
        }
        let routed = self.destinations.values_mut().map(|destination| &mut destination.queue);
        for queue in routed.chain(self.delayed.values_mut()).chain([&mut self.unrouted]) {
            queue.retain(|job| self.jobs.contains_key(job));
        }
        self.delayed.retain(|_, queue| !queue.is_empty());
    }

    /// Returns the jobs that have finished since the last call.
    pub fn take_finished(&mut self) -> Vec<JobKey> {
        std::mem::take(&mut self.finished)
    }

    /// Returns an evicted job that must be added again. All results so far must be recorded before the job is read.
    pub fn pop_evicted(&mut self) -> Option<JobKey> {
        let has_room = self.has_room() && self.unrouted.jobs() < DESTINATION_JOBS_MAX / 10;
        let all = self.destinations.values_mut().take_while(|_| has_room);
        all.filter(|it| it.queue.jobs() < DESTINATION_JOBS_MAX * 9 / 10).find_map(|it| it.evicted.pop())
    }

    /// Ends the pauses of a service, because the app's account has changed.
    pub fn resume(&mut self, service: Service) {
        self.destinations.values_mut().filter(|it| it.service == service).for_each(Destination::resume);
    }

    /// Ends the pause of one destination.
    pub fn resume_destination(&mut self, name: &str) {
        self.destinations.get_mut(name).into_iter().for_each(Destination::resume);
    }

    /// Sets the channels of the app's webhook, each with the wakes that it takes in a second.
    pub fn set_channels<'a>(&mut self, channels: impl Iterator<Item = (&'a str, u32)>) {
        self.rates = channels.map(|(name, per_s)| (channel_destination(name), per_s)).collect();
        for (name, per_s) in &self.rates {
            if let Some(destination) = self.destinations.get_mut(name.as_str()) {
                destination.quota = Some(Quota::fixed(f64::from(*per_s), 0));
            }
        }
    }

    /// Evicts only jobs that wait entirely in one queue, and have no attempts to remember.
    fn evict(&mut self) {
        for destination in self.destinations.values_mut() {
            let may_leave = |key: &JobKey, queued| {
                self.jobs.get(key).is_some_and(|job| job.waiting == queued && job.unanswered[0].is_empty())
            };
            for key in destination.queue.take_surplus(DESTINATION_JOBS_MAX, may_leave) {
                self.waiting -= self.jobs.remove(&key).map_or(0, |job| job.waiting);
                destination.evicted.insert(key);
            }
        }
    }

    fn mark(&mut self, job: JobKey, mark: Mark) -> Option<Mark> {
        self.complete(job, 1);
        Some(mark)
    }

    fn delay(&mut self, job: JobKey, terminals: RoaringBitmap, until_ms: u64) {
        if !terminals.is_empty() && self.jobs.contains_key(&job) {
            self.delayed.entry(until_ms.next_multiple_of(DELAY_STEP_MS)).or_default().add(job, terminals);
        }
    }
}

/// Converts a delay that a service has named, of which at most a day counts.
fn millis(delay: std::time::Duration) -> u64 {
    delay.as_millis().min(86_400_000) as u64
}
