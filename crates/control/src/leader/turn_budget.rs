//! Makes debug builds fail when one turn of the leader does too much work.

use tables::{Meter, STEP_ROWS};

/// The most rows read plus actions made in one turn. A full log entry has the same limit.
const ROWS_MAX: u64 = 16 * STEP_ROWS as u64;

/// Counts the rows that the leader has read since its actions were last taken.
#[derive(Debug, Default)]
pub(super) struct TurnBudget {
    rows: u64,
}

impl TurnBudget {
    pub(super) fn charge(&mut self, meter: Meter) {
        self.rows += meter.rows();
    }

    /// Resets the count. In debug builds, panics if the turn's rows and `actions` together exceed `ROWS_MAX`.
    pub(super) fn end_turn(&mut self, actions: usize) {
        let rows = std::mem::take(&mut self.rows);
        debug_assert!(
            rows + actions as u64 <= ROWS_MAX,
            "a turn of the leader read {rows} rows and made {actions} actions, but may do {ROWS_MAX} in all; do that work in steps"
        );
    }
}
