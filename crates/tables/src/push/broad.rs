//! Stores the audience of a broad push (more than 64 terminals) as bitmaps per block, and maintains its owed rows.
//!
//! # Sparse blocks
//! Normally a push has one owed row per block. To find what a terminal is owed, a reader must check the sets
//! of every push that has a row for the terminal's block. Even a nearly settled push would cost every
//! terminal of the block such a check. So when few terminals of a block are pending ([`is_sparse`]), each of
//! them gets its own row instead, and the block is called *sparse* for that push.
//!
//! The pending set only shrinks, so a block becomes sparse at most once. That writes rows for at most an
//! eighth of the audience in the block, or for [`ALWAYS_SPARSE`] terminals. If the entry's budget is spent,
//! the writing is [deferred](crate::deferred), and the block keeps its row until then.
//!
//! # Release plans
//! A push with a plan is pending for its whole audience, but delivered only to the released terminals, under the ids of
//! their waves. In a sparse block, a terminal's row moves to the wave's id when it is released. Any other block keeps
//! one row, however many waves there are, and the reader looks up the terminal's wave ([`waves::with_terminal`]).

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, AppReceipt, Feature, PushId, State, TerminalNo, TerminalSet,
    rows::{KIND_AUDIENCE, OwedValue, QueueId, Slice, WaveRow, Work},
};
use roaring::RoaringBitmap;

use super::{members, prefetch::PrefetchedRows, resolved::Resolved, stale_rows, waves};
use crate::{
    deferred,
    storage::{
        blocks::{BlockSets, Reported, Settled, blocks_of, by_block},
        db::Read,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

/// A block with at most this many pending terminals is sparse, however small its audience. Writing so few
/// rows costs less than having every terminal of the block read the push's sets.
const ALWAYS_SPARSE: u64 = 16;

/// The maximum number of pending terminals in a sparse block, which is 1/64 of a block.
const SPARSE_MAX: u64 = 1_024;

/// Returns whether the pending terminals of a block should have rows of their own, rather than one for the block.
fn is_sparse(audience: u64, pending: u64) -> bool {
    pending <= (audience / 8).clamp(ALWAYS_SPARSE, SPARSE_MAX)
}

/// The properties of a broad push from which the keys of its owed rows are built.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Index {
    pub(crate) app: AppId,
    pub(crate) is_topic: bool,
    pub(crate) push: PushId,
    pub(crate) urgent: bool,
    pub(crate) is_planned: bool,
}

impl Index {
    /// Returns the key of the owed row of a block that is not sparse.
    fn of_block(self, block: u16) -> Key {
        let key = if self.is_planned { keys::block_planned } else { keys::block_pending };
        key(self.urgent, block, self.push)
    }

    /// Returns the key that indexes [`Self::of_block`] by app, from level 9 on.
    pub(super) fn by_app(self, block: u16) -> Key {
        keys::block_owed_by_app(self.app, block, self.is_topic, self.push)
    }

    fn has_own_rows(
        self,
        txn: &Txn<'_>,
        block: u16,
        audience: u64,
        pending: u64,
    ) -> Result<bool, StoreError> {
        Ok(is_sparse(audience, pending)
            && (txn.agreed.deferred.items == 0 || txn.get(&self.of_block(block))?.is_none()))
    }

    /// Returns the wave of each released terminal in `terminals`.
    fn waves_of(
        self,
        tables: &impl Read,
        terminals: &RoaringBitmap,
    ) -> Result<BTreeMap<u32, (PushId, WaveRow)>, StoreError> {
        if self.is_planned {
            waves::with_terminals(tables, self.push, terminals)
        } else {
            Ok(BTreeMap::new())
        }
    }

    /// Returns the owed rows of the `pending` terminals of a sparse block.
    fn of_terminals(
        self,
        tables: &impl Read,
        pending: &RoaringBitmap,
        marked: &RoaringBitmap,
        value: OwedValue,
    ) -> Result<Vec<(Key, OwedValue)>, StoreError> {
        let waves = self.waves_of(tables, pending)?;
        let row = |no: u32| {
            let (id, wave) = waves.get(&no).map_or((self.push, None), |(id, wave)| (*id, Some(*wave)));
            let held = self.is_planned && wave.is_none();
            let key = keys::owed_broad(self.urgent, TerminalNo(no), id);
            (key, OwedValue { marked: marked.contains(no), held, wave, ..value })
        };
        Ok(pending.iter().map(row).collect())
    }
}

/// Writes the sets and owed rows of a push's audience, and returns its terminal counts by state code. Throughout this
/// module, `value` is the value to store in the push's owed rows.
pub(super) fn accept(
    txn: &mut Txn<'_>,
    index: Index,
    audience: &Resolved,
    value: OwedValue,
) -> Result<Vec<(u8, u64)>, StoreError> {
    let len = audience.len();
    let all_marked = audience.marked.bitmap();
    for (block, any) in by_block(&audience.terminals.bitmap()) {
        let marked = &any & &*all_marked;
        if is_sparse(any.len(), any.len()) {
            let rows = index.of_terminals(txn, &any, &marked, value)?;
            rows.into_iter().for_each(|(key, row)| txn.insert(key, &row));
        } else {
            txn.insert(index.of_block(block), &value);
            if txn.has(Feature::IndexByApp) {
                txn.insert(index.by_app(block), &());
            }
        }
        txn.insert_block(index.push, block, any, marked);
    }
    Ok(vec![(State::Pending.code(), len)])
}

/// Settles terminals of one block, and updates `counts` and the owed rows. Returns the terminals whose state changed.
pub(super) fn settle(
    txn: &mut Txn<'_>,
    ahead: &mut PrefetchedRows,
    index: Index,
    counts: &mut Vec<(u8, u64)>,
    (block, terminals): (u16, &RoaringBitmap),
    state: State,
    value: OwedValue,
) -> Result<Settled, StoreError> {
    let by_rows =
        !index.is_planned && ahead.settle(txn, (index.push, block, state), index.urgent, terminals)?;
    let settled = if by_rows {
        Settled { from_pending: terminals.clone(), from_sent: RoaringBitmap::new() }
    } else {
        let settled = txn.settle_block(index.push, block, terminals, state)?;
        update_owed_after_settling(txn, index, block, &settled.from_pending, value)?;
        settled
    };
    let from_pending = settled.from_pending.len();
    let from_sent = settled.from_sent.len();
    add(counts, state.code(), from_pending + from_sent);
    subtract(counts, State::Pending, from_pending);
    subtract(counts, State::Sent, from_sent);
    Ok(settled)
}

/// Updates the owed rows of a block after the terminals in `gone` have settled.
fn update_owed_after_settling(
    txn: &mut Txn<'_>,
    index: Index,
    block: u16,
    gone: &RoaringBitmap,
    value: OwedValue,
) -> Result<(), StoreError> {
    if gone.is_empty() {
        return Ok(());
    }
    let sets = txn.block(index.push, block)?;
    let audience = sets.audience.len();
    let pending = sets.pending.len();
    if index.has_own_rows(txn, block, audience, pending + gone.len())? {
        let waves = index.waves_of(txn, gone)?;
        let mut rows = BTreeMap::<PushId, TerminalSet>::new();
        for no in gone {
            rows.entry(waves.get(&no).map_or(index.push, |(id, _)| *id)).or_default().insert(TerminalNo(no));
        }
        stale_rows::remove(txn, index.app, (index.push, block), index.urgent, &Vec::from_iter(rows))?;
    } else if pending == 0 || (is_sparse(audience, pending) && !txn.budget.is_spent()) {
        make_sparse(txn, index, block, value)?;
    } else if is_sparse(audience, pending) && !is_sparse(audience, pending + gone.len()) {
        deferred::append(txn, QueueId::OwedRows(index.app), Work::MakeSparse(index.push, block))?;
    }
    Ok(())
}

/// Runs a deferred [`make_sparse`], unless the block's row has been removed in the meantime.
pub(super) fn make_sparse_late(
    txn: &mut Txn<'_>,
    index: Index,
    block: u16,
    value: OwedValue,
) -> Result<(), StoreError> {
    match txn.get(&index.of_block(block))? {
        Some(_) => make_sparse(txn, index, block, value),
        None => Ok(()),
    }
}

/// Replaces the row of a block by one for each pending terminal.
fn make_sparse(txn: &mut Txn<'_>, index: Index, block: u16, value: OwedValue) -> Result<(), StoreError> {
    txn.delete(index.of_block(block));
    if txn.has(Feature::IndexByApp) {
        txn.delete(index.by_app(block));
    }
    let sets = txn.block(index.push, block)?;
    let rows = index.of_terminals(txn, &sets.pending, &sets.marked, value)?;
    txn.budget.charge(rows.len());
    rows.into_iter().for_each(|(key, row)| txn.insert(key, &row));
    Ok(())
}

/// Updates the owed rows of a block after a wave was released to `pending`, which may span other blocks too.
pub(super) fn update_owed_after_wave(
    txn: &mut Txn<'_>,
    index: Index,
    block: u16,
    pending: &RoaringBitmap,
    value: OwedValue,
) -> Result<(), StoreError> {
    let sets = txn.block(index.push, block)?;
    if index.has_own_rows(txn, block, sets.audience.len(), sets.pending.len())? {
        let pending = &(&sets.audience & pending);
        // Move the rows from the push's own id to the wave's id.
        for no in pending {
            txn.delete(keys::owed_broad(index.urgent, TerminalNo(no), index.push));
        }
        let rows = index.of_terminals(txn, pending, &sets.marked, value)?;
        rows.into_iter().for_each(|(key, row)| txn.insert(key, &row));
    }
    Ok(())
}

/// Writes `value` to the owed rows of `pending`, which must be pending terminals of `block`. If the block is
/// not sparse, this changes the one row that all its terminals share.
pub(super) fn mark_owed(
    txn: &mut Txn<'_>,
    index: Index,
    block: u16,
    pending: &RoaringBitmap,
    value: OwedValue,
) -> Result<(), StoreError> {
    let sets = txn.block(index.push, block)?;
    if index.has_own_rows(txn, block, sets.audience.len(), sets.pending.len())? {
        let rows = index.of_terminals(txn, pending, &sets.marked, value)?;
        rows.into_iter().for_each(|(key, row)| txn.put(key, &row));
    } else {
        txn.put(index.of_block(block), &value);
    }
    Ok(())
}

pub(super) fn report(
    txn: &mut Txn<'_>,
    push: PushId,
    counts: &mut Vec<(u8, u64)>,
    block: u16,
    terminals: &RoaringBitmap,
    what: AppReceipt,
) -> Result<Reported, StoreError> {
    let reported = txn.report_block(push, block, terminals, what)?;
    add(counts, what.code(), reported.gained.len());
    Ok(reported)
}

/// Returns the union of the sets that `part` selects from each block of a push.
pub(super) fn union(
    tables: &impl Read,
    push: PushId,
    part: impl Fn(&BlockSets) -> RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut all = RoaringBitmap::new();
    for block in blocks(tables, push)? {
        all |= part(&*tables.block(push, block)?);
    }
    Ok(all)
}

/// Returns the blocks that contain terminals of a push's audience.
pub(crate) fn blocks(tables: &impl Read, push: PushId) -> Result<Vec<u16>, StoreError> {
    let mut blocks = Vec::new();
    tables.scan_prefix(&keys::set_blocks(push), &mut |key, _| {
        if let Some((block, KIND_AUDIENCE)) = keys::block_and_kind_of(key) {
            blocks.push(block);
        }
        Ok(true)
    })?;
    Ok(blocks)
}

fn add(counts: &mut Vec<(u8, u64)>, code: u8, by: u64) {
    match counts.iter_mut().find(|(of, _)| *of == code) {
        Some((_, count)) => *count += by,
        None if by > 0 => counts.push((code, by)),
        None => {}
    }
}

fn subtract(counts: &mut [(u8, u64)], state: State, by: u64) {
    if let Some((_, count)) = counts.iter_mut().find(|(code, _)| *code == state.code()) {
        debug_assert!(*count >= by, "more terminals left the state {state:?} than were in it");
        *count = count.saturating_sub(by);
    }
}

/// Returns the pending terminals of a broad push that are in `slice`.
pub(super) fn pending_in_slice(
    tables: &impl Read,
    push: PushId,
    slice: Slice,
) -> Result<RoaringBitmap, StoreError> {
    if let Slice::Members { wave, .. } = slice {
        return pending_of(tables, push, &members::of_wave(tables, push, wave, |_| true)?);
    }
    let mut all = RoaringBitmap::new();
    for block in blocks(tables, push)? {
        let touches = match slice {
            Slice::Numbers { first, last } => {
                (TerminalNo(first).block()..=TerminalNo(last).block()).contains(&block)
            }
            Slice::All | Slice::Buckets { .. } | Slice::Members { .. } => true,
        };
        if touches {
            all |= waves::select(tables, push, slice, &tables.block(push, block)?.pending)?;
        }
    }
    Ok(all)
}

/// Returns the terminals in `set` that are still pending. Reads only their blocks.
pub(super) fn pending_of(
    tables: &impl Read,
    push: PushId,
    set: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut pending = RoaringBitmap::new();
    for (block, part) in by_block(set) {
        pending |= &tables.block(push, block)?.pending & &part;
    }
    Ok(pending)
}

/// Returns the terminals in `set` that are [marked](Resolved::marked). Reads only their blocks.
pub(super) fn marked_of(
    tables: &impl Read,
    push: PushId,
    set: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut marked = RoaringBitmap::new();
    for block in blocks_of(set) {
        marked |= &tables.block(push, block)?.marked & set;
    }
    Ok(marked)
}
