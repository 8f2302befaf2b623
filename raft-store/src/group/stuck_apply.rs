//! Decides whether apply is stuck, which makes the node unready.

/// Apply is stuck after so many of housekeeping's ticks without progress: 10 s, after which calls fail too. Ticks are
/// counted instead of time, so that a paused process is not stuck when it continues.
const TICKS_MAX: u32 = 40;

#[derive(Debug, Default)]
pub(super) struct StuckApply {
    applied: Option<u64>,
    /// The ticks in a row at which committed entries waited and none was applied.
    ticks: u32,
    /// The entry that apply must reach to recover. A series of long entries thus counts as one stall.
    recovers_at: Option<u64>,
}

impl StuckApply {
    /// Takes the log positions at one tick, and returns whether apply is stuck.
    pub(super) fn tick(&mut self, applied: Option<u64>, committed: Option<u64>) -> bool {
        let stands_still = std::mem::replace(&mut self.applied, applied) == applied && applied < committed;
        self.ticks = if stands_still { self.ticks.saturating_add(1) } else { 0 };
        if self.ticks >= TICKS_MAX {
            self.recovers_at = committed;
        }
        applied < self.recovers_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether apply is stuck at the first and at the last of `ticks` ticks.
    fn stay(apply: &mut StuckApply, ticks: u32, applied: u64, committed: u64) -> (bool, bool) {
        let all: Vec<_> = (0..ticks).map(|_| apply.tick(Some(applied), Some(committed))).collect();
        (all[0], all[all.len() - 1])
    }

    #[test]
    fn an_idle_node_and_one_that_lags_but_advances_are_not_stuck() {
        let mut apply = StuckApply::default();
        assert_eq!(stay(&mut apply, 10 * TICKS_MAX, 1, 1), (false, false));
        for applied in 2..10 {
            assert_eq!(stay(&mut apply, TICKS_MAX, applied, 1_000), (false, false));
        }
    }

    #[test]
    fn a_stuck_node_recovers_only_once_it_has_applied_what_waited() {
        let mut apply = StuckApply::default();
        assert_eq!(stay(&mut apply, TICKS_MAX + 1, 1, 5), (false, true));
        assert_eq!(stay(&mut apply, 2, 4, 9), (true, true));
        assert_eq!(stay(&mut apply, 2, 5, 9), (false, false));
    }
}
