//! Settles a few terminals of a broad push through their owed rows, without reading the sets of their block.
//!
//! Reading the sets is most of the cost of settling. That matters after an edge has died, when each terminal
//! that reconnects acknowledges a few of the many active pushes.
//!
//! In a sparse block, a terminal has an owed row exactly as long as it is pending. So if every terminal of a
//! receipt has a row, it is enough to delete the rows and add the terminals to the stored set of their new
//! state. The rows of one terminal are adjacent, so a command first *takes* (looks up and deletes) its rows in one
//! pass. A row that this pass skips, such as that of a receipt with one terminal, is taken when it is settled.
//!
//! If the sets are already in memory, using them is cheaper still. So the choice of path depends on the
//! cache, which differs between control nodes. Both paths must make the same changes (I8), and they do,
//! because:
//!
//! - The rows of one receipt in one block are taken all or not at all. The pass skips a row that two receipts name.
//! - A terminal whose row was taken is settled by the same command, and settling through the sets deletes that row too.
//! - If a row is missing, the block's sets are read, and used for the rest of the command.
//!
//! A push with a plan always uses its sets, because its rows are stored under the ids of its waves. A block with [stale
//! rows](stale_rows) always uses its sets too.

use std::{collections::HashMap, vec};

use cluster_proto::{
    PushId, State, TerminalNo,
    link::Receipt,
    rows::{AudienceRow, PushRow},
};
use roaring::RoaringBitmap;

use super::stale_rows;
use crate::storage::{
    blocks::by_block,
    bundle::StoredPush,
    db::Read as _,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

/// The most terminals of one receipt in one block that are settled through their rows. For more, reading the block's
/// sets is cheaper. Must not exceed `AT_ONCE_MAX`, above which settling through the sets may defer deleting the rows.
const BY_ROWS_MAX: u64 = stale_rows::AT_ONCE_MAX;

/// A command stops prefetching at this many rows, which need about 30 MiB. When all terminals of an edge reconnect, one
/// batch of receipts settles about 100,000 rows.
const TAKEN_ROWS_MAX: usize = 256 * 1024;

/// Identifies a group of terminals: those of one push and block that move to one state. A command prefetches rows for
/// each group at most once.
type Settling = (PushId, u16, State);

/// Records which owed rows were deleted in advance (*taken*) for the receipts of one command. The default has none.
#[derive(Debug, Default)]
pub(crate) struct PrefetchedRows {
    /// The groups of terminals that are still to be settled, each with whether all its rows existed and were taken.
    taken: HashMap<Settling, bool, foldhash::fast::RandomState>,
    /// For each receipt in order, the row of its push, if that was read and can be reused.
    pushes: vec::IntoIter<Option<PushRow>>,
}

impl PrefetchedRows {
    /// Looks up and deletes the owed rows for `receipts` in one pass. The caller must then settle each receipt, in
    /// order, and call [`Self::finish`].
    pub(crate) fn take(txn: &mut Txn<'_>, receipts: &[Receipt]) -> Result<Self, StoreError> {
        // Prefetch only if the receipts strictly ascend, as edges send them. Then no pair of push and outcome occurs
        // twice.
        if !receipts.is_sorted_by(|one, other| (one.push, one.outcome) < (other.push, other.outcome)) {
            return Ok(Self::default());
        }
        let mut pushes = Vec::with_capacity(receipts.len());
        let mut wanted = Wanted::default();
        for of_push in receipts.chunk_by(|one, other| one.push == other.push) {
            // Prefetch no rows for a push that has several receipts if one of them is large. That receipt may defer the
            // deletion of its rows (see `stale_rows`), and the result must not depend on whether another receipt has
            // taken some of them.
            if of_push.len() > 1 && of_push.iter().any(|receipt| receipt.terminals.len() > BY_ROWS_MAX) {
                pushes.resize(pushes.len() + of_push.len(), None);
                continue;
            }
            for receipt in of_push {
                // With several receipts for one push, each must see the changes of the previous one, so each
                // reads the `PushRow` itself.
                pushes.push(wanted.add(txn, receipt)?.filter(|_| of_push.len() == 1));
            }
        }
        let are_taken = wanted.take(txn)?;
        Ok(Self { taken: wanted.settling.into_iter().zip(are_taken).collect(), pushes: pushes.into_iter() })
    }

    /// Returns the row of the next receipt's push, or `None` if the caller must read it.
    pub(crate) fn next_push(&mut self) -> Option<PushRow> {
        self.pushes.next().flatten()
    }

    /// Settles terminals of one block through their rows, which are taken now unless they were prefetched. Returns
    /// `false` if the caller must settle them through the sets instead; their rows may already be deleted.
    pub(super) fn settle(
        &mut self,
        txn: &mut Txn<'_>,
        (push, block, state): Settling,
        urgent: bool,
        terminals: &RoaringBitmap,
    ) -> Result<bool, StoreError> {
        let ahead = if self.taken.is_empty() { None } else { self.taken.remove(&(push, block, state)) };
        let by_rows = match ahead {
            // If the block's sets were read after the prefetch, another receipt may have settled one of these
            // terminals. Only the sets show that.
            Some(are_taken) => are_taken && !txn.has_read(push, block),
            None => is_cheaper(txn, push, block, terminals)? && take_now(txn, push, urgent, terminals)?,
        };
        #[cfg(test)]
        tests::record_path(ahead, by_rows);
        if by_rows {
            txn.settle_unread(push, block, terminals, state);
        }
        Ok(by_rows)
    }

    pub(crate) fn finish(self) {
        debug_assert!(self.taken.is_empty(), "terminals whose owed rows were deleted were not settled");
    }
}

/// Returns whether `terminals` can be settled through their rows, and more cheaply than through their block's sets.
fn is_cheaper(
    txn: &Txn<'_>,
    push: PushId,
    block: u16,
    terminals: &RoaringBitmap,
) -> Result<bool, StoreError> {
    Ok(terminals.len() <= BY_ROWS_MAX
        && !txn.has_in_memory(push, block)
        && !stale_rows::has_any(txn, push, block)?)
}

/// Deletes the rows of `terminals` if all of them exist, and returns whether they did.
fn take_now(
    txn: &mut Txn<'_>,
    push: PushId,
    urgent: bool,
    terminals: &RoaringBitmap,
) -> Result<bool, StoreError> {
    let rows: Vec<_> = terminals.iter().map(|no| keys::owed_broad(urgent, TerminalNo(no), push)).collect();
    for row in &rows {
        if txn.get(row)?.is_none() {
            return Ok(false);
        }
    }
    rows.into_iter().for_each(|row| txn.delete(row));
    Ok(true)
}

#[derive(Default)]
struct Wanted {
    rows: Vec<Row>,
    settling: Vec<Settling>,
}

impl Wanted {
    /// Adds the owed rows for a receipt, and returns the row of its push if that was read and can be reused.
    fn add(&mut self, txn: &Txn<'_>, receipt: &Receipt) -> Result<Option<PushRow>, StoreError> {
        let &Receipt { push, outcome, ref terminals } = receipt;
        // Skip a receipt from a single terminal. It is usually for a small push, which has nothing to prefetch.
        let Some(state) = outcome.state().filter(|_| terminals.len() > 1) else { return Ok(None) };
        let Some(StoredPush::Row(row)) = txn.find_push(push)? else { return Ok(None) };
        // Do not reuse the row of a push with a plan: receipts for its waves may change it first.
        let row = Some(row).filter(|row| row.release.is_none());
        if let Some(PushRow { audience: AudienceRow::Broad(_), options, .. }) = &row {
            for (block, part) in by_block(&terminals.bitmap()) {
                if self.rows.len() < TAKEN_ROWS_MAX && is_cheaper(txn, push, block, &part)? {
                    let with = self.settling.len() as u32;
                    let is_ordinary = !options.urgent;
                    self.settling.push((push, block, state));
                    self.rows.extend(part.iter().map(|no| Row { no, is_ordinary, push, with }));
                }
            }
        }
        Ok(row)
    }

    /// Deletes the rows of each group of terminals, unless one of its rows is missing or is also in another group.
    /// Returns for each group whether its rows were deleted.
    fn take(&mut self, txn: &mut Txn<'_>) -> Result<Vec<bool>, StoreError> {
        if self.rows.is_empty() {
            return Ok(Vec::new());
        }
        self.rows.sort_unstable();
        let keys: Vec<_> = self.rows.iter().map(Row::key).collect();
        let mut are_there = vec![true; self.settling.len()];
        for (row, is_there) in self.rows.iter().zip(txn.has_owed(&keys)?) {
            are_there[row.with as usize] &= is_there;
        }
        // If two receipts give one terminal different states, the first must win. Leave both to the sets.
        for twice in self.rows.windows(2).filter(|pair| pair[0].has_key_of(&pair[1])).flatten() {
            are_there[twice.with as usize] = false;
        }
        let gone = keys.into_iter().zip(&self.rows).filter(|(_, row)| are_there[row.with as usize]);
        gone.for_each(|(key, _)| txn.delete(key));
        Ok(are_there)
    }
}

/// An owed row that `Wanted::take` may delete. Rows sort in the order of their keys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    no: u32,
    is_ordinary: bool,
    push: PushId,
    /// The index of the row's group in `Wanted::settling`.
    with: u32,
}

impl Row {
    fn key(&self) -> Key {
        keys::owed_broad(!self.is_ordinary, TerminalNo(self.no), self.push)
    }

    fn has_key_of(&self, other: &Self) -> bool {
        (self.no, self.is_ordinary, self.push) == (other.no, other.is_ordinary, other.push)
    }
}

#[cfg(test)]
#[path = "prefetch_tests.rs"]
mod tests;
