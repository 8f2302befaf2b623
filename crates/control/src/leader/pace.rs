//! Chooses the batch size for each step of a periodic task.
//!
//! Steps share the log with pushes, and a task normally has one step in progress at a time. A small step delays pushes
//! little, but a large one is needed to keep up, because thousands of pushes may be accepted while one step is
//! committed.

#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The size of the first step, which is also the smallest.
    pub(super) least: u32,
    /// The largest size that is reached by doubling after each step.
    pub(super) doubled: u32,
    /// The largest step, which only heavy traffic leads to.
    pub(super) most: u32,
}

impl Bounds {
    pub(super) const fn from(least: u32) -> Self {
        Self { least, doubled: 4 * least, most: 64 * least }
    }
}

/// A step whose proposal has completed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) limit: u32,
    /// How many new items may have been created while the step was being committed.
    pub(super) created: u64,
}

/// Returns the size of the step after `last`. Within `bounds`, it is twice the last size, or twice the number of items
/// created during the last step if that is more, so that the backlog shrinks.
pub(super) fn next_limit(bounds: Bounds, last: Step) -> u32 {
    let by_traffic = u32::try_from(last.created.saturating_mul(2)).unwrap_or(u32::MAX);
    last.limit.saturating_mul(2).clamp(bounds.least, bounds.doubled).max(by_traffic.min(bounds.most))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(limit: u32, created: u64) -> u32 {
        next_limit(Bounds::from(256), Step { limit, created })
    }

    #[test]
    fn without_traffic_steps_double_up_to_their_bound() {
        assert_eq!([256, 512, 1_024, 6_000].map(|limit| next(limit, 0)), [512, 1_024, 1_024, 1_024]);
    }

    #[test]
    fn a_step_under_load_is_followed_by_twice_what_was_created_meanwhile() {
        assert_eq!([3_000, u64::MAX].map(|created| next(256, created)), [6_000, 16_384]);
    }
}
