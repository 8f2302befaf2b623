//! Settles a few terminals of a broad push through their owed rows, without reading the sets of their block.
//!
//! Reading the sets is most of the cost of settling, and terminals that reconnect after their edge died each
//! acknowledge a few of all active pushes. In a sparse block, a terminal has an owed row exactly as long as it is
//! pending. So if every terminal of a receipt has a row, it is enough to delete the rows and add the terminals to the
//! stored set of their new state. The rows of one terminal are adjacent, so the rows for a whole command are *taken*
//! (looked up and deleted) in one pass, before anything is settled.
//!
//! Sets that are already in memory are cheaper still. So the path depends on the cache, which differs between members,
//! while the resulting changes must be the same (I8). They are the same, because:
//!
//! - The rows of one receipt in one block are taken all or not at all, and a row that two receipts name is not taken.
//! - A terminal whose row was taken is settled by the same command, and settling through the sets deletes that row too.
//! - A missing row proves nothing. The sets are read in that case, and from then on they decide, whatever was taken.
//!
//! A push with a plan always uses its sets, because its rows are stored under the ids of its waves. So does a block with
//! [stale rows](stale_rows).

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

/// As many rows are looked up before reading the sets of a block costs less.
const BY_ROWS_MAX: u64 = stale_rows::AT_ONCE_MAX;

/// Rows that one command looks for at once, some 30 MiB. An edge whose terminals all connect again names about 100,000 in a
/// batch of receipts.
const TAKEN_ROWS_MAX: usize = 256 * 1024;

/// Terminals of a block that go to a state: one command names them once.
type Settling = (PushId, u16, State);

/// What was taken for the receipts of one command; by default, nothing.
#[derive(Debug, Default)]
pub(crate) struct PrefetchedRows {
    /// Who is still to be settled, and whether their rows were all there, and are taken.
    taken: HashMap<Settling, bool, foldhash::fast::RandomState>,
    /// The pushes that were read for it, in the places of their receipts.
    pushes: vec::IntoIter<Option<PushRow>>,
}

impl PrefetchedRows {
    /// Takes rows for receipts. The caller settles each of them, in order, and calls [`Self::finish`].
    pub(crate) fn take(txn: &mut Txn<'_>, receipts: &[Receipt]) -> Result<Self, StoreError> {
        // As edges send them: nobody is named twice for the same state.
        if !receipts.is_sorted_by(|one, other| (one.push, one.outcome) < (other.push, other.outcome)) {
            return Ok(Self::default());
        }
        let mut pushes = Vec::with_capacity(receipts.len());
        let mut wanted = Wanted::default();
        for of_push in receipts.chunk_by(|one, other| one.push == other.push) {
            // The rows of a large receipt may become stale, so another receipt must not have taken any of them.
            if of_push.len() > 1 && of_push.iter().any(|receipt| receipt.terminals.len() > BY_ROWS_MAX) {
                pushes.resize(pushes.len() + of_push.len(), None);
                continue;
            }
            for receipt in of_push {
                // Of a push with two outcomes, the second is to see the row as the first leaves it.
                pushes.push(wanted.add(txn, receipt)?.filter(|_| of_push.len() == 1));
            }
        }
        let are_taken = wanted.take(txn)?;
        Ok(Self { taken: wanted.settling.into_iter().zip(are_taken).collect(), pushes: pushes.into_iter() })
    }

    /// The push of the next receipt, if it need not be read again.
    pub(crate) fn next_push(&mut self) -> Option<PushRow> {
        self.pushes.next().flatten()
    }

    /// Settles terminals of one block by their rows, taken ahead or now. `false`: their sets must settle them; rows may be gone
    /// already.
    pub(super) fn settle(
        &mut self,
        txn: &mut Txn<'_>,
        (push, block, state): Settling,
        urgent: bool,
        terminals: &RoaringBitmap,
    ) -> Result<bool, StoreError> {
        let ahead = if self.taken.is_empty() { None } else { self.taken.remove(&(push, block, state)) };
        let by_rows = match ahead {
            // One of them may have been settled since. Its row was missing then, so the sets were read.
            Some(are_taken) => are_taken && !txn.has_read(push, block),
            None => is_cheaper(txn, push, block, terminals)? && take_now(txn, push, urgent, terminals)?,
        };
        #[cfg(test)]
        tests::went(ahead, by_rows);
        if by_rows {
            txn.settle_unread(push, block, terminals, state);
        }
        Ok(by_rows)
    }

    /// All receipts are settled.
    pub(crate) fn finish(self) {
        debug_assert!(self.taken.is_empty(), "terminals whose owed rows were deleted were not settled");
    }
}

/// Whether the rows of these cost less than the sets of their block.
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

/// Deletes the rows of terminals if all of them are there.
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

/// The rows to take for a command.
#[derive(Default)]
struct Wanted {
    rows: Vec<Row>,
    settling: Vec<Settling>,
}

impl Wanted {
    /// Adds the rows for a receipt, and returns its push if that was read.
    fn add(&mut self, txn: &Txn<'_>, receipt: &Receipt) -> Result<Option<PushRow>, StoreError> {
        let &Receipt { push, outcome, ref terminals } = receipt;
        // A push that one terminal acknowledges is most often its own, and has no such rows.
        let Some(state) = outcome.state().filter(|_| terminals.len() > 1) else { return Ok(None) };
        // One with a plan is not kept either: receipts of its other waves may change it first.
        let Some(StoredPush::Row(row)) = txn.find_push(push)? else { return Ok(None) };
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

    /// Deletes the rows of each group of terminals whose rows all exist, and returns for each group whether they did.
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
        // If a terminal is named for two states, the first applies. The sets of its block must decide that.
        for twice in self.rows.windows(2).filter(|pair| pair[0].has_key_of(&pair[1])).flatten() {
            are_there[twice.with as usize] = false;
        }
        let gone = keys.into_iter().zip(&self.rows).filter(|(_, row)| are_there[row.with as usize]);
        gone.for_each(|(key, _)| txn.delete(key));
        Ok(are_there)
    }
}

/// In the order of keys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    no: u32,
    is_ordinary: bool,
    push: PushId,
    /// The place of those it is settled with.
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
