//! How many of a run of broad pushes each terminal of a block is pending for, in memory.
//!
//! The row of a push that many in a block are owed does not say who: its sets do, and those of thousands of pushes do not
//! stay in the cache. So whoever has read the sets of a run of rows leaves their sum here, in a twentieth of the room. A later
//! reader passes over the run if its terminal counts 0. That holds whatever happens meanwhile, since nobody becomes pending
//! again and new pushes lie behind all runs; other counts hold until one of the sets changes.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{PushId, TerminalNo};
use roaring::RoaringBitmap;

use crate::tables::storage::{
    blocks::BlockSets,
    keys::{self, Key},
};

/// Bytes kept in all, about: what 10,000 pushes to a million terminals take at worst. Over it, all are forgotten.
const LEN_MAX: usize = 128 * 1024 * 1024;

/// By the key they begin at; they do not overlap.
#[derive(Debug, Default)]
pub(crate) struct Runs {
    runs: BTreeMap<Key, Run>,
    len: usize,
}

#[derive(Debug)]
pub(crate) struct Run {
    end: Key,
    /// The binary digits of all counts, the lowest first.
    digits: Vec<RoaringBitmap>,
    is_current: bool,
}

/// What is known from some key on.
pub(crate) enum Ahead {
    Run {
        is_at_its_begin: bool,
        end: Key,
        count: usize,
        is_current: bool,
    },
    /// Nothing, up to the next run.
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
        // So much that runs without anybody in them are not kept by the hundred thousand.
        4_096 + self.digits.iter().map(RoaringBitmap::serialized_size).sum::<usize>()
    }
}

impl Runs {
    /// The sets of these pushes in these blocks may have changed.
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

    pub(crate) fn ahead(&self, from: &Key, no: TerminalNo) -> Ahead {
        match self.runs.range(..=from).next_back().filter(|(_, run)| *from < run.end) {
            Some((begin, run)) => Ahead::Run {
                is_at_its_begin: begin == from,
                end: run.end.clone(),
                count: run.count(no),
                is_current: run.is_current,
            },
            None => Ahead::Unknown(self.runs.range(from..).next().map(|(begin, _)| begin.clone())),
        }
    }

    /// In place of those that it overlaps: the one it renews, or those of another reader.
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
