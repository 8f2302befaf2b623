//! Remembers the terminals and shares to which a push may have been written without being acknowledged, for example by
//! a connection that has ended. Such a push stays pending. But if it later expires, is recalled or is dropped, it
//! [settles](PushSets::settle) as sent, because it may have arrived.
//!
//! An edge reports the exact pushes before it reports the end of the connection. If the edge is lost, the leader
//! records the pushes that it had handed to the edge. If the leader does not know those either, or they are too many,
//! it records the terminals and the highest push id that they may have.

use std::{cmp::Reverse, collections::BTreeMap};

use cluster_proto::{PushId, TerminalSet};
use roaring::{MultiOps as _, RoaringBitmap};

use super::PushSets;
use crate::{
    Applied, Tables,
    push::{spans, wake_sets::WakeSet},
    storage::{blocks::by_block, db::Read, error::StoreError, keys, txn::Txn, value::decode_set},
};

impl Tables {
    /// Returns whether the tables record every ended connection that may have written this push or wave. They do if its
    /// id was assigned at level 9 or later.
    pub fn records_writes_of(&self, push: PushId) -> bool {
        self.query(|view| is_complete(view, push))
    }

    /// Returns the highest push id for which [`Self::records_writes_of`] returns `false`.
    pub fn last_without_record(&self) -> PushId {
        self.query(|view| Ok(PushId(spans::first_indexed(view)?.0.saturating_sub(1))))
    }
}

/// See [`Tables::records_writes_of`].
pub(crate) fn is_complete(tables: &impl Read, push: PushId) -> Result<bool, StoreError> {
    Ok(spans::first_indexed(tables)? <= push)
}

pub(crate) fn record(txn: &mut Txn<'_>, push: PushId, terminals: &TerminalSet) -> Result<(), StoreError> {
    let Some(push) = PushSets::open(txn, push)? else { return Ok(()) };
    let pending = push.pending_of(txn, &terminals.bitmap())?;
    if !pending.is_empty() {
        extend_to(txn, push.id);
    }
    WakeSet::Written.add(txn, push.id, &pending)
}

/// Records that any push up to `upto` may have been written to `terminals`. Once the entry's budget is spent,
/// `keep_highest` is skipped, so a terminal may be in several rows of its block.
pub(crate) fn record_lost(
    txn: &mut Txn<'_>,
    terminals: &TerminalSet,
    upto: PushId,
) -> Result<Applied, StoreError> {
    for (block, mut part) in by_block(&terminals.bitmap()) {
        if !txn.budget.is_spent() {
            keep_highest(txn, block, &mut part, upto)?;
        }
        if !part.is_empty() {
            *txn.set_mut(keys::lost_connections(block, upto))? |= part;
        }
    }
    extend_to(txn, upto);
    Ok(Applied::Done)
}

/// Saves space by keeping each terminal of `part` only in the row with its highest push id, which covers the
/// lower ids. A terminal is removed from the block's rows below `upto`. If it is already in a row at or above
/// `upto`, it is removed from `part` instead. Also deletes the rows that cover only purged pushes.
fn keep_highest(
    txn: &mut Txn<'_>,
    block: u16,
    part: &mut RoaringBitmap,
    upto: PushId,
) -> Result<(), StoreError> {
    let oldest = txn.push_id(txn.head.oldest_push);
    let (mut outdated, mut rows) = (Vec::new(), 0);
    txn.scan_prefix(&keys::lost_in_block(block), &mut |key, bytes| {
        let (last, recorded) = (keys::push_in(key)?, decode_set(key, bytes)?);
        // Charge one row for every 512 bytes. A set takes two bytes for each terminal, and at most 8 KiB.
        rows += recorded.len().min(4_096).div_ceil(256) as usize;
        if last >= upto {
            *part -= recorded;
        } else if last < oldest {
            outdated.push((last, recorded));
        } else if !recorded.is_disjoint(part) {
            outdated.push((last, recorded & &*part));
        }
        Ok(true)
    })?;
    txn.budget.charge(rows);
    for (last, terminals) in outdated {
        // `set_mut` deletes the row if its set becomes empty.
        *txn.set_mut(keys::lost_connections(block, last))? -= terminals;
    }
    Ok(())
}

fn extend_to(txn: &mut Txn<'_>, push: PushId) {
    if push > txn.agreed.written_upto {
        txn.agreed.written_upto = push;
        txn.put(keys::written_upto(), &push.0);
    }
}

/// Returns whether [`among`] can return any terminal for a push. `push` must not be the id of a wave.
pub(super) fn may_have_any(txn: &Txn<'_>, push: PushId) -> bool {
    push <= txn.agreed.written_upto
}

/// Returns those of `terminals` to which the push may have been written.
pub(crate) fn among(
    txn: &Txn<'_>,
    push: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    if !may_have_any(txn, push.id) {
        return Ok(RoaringBitmap::new());
    }
    let mut written = WakeSet::Written.among(txn, push.id, terminals)?;
    let mut lost = BTreeMap::<PushId, RoaringBitmap>::new();
    for (block, part) in by_block(terminals) {
        let end = keys::prefix_end(&keys::lost_in_block(block));
        txn.scan(&keys::lost_connections(block, push.id), end, &mut |key, bytes| {
            *lost.entry(keys::push_in(key)?).or_default() |= decode_set(key, bytes)? & &part;
            Ok(true)
        })?;
    }
    lost.retain(|_, terminals| !terminals.is_empty());
    if lost.is_empty() || push.row.release.is_none() {
        return Ok(lost.into_values().fold(written, |all, terminals| all | terminals));
    }
    // A row of lost connections covers only the waves whose ids are at most the row's push id.
    let mut waves: Vec<_> = push.waves(txn)?.iter().copied().collect();
    waves.sort_unstable_by_key(|(wave, _)| Reverse(*wave));
    let mut later = RoaringBitmap::new();
    for (wave, slice) in waves {
        later |= lost.split_off(&wave).into_values().union();
        if !later.is_empty() {
            written |= push.in_slice(txn, slice, &later)?;
        }
    }
    Ok(written)
}

/// Deletes the `WakeSet::Written` rows of purged `pushes`, which must ascend. Returns how many there were.
pub(crate) fn forget(txn: &mut Txn<'_>, pushes: &[PushId]) -> Result<usize, StoreError> {
    let ends = pushes.first().zip(pushes.last()).filter(|(first, _)| may_have_any(txn, **first));
    let Some((first, last)) = ends else { return Ok(0) };
    let mut found = Vec::new();
    let (from, end) = (WakeSet::Written.prefix(*first), keys::prefix_end(&WakeSet::Written.prefix(*last)));
    txn.scan(&from, end, &mut |key, _| {
        let push = keys::push_of_wake_set(key).filter(|push| pushes.binary_search(push).is_ok());
        if push.is_some_and(|push| key.starts_with(&WakeSet::Written.prefix(push))) {
            found.push(keys::Key::from(key));
        }
        Ok(true)
    })?;
    let count = found.len();
    found.into_iter().for_each(|key| txn.delete(key));
    Ok(count)
}
