//! Chooses the batch size for each step of a periodic task.
//!
//! Steps share the log with pushes, and a task has one step in progress at a time. A small step delays pushes little, but
//! a large one is needed to keep up, because thousands of pushes may be accepted while one step is committed.

/// A step that took at most this much longer than the quickest one is followed by one of twice its size.
const QUICK_MS: u64 = 40;

/// The bounds of a periodic task's steps.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The first step, and the smallest.
    pub(super) least: u32,
    /// The largest step that doubling leads to.
    pub(super) doubled: u32,
    /// The largest step, which only heavy traffic leads to.
    pub(super) most: u32,
}

impl Bounds {
    pub(super) const fn from(least: u32) -> Self {
        Self { least, doubled: 16 * least, most: 64 * least }
    }
}

/// A step that was committed, and left a backlog.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) limit: u32,
    /// How much longer it took than the quickest step, which stands for the round trip and the fsync.
    pub(super) extra_ms: u64,
    /// How many items may have been created meanwhile.
    pub(super) created: u64,
}

/// The size of the step after `last`: within its bounds, at least twice what was created meanwhile, so that the backlog
/// shrinks.
pub(super) fn next_limit(bounds: Bounds, last: Step) -> u32 {
    let by_time = if last.extra_ms <= QUICK_MS { last.limit.saturating_mul(2) } else { last.limit / 2 };
    let by_traffic = u32::try_from(last.created.saturating_mul(2)).unwrap_or(u32::MAX);
    by_time.clamp(bounds.least, bounds.doubled).max(by_traffic.min(bounds.most))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(limit: u32, extra_ms: u64, created: u64) -> u32 {
        next_limit(Bounds::from(256), Step { limit, extra_ms, created })
    }

    #[test]
    fn quick_steps_double_and_slow_steps_halve_within_bounds() {
        assert_eq!([256, 2_048, 4_096].map(|limit| next(limit, QUICK_MS, 0)), [512, 4_096, 4_096]);
        assert_eq!([256, 2_048].map(|limit| next(limit, QUICK_MS + 1, 0)), [256, 1_024]);
    }

    #[test]
    fn a_slow_step_under_load_is_followed_by_twice_what_was_created_meanwhile() {
        assert_eq!([3_000, u64::MAX].map(|created| next(256, 500, created)), [6_000, 16_384]);
    }
}
