//! Orders the trace events of several nodes by time, as far as a short delay allows.

use std::time::Duration;

use cluster_grpc::admin::TraceEvent;
use tokio::time::Instant;

/// An event waits so long for earlier ones of other nodes.
pub(super) const HOLD: Duration = Duration::from_millis(200);
/// When so many wait, none waits longer.
const HELD_MAX: usize = 1_024;

/// Events, each with when it came.
#[derive(Debug, Default)]
pub(super) struct Merge(Vec<(Instant, TraceEvent)>);

impl Merge {
    pub(super) fn add(&mut self, now: Instant, events: Vec<TraceEvent>) {
        self.0.extend(events.into_iter().map(|event| (now, event)));
    }

    /// Those that have waited, with all that happened before them.
    pub(super) fn take(&mut self, now: Instant) -> Vec<TraceEvent> {
        self.0.sort_by_key(|(_, event)| event.at_us);
        let is_full = self.0.len() >= HELD_MAX;
        let last = self.0.iter().rposition(|(came, _)| is_full || now - *came >= HOLD);
        self.0.drain(..last.map_or(0, |last| last + 1)).map(|(_, event)| event).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(times: impl IntoIterator<Item = u64>) -> Vec<TraceEvent> {
        times.into_iter().map(|at_us| TraceEvent { at_us, ..Default::default() }).collect()
    }

    #[test]
    fn an_earlier_event_that_comes_a_little_later_is_told_first() {
        let (mut merge, began) = (Merge::default(), Instant::now());
        merge.add(began, at([20]));
        merge.add(began + HOLD / 2, at([10, 30]));
        assert_eq!(merge.take(began + HOLD / 2), []);
        assert_eq!(merge.take(began + HOLD), at([10, 20]));
        assert_eq!(merge.take(began + 2 * HOLD), at([30]));
    }

    #[test]
    fn a_flood_does_not_wait() {
        let (mut merge, now) = (Merge::default(), Instant::now());
        merge.add(now, at(0..HELD_MAX as u64));
        assert_eq!(merge.take(now).len(), HELD_MAX);
    }
}
