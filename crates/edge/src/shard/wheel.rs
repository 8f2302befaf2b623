//! A timer wheel with coarse resolution, for the timeouts of many connections.

use cluster_proto::EdgeMs;

/// The number of buckets. A deadline beyond them fires early, from the last bucket, and is then armed again.
const TICKS: usize = 256;

/// A timer wheel with one bucket of keys per tick. Entries are never cancelled. When one fires, the shard looks up the
/// connection's current deadline, so postponing a deadline needs no change to the wheel.
#[derive(Debug)]
pub(crate) struct Wheel<K> {
    buckets: Vec<Vec<K>>,
    tick_ms: u64,
    /// The next tick to fire.
    tick: u64,
}

impl<K> Wheel<K> {
    pub(crate) fn new(tick_ms: u64, now_ms: EdgeMs) -> Self {
        Self { buckets: (0..TICKS).map(|_| Vec::new()).collect(), tick_ms, tick: now_ms.0 / tick_ms }
    }

    /// Schedules `key` for the first tick at or after `at_ms`, or for the last bucket if that is earlier. Returns the
    /// time of the chosen tick.
    pub(crate) fn arm(&mut self, key: K, at_ms: EdgeMs) -> EdgeMs {
        let wanted = at_ms.0.div_ceil(self.tick_ms);
        let tick = wanted.clamp(self.tick, self.tick + TICKS as u64 - 1);
        self.buckets[tick as usize % TICKS].push(key);
        EdgeMs(tick * self.tick_ms)
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.buckets.iter().map(Vec::len).sum()
    }

    pub(crate) fn advance(&mut self, now_ms: EdgeMs) -> Vec<K> {
        let mut due = Vec::new();
        let upto = now_ms.0 / self.tick_ms;
        // After a long pause, such as a suspended machine, each bucket is visited only once.
        let turns = (upto + 1).saturating_sub(self.tick).min(TICKS as u64);
        for i in 0..turns {
            due.append(&mut self.buckets[(self.tick + i) as usize % TICKS]);
        }
        self.tick = self.tick.max(upto + 1);
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_out_at_their_time_and_once() {
        let mut wheel = Wheel::new(1_000, EdgeMs(0));
        wheel.arm('b', EdgeMs(2_500));
        wheel.arm('a', EdgeMs(900));
        assert_eq!(wheel.advance(EdgeMs(999)), []);
        assert_eq!(wheel.advance(EdgeMs(1_000)), ['a']);
        assert_eq!(wheel.advance(EdgeMs(2_999)), []);
        assert_eq!(wheel.advance(EdgeMs(3_000)), ['b']);
        assert_eq!(wheel.advance(EdgeMs(600_000)), []);
    }

    #[test]
    fn a_deadline_beyond_one_turn_is_looked_at_early_rather_than_late() {
        let mut wheel = Wheel::new(1_000, EdgeMs(0));
        let looked_at = wheel.arm('x', EdgeMs(10_000_000));
        assert!(looked_at < EdgeMs(10_000_000));
        assert_eq!(wheel.advance(looked_at), ['x']);
    }

    #[test]
    fn a_long_pause_fires_everything_once() {
        let mut wheel = Wheel::new(1_000, EdgeMs(0));
        for second in 1..200 {
            wheel.arm(second, EdgeMs(second * 1_000));
        }
        assert_eq!(wheel.advance(EdgeMs(86_400_000)).len(), 199);
        wheel.arm(7, EdgeMs(86_401_000));
        assert_eq!(wheel.advance(EdgeMs(86_401_000)), [7]);
    }

    #[test]
    fn a_deadline_in_the_past_fires_at_the_next_tick() {
        let mut wheel = Wheel::new(1_000, EdgeMs(5_000));
        wheel.advance(EdgeMs(5_000));
        wheel.arm('p', EdgeMs(10));
        assert_eq!(wheel.advance(EdgeMs(6_000)), ['p']);
    }
}
