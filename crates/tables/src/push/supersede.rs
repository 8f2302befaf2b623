//! Ends the fallbacks of older pushes for the terminals to which a newer push with their collapse key is released.
//!
//! Delivery states cannot show which terminals those are: only a pending terminal becomes collapsed, but the
//! fallback also hands over terminals for which the older push has expired. So each release searches the
//! index of open deadlines for older pushes, up to a limit. The rest of the search is put into the queue of
//! deadlines under the time of the release, so it finishes before any later deadline is processed.
//!
//! From level 9, *older* means released earlier, as in [`collapse`]. Below that level, it means accepted earlier.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Feature, PushId, State, TerminalNo, limits::SMALL_AUDIENCE_MAX, rows::ReleasePhase,
};
use roaring::RoaringBitmap;

use super::{
    broad, collapse,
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

/// The most index entries that a release examines before it queues the rest of the search. Apply depends on this.
const RELEASE_LIMIT: u64 = 16 * 1024;
/// The index entry of a broad push counts as this many entries against a search's limit. Apply depends on this.
const BROAD_COST: u64 = 512;

/// Starts ending the fallbacks of older pushes with `newer`'s collapse key, for `terminals`. `wave` is the id under
/// which `newer` is released to them. Must not be called for a push that is only for online terminals.
pub(super) fn start(
    txn: &mut Txn<'_>,
    newer: &PushSets,
    wave: PushId,
    terminals: &RoaringBitmap,
) -> Result<(), StoreError> {
    let Some(Keyed { app, key }) = newer.keyed().filter(|_| txn.agreed.has_fallbacks) else { return Ok(()) };
    if !terminals.is_empty() {
        let from = keys::fallback_key(app, key, TerminalNo(0), PushId(0));
        let place = if txn.has(Feature::CollapseByRelease) { wave } else { newer.id };
        let search = Search { released_ms: txn.now_ms(), newer: place, from };
        search.run(txn, Some(newer), terminals, RELEASE_LIMIT)?;
    }
    Ok(())
}

/// A search for the pushes that one release supersedes.
pub(crate) struct Search {
    released_ms: u64,
    /// The id by which the release is compared with other pushes: the wave's id from level 9, and the push's
    /// id below that level.
    newer: PushId,
    /// The index key at which the search continues.
    from: Key,
}

impl Search {
    /// Parses a key of the deadline queue. Returns `None` if the key is that of a deadline, and not of a queued search.
    pub(crate) fn of_key(key: &[u8]) -> Option<Self> {
        keys::supersede_search_of(key).map(|(released_ms, newer, from)| Self { released_ms, newer, from })
    }

    /// Continues a queued search. Returns the cost, which is at least `limit` unless the search has finished.
    pub(crate) fn resume(&self, txn: &mut Txn<'_>, limit: u64) -> Result<u64, StoreError> {
        let key = keys::supersede_search(self.released_ms, self.newer, &self.from);
        let terminals =
            txn.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default();
        txn.delete_timer(self.app()?, key);
        let push = PushSets::open(txn, self.newer)?;
        self.run(txn, push.as_ref(), &terminals, limit)
    }

    fn app(&self) -> Result<AppId, StoreError> {
        keys::app_of(&self.from).ok_or_else(|| StoreError::damaged("collapse key", &self.from))
    }

    /// Marks older pushes as superseded for `terminals` until the cost reaches `limit`, and queues the rest of the
    /// search. Returns the cost. `push` is the newer push, or `None` if it is purged.
    fn run(
        &self,
        txn: &mut Txn<'_>,
        push: Option<&PushSets>,
        terminals: &RoaringBitmap,
        limit: u64,
    ) -> Result<u64, StoreError> {
        let own = push.map(|push| push.id);
        let is_urgent = push.is_none_or(|push| push.row.options.urgent);
        let mut found = BTreeMap::<PushId, RoaringBitmap>::new();
        let (mut cost, mut next) = (0, None);
        for (from, end) in self.ranges(terminals) {
            txn.scan(&from, end, &mut |entry, _| {
                if cost >= limit {
                    next = Some(keys::supersede_search(self.released_ms, self.newer, entry));
                    return Ok(false);
                }
                let (no, older) =
                    keys::collapse_key_of(entry).ok_or_else(|| StoreError::damaged("collapse key", entry))?;
                cost += if no == BROAD { BROAD_COST } else { 1 };
                if older < self.newer && Some(older) != own && (no == BROAD || terminals.contains(no.0)) {
                    found.entry(older).or_default().insert(no.0);
                }
                Ok(true)
            })?;
            if let Some(next) = next.take() {
                txn.index_timer(self.app()?, &next);
                *txn.set_mut(next)? |= terminals;
                break;
            }
        }
        for (older, entries) in found {
            let is_broad = entries.contains(BROAD.0);
            let mut replaced = if is_broad { terminals.clone() } else { entries };
            if txn.has(Feature::CollapseByRelease)
                && let Some(sets) = PushSets::open_by_own_id(txn, older)?
            {
                replaced -= self.released_later(txn, &sets, &replaced)?;
                if collapse::quiet_hours_may_delay_newer(txn, &sets, is_urgent) {
                    WakeSet::SupersededUnlessQuiet.add(txn, older, &replaced)?;
                    continue;
                }
            }
            // Delete the index entries whose terminals are all superseded, so that a long series of pushes does not
            // make each search longer.
            for no in mark(txn, older, is_broad, replaced)? {
                txn.delete(keys::fallback_key_beside(&self.from, TerminalNo(no), older));
            }
        }
        Ok(cost)
    }

    /// Returns those of `terminals` to which `other` has not been released yet, or was released after the release that
    /// started this search.
    fn released_later(
        &self,
        txn: &Txn<'_>,
        other: &PushSets,
        terminals: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        let mut later = RoaringBitmap::new();
        let Some(release) = other.row.release else { return Ok(later) };
        if release.phase != ReleasePhase::Done {
            // Exclude expired terminals. Their local time was missed, so they get no wave, but their deadline
            // is running.
            later = terminals - other.released(txn, terminals)? - other.all_in_state(txn, State::Expired)?;
        }
        // Later waves exist only if ids were assigned since this release, that is, for a queued search.
        if txn.push_id(txn.head.last_push) > self.newer {
            for (wave, part) in other.by_wave(txn, terminals)? {
                if wave > self.newer {
                    later |= part;
                }
            }
        }
        Ok(later)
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

/// Marks `older` as superseded for `terminals`. Returns the terminal numbers (or `BROAD`) of its index entries that can
/// now be deleted, because all their terminals are superseded.
fn mark(
    txn: &mut Txn<'_>,
    older: PushId,
    is_broad: bool,
    terminals: RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    if !is_broad {
        WakeSet::Superseded.add(txn, older, &terminals)?;
        return Ok(terminals);
    }
    let gained = &terminals - WakeSet::Superseded.among(txn, older, &terminals)?;
    WakeSet::Superseded.add(txn, older, &gained)?;
    let is_finished = !gained.is_empty() && is_wholly_superseded(txn, older)?;
    Ok(is_finished.then_some(BROAD.0).into_iter().collect())
}

fn is_wholly_superseded(tables: &impl Read, push: PushId) -> Result<bool, StoreError> {
    for block in broad::blocks(tables, push)? {
        if !tables.block(push, block)?.audience.is_subset(&WakeSet::Superseded.block(tables, push, block)?) {
            return Ok(false);
        }
    }
    Ok(true)
}
