//! Remembers the terminals whose profiles changed recently, so that the leader's check for quiet hours need not read
//! all terminals again. Apply never reads this.

use std::collections::VecDeque;

use cluster_proto::{TerminalNo, TerminalSet};

const RECENT_MAX: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(crate) struct ProfileChanges {
    /// The number of changes recorded so far, including those that are no longer in `recent`.
    count: u64,
    recent: VecDeque<TerminalNo>,
}

impl ProfileChanges {
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn add(&mut self, no: TerminalNo) {
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(no);
        self.count += 1;
    }

    /// Records a change that may concern any terminal, so that `after` returns `None` for every earlier count.
    pub(crate) fn add_all(&mut self) {
        self.recent.clear();
        self.count += 1;
    }

    /// Returns the terminals whose profiles have changed since the number of changes was `count`, or `None` if not all
    /// of them are known.
    pub(crate) fn after(&self, count: u64) -> Option<TerminalSet> {
        let len = usize::try_from(self.count.checked_sub(count)?).ok()?;
        Some(self.recent.range(self.recent.len().checked_sub(len)?..).copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_returned_completely_or_not_at_all() {
        let mut changes = ProfileChanges::default();
        (0..=RECENT_MAX as u32).for_each(|no| changes.add(TerminalNo(no)));
        let lens = [0, 1, changes.count()].map(|count| changes.after(count).map(|set| set.len()));
        assert_eq!(lens, [None, Some(RECENT_MAX as u64), Some(0)]);
    }
}
