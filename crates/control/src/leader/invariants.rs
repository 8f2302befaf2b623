//! Asserts that the leader's indexes and counters agree with each other. Debug builds do this at every tick.

use super::Leader;

/// A structure with more entries than this is not checked, so that tests with many terminals or pushes stay fast.
const CHECKED_MAX: usize = 2_048;

impl Leader {
    pub(super) fn check_invariants(&self) {
        if self.roster.presence().stored_len() <= CHECKED_MAX {
            self.roster.presence().check_invariants();
            self.roster.check_invariants();
        }
        if self.handed.len() <= CHECKED_MAX {
            let mut deliveries = 0;
            for (push, holders) in self.handed.iter() {
                assert!(!holders.is_empty(), "{push:?} is in flight to nobody");
                deliveries += holders.len();
            }
            assert_eq!(self.handed.deliveries(), deliveries, "the count of deliveries in flight");
        }
    }
}
