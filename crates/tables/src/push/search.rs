//! Searches the broad pushes of a block for those that are pending for one terminal.
//!
//! A *run* is a series of consecutive owed rows of the block. The cache [`Runs`](crate::storage::cache::runs::Runs)
//! knows how many pushes of a run are pending for each terminal. The search skips the runs with a count of 0, and
//! caches more runs as it goes. It holds the view's lock, so it gives up once it has cached a given number of runs, and
//! the caller retries.

use cluster_proto::TerminalNo;

use crate::storage::{
    blocks::BlockSets,
    cache::{
        owed::{CachedPrefix, CachedRows},
        runs::{Ahead, Run},
    },
    db::{Read as _, Steps, Visit},
    error::StoreError,
    keys::{self, Key},
    view::View,
};

/// The most rows in a new run. It is small in debug builds, so that tests produce runs.
const RUN_LEN: usize = if cfg!(debug_assertions) { 3 } else { 63 };

/// Returns how many runs a [`Search`] may cache in attempt number `turn`, counted from 1. The limit grows, so
/// that a search finishes even if its cached runs keep being invalidated. It grows slowly, because every
/// commit may have to wait for an attempt.
pub(super) fn run_budget(turn: usize) -> usize {
    turn.div_ceil(32)
}

/// A callback that receives a row's key, value and sets, and returns whether the search continues.
type RowVisitor<'a> = &'a mut dyn FnMut(&[u8], &[u8], &BlockSets) -> Result<bool, StoreError>;

pub(super) struct Search<'a> {
    view: &'a View,
    no: TerminalNo,
    rows: OwedRows<'a>,
    /// How many more runs the search may cache before it gives up. The limit exists because apply waits for the search.
    /// A retry skips the cached runs, and so gets further.
    run_budget: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(view: &'a View, no: TerminalNo, run_budget: usize) -> Result<Self, StoreError> {
        Ok(Self { view, no, rows: OwedRows::of_block(view, no.block())?, run_budget })
    }

    /// Returns whether the search has stopped at its limit of newly cached runs, so that its results may be incomplete.
    pub(super) fn has_given_up(&self) -> bool {
        self.run_budget == 0
    }

    /// Visits the terminal's pending pushes in `from..end`. The range must follow those of all earlier calls.
    /// All its rows must have the same priority, and be either all with a plan or all without.
    pub(super) fn visit(&mut self, from: Key, end: &Key, found: RowVisitor<'_>) -> Result<(), StoreError> {
        self.search(from, end, Some(found)).map(drop)
    }

    /// Counts the terminal's pending pushes among the block's rows with the key prefix `lot`.
    pub(super) fn count(&mut self, lot: Key) -> Result<usize, StoreError> {
        let end = keys::prefix_end(&lot);
        self.search(lot, &end, None)
    }

    fn search(
        &mut self,
        mut from: Key,
        end: &Key,
        mut found: Option<RowVisitor<'_>>,
    ) -> Result<usize, StoreError> {
        let view = self.view;
        let no = self.no;
        let mut all = 0;
        while from < *end && !self.has_given_up() {
            let ahead = view.runs.lock().ahead(&from, no);
            let (border, is_new, is_old) = match ahead {
                Ahead::Run { end, count, is_current, is_at_start }
                    if count == 0 || (found.is_none() && is_current && is_at_start) =>
                {
                    (from, all) = (end, all + count);
                    continue;
                }
                Ahead::Run { end, is_current, is_at_start, .. } => {
                    (Some(end), false, is_at_start && !is_current)
                }
                Ahead::Unknown(next) => (next, true, false),
            };
            let border = border.filter(|border| border < end);
            let mut read = Vec::new();
            let mut count = 0;
            let mut goes_on = true;
            let mut full_at = None;
            self.rows.visit(&from, border.as_ref().unwrap_or(end), &mut |key, bytes| {
                let sets = view.block(keys::push_in(key)?, no.block())?;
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
            // Do not cache a run in which `visit` has found pushes. They are usually about to be delivered, which
            // changes their sets.
            if (is_new || is_old) && (found.is_none() || count == 0) {
                let run = Run::of(&read, next.clone());
                view.runs.lock().insert(from, run);
                self.run_budget -= 1;
            }
            from = next;
        }
        Ok(all)
    }
}

pub(super) enum OwedRows<'a> {
    Cached(CachedRows),
    /// The rows of a block, which a search visits in many short ranges.
    Stored(Steps<'a>),
    /// The rows of a terminal. Each visit opens an iterator for just its range, at the remembered [first
    /// row](crate::storage::scan_start). That avoids the tombstones of pushes that settled earlier.
    Queued(&'a View),
}

impl<'a> OwedRows<'a> {
    /// Opens a block's rows. Every connecting terminal reads them, so the result is cached even if it is empty.
    fn of_block(view: &'a View, block: u16) -> Result<Self, StoreError> {
        let all = keys::block_owed_all(block);
        let end = keys::prefix_end(&all);
        Ok(match cached(view, &all, true, || CachedPrefix::read(&all, &end, &mut view.db.owed_steps()?))? {
            CachedPrefix::Rows(rows) => Self::Cached(rows),
            CachedPrefix::Many => Self::Stored(view.db.steps(&all, end)?),
        })
    }

    /// Opens a terminal's rows. Calls for different terminals can share `cursor`, which is opened on demand.
    pub(super) fn of_terminal(
        view: &'a View,
        no: TerminalNo,
        cursor: &mut Option<Steps<'a>>,
    ) -> Result<Self, StoreError> {
        let all = keys::owed_all(no);
        let read = || {
            let cursor = match cursor {
                Some(open) => open,
                None => cursor.insert(view.db.brief_owed_steps()?),
            };
            CachedPrefix::read(&all, &keys::prefix_end(&all), cursor)
        };
        Ok(match cached(view, &all, false, read)? {
            CachedPrefix::Rows(rows) => Self::Cached(rows),
            CachedPrefix::Many => Self::Queued(view),
        })
    }

    pub(super) fn visit(&mut self, from: &[u8], end: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        match self {
            Self::Cached(rows) => rows.visit(from, end, visit),
            Self::Stored(rows) => rows.visit(from, end, visit),
            Self::Queued(view) => view.scan(from, Key::from(end), visit),
        }
    }
}

/// Returns the cached rows under the prefix `all`, or reads and caches them. An empty result is cached only if
/// `is_kept_empty`. The caller holds the view's lock, so no commit can change the rows in between.
fn cached(
    view: &View,
    all: &Key,
    is_kept_empty: bool,
    read: impl FnOnce() -> Result<CachedPrefix, StoreError>,
) -> Result<CachedPrefix, StoreError> {
    if let Some(kept) = view.owed.lock().get(all) {
        return Ok(kept);
    }
    let kept = read()?;
    if is_kept_empty || !kept.has_no_rows() {
        view.owed.lock().insert(all, kept.clone());
    }
    Ok(kept)
}
