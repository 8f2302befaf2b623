//! Records that an incarnation of an edge has started or was declared dead, and detaches or ends the sessions that dead
//! incarnations held.

use cluster_proto::{Incarnation, NodeId, rows::EdgeRow};

use crate::{
    Applied,
    cluster::{monitoring, refusals},
    events::connections,
    session::lost_edge,
    storage::{error::StoreError, keys, txn::Txn},
};

pub(crate) fn started(
    txn: &mut Txn<'_>,
    edge: NodeId,
    incarnation: Incarnation,
) -> Result<Applied, StoreError> {
    match txn.read::<EdgeRow>(&keys::edge(edge))? {
        Some(row) if row.incarnation == incarnation && !row.ended => return Ok(Applied::Done),
        Some(row) if row.incarnation >= incarnation => return Ok(Applied::IncarnationOver),
        // This cluster is a successor, and has never seen this edge. The edge may still have lanes and
        // bindings from the old cluster, so it must start a new incarnation.
        None if txn.agreed.origin.is_some() => {
            txn.put(keys::edge(edge), &EdgeRow { incarnation, ended: true, seqs: [0; 3] });
            return Ok(Applied::IncarnationOver);
        }
        Some(row) if !row.ended => connections::lose(txn, edge, row.incarnation)?,
        _ => {}
    }
    let earlier = Incarnation(incarnation.0.saturating_sub(1));
    lost_edge::begin(txn, edge, earlier)?;
    monitoring::edge_started(txn, edge)?;
    refusals::forget(txn, edge)?;
    txn.put(keys::edge(edge), &EdgeRow { incarnation, ended: false, seqs: [0; 3] });
    Ok(Applied::Done)
}

pub(crate) fn ended(
    txn: &mut Txn<'_>,
    edge: NodeId,
    incarnation: Incarnation,
) -> Result<Applied, StoreError> {
    let row = txn.read::<EdgeRow>(&keys::edge(edge))?;
    if row.as_ref().is_some_and(|row| row.incarnation > incarnation) {
        // A newer incarnation has started, which ended all earlier ones.
        return Ok(Applied::Done);
    }
    if let Some(row) = row.as_ref().filter(|row| !row.ended) {
        connections::lose(txn, edge, row.incarnation)?;
    }
    lost_edge::begin(txn, edge, incarnation)?;
    refusals::forget(txn, edge)?;
    let seqs = row.filter(|row| row.incarnation == incarnation).map_or([0; 3], |row| row.seqs);
    txn.put(keys::edge(edge), &EdgeRow { incarnation, ended: true, seqs });
    Ok(Applied::Done)
}
