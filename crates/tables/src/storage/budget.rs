//! Limits how much work that depends on the stored data one log entry does.
//!
//! The unit is a *row*: about the work of reading or writing one small row. All members must stop at the same place, so
//! only explicit charges and changed rows count. How many rows apply really reads depends on its caches; the
//! [meter](super::meter) counts those.

/// The rows that one entry may spend, unless a test chooses fewer. Apply depends on this.
pub const STEP_ROWS: u32 = 4 * 1024;

/// What the current entry may still spend. Work checks the budget before each item, so the last item may exceed it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget(i64);

impl Budget {
    /// Below level 9, and outside the log, all work is done at once.
    pub(crate) const UNLIMITED: Self = Self(i64::MAX / 2);

    pub(crate) fn of(rows: u32) -> Self {
        Self(rows.into())
    }

    pub(crate) fn is_spent(self) -> bool {
        self.0 <= 0
    }

    pub(crate) fn charge(&mut self, rows: usize) {
        self.0 -= rows as i64;
    }

    /// Returns how many items of `rows_each` it takes to spend the budget.
    pub(crate) fn items(self, rows_each: usize) -> usize {
        usize::try_from(self.0).unwrap_or(0).div_ceil(rows_each)
    }

    /// Adds rows, for a command that must make progress whatever preceded it in its entry.
    pub(crate) fn grant(&mut self, rows: u32) {
        self.0 = self.0.max(0) + i64::from(rows);
    }

    /// Reduces the budget to at most `rows`, and returns the rest for [`Self::restore`].
    pub(crate) fn withhold(&mut self, rows: u32) -> Self {
        let rest = (self.0 - i64::from(rows)).max(0);
        self.0 -= rest;
        Self(rest)
    }

    pub(crate) fn restore(&mut self, withheld: Self) {
        self.0 += withheld.0;
    }
}
