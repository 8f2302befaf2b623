//! Decides which client connects next and when: by a concurrency limit or a rate, and with a pause after a failure.

use std::{cmp::Reverse, collections::BinaryHeap};

use super::pace::Schedule;

/// The pause after the first failure. Each further failure doubles it, at most [`DOUBLED_MAX`] times.
const BACK_OFF_NS: u64 = 50_000_000;
const DOUBLED_MAX: u32 = 5;

/// The clients that wait to connect. Each is queued at most once, which bounds the queue.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Due times and client indexes, the earliest first.
    waiting: BinaryHeap<Reverse<(u64, usize)>>,
    under_way: u32,
    at_once: u32,
    /// The schedule of new connections, and how many have begun.
    pace: Option<(Schedule, u64)>,
}

impl Queue {
    /// Sets the limits for new connections. Attempts in progress continue.
    pub(super) fn set_pace(&mut self, at_once: u32, per_second: Option<f64>, now_ns: u64) {
        self.at_once = at_once;
        self.pace = per_second.map(|per_second| (Schedule::new(now_ns, per_second), 0));
    }

    /// Queues a client, with a back-off for its consecutive `failures`.
    pub(super) fn add(&mut self, client: usize, failures: u32, now_ns: u64) {
        let back_off_ns = match failures.checked_sub(1) {
            Some(doubled) => BACK_OFF_NS << doubled.min(DOUBLED_MAX),
            None => 0,
        };
        self.waiting.push(Reverse((now_ns + back_off_ns, client)));
    }

    /// Returns a client that may connect now, and counts its attempt as in progress.
    pub(super) fn next(&mut self, now_ns: u64) -> Option<usize> {
        if self.next_ns() > now_ns {
            return None;
        }
        let Reverse((_, client)) = self.waiting.pop()?;
        self.under_way += 1;
        if let Some((_, begun)) = &mut self.pace {
            *begun += 1;
        }
        Some(client)
    }

    /// Returns when the next client may connect, or `u64::MAX` if none waits or the concurrency limit is reached.
    pub(super) fn next_ns(&self) -> u64 {
        match self.waiting.peek() {
            Some(Reverse((at_ns, _))) if self.under_way < self.at_once => {
                let paced_ns = self.pace.map_or(0, |(schedule, begun)| schedule.due_ns(begun));
                paced_ns.max(*at_ns)
            }
            _ => u64::MAX,
        }
    }

    /// Records that an attempt has succeeded or failed.
    pub(super) fn finished(&mut self) {
        self.under_way -= 1;
    }

    pub(super) fn clear(&mut self) {
        self.waiting.clear();
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.under_way == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(at_once: u32, per_second: Option<f64>) -> Queue {
        let mut queue = Queue::default();
        queue.set_pace(at_once, per_second, 0);
        (0..3).for_each(|client| queue.add(client, 0, 0));
        queue
    }

    #[test]
    fn no_more_than_so_many_are_under_way() {
        let mut queue = queue(2, None);
        assert_eq!([queue.next(0), queue.next(0), queue.next(0)], [Some(0), Some(1), None]);
        assert_eq!(queue.next_ns(), u64::MAX);
        queue.finished();
        assert_eq!(queue.next(0), Some(2));
        assert!(!queue.is_idle());
        (0..2).for_each(|_| queue.finished());
        assert!(queue.is_idle());
    }

    #[test]
    fn a_rate_spreads_them_evenly() {
        let mut queue = queue(9, Some(10.0));
        assert_eq!([queue.next(0), queue.next(0)], [Some(0), None]);
        assert_eq!(queue.next_ns(), 100_000_000);
        assert_eq!([queue.next(200_000_000), queue.next(200_000_000)], [Some(1), Some(2)]);
    }

    #[test]
    fn the_delay_grows_with_each_failure_up_to_a_limit() {
        let mut queue = queue(9, None);
        queue.clear();
        for (failures, at_ms) in [(0, 0), (1, 50), (2, 100), (6, 1_600), (60, 1_600)] {
            queue.add(7, failures, 1_000_000);
            assert_eq!(queue.next_ns(), 1_000_000 + at_ms * 1_000_000);
            queue.clear();
        }
    }
}
