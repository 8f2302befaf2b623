//! Limits the work of applying one log entry, where the amount of work depends on the stored data.
//!
//! The unit is a *row*: about the work of reading or writing one small row. All members must stop at the same
//! point, so the budget counts only explicit charges and changed rows. It cannot count real reads, because
//! those depend on each member's caches. The [meter](super::meter) counts them in debug builds.

/// The budget of one entry in rows, unless a test chooses less. Apply depends on this.
pub const STEP_ROWS: u32 = 4 * 1024;

/// The rows of work that the current log entry may still spend. The budget is checked before each item of work, so the
/// last item may exceed it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget(i64);

impl Budget {
    /// A budget that is never spent, so that no work is deferred. Used below level 9, for changes outside the log, and
    /// for work that must finish at once.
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

    /// Returns how many items of `rows_each` rows it takes to spend the budget.
    pub(crate) fn items(self, rows_each: usize) -> usize {
        usize::try_from(self.0).unwrap_or(0).div_ceil(rows_each)
    }

    /// Cancels any overspending and adds `rows`, so that a command makes progress even if earlier commands of its entry
    /// have spent the budget.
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
