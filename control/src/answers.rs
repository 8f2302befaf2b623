//! What the leader knows beyond the tables.

use cluster_proto::{Level, NodeId, link::NodeAddresses};

/// What the leader knows of a terminal and a push.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    /// The edge the terminal is connected to.
    pub edge: Option<NodeId>,
    /// That edge may hold the push, not answered.
    pub holds: bool,
    /// Every edge has told what it holds.
    pub known: bool,
}

/// An edge as the leader sees it.
#[derive(Clone, Debug)]
pub struct EdgeInfo {
    /// Which.
    pub node: NodeId,
    /// It has resumed and deliveries flow.
    pub linked: bool,
    /// It is going away: no new terminals.
    pub draining: bool,
    /// Terminals with a number connected there.
    pub terminals: u64,
    /// Where it is reached.
    pub addresses: NodeAddresses,
    /// What its link speaks.
    pub level: Level,
    /// As it said; those of the first version do not.
    pub version: Option<String>,
}
