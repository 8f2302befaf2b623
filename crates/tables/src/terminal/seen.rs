//! Records which registered terminals were *seen* on which day: they were connected, used their inbox or were
//! registered then. The sets are stored by day and block, for all apps together.
//!
//! Days are UTC days since the epoch. The number of a deleted terminal may stay in a set without harm: it is never
//! assigned again, and readers consider only registered terminals.

use std::collections::BTreeMap;

use cluster_proto::{TerminalNo, TerminalSet, limits::SEEN_DAYS_MAX};
use roaring::RoaringBitmap;

use crate::{
    Applied, Tables,
    storage::{
        blocks::by_block,
        db::Read,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value,
    },
};

/// The maximum number of outdated sets that one command removes.
const FORGOTTEN_AT_ONCE_MAX: usize = 256;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

impl Tables {
    /// Returns the last day on which each of these terminals was seen, in UTC days since the epoch. Omits terminals not
    /// seen in the [`cluster_proto::limits::SEEN_DAYS_MAX`] days before the log time `now_ms`.
    pub fn last_seen(&self, terminals: &TerminalSet, now_ms: u64) -> BTreeMap<TerminalNo, u32> {
        let now_ms = self.true_ms(now_ms);
        self.query_snapshot(|tables| last(tables, now_ms, &terminals.bitmap()))
    }

    /// Returns whether any stored set is too old for the audience term `seen` to select at the log time `now_ms`.
    pub fn seen_old(&self, now_ms: u64) -> bool {
        self.query(|view| has_old(view, view.agreed.time.true_ms(now_ms)))
    }

    /// Returns the day of the log time `now_ms`, in UTC days since the epoch.
    pub fn day(&self, now_ms: u64) -> u32 {
        day_of(self.true_ms(now_ms))
    }
}

/// Converts a wall-clock time (not a log time) to UTC days since the epoch.
fn day_of(at_ms: u64) -> u32 {
    u32::try_from(at_ms / DAY_MS).unwrap_or(u32::MAX)
}

/// Returns the earliest day that the audience term `seen` can select at `at_ms`.
fn first_day(at_ms: u64) -> u32 {
    day_of(at_ms).saturating_sub(u32::from(SEEN_DAYS_MAX))
}

/// Records newly registered terminals of one block as seen today.
pub(super) fn registered(txn: &mut Txn<'_>, block: u16, nos: &RoaringBitmap) -> Result<(), StoreError> {
    *txn.set_mut(keys::seen(day_of(txn.true_ms()), block))? |= nos;
    Ok(())
}

/// Records that terminals were seen on `day`, and removes some outdated sets. Ignores a day that is outdated or
/// later than tomorrow. Tomorrow is accepted because the leader's clock may be slightly ahead of the entry's time.
pub(crate) fn record(txn: &mut Txn<'_>, day: u32, terminals: &TerminalSet) -> Result<Applied, StoreError> {
    if (first_day(txn.true_ms())..=day_of(txn.true_ms()).saturating_add(1)).contains(&day) {
        for (block, nos) in by_block(&terminals.bitmap()) {
            if TerminalNo(u32::from(block) << 16).is_registered() {
                *txn.set_mut(keys::seen(day, block))? |= nos;
            }
        }
    }
    let mut old = Vec::new();
    txn.scan(&keys::seen_all(), keys::seen_on(first_day(txn.true_ms())), &mut |key, _| {
        old.push(Key::from(key));
        Ok(old.len() < FORGOTTEN_AT_ONCE_MAX)
    })?;
    old.into_iter().for_each(|key| txn.delete(key));
    Ok(Applied::Done)
}

/// Returns whether any stored set is too old for the audience term `seen` to select.
fn has_old(tables: &impl Read, true_ms: u64) -> Result<bool, StoreError> {
    let mut has_old = false;
    tables.scan(&keys::seen_all(), keys::seen_on(first_day(true_ms)), &mut |_, _| {
        has_old = true;
        Ok(false)
    })?;
    Ok(has_old)
}

/// Returns the terminals in `part` (of one block) that were seen on the day of the true time `now_ms`, or in the `days`
/// before it.
pub(crate) fn within(
    tables: &impl Read,
    now_ms: u64,
    days: u8,
    block: u16,
    part: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut left = part.clone();
    let today = day_of(now_ms);
    for day in (today.saturating_sub(u32::from(days))..=today).rev() {
        if left.is_empty() {
            break;
        }
        left -= on(tables, day, block)?;
    }
    Ok(part - left)
}

/// Returns the last day on which each of these terminals was seen. Omits those not seen since `first_day`.
fn last(
    tables: &impl Read,
    now_ms: u64,
    terminals: &RoaringBitmap,
) -> Result<BTreeMap<TerminalNo, u32>, StoreError> {
    let mut last = BTreeMap::new();
    for (block, mut left) in by_block(terminals) {
        for day in (first_day(now_ms)..=day_of(now_ms)).rev() {
            if left.is_empty() {
                break;
            }
            let found = &left & on(tables, day, block)?;
            last.extend(found.iter().map(|no| (TerminalNo(no), day)));
            left -= found;
        }
    }
    Ok(last)
}

fn on(tables: &impl Read, day: u32, block: u16) -> Result<RoaringBitmap, StoreError> {
    let key = keys::seen(day, block);
    let set = tables.get(&key)?.map(|bytes| value::decode_set(&key, &bytes)).transpose()?;
    Ok(set.unwrap_or_default())
}
