//! Stores the lost edges and the records of the last backups.

use cluster_proto::{
    NodeId,
    monitoring::{LOST_EDGES_MAX, LostEdge, LostEdges, MonitoringChange, StoredBackup},
    rows::EdgeRow,
};

use crate::{
    Applied, Tables,
    storage::{db::read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns the edges that were lost, and have neither started again nor been removed.
    pub fn lost_edges(&self) -> Vec<LostEdge> {
        let all = self.query(|view| read::<LostEdges>(view, &keys::lost_edges())).unwrap_or_default();
        all.0.into_iter().filter(|lost| !lost.is_removed).collect()
    }

    /// Returns the lost edges that have been missing since the last restore or recovery.
    pub fn missing_edges(&self) -> Vec<LostEdge> {
        let restored_ms = self.restoration().map(|state| state.at_ms);
        self.lost_edges().into_iter().filter(|lost| Some(lost.at_ms) == restored_ms).collect()
    }

    /// Returns the log time at which the last backup was completed.
    pub fn last_backup_ms(&self) -> Option<u64> {
        self.query(|view| read(view, &keys::last_backup()))
    }

    pub fn stored_backup(&self) -> Option<StoredBackup> {
        self.query(|view| read(view, &keys::stored_backup()))
    }
}

pub(crate) fn change(txn: &mut Txn<'_>, change: MonitoringChange) -> Result<Applied, StoreError> {
    let at_ms = txn.now_ms();
    match change {
        MonitoringChange::EdgeLost { edge, incarnation, address } => {
            if txn.read::<EdgeRow>(&keys::edge(edge))?.is_some_and(|row| row.incarnation == incarnation) {
                record(txn, LostEdge { edge, address, at_ms, is_removed: false })?;
            }
        }
        MonitoringChange::EdgeRemoved(edge) => {
            record(txn, LostEdge { edge, address: String::new(), at_ms, is_removed: true })?;
        }
        MonitoringChange::BackupCompleted => txn.put(keys::last_backup(), &at_ms),
        MonitoringChange::BackupStored(stored) => {
            txn.put(keys::last_backup(), &at_ms);
            txn.put(keys::stored_backup(), &stored);
        }
    }
    Ok(Applied::Done)
}

/// Records an edge of the old cluster as lost at the time of a restore or recovery.
pub(crate) fn record_missing(txn: &mut Txn<'_>, edge: NodeId) -> Result<(), StoreError> {
    let at_ms = txn.now_ms();
    record(txn, LostEdge { edge, address: String::new(), at_ms, is_removed: false })
}

fn record(txn: &mut Txn<'_>, new: LostEdge) -> Result<(), StoreError> {
    let LostEdges(mut all) = txn.read::<LostEdges>(&keys::lost_edges())?.unwrap_or_default();
    match all.iter_mut().find(|known| known.edge == new.edge) {
        Some(known) => known.is_removed |= new.is_removed,
        None => all.push(new),
    }
    all.drain(..all.len().saturating_sub(LOST_EDGES_MAX));
    txn.put(keys::lost_edges(), &LostEdges(all));
    Ok(())
}

/// Removes an edge from the list of lost edges, because it has started again. Changes nothing below level 8, where that
/// list does not exist.
pub(crate) fn edge_started(txn: &mut Txn<'_>, edge: NodeId) -> Result<(), StoreError> {
    let LostEdges(mut all) = txn.read::<LostEdges>(&keys::lost_edges())?.unwrap_or_default();
    if let Some(at) = all.iter().position(|lost| lost.edge == edge) {
        all.remove(at);
        txn.put(keys::lost_edges(), &LostEdges(all));
    }
    Ok(())
}
