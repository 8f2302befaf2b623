//! Finds the pushes that a terminal is owed.
//!
//! A small push has one owed row per pending terminal, unless it is in a young bundle. A broad push has such rows too
//! where few terminals of a block are pending ([`super::broad`]), and otherwise one row for the block. So the cost of a
//! read depends mostly on what is owed, and not on how many pushes are active.
//!
//! The per-terminal quota counts only small pushes. Counting broad ones would mean checking every broad push of the
//! block whenever a push is accepted.
//!
//! # Limits
//! After a restart, the first pull in a block may read every broad push that has a row for that block, which can take
//! several turns. Of these pushes, those with a plan that are pending for the terminal are read again for every page.

use cluster_proto::{
    LeaderMs, PushHead, PushId, TerminalNo, TerminalSet,
    link::{After, PageRequest},
    rows::OwedValue,
};

use super::{
    collapse_keys,
    search::{self, OwedRows, Search},
    stale_rows, waves,
};
use crate::{
    Tables, deferred,
    storage::{
        db::{Read, Steps, Visit},
        error::StoreError,
        keys::{self, Key},
        value::Stored as _,
        view::View,
    },
};

/// The most pages that are read without releasing the view's lock. Apply waits for that lock.
const PAGES_AT_ONCE: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwedRow {
    /// The id, expiry and priority. For a push with a plan, the id is that of this terminal's wave.
    pub head: PushHead<LeaderMs>,
    /// The push's own id, even if `head` has that of a wave.
    pub of: PushId,
    /// See [`cluster_proto::link::PushDelivery::targets_marked`].
    pub marked: bool,
    /// Whether the push is known to have a small audience.
    pub is_small: bool,
}

impl OwedRow {
    fn new(id: PushId, of: PushId, urgent: bool, value: OwedValue) -> Self {
        Self {
            head: PushHead::new(id, LeaderMs(expires_at_ms(&value))).with_urgency(urgent),
            of,
            marked: value.marked,
            is_small: false,
        }
    }
}

impl Tables {
    /// Returns up to `limit` pushes with ids in `after+1..=upto` that are pending for a terminal and may still be
    /// delivered at `now_ms`. They are in id order, regardless of priority.
    pub fn owed(
        &self,
        no: TerminalNo,
        after: PushId,
        upto: PushId,
        now_ms: u64,
        limit: usize,
    ) -> Vec<OwedRow> {
        self.query(|view| list(view, no, (after, upto), now_ms, limit))
    }

    /// Returns the terminals in `nos`, which must be in ascending order, that may be owed a push. Reads the
    /// index in one pass.
    pub fn who_is_owed(&self, nos: &[TerminalNo]) -> TerminalSet {
        self.query(|view| who_is_owed(view, nos))
    }

    /// Returns a terminal's next pushes, like [`Tables::owed`] but urgent ones first. `after` has a position for each
    /// priority.
    ///
    /// Returns `None` if there are too many broad pushes to read in one turn; the next `turn` (counted from 1) builds
    /// on the work of this one. Also returns `None` while the terminal [is cut off](Self::is_cut_off).
    pub fn owed_page(
        &self,
        no: TerminalNo,
        after: After,
        upto: PushId,
        now_ms: u64,
        limit: usize,
        turn: usize,
    ) -> Option<Vec<OwedRow>> {
        self.query(|view| page(view, no, (after, upto), now_ms, limit, search::run_budget(turn), &mut None))
    }

    /// Like the first turn of [`Self::owed_page`], for each request. Consecutive requests with ascending terminal
    /// numbers share a database iterator.
    pub fn owed_pages(
        &self,
        requests: &[PageRequest],
        upto: PushId,
        now_ms: u64,
    ) -> Vec<Option<Vec<OwedRow>>> {
        let mut pages = Vec::with_capacity(requests.len());
        while pages.len() < requests.len() && self.failure().is_none() {
            self.query(|view| some_pages(view, &requests[pages.len()..], (upto, now_ms), &mut pages));
        }
        pages.resize(requests.len(), None);
        pages
    }

    /// Counts, up to `limit`, the owed pushes that precede `push` in a terminal's delivery order.
    pub fn owed_before(&self, no: TerminalNo, push: PushId, urgent: bool, limit: usize) -> usize {
        self.count_in_turns(|view, run_budget| before(view, no, push, urgent, limit, run_budget))
    }

    pub fn owed_len(&self, no: TerminalNo, limit: usize) -> usize {
        self.count_in_turns(|view, run_budget| len(view, no, limit, run_budget))
    }

    /// Returns the lowest id among a terminal's pending pushes, released or not. Reads all of its own owed rows.
    pub fn oldest_owed(&self, no: TerminalNo) -> Option<PushId> {
        let mut turns = (1..).take_while(|_| self.failure().is_none());
        turns.find_map(|turn| self.query(|view| oldest(view, no, search::run_budget(turn)))).flatten()
    }

    /// Repeats a [`Search`] until it completes. Apply can run between the turns.
    fn count_in_turns(&self, count: impl Fn(&View, usize) -> Result<Option<usize>, StoreError>) -> usize {
        let mut turns = (1..).take_while(|_| self.failure().is_none());
        turns.find_map(|turn| self.query(|view| count(view, search::run_budget(turn)))).unwrap_or(0)
    }
}

fn list(
    view: &View,
    no: TerminalNo,
    (after, upto): (PushId, PushId),
    now_ms: u64,
    limit: usize,
) -> Result<Vec<OwedRow>, StoreError> {
    let mut rows = Rows::new(view, no, now_ms, usize::MAX)?;
    let mut owed = rows.of_priority(true, (after, upto), limit)?;
    owed.extend(rows.of_priority(false, (after, upto), limit)?);
    owed.sort_unstable_by_key(|row| row.head.id());
    owed.truncate(limit);
    Ok(owed)
}

/// Returns the terminals in `nos` that are owed a push in a young bundle, have an owed row, or are in a block
/// that has one. `nos` must be in ascending order.
fn who_is_owed(view: &View, nos: &[TerminalNo]) -> Result<TerminalSet, StoreError> {
    let (Some(first), Some(last)) = (nos.first(), nos.last()) else { return Ok(TerminalSet::new()) };
    let steps = |first: Key, last: Key| view.db.steps(&first, keys::prefix_end(&last));
    let mut own = steps(keys::owed_all(*first), keys::owed_all(*last))?;
    let mut blocks = steps(keys::block_owed_all(first.block()), keys::block_owed_all(last.block()))?;
    let mut owed = TerminalSet::new();
    for no in nos {
        if view.young.owed_ids(*no).next().is_some()
            || own.has(&keys::owed_all(*no))?
            || blocks.has(&keys::block_owed_all(no.block()))?
        {
            owed.insert(*no);
        }
    }
    Ok(owed)
}

/// See `Tables::owed_page`. Returns `None` if the terminal is cut off, or the [`Search`] uses up its `run_budget`.
fn page<'a>(
    view: &'a View,
    no: TerminalNo,
    (after, upto): (After, PushId),
    now_ms: u64,
    limit: usize,
    run_budget: usize,
    cursor: &mut Option<Steps<'a>>,
) -> Result<Option<Vec<OwedRow>>, StoreError> {
    if deferred::is_cut_off(view, &view.agreed, no)? {
        return Ok(None);
    }
    let own = OwedRows::of_terminal(view, no, cursor)?;
    let mut rows = Rows { view, no, now_ms, own, of_block: Search::new(view, no, run_budget)? };
    let mut owed = rows.of_priority(true, (after.urgent, upto), limit)?;
    owed.extend(rows.of_priority(false, (after.ordinary, upto), limit - owed.len())?);
    Ok((!rows.of_block.has_given_up()).then_some(owed))
}

/// Appends the pages of up to `PAGES_AT_ONCE` requests, as long as their terminal numbers ascend. Stops after a page
/// that is `None`.
fn some_pages(
    view: &View,
    requests: &[PageRequest],
    (upto, now_ms): (PushId, u64),
    pages: &mut Vec<Option<Vec<OwedRow>>>,
) -> Result<(), StoreError> {
    let few = &requests[..requests.len().min(PAGES_AT_ONCE)];
    let mut cursor = None;
    for &PageRequest { no, after, max, .. } in few.chunk_by(|one, next| one.no < next.no).take(1).flatten() {
        let rows = page(view, no, (after, upto), now_ms, max.into(), search::run_budget(1), &mut cursor)?;
        if pages.push_mut(rows).is_none() {
            break;
        }
    }
    Ok(())
}

/// See `Tables::owed_before`. Returns `None` if the search uses up its `run_budget`.
fn before(
    view: &View,
    no: TerminalNo,
    push: PushId,
    urgent: bool,
    limit: usize,
    run_budget: usize,
) -> Result<Option<usize>, StoreError> {
    let all = PushId(u64::MAX);
    let older = PushId(push.0.saturating_sub(1));
    let mut rows = Rows::new(view, no, 0, run_budget)?;
    let mut count = rows.of_priority(true, (PushId(0), if urgent { older } else { all }), limit)?.len();
    if !urgent {
        count += rows.of_priority(false, (PushId(0), older), limit - count)?.len();
    }
    Ok((!rows.of_block.has_given_up()).then_some(count))
}

/// A reader of the rows that list a terminal's owed pushes: its own rows, and those of its block.
struct Rows<'a> {
    view: &'a View,
    no: TerminalNo,
    now_ms: u64,
    own: OwedRows<'a>,
    of_block: Search<'a>,
}

impl<'a> Rows<'a> {
    /// Creates a reader that bypasses the cache for the terminal's own rows, unlike the reader in [`page`]. It mostly
    /// serves shares, whose rows change constantly and are read a few at a time.
    fn new(view: &'a View, no: TerminalNo, now_ms: u64, run_budget: usize) -> Result<Self, StoreError> {
        Ok(Self {
            view,
            no,
            now_ms,
            own: OwedRows::Queued(view),
            of_block: Search::new(view, no, run_budget)?,
        })
    }

    /// Returns up to `limit` owed pushes of one priority, in id order. Callers must read the urgent ones first.
    fn of_priority(
        &mut self,
        urgent: bool,
        (after, upto): (PushId, PushId),
        limit: usize,
    ) -> Result<Vec<OwedRow>, StoreError> {
        if limit == 0 || after >= upto {
            return Ok(Vec::new());
        }
        let ids = (PushId(after.0 + 1), upto);
        let mut owed = Vec::new();
        self.add_own(urgent, ids, limit, &mut owed)?;
        self.add_young(urgent, ids, limit, &mut owed);
        self.add_of_block(urgent, ids, limit, &mut owed)?;
        self.add_planned(urgent, ids, &mut owed)?;
        owed.sort_unstable_by_key(|row| row.head.id());
        owed.truncate(limit);
        Ok(owed)
    }

    /// Adds up to `limit` small pushes, and as many broad ones, from the terminal's own rows.
    fn add_own(
        &mut self,
        urgent: bool,
        (first, upto): (PushId, PushId),
        limit: usize,
        owed: &mut Vec<OwedRow>,
    ) -> Result<(), StoreError> {
        let Self { view, no, now_ms, .. } = *self;
        for (key, is_small) in [keys::owed, keys::owed_broad].into_iter().zip([true, false]) {
            let before = owed.len();
            let visit: Visit<'_> = &mut |key, bytes| {
                let push = keys::push_in(key)?;
                let value = OwedValue::decode(key, bytes)?;
                let of = value.wave.map_or(push, |wave| wave.push);
                if is_live(&value, now_ms)
                    && !is_replaced(view, &value, of, no)?
                    && (is_small || !stale_rows::is_stale(view, &view.agreed, of, no)?)
                {
                    owed.push(OwedRow { is_small, ..OwedRow::new(push, of, urgent, value) });
                }
                Ok(owed.len() - before < limit)
            };
            let from = key(urgent, no, first);
            // For the first page, start at the prefix of this priority and audience size. Only a scan from
            // the prefix remembers the first row that it finds, which lets later scans skip the tombstones
            // before that row.
            let from = keys::queue_of(&from).filter(|_| first == PushId(1)).unwrap_or(&from);
            self.own.visit(from, &keys::after(key(urgent, no, upto)), visit)?;
        }
        Ok(())
    }

    fn add_young(
        &self,
        urgent: bool,
        (first, upto): (PushId, PushId),
        limit: usize,
        owed: &mut Vec<OwedRow>,
    ) {
        let young = self.view.young.owed(self.no, urgent, first..=upto);
        let live = young.filter(|(_, value)| is_live(value, self.now_ms));
        owed.extend(
            live.take(limit)
                .map(|(push, value)| OwedRow { is_small: true, ..OwedRow::new(push, push, urgent, value) }),
        );
    }

    /// Adds up to `limit` pushes without a plan from the rows of the terminal's block.
    fn add_of_block(
        &mut self,
        urgent: bool,
        (first, upto): (PushId, PushId),
        limit: usize,
        owed: &mut Vec<OwedRow>,
    ) -> Result<(), StoreError> {
        let Self { view, no, now_ms, .. } = *self;
        let before = owed.len();
        let block = no.block();
        let end = keys::after(keys::block_pending(urgent, block, upto));
        // For the first page, start at the key prefix, as `Search::count` does. `Search` caches ranges of rows under
        // their start keys, so both searches then use the same cache entries.
        let from = if first == PushId(1) {
            keys::block_pendings(urgent, block)
        } else {
            keys::block_pending(urgent, block, first)
        };
        self.of_block.visit(from, &end, &mut |key, bytes, sets| {
            let push = keys::push_in(key)?;
            let value = OwedValue::decode(key, bytes)?;
            if is_live(&value, now_ms) && !is_replaced(view, &value, push, no)? {
                owed.push(OwedRow {
                    marked: sets.marked.contains(no.0),
                    ..OwedRow::new(push, push, urgent, value)
                });
            }
            Ok(owed.len() - before < limit)
        })
    }

    /// Adds the pushes with a plan from the rows of the terminal's block. Must visit all these rows, because
    /// they are ordered by push id, whereas `first..=upto` applies to the ids of waves.
    fn add_planned(
        &mut self,
        urgent: bool,
        (first, upto): (PushId, PushId),
        owed: &mut Vec<OwedRow>,
    ) -> Result<(), StoreError> {
        let Self { view, no, now_ms, .. } = *self;
        let planned = keys::block_planneds(urgent, no.block());
        let end = keys::prefix_end(&planned);
        self.of_block.visit(planned, &end, &mut |key, bytes, sets| {
            let of = keys::push_in(key)?;
            let value = OwedValue::decode(key, bytes)?;
            if is_live(&value, now_ms)
                && let Some((push, wave)) = waves::with_terminal(view, of, no)?
                && wave.slice.expires_at_ms(value.expires_at_ms) > now_ms
                && (first..=upto).contains(&push)
                && !is_replaced(view, &value, of, no)?
            {
                owed.push(OwedRow {
                    marked: sets.marked.contains(no.0),
                    ..OwedRow::new(push, of, urgent, OwedValue { wave: Some(wave), ..value })
                });
            }
            Ok(true)
        })
    }
}

fn is_live(value: &OwedValue, now_ms: u64) -> bool {
    !value.withdrawn && !value.held && expires_at_ms(value) > now_ms
}

fn expires_at_ms(value: &OwedValue) -> u64 {
    value.wave.map_or(value.expires_at_ms, |wave| wave.slice.expires_at_ms(value.expires_at_ms))
}

/// Returns whether the push must not be handed to the terminal, because a newer push has replaced it or
/// `PushSets::take_back` has stopped it.
fn is_replaced(
    tables: &impl Read,
    value: &OwedValue,
    push: PushId,
    no: TerminalNo,
) -> Result<bool, StoreError> {
    if !value.collapsing {
        return Ok(false);
    }
    Ok(collapse_keys::replaced_for(tables, push)?.contains(no.0))
}

/// See `Tables::owed_len`. Returns `None` if the search uses up its `run_budget`.
fn len(view: &View, no: TerminalNo, limit: usize, run_budget: usize) -> Result<Option<usize>, StoreError> {
    let mut len = own_pushes(view, no, limit)?.len() + view.young.owed_ids(no).take(limit).count();
    let mut of_block = Search::new(view, no, run_budget)?;
    for urgent in [true, false] {
        len += of_block.count(keys::block_pendings(urgent, no.block()))?;
        len += of_block.count(keys::block_planneds(urgent, no.block()))?;
    }
    Ok((!of_block.has_given_up()).then_some(len.min(limit)))
}

/// See `Tables::oldest_owed`. The outer `None` means that the search has used up its `run_budget`.
fn oldest(view: &View, no: TerminalNo, run_budget: usize) -> Result<Option<Option<PushId>>, StoreError> {
    let mut pushes = own_pushes(view, no, usize::MAX)?;
    pushes.extend(view.young.owed_ids(no).min());
    let mut of_block = Search::new(view, no, run_budget)?;
    for urgent in [true, false] {
        for lot in [keys::block_pendings(urgent, no.block()), keys::block_planneds(urgent, no.block())] {
            let end = keys::prefix_end(&lot);
            of_block.visit(lot, &end, &mut |key, _, _| {
                pushes.push(keys::push_in(key)?);
                Ok(false)
            })?;
        }
    }
    Ok((!of_block.has_given_up()).then(|| pushes.into_iter().min()))
}

/// Returns up to `limit` pending pushes for which the terminal has a row of its own.
fn own_pushes(view: &View, no: TerminalNo, limit: usize) -> Result<Vec<PushId>, StoreError> {
    let mut pushes = Vec::new();
    view.scan_prefix(&keys::owed_all(no), &mut |key, bytes| {
        let id = keys::push_in(key)?;
        let push = OwedValue::decode(key, bytes)?.wave.map_or(id, |wave| wave.push);
        if !(keys::is_owed_broad(key) && stale_rows::is_stale(view, &view.agreed, push, no)?) {
            pushes.push(push);
        }
        Ok(pushes.len() < limit)
    })?;
    Ok(pushes)
}
