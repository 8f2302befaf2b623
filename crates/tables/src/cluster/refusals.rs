//! Remembers which numbered commands of edges were refused, and why.
//!
//! A refused command uses up its sequence number, like a successful one, and the response may be lost with the link.
//! Without this record, an edge that sends the command again would take the duplicate for a success. A refusal is kept
//! at least as long as the edge can resend the command or name it as the [`Predecessor`] of a new message. Below level
//! 9, only the last 1,024 refusals of a lane are kept, without reasons.

use std::collections::{BTreeMap, btree_map::Entry};

use cluster_proto::{
    Feature, NodeId,
    link::{BundleResults, Lane, Origin, Predecessor, RefuseReason},
    rows::{LANES, RefusalsRow, RefusedInBundles, RefusedRow},
};
use fabric_core::link::lane::{REFUSALS_REMEMBERED, SESSION_REQUESTS_MAX};

use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

/// Remembers the refusal of a command that is not a bundle.
pub(crate) fn remember(txn: &mut Txn<'_>, origin: &Origin, reason: RefuseReason) -> Result<(), StoreError> {
    let mut results = BundleResults::default();
    results.set(0, Err(reason));
    if txn.has(Feature::LoggedRefusals) { append(txn, origin, results) } else { remember_number(txn, origin) }
}

/// Remembers which messages of a bundle were refused, if any were.
pub(crate) fn remember_in_bundle(
    txn: &mut Txn<'_>,
    origin: &Origin,
    results: BundleResults,
) -> Result<(), StoreError> {
    if results.refused() == 0 {
        return Ok(());
    }
    if txn.has(Feature::LoggedRefusals) {
        return append(txn, origin, results);
    }
    let key = keys::refused_in_bundles(origin.edge);
    let mut row = txn.read::<RefusedInBundles>(&key)?.unwrap_or_default();
    if row.bundles.len() >= REFUSALS_REMEMBERED {
        row.bundles.remove(0);
    }
    row.bundles.push((origin.seq, results.refused()));
    txn.put(key, &row);
    remember_number(txn, origin)
}

fn append(txn: &mut Txn<'_>, origin: &Origin, results: BundleResults) -> Result<(), StoreError> {
    let key_of = |seq| keys::refusals(origin.edge, lane_index(origin.lane), seq);
    let mut row = txn.read::<RefusalsRow>(&key_of(origin.seq))?.unwrap_or_default();
    if row.0.is_empty() {
        let remembered = match origin.lane {
            Lane::Session => SESSION_REQUESTS_MAX as u64,
            Lane::Publish => u64::from(Predecessor::DISTANCE_MAX),
            Lane::Receipts => REFUSALS_REMEMBERED as u64,
        };
        let needed = key_of(origin.seq.saturating_sub(remembered));
        // Each new row removes up to two outdated ones, so that those do not accumulate.
        let oldest = txn.keys(&keys::refusals_of(origin.edge, lane_index(origin.lane)), 2)?;
        oldest.into_iter().filter(|key| *key < needed).for_each(|key| txn.delete(key));
    }
    // The row stays sorted, because apply admits a lane's commands in sequence order.
    row.0.push((origin.seq, results));
    txn.put(key_of(origin.seq), &row);
    Ok(())
}

fn remember_number(txn: &mut Txn<'_>, origin: &Origin) -> Result<(), StoreError> {
    let key = keys::edge_refused(origin.edge, lane_index(origin.lane));
    let mut row = txn.read::<RefusedRow>(&key)?.unwrap_or_default();
    if row.seqs.len() >= REFUSALS_REMEMBERED {
        row.seqs.remove(0);
    }
    row.seqs.push(origin.seq);
    txn.put(key, &row);
    Ok(())
}

/// Returns which messages of a command were refused, and why. A refusal from below level 9 has no stored reason, and is
/// reported as `RefuseReason::Quota`.
pub(super) fn find(tables: &impl Read, origin: &Origin) -> Result<BundleResults, StoreError> {
    let row = read::<RefusalsRow>(tables, &keys::refusals(origin.edge, lane_index(origin.lane), origin.seq))?;
    let stored = row.unwrap_or_default().0.into_iter().find(|(seq, _)| *seq == origin.seq);
    let mut results = stored.map(|(_, results)| results).unwrap_or_default();
    if numbers(tables, origin.edge, origin.lane)?.binary_search(&origin.seq).is_ok() {
        let row =
            read::<RefusedInBundles>(tables, &keys::refused_in_bundles(origin.edge))?.unwrap_or_default();
        let bundle = row.bundles.iter().find(|(seq, _)| *seq == origin.seq && origin.lane == Lane::Publish);
        let bits = bundle.map_or(1, |(_, bits)| *bits);
        (0..64)
            .filter(|index| bits >> index & 1 == 1)
            .for_each(|at| results.set(at, Err(RefuseReason::Quota)));
    }
    Ok(results)
}

/// Looks up whether the predecessors of one command's messages were refused. Their refusals are usually in the same
/// row, which is read once and cached here.
#[derive(Default)]
pub(crate) struct Earlier(BTreeMap<Key, RefusalsRow>);

impl Earlier {
    /// Returns whether the predecessor, a message in an earlier command of the lane, was refused. Also
    /// returns `true` if that command is so old that its refusal may have been forgotten.
    pub(crate) fn is_refused(
        &mut self,
        txn: &Txn<'_>,
        origin: &Origin,
        Predecessor { distance, index }: Predecessor,
    ) -> Result<bool, StoreError> {
        if distance > Predecessor::DISTANCE_MAX {
            return Ok(true);
        }
        let seq = origin.seq.saturating_sub(distance.into());
        let row = match self.0.entry(keys::refusals(origin.edge, lane_index(origin.lane), seq)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let row = txn.read::<RefusalsRow>(new.key())?.unwrap_or_default();
                new.insert(row)
            }
        };
        let found = row.0.binary_search_by_key(&seq, |(seq, _)| *seq);
        Ok(found.is_ok_and(|at| row.0[at].1.is_refused(index)))
    }
}

/// Returns the lowest sequence number of a lane whose refusal is remembered.
pub(super) fn first(tables: &impl Read, edge: NodeId, lane: Lane) -> Result<Option<u64>, StoreError> {
    if let Some(first) = numbers(tables, edge, lane)?.first() {
        return Ok(Some(*first));
    }
    let Some(key) = tables.keys(&keys::refusals_of(edge, lane_index(lane)), 1)?.pop() else {
        return Ok(None);
    };
    Ok(read::<RefusalsRow>(tables, &key)?.and_then(|row| Some(row.0.first()?.0)))
}

/// Forgets the refusals and the bundle progress of an edge whose incarnation has ended.
pub(crate) fn forget(txn: &mut Txn<'_>, edge: NodeId) -> Result<(), StoreError> {
    let of_lanes = LANES.map(|lane| keys::edge_refused(edge, lane_index(lane)));
    for key in of_lanes.into_iter().chain([keys::refused_in_bundles(edge), keys::bundle_progress(edge)]) {
        if txn.get(&key)?.is_some() {
            txn.delete(key);
        }
    }
    for lane in LANES {
        txn.keys(&keys::refusals_of(edge, lane_index(lane)), usize::MAX)?
            .into_iter()
            .for_each(|key| txn.delete(key));
    }
    Ok(())
}

/// Returns a lane's sequence numbers that were refused below level 9, in ascending order.
fn numbers(tables: &impl Read, edge: NodeId, lane: Lane) -> Result<Vec<u64>, StoreError> {
    Ok(read::<RefusedRow>(tables, &keys::edge_refused(edge, lane_index(lane)))?.unwrap_or_default().seqs)
}

fn lane_index(lane: Lane) -> u8 {
    LANES.iter().position(|other| *other == lane).unwrap_or_default() as u8
}
