//! Caches how many pushes of a *run* are pending for each terminal of a block. A run is a range of
//! consecutive owed rows of that block, one row per broad push.
//!
//! Such a row does not say which terminals are pending. Only the push's sets do, and the sets of thousands of
//! pushes do not fit in the block cache. So a reader that has loaded the sets of a run stores the counts
//! here, in a twentieth of the space. A later reader skips the run if the count for its terminal is 0.
//!
//! A count of 0 stays valid, because no terminal becomes pending again. Other counts are valid until one of the sets
//! changes. Only a late audience (one that is resolved after the push was accepted) can add a row inside a run, and
//! that run is then removed.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{PushId, TerminalNo};
use roaring::RoaringBitmap;

use crate::storage::{
    blocks::BlockSets,
    keys::{self, Key},
};

/// The approximate size limit in bytes: the worst case for 10,000 pushes to a million terminals. At the limit the cache
/// is cleared.
const LEN_MAX: usize = 128 * 1024 * 1024;

/// The cached runs, by their first key. Runs do not overlap.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    runs: BTreeMap<Key, Run>,
    len: usize,
}

#[derive(Debug)]
pub(crate) struct Run {
    end: Key,
    /// How many of the run's pushes each terminal is pending for, as one bitmap per binary digit, least significant
    /// first.
    digits: Vec<RoaringBitmap>,
    is_current: bool,
}

/// What the cache knows about the rows from a given key on.
pub(crate) enum Ahead {
    Run {
        is_at_start: bool,
        end: Key,
        count: usize,
        is_current: bool,
    },
    /// The key is in no run. Holds the first key of the next run, if there is one.
    Unknown(Option<Key>),
}

impl Run {
    pub(crate) fn of(all: &[Arc<BlockSets>], end: Key) -> Self {
        let mut digits = Vec::<RoaringBitmap>::new();
        for sets in all {
            let mut carry = sets.pending.clone();
            for digit in &mut digits {
                let next = &*digit & &carry;
                *digit ^= std::mem::replace(&mut carry, next);
            }
            digits.extend((!carry.is_empty()).then_some(carry));
        }
        Self { end, digits, is_current: true }
    }

    fn count(&self, no: TerminalNo) -> usize {
        self.digits.iter().rev().fold(0, |count, digit| 2 * count + usize::from(digit.contains(no.0)))
    }

    fn len(&self) -> usize {
        // The fixed cost keeps the cache from holding hundreds of thousands of empty runs.
        4_096 + self.digits.iter().map(RoaringBitmap::serialized_size).sum::<usize>()
    }
}

impl Runs {
    /// Marks a run as outdated if it contains the owed row of one of these blocks, whose sets may have changed.
    pub(crate) fn changed<'a>(&mut self, blocks: impl Iterator<Item = &'a (PushId, u16)>) {
        if self.runs.is_empty() {
            return;
        }
        for (push, block) in blocks {
            let rows =
                |urgent| [keys::block_pending, keys::block_planned].map(|key| key(urgent, *block, *push));
            for row in [true, false].into_iter().flat_map(rows) {
                if let Some((_, run)) = self.runs.range_mut(..=&row).next_back() {
                    run.is_current &= run.end <= row;
                }
            }
        }
    }

    /// Removes the runs whose key range contains the owed row of one of these newly stored blocks. Only pushes with a
    /// plan are checked, because no other push can get its audience after it was accepted.
    pub(crate) fn added(&mut self, blocks: &[(PushId, u16)]) {
        for (push, block) in blocks {
            for row in [true, false].map(|urgent| keys::block_planned(urgent, *block, *push)) {
                let around = self.runs.range(..=&row).next_back().filter(|(_, run)| row < run.end);
                if let Some(begin) = around.map(|(begin, _)| begin.clone()) {
                    self.len -= self.runs.remove(&begin).map_or(0, |run| run.len());
                }
            }
        }
    }

    pub(crate) fn ahead(&self, from: &Key, no: TerminalNo) -> Ahead {
        match self.runs.range(..=from).next_back().filter(|(_, run)| *from < run.end) {
            Some((begin, run)) => Ahead::Run {
                is_at_start: begin == from,
                end: run.end.clone(),
                count: run.count(no),
                is_current: run.is_current,
            },
            None => Ahead::Unknown(self.runs.range(from..).next().map(|(begin, _)| begin.clone())),
        }
    }

    /// Inserts a run, and removes those that it overlaps: the outdated run that it replaces, or the runs of another
    /// reader.
    pub(crate) fn insert(&mut self, begin: Key, run: Run) {
        if self.len >= LEN_MAX {
            *self = Self::default();
        }
        while let Some((at, _)) = self.runs.range(..&run.end).next_back().filter(|(_, old)| old.end > begin) {
            self.len -= self.runs.remove(&at.clone()).map_or(0, |old| old.len());
        }
        self.len += run.len();
        self.runs.insert(begin, run);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_counts_for_each_terminal_the_pushes_it_is_pending_for() {
        let pending_for =
            |every: usize| BlockSets::new((0..200).step_by(every).collect(), RoaringBitmap::new());
        let run = Run::of(&(1..=63).map(pending_for).map(Arc::new).collect::<Vec<_>>(), Key::new());
        for no in 0..200 {
            assert_eq!(run.count(TerminalNo(no)), (1..=63).filter(|every| no % every == 0).count(), "{no}");
        }
        assert_eq!(run.count(TerminalNo(200)), 0);
    }
}
