//! Measures the CPU time of the longest slice of entries for a metric. No decision depends on it.

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::telemetry;

/// The metric covers the current period and the one before it, so that every scrape sees a long slice.
const PERIOD: Duration = Duration::from_secs(60);

pub(super) struct LongestSlice {
    /// The thread's CPU time when the current slice began.
    slice_began: Duration,
    period_began: Instant,
    /// In the last period, and in this one.
    longest: [Duration; 2],
}

impl LongestSlice {
    pub(super) fn new() -> Self {
        Self { slice_began: Duration::ZERO, period_began: Instant::now(), longest: Default::default() }
    }

    pub(super) fn begin(&mut self) {
        self.slice_began = thread_time();
    }

    /// Ends a slice and begins the next.
    pub(super) fn next(&mut self) {
        let began = std::mem::replace(&mut self.slice_began, thread_time());
        let elapsed = self.period_began.elapsed();
        if elapsed >= PERIOD {
            self.period_began = Instant::now();
            self.longest =
                [if elapsed < 2 * PERIOD { self.longest[1] } else { Duration::ZERO }, Duration::ZERO];
        }
        let [last, current] = &mut self.longest;
        *current = self.slice_began.saturating_sub(began).max(*current);
        telemetry::longest_slice((*last).max(*current));
    }
}

fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
