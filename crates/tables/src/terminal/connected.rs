//! Stores the connected set: the terminals that may have a connection to which pushes are written.
//!
//! From this set, apply knows which terminals may have a push that no receipt has reported yet, and a new leader knows
//! the terminals of an edge that never resumes. Rows are kept small, because connects and disconnects rewrite them.

use cluster_proto::{TerminalNo, TerminalSet, rows::ConnectedRow};
use roaring::RoaringBitmap;

use crate::{
    Applied, Tables,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

impl Tables {
    pub fn connected(&self) -> TerminalSet {
        self.query(all)
    }

    /// Returns whether, as of the last `RecordConnected`, an edge may still report a connection that was taken over.
    pub fn may_be_replaced(&self) -> bool {
        self.query(|view| Ok(view.get(&keys::may_be_replaced())?.is_some()))
    }
}

pub(crate) fn record(
    txn: &mut Txn<'_>,
    connected: &TerminalSet,
    disconnected: &TerminalSet,
    may_be_replaced: bool,
) -> Result<Applied, StoreError> {
    for (terminals, is_connected) in [(disconnected, false), (connected, true)] {
        let terminals = terminals.bitmap();
        for first in rows(&terminals) {
            let key = keys::connected(TerminalNo(first));
            let mut row = txn.read::<ConnectedRow>(&key)?.unwrap_or_default();
            for offset in terminals.range(first..=first + (ConnectedRow::LEN - 1)).map(|no| no - first) {
                let (word, bit) = (&mut row.0[offset as usize / 64], 1 << (offset % 64));
                *word = if is_connected { *word | bit } else { *word & !bit };
            }
            if row == ConnectedRow::default() { txn.delete(key) } else { txn.put(key, &row) }
        }
    }
    match (txn.get(&keys::may_be_replaced())?.is_some(), may_be_replaced) {
        (false, true) => txn.put(keys::may_be_replaced(), &()),
        (true, false) => txn.delete(keys::may_be_replaced()),
        _ => {}
    }
    Ok(Applied::Done)
}

pub(crate) fn all(tables: &impl Read) -> Result<TerminalSet, StoreError> {
    let mut all = RoaringBitmap::new();
    tables.scan_prefix(&keys::all_connected(), &mut |key, bytes| {
        let first = key.last_chunk().ok_or_else(|| StoreError::damaged("connected terminals", key))?;
        all |= members(u32::from_be_bytes(*first), &ConnectedRow::decode(key, bytes)?);
        Ok(true)
    })?;
    Ok(all.into())
}

/// Returns those of `terminals` that are in the connected set.
pub(crate) fn among(tables: &impl Read, terminals: &TerminalSet) -> Result<TerminalSet, StoreError> {
    let (terminals, mut found) = (terminals.bitmap(), RoaringBitmap::new());
    for first in rows(&terminals) {
        if let Some(row) = read(tables, &keys::connected(TerminalNo(first)))? {
            found |= members(first, &row) & &*terminals;
        }
    }
    Ok(found.into())
}

/// Returns how many rows hold these terminals.
pub(crate) fn rows_of(terminals: &TerminalSet) -> u64 {
    rows(&terminals.bitmap()).count() as u64
}

/// Returns the first terminal number of each row that covers any of `terminals`.
fn rows(terminals: &RoaringBitmap) -> impl Iterator<Item = u32> {
    let row_from = |from: u32| terminals.range(from..).next().map(|no| no - no % ConnectedRow::LEN);
    std::iter::successors(row_from(0), move |first| row_from(first.checked_add(ConnectedRow::LEN)?))
}

fn members(first: u32, row: &ConnectedRow) -> RoaringBitmap {
    let bytes: Vec<u8> = row.0.iter().flat_map(|word| word.to_le_bytes()).collect();
    RoaringBitmap::from_lsb0_bytes(first, &bytes)
}
