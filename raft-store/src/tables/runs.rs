//! How many of a run of broad pushes each terminal of a block is pending for, in memory.
//!
//! The row of a push that many in a block are owed does not say who: its sets do, and those of thousands of pushes do not
//! stay in the cache. So whoever has read the sets of a run of rows leaves their sum here, in a twentieth of the room. A later
//! reader passes over the run if its terminal counts 0. That holds whatever happens meanwhile, since nobody becomes pending
//! again and new pushes lie behind all runs; other counts hold until one of the sets changes.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{PushId, TerminalNo};
use roaring::RoaringBitmap;

use super::{
    View,
    blocks::BlockSets,
    db::Read as _,
    error::StoreError,
    keys::{self, Key},
    lock,
    owed::{OwedRows, push_of},
};

/// Rows of a run. Few where assertions are on, so that tests have runs.
const RUN_LEN: usize = if cfg!(debug_assertions) { 3 } else { 63 };
/// Bytes kept in all, about: what 10,000 pushes to a million terminals take at worst. Over it, all are forgotten.
const LEN_MAX: usize = 128 * 1024 * 1024;

/// By the key they begin at; they do not overlap.
#[derive(Debug, Default)]
pub(super) struct Runs {
    runs: BTreeMap<Key, Run>,
    len: usize,
}

#[derive(Debug)]
struct Run {
    end: Key,
    /// The binary digits of all counts, the lowest first.
    digits: Vec<RoaringBitmap>,
    is_current: bool,
}

/// What is known from some key on.
enum Ahead {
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
    fn of(all: &[Arc<BlockSets>], end: Key) -> Self {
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
    pub(super) fn changed<'a>(&mut self, blocks: impl Iterator<Item = &'a (PushId, u16)>) {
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

    fn ahead(&self, from: &Key, no: TerminalNo) -> Ahead {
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
    fn insert(&mut self, begin: Key, run: Run) {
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

/// Of a [`Search`] in its first, second, ... turn. It grows so that a search ends although runs change under it; slowly, since
/// a push of somebody else waits for a turn at each of its steps.
pub(super) fn patience(turn: usize) -> usize {
    turn.div_ceil(32)
}

/// Called with key, value and sets of a row; answers whether to go on.
type Found<'a> = &'a mut dyn FnMut(&[u8], &[u8], &BlockSets) -> Result<bool, StoreError>;

/// A search in the rows of a block for the pushes that one terminal is pending for.
pub(super) struct Search<'a> {
    view: &'a View,
    no: TerminalNo,
    rows: OwedRows<'a>,
    /// So many more runs are summed up; then it gives up, and the next search gets further. Apply waits for every reader.
    patience: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(view: &'a View, no: TerminalNo, patience: usize) -> Result<Self, StoreError> {
        Ok(Self { view, no, rows: OwedRows::of(view, &keys::block_owed_all(no.block()), true)?, patience })
    }

    /// Whether what was found is not all.
    pub(super) fn has_given_up(&self) -> bool {
        self.patience == 0
    }

    /// Those of `from..end`, which lie in one lot, behind what was asked before.
    pub(super) fn visit(&mut self, from: Key, end: &Key, found: Found<'_>) -> Result<(), StoreError> {
        self.search(from, end, Some(found)).map(drop)
    }

    /// How many there are of a lot.
    pub(super) fn count(&mut self, lot: Key) -> Result<usize, StoreError> {
        let end = keys::prefix_end(&lot);
        self.search(lot, &end, None)
    }

    fn search(
        &mut self,
        mut from: Key,
        end: &Key,
        mut found: Option<Found<'_>>,
    ) -> Result<usize, StoreError> {
        let (view, no, mut all) = (self.view, self.no, 0);
        while from < *end && !self.has_given_up() {
            let ahead = lock(&view.runs).ahead(&from, no);
            let (border, is_new, is_old) = match ahead {
                Ahead::Run { end, count, is_current, is_at_its_begin }
                    if count == 0 || (found.is_none() && is_current && is_at_its_begin) =>
                {
                    (from, all) = (end, all + count);
                    continue;
                }
                Ahead::Run { end, is_current, is_at_its_begin, .. } => {
                    (Some(end), false, is_at_its_begin && !is_current)
                }
                Ahead::Unknown(next) => (next, true, false),
            };
            let border = border.filter(|border| border < end);
            let (mut read, mut count, mut goes_on, mut full_at) = (Vec::new(), 0, true, None);
            self.rows.visit(&from, border.as_ref().unwrap_or(end), &mut |key, bytes| {
                let sets = view.block(push_of(key)?, no.block())?;
                if sets.pending.contains(no.0) {
                    count += 1;
                    goes_on = found.as_mut().map_or(Ok(true), |found| found(key, bytes, &sets))?;
                }
                read.push(sets);
                full_at = (is_new && read.len() == RUN_LEN).then(|| keys::after(Key::from(key)));
                Ok(goes_on && full_at.is_none())
            })?;
            all += count;
            let Some(next) = full_at.or(border).filter(|_| goes_on) else { break };
            // Who has found pushes to hand out is about to change them.
            if (is_new || is_old) && (found.is_none() || count == 0) {
                let run = Run::of(&read, next.clone());
                lock(&view.runs).insert(from, run);
                self.patience -= 1;
            }
            from = next;
        }
        Ok(all)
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
