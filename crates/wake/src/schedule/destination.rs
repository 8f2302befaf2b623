//! Limits the concurrency and rate at one service or host, and backs off after its failures.

use cluster_proto::{TerminalNo, wake::Service};
use roaring::RoaringBitmap;

use super::{
    RETRY_MIN_MS, millis,
    queue::{Evicted, JobKey, Queue, count},
    quota::Quota,
};
use crate::Verdict;

/// The window of concurrent attempts grows by one with each final response, and halves with each missing one.
const WINDOW_MIN: u64 = 8;
const WINDOW_MAX: u64 = 1_024;
/// The pause doubles with each failure, up to 64 s.
const DOUBLINGS_MAX: u32 = 6;
/// Services also throttle single devices, so a destination pauses only when this many fail in a row.
const FAILING_MIN: usize = 3;
/// After this long without work, a destination starts slowly again.
const IDLE_MS: u64 = 60_000;
/// While a destination is paused, a page of its queue is routed again this often.
const REROUTE_EVERY_MS: u64 = 5_000;

#[derive(Debug)]
pub(super) struct Destination {
    pub(super) service: Service,
    pub(super) queue: Queue,
    pub(super) evicted: Evicted,
    pub(super) in_flight: u64,
    /// `None` sorts first.
    pub(super) served_at_ms: Option<u64>,
    window: u64,
    failures: u32,
    /// The first terminals that failed since the last final response.
    failing: Vec<TerminalNo>,
    pub(super) paused_until_ms: u64,
    reroute_at_ms: u64,
    /// The job and terminal number at which the last page ended, unless it reached the end of the queue.
    rerouted_upto: Option<(JobKey, u32)>,
    pub(super) quota: Option<Quota>,
}

impl Destination {
    pub(super) fn new(service: Service, now_ms: u64) -> Self {
        Self {
            service,
            queue: Queue::default(),
            evicted: Evicted::default(),
            in_flight: 0,
            served_at_ms: None,
            window: WINDOW_MIN,
            failures: 0,
            failing: Vec::new(),
            paused_until_ms: 0,
            reroute_at_ms: now_ms + REROUTE_EVERY_MS,
            rerouted_upto: None,
            quota: (service == Service::Fcm).then(|| Quota::of_fcm(now_ms)),
        }
    }

    /// Terminals choose only the hosts of Web Push, so the other services are always trusted.
    pub(super) fn is_proven(&self) -> bool {
        self.window > WINDOW_MIN || self.service != Service::WebPush
    }

    pub(super) fn unproven_in_flight(&self) -> u64 {
        if self.is_proven() { 0 } else { self.in_flight.min(WINDOW_MIN) }
    }

    pub(super) fn is_idle(&self, now_ms: u64) -> bool {
        let active_ms = self.served_at_ms.unwrap_or(0).max(self.paused_until_ms);
        self.queue.is_empty() && self.evicted.len() + self.in_flight == 0 && now_ms > active_ms + IDLE_MS
    }

    pub(super) fn take(&mut self, now_ms: u64, limit: u64) -> Vec<(JobKey, RoaringBitmap)> {
        let allowed = self.quota.as_mut().map_or(u64::MAX, |quota| quota.available(now_ms));
        let limit = limit.min(allowed).min(self.window.saturating_sub(self.in_flight));
        if limit == 0 || now_ms < self.paused_until_ms {
            return Vec::new();
        }
        let taken = self.queue.take(limit);
        self.in_flight += count(&taken);
        self.served_at_ms = Some(now_ms);
        taken
    }

    /// Takes the next page of a paused queue, whose terminals may have registered addresses elsewhere.
    pub(super) fn take_to_reroute(&mut self, now_ms: u64, limit: u64) -> Vec<(JobKey, RoaringBitmap)> {
        if limit == 0 || !(self.reroute_at_ms..self.paused_until_ms).contains(&now_ms) {
            return Vec::new();
        }
        let page = self.queue.take_after(self.rerouted_upto, limit);
        let last = page.last().filter(|_| count(&page) == limit);
        self.rerouted_upto = last.and_then(|(job, terminals)| Some((*job, terminals.max()?)));
        self.reroute_at_ms = now_ms + REROUTE_EVERY_MS;
        page
    }

    /// Frees the places and quota of wakes that were not sent.
    pub(super) fn release(&mut self, terminals: &RoaringBitmap) {
        self.in_flight -= terminals.len();
        if let Some(quota) = &mut self.quota {
            quota.refund(terminals);
        }
    }

    /// Returns how long the destination is paused.
    pub(super) fn respond(&mut self, no: TerminalNo, verdict: Verdict, now_ms: u64) -> u64 {
        self.in_flight -= 1;
        let is_paused = now_ms < self.paused_until_ms;
        match verdict {
            Verdict::Accepted | Verdict::Failed(_) if !is_paused => {
                self.window = (self.window + 1).min(WINDOW_MAX);
                self.failures = 0;
                self.failing.clear();
            }
            Verdict::Accepted | Verdict::Failed(_) | Verdict::RetryAddress(_) => {}
            Verdict::Unknown(_) if self.window > WINDOW_MIN => {
                self.window = (self.window / 2).max(WINDOW_MIN)
            }
            // An outage must not use up the attempts of all who are waiting.
            Verdict::Unknown(_) | Verdict::RetryService(_) | Verdict::RetryWake(_) => {
                self.fail(no, now_ms, verdict.shared_wait().map_or(0, millis))
            }
        }
        self.paused_until_ms.saturating_sub(now_ms)
    }

    pub(super) fn resume(&mut self) {
        (self.failures, self.paused_until_ms) = (0, 0);
    }

    fn fail(&mut self, no: TerminalNo, now_ms: u64, asked_ms: u64) {
        if self.failing.len() < FAILING_MIN && !self.failing.contains(&no) {
            self.failing.push(no);
        }
        if self.failing.len() < FAILING_MIN {
            return;
        }
        // Concurrent attempts fail together, and count once.
        if now_ms >= self.paused_until_ms {
            self.paused_until_ms = now_ms + (RETRY_MIN_MS << self.failures);
            self.failures = (self.failures + 1).min(DOUBLINGS_MAX);
        }
        self.paused_until_ms = self.paused_until_ms.max(now_ms + asked_ms);
        self.window = WINDOW_MIN;
    }
}
