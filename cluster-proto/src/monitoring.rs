//! The facts that health checks need across a change of leader. They need [`Level::V0_3`](crate::Level::V0_3),
//! and [`StoredBackup`] needs the next level.

use serde::{Deserialize, Serialize};

use crate::{Incarnation, NodeId};

/// The maximum length of [`LostEdges`]. The oldest entry makes room for a new one.
pub const LOST_EDGES_MAX: usize = 256;

/// A change to these facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MonitoringChange {
    /// Records that an edge went silent without announcing its stop. Has no effect if the edge has started again.
    EdgeLost {
        /// The edge.
        edge: NodeId,
        /// The incarnation that went silent.
        incarnation: Incarnation,
        /// As in [`LostEdge::address`].
        address: String,
    },
    /// Records that an operator has removed the node, so its absence is expected until it starts again.
    EdgeRemoved(NodeId),
    /// Records that a backup was sent completely.
    BackupCompleted,
    /// Like `BackupCompleted`, for a backup that the cluster has stored and verified itself.
    BackupStored(StoredBackup),
}

/// The last backup that the cluster stored itself. The next leader continues the schedule from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBackup {
    /// A hash of the cluster's id, the location and the recipients. If any of them changes, a backup is due.
    pub target: u64,
    /// The log time at which the backup began.
    pub began_ms: u64,
    /// The size of the file in bytes.
    pub len: u64,
}

/// An edge that was lost or removed, and has not started since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostEdge {
    /// The edge.
    pub edge: NodeId,
    /// The edge's API address; empty if it never linked to the leader that declared it dead.
    pub address: String,
    /// The log time of the loss or removal.
    pub at_ms: u64,
    /// The edge is not reported. The entry is kept because a removal may precede the loss.
    pub is_removed: bool,
}

/// The lost edges, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostEdges(pub Vec<LostEdge>);
