//! The actor's tick, which slows down on a follower whose tables do not change.

use std::time::Duration;

use tables::Position;
use tokio::time::{Interval, MissedTickBehavior, interval};

const IDLE_FOLLOWER_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Ticks {
    interval: Interval,
    /// The position of the tables at the last tick.
    applied: Option<Position>,
    is_slow: bool,
}

impl Ticks {
    pub(super) fn new(every: Duration) -> Self {
        let mut interval = interval(every);
        interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
        Self { interval, applied: None, is_slow: false }
    }

    /// Waits for the next tick. Cancel safe.
    pub(super) async fn due(&mut self) {
        self.interval.tick().await;
    }

    /// Schedules the next tick, and returns whether the tables have changed since the last one.
    pub(super) fn record(&mut self, applied: Position, is_leader: bool) -> bool {
        let has_changed = self.applied.replace(applied) != Some(applied);
        self.is_slow = !has_changed && !is_leader;
        if self.is_slow {
            self.interval.reset_after(IDLE_FOLLOWER_EVERY);
        }
        has_changed
    }

    /// Returns to the usual interval.
    pub(super) fn resume(&mut self) {
        if std::mem::take(&mut self.is_slow) {
            self.interval.reset();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_follower_with_unchanged_tables_ticks_slowly() {
        let mut ticks = Ticks::new(Duration::from_millis(200));
        let first = Position::default();
        let repaired = Position { digest: 1, ..first };
        let seen = [(first, false), (first, false), (repaired, false), (repaired, true)]
            .map(|(applied, is_leader)| (ticks.record(applied, is_leader), ticks.is_slow));
        assert_eq!(seen, [(true, false), (false, true), (true, false), (false, false)]);
    }
}
