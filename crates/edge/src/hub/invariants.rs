//! Asserts that the hub's indexes and counters agree with each other. Debug builds do this once per second.

use super::Hub;

/// A structure with more entries is not checked, so that tests with many connections stay fast.
const CHECKED_MAX: usize = 2_048;

impl Hub {
    pub(super) fn check_invariants(&self) {
        let Self { cx, linked, .. } = self;
        if linked.bindings.len() <= CHECKED_MAX {
            linked.bindings.check_invariants();
        }
        if linked.binds.len() <= CHECKED_MAX {
            linked.binds.check_invariants();
        }
        if linked.filters.len() <= CHECKED_MAX {
            linked.filters.check_invariants();
        }
        if cx.delays.len() <= CHECKED_MAX {
            cx.delays.check_invariants();
        }
    }
}
