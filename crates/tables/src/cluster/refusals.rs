//! Remembers which numbered commands of edges were refused.
//!
//! A refused command uses up its sequence number, like a successful one, and the response may be lost with the link.
//! Without this record, an edge that sends the command again would take the duplicate for a success.

use cluster_proto::{
    NodeId,
    link::{Lane, Origin},
    rows::{LANES, RefusedInBundles, RefusedRow},
};
use fabric_core::link::lane::REFUSALS_REMEMBERED;

use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys,
    txn::Txn,
};

/// The command of `origin` was refused.
pub(crate) fn remember(txn: &mut Txn<'_>, origin: &Origin) -> Result<(), StoreError> {
    let key = keys::edge_refused(origin.edge, place(origin.lane));
    let mut row = txn.read::<RefusedRow>(&key)?.unwrap_or_default();
    if row.seqs.len() >= REFUSALS_REMEMBERED {
        row.seqs.remove(0);
    }
    // Apply admits a lane's numbers in order.
    row.seqs.push(origin.seq);
    txn.put(key, &row);
    Ok(())
}

/// Remembers which messages of a bundle were refused, if any were. `refused` has a bit for each.
pub(crate) fn remember_in_bundle(txn: &mut Txn<'_>, origin: &Origin, refused: u64) -> Result<(), StoreError> {
    if refused == 0 {
        return Ok(());
    }
    let key = keys::refused_in_bundles(origin.edge);
    let mut row = txn.read::<RefusedInBundles>(&key)?.unwrap_or_default();
    if row.bundles.len() >= REFUSALS_REMEMBERED {
        row.bundles.remove(0);
    }
    row.bundles.push((origin.seq, refused));
    txn.put(key, &row);
    remember(txn, origin)
}

/// Returns the bits that [`remember_in_bundle`] was given.
pub(super) fn in_bundle(tables: &impl Read, origin: &Origin) -> Result<u64, StoreError> {
    let row = read::<RefusedInBundles>(tables, &keys::refused_in_bundles(origin.edge))?.unwrap_or_default();
    Ok(row.bundles.iter().find(|(seq, _)| *seq == origin.seq).map_or(0, |(_, refused)| *refused))
}

/// Forgets the refusals of an edge whose incarnation has ended.
pub(crate) fn forget(txn: &mut Txn<'_>, edge: NodeId) -> Result<(), StoreError> {
    let of_lanes = LANES.map(|lane| keys::edge_refused(edge, place(lane)));
    for key in of_lanes.into_iter().chain([keys::refused_in_bundles(edge), keys::bundle_progress(edge)]) {
        if txn.get(&key)?.is_some() {
            txn.delete(key);
        }
    }
    Ok(())
}

/// The refused numbers of a lane that are remembered, ascending.
pub(super) fn of_lane(tables: &impl Read, edge: NodeId, lane: Lane) -> Result<Vec<u64>, StoreError> {
    Ok(read::<RefusedRow>(tables, &keys::edge_refused(edge, place(lane)))?.unwrap_or_default().seqs)
}

fn place(lane: Lane) -> u8 {
    LANES.iter().position(|other| *other == lane).unwrap_or_default() as u8
}
