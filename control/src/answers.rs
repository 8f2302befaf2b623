//! What the leader knows beyond the tables.

use std::collections::BTreeMap;

use cluster_proto::{AppId, Level, NodeId, PushId, link::NodeAddresses};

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

/// What the leader has in hand. Its size is that of the apps and the edges.
#[derive(Clone, Debug)]
pub struct Load {
    /// The last push that was dispatched.
    pub dispatched: PushId,
    /// Pushes that were handed to edges and lack receipts.
    pub pushes_in_flight: u64,
    /// The receipts that they lack.
    pub deliveries_in_flight: u64,
    /// Terminals that are connected.
    pub bindings: BTreeMap<AppId, u64>,
    /// All that are not declared ended.
    pub edges: Vec<EdgeInfo>,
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
