//! Remembers whose profiles changed last, so that a reader need not check all terminals again. Apply never reads this.

use std::collections::VecDeque;

use cluster_proto::{TerminalNo, TerminalSet};

const RECENT_MAX: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(crate) struct ProfileChanges {
    /// The number of changes since the tables were opened.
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

    /// Notes a change that may concern any terminal, so that every reader starts anew.
    pub(crate) fn add_all(&mut self) {
        self.recent.clear();
        self.count += 1;
    }

    /// Returns the terminals of all changes after the first `count`, or `None` if some are forgotten.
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
