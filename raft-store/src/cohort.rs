//! Predicts how many calls are about to arrive, so that they can share a request or a log entry.
//!
//! A busy back-end makes its next call as soon as it has a response. So the calls that are answered together are followed
//! by as many new ones, and a short wait for those halves the number of entries or better. The wait is limited to the
//! time that the last calls took, so a wrong prediction at most doubles a call's latency.

use std::time::Duration;

use tokio::time::Instant;

/// The longest wait, however slow the calls are.
pub const WAIT_MAX: Duration = Duration::from_millis(5);
/// A caller is no longer expected after this time without any response.
const RETURNS_WITHIN: Duration = Duration::from_millis(20);

/// Counts the callers that have a call in flight, or have just had a response.
#[derive(Debug, Default)]
pub struct Cohort {
    in_flight: usize,
    /// The responses that no new call has followed yet.
    returning: usize,
    /// When the last response was given, and how long its call had been in flight.
    last_response: Option<(Instant, Duration)>,
}

impl Cohort {
    /// Records a new call.
    pub fn arrived(&mut self) {
        self.returning = self.returning.saturating_sub(1);
    }

    /// Records that calls are in flight.
    pub fn sent(&mut self, count: usize) {
        self.in_flight += count;
    }

    /// Records the end of calls that were [sent](Self::sent) at `sent_at`.
    pub fn answered(&mut self, count: usize, sent_at: Instant, now: Instant) {
        if count > 0 {
            self.in_flight -= count;
            self.returning = self.returning(now) + count;
            self.last_response = Some((now, now - sent_at));
        }
    }

    /// Records that a wait has ended without the expected calls.
    pub fn timed_out(&mut self) {
        self.returning = 0;
    }

    /// Returns how many more calls are expected.
    pub fn expected(&self, now: Instant) -> usize {
        self.in_flight + self.returning(now)
    }

    /// Returns how long a call may wait for the expected ones.
    pub fn wait(&self) -> Duration {
        self.last_response.map_or(WAIT_MAX, |(_, took)| took.min(WAIT_MAX))
    }

    fn returning(&self, now: Instant) -> usize {
        if self.last_response.is_some_and(|(at, _)| now - at < RETURNS_WITHIN) { self.returning } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn answered(count: usize, took: Duration) -> (Cohort, Instant) {
        let (mut cohort, sent_at) = (Cohort::default(), Instant::now());
        cohort.sent(count);
        cohort.answered(count, sent_at, sent_at + took);
        (cohort, sent_at + took)
    }

    #[test]
    fn callers_are_expected_until_they_return_or_stay_away() {
        let (mut cohort, now) = answered(3, MS);
        cohort.arrived();
        cohort.sent(1);
        assert_eq!([now, now + RETURNS_WITHIN].map(|at| cohort.expected(at)), [3, 1]);
        cohort.timed_out();
        assert_eq!(cohort.expected(now), 1);
    }

    #[test]
    fn a_call_waits_no_longer_than_the_last_one_took() {
        assert_eq!([MS, 100 * MS].map(|took| answered(1, took).0.wait()), [MS, WAIT_MAX]);
    }
}
