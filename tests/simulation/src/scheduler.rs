//! Simulated time, the queue of future events, and the random choices of a run.
//!
//! A choice is a hash of the seed, the time and a purpose, not the next number of a sequence. So removing an operation
//! from a plan leaves the timing of unrelated ones as it was, which is what lets a failure shrink.

use std::{
    collections::BTreeMap,
    hash::{Hash, Hasher as _},
};

use xxhash_rust::xxh3::Xxh3Default;

/// Microseconds since the start of the run.
pub(crate) type Micros = u64;

pub(crate) const MS: Micros = 1_000;
pub(crate) const SECOND: Micros = 1_000 * MS;
/// The wall-clock time at which every run starts, in milliseconds since the Unix epoch.
const EPOCH_MS: u64 = 1_800_000_000_000;

#[derive(Debug)]
pub(crate) struct Scheduler<E> {
    seed: u64,
    now: Micros,
    /// Events of the same time run in the order in which they were scheduled.
    events: BTreeMap<(Micros, u64), E>,
    scheduled: u64,
}

/// A channel that keeps its order, whatever the delay of each item.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fifo {
    last: Micros,
}

/// A machine's monotonic clock, which runs a little fast or slow.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The clock's microseconds per simulated second.
    pub(crate) rate: u64,
    pub(crate) offset_ms: u64,
}

impl<E> Scheduler<E> {
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, now: 0, events: BTreeMap::new(), scheduled: 0 }
    }

    pub(crate) fn now(&self) -> Micros {
        self.now
    }

    /// Returns the true wall-clock time, which is also the time of the log.
    pub(crate) fn wall_ms(&self) -> u64 {
        wall_ms(self.now)
    }

    pub(crate) fn at(&mut self, time: Micros, event: E) {
        self.scheduled += 1;
        self.events.insert((time.max(self.now), self.scheduled), event);
    }

    pub(crate) fn after(&mut self, delay: Micros, event: E) {
        self.at(self.now + delay, event);
    }

    /// Schedules an event after `delay`, but not before the channel's earlier events.
    pub(crate) fn send(&mut self, channel: &mut Fifo, delay: Micros, event: E) {
        channel.last = channel.last.max(self.now + delay);
        self.at(channel.last, event);
    }

    /// Advances the time to the next event, and returns it.
    pub(crate) fn pop(&mut self) -> Option<E> {
        let ((time, _), event) = self.events.pop_first()?;
        self.now = time;
        Some(event)
    }

    /// Returns a number below `bound`, which is the same for the same time and purpose.
    pub(crate) fn below(&self, bound: u64, purpose: impl Hash) -> u64 {
        let mut hasher = Xxh3Default::new();
        (self.seed, self.now, purpose).hash(&mut hasher);
        hasher.finish() % bound.max(1)
    }
}

pub(crate) fn wall_ms(time: Micros) -> u64 {
    EPOCH_MS + time / MS
}

impl Clock {
    pub(crate) fn ms(self, now: Micros) -> u64 {
        self.offset_ms + now * self.rate / SECOND / MS
    }

    /// Returns the first time at which the clock shows `ms`.
    pub(crate) fn time_of(self, ms: u64) -> Micros {
        let own = u128::from(ms.saturating_sub(self.offset_ms)) * u128::from(MS * SECOND);
        Micros::try_from(own.div_ceil(u128::from(self.rate))).unwrap_or(Micros::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_keeps_its_order_when_a_later_item_has_a_shorter_delay() {
        let (mut scheduler, mut channel) = (Scheduler::new(1), Fifo::default());
        scheduler.send(&mut channel, 50, "slow");
        scheduler.send(&mut channel, 10, "fast");
        scheduler.after(20, "other");
        assert_eq!(std::iter::from_fn(|| scheduler.pop()).collect::<Vec<_>>(), ["other", "slow", "fast"]);
        assert_eq!(scheduler.now(), 50);
    }

    #[test]
    fn a_drifting_clock_reaches_a_deadline_exactly_at_the_computed_time() {
        for rate in [990_000, 1_000_000, 1_009_999] {
            let clock = Clock { rate, offset_ms: 77 };
            let time = clock.time_of(5_077);
            assert_eq!((clock.ms(time - 1), clock.ms(time)), (5_076, 5_077), "{rate}");
        }
    }
}
