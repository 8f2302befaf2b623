//! Computes when each event of a fixed rate is due.

/// Evenly spaced due times. A delay does not shift them: all missed events are due at once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    began_ns: u64,
    per_second: f64,
}

impl Schedule {
    pub(super) fn new(began_ns: u64, per_second: f64) -> Self {
        Self { began_ns, per_second }
    }

    /// Events are numbered from 0.
    pub(super) fn due_ns(self, number: u64) -> u64 {
        self.began_ns.saturating_add((number as f64 * 1e9 / self.per_second) as u64)
    }

    /// Returns how many events are due by `now_ns`. Rounding may omit one that is due exactly then.
    pub(super) fn count(self, now_ns: u64) -> u64 {
        match now_ns.checked_sub(self.began_ns) {
            Some(elapsed_ns) => (elapsed_ns as f64 * self.per_second / 1e9) as u64 + 1,
            None => 0,
        }
    }
}

pub(super) fn ns(seconds: f64) -> u64 {
    (seconds * 1e9) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_stall_held_up_is_due_at_once_and_the_rest_at_its_time() {
        let schedule = Schedule::new(1_000, 1e6);
        assert_eq!(schedule.count(999), 0);
        assert_eq!(schedule.count(1_500), 1);
        assert_eq!(schedule.count(500_001_500), 500_001);
        assert_eq!(schedule.due_ns(500_001), 500_002_000);
    }

    #[test]
    fn next_to_nothing_a_second_is_due_next_to_never() {
        assert_eq!(Schedule::new(5, 1e-3).due_ns(0), 5);
        assert_eq!(Schedule::new(5, 1e-300).due_ns(1), u64::MAX);
    }
}
