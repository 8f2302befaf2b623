//! Ends the fallbacks of older pushes for the terminals to which a newer push with their collapse key is released.
//!
//! Delivery states cannot show that, because only a pending terminal becomes collapsed. A release searches a bounded
//! part of the index of open deadlines. The rest of the search joins the queue of deadlines at the time of the
//! release, so it finishes before any later deadline is processed.

use cluster_proto::{AppId, PushId, TerminalNo, limits::SMALL_AUDIENCE_MAX};
use roaring::RoaringBitmap;

use super::{
    broad,
    collapse_keys::{BROAD, Keyed},
    sets::PushSets,
    wake_sets::WakeSet,
};
use crate::storage::{
    db::Read,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
    value::decode_set,
};

/// A release itself examines this many index entries. Apply depends on this.
const RELEASE_LIMIT: u64 = 16 * 1024;
/// The entry of a broad push counts as this many. Apply depends on this.
const BROAD_COST: u64 = 512;

/// Must be called when a push that waits for offline terminals is released to `terminals`.
pub(super) fn start(
    txn: &mut Txn<'_>,
    newer: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<(), StoreError> {
    let Some(Keyed { app, key }) = newer.keyed().filter(|_| txn.agreed.has_fallbacks) else { return Ok(()) };
    if !terminals.is_empty() {
        let from = keys::fallback_key(app, key, TerminalNo(0), PushId(0));
        Search { released_ms: txn.now_ms(), newer: newer.id, from }.run(txn, terminals, RELEASE_LIMIT)?;
    }
    Ok(())
}

/// A search for the pushes that one release supersedes.
pub(crate) struct Search {
    released_ms: u64,
    newer: PushId,
    /// The index key at which it continues.
    from: Key,
}

impl Search {
    /// Parses a key in the queue of deadlines. Returns `None` for a deadline.
    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        keys::supersede_search_of(key).map(|(released_ms, newer, from)| Self { released_ms, newer, from })
    }

    /// Continues a queued search. Returns the cost, which is at least `limit` unless the search has finished.
    pub(crate) fn resume(&self, txn: &mut Txn<'_>, limit: u64) -> Result<u64, StoreError> {
        let key = keys::supersede_search(self.released_ms, self.newer, &self.from);
        let terminals = txn.show(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default();
        txn.delete_timer(self.app()?, key);
        self.run(txn, &terminals, limit)
    }

    fn app(&self) -> Result<AppId, StoreError> {
        keys::app_of(&self.from).ok_or_else(|| StoreError::damaged("collapse key", &self.from))
    }

    fn run(&self, txn: &mut Txn<'_>, terminals: &RoaringBitmap, limit: u64) -> Result<u64, StoreError> {
        let (mut found, mut cost, mut next) = (Vec::new(), 0, None);
        for (from, end) in self.ranges(terminals) {
            txn.scan(&from, end, &mut |entry, _| {
                if cost >= limit {
                    next = Some(keys::supersede_search(self.released_ms, self.newer, entry));
                    return Ok(false);
                }
                let (no, older) =
                    keys::collapse_key_of(entry).ok_or_else(|| StoreError::damaged("collapse key", entry))?;
                cost += if no == BROAD { BROAD_COST } else { 1 };
                if older < self.newer && (no == BROAD || terminals.contains(no.0)) {
                    found.push((no, older));
                }
                Ok(true)
            })?;
            if let Some(next) = next.take() {
                txn.index_timer(self.app()?, &next);
                *txn.set_mut(next)? |= terminals;
                break;
            }
        }
        for (no, older) in found {
            // Entries with nobody left are removed, so that a long series does not make each search longer.
            if mark(txn, older, no, terminals)? {
                txn.delete(keys::fallback_key_beside(&self.from, no, older));
            }
        }
        Ok(cost)
    }

    /// Returns the ranges of the index that remain to be searched, in order.
    fn ranges(&self, terminals: &RoaringBitmap) -> Vec<(Key, Key)> {
        let key_of = |no, push| keys::fallback_key_beside(&self.from, no, push);
        if terminals.len() > SMALL_AUDIENCE_MAX as u64 {
            return vec![(self.from.clone(), key_of(BROAD, self.newer))];
        }
        let range_of = |no| (key_of(no, PushId(0)).max(self.from.clone()), key_of(no, self.newer));
        terminals
            .iter()
            .map(TerminalNo)
            .chain([BROAD])
            .map(range_of)
            .filter(|(from, end)| from < end)
            .collect()
    }
}

/// Supersedes the push of one index entry. Returns whether that took the entry's last terminal.
fn mark(
    txn: &mut Txn<'_>,
    older: PushId,
    no: TerminalNo,
    terminals: &RoaringBitmap,
) -> Result<bool, StoreError> {
    if no != BROAD {
        WakeSet::Superseded.add(txn, older, &RoaringBitmap::from([no.0]))?;
        return Ok(true);
    }
    let gained = terminals - WakeSet::Superseded.among(txn, older, terminals)?;
    WakeSet::Superseded.add(txn, older, &gained)?;
    Ok(!gained.is_empty() && is_wholly_superseded(txn, older)?)
}

fn is_wholly_superseded(tables: &impl Read, push: PushId) -> Result<bool, StoreError> {
    for block in broad::blocks(tables, push)? {
        if !tables.block(push, block)?.audience.is_subset(&WakeSet::Superseded.block(tables, push, block)?) {
            return Ok(false);
        }
    }
    Ok(true)
}
