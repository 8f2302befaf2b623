//! The results of the API's queries to the leader: state that only the leader has, and that is not in the tables.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{
    AppId, Level, NodeId, PushId, TerminalId, TerminalNo,
    drain::Order,
    link::{ListenerKind, NodeAddresses},
};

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
    /// Connected terminals with pushes that quiet hours hold.
    pub quiet_terminals: u64,
    /// Terminals that are connected.
    pub bindings: BTreeMap<AppId, u64>,
    /// Whether every edge has resumed, and has had time to bind the terminals that connected while it had no link.
    pub has_all_bindings: bool,
    /// All edges that have not been declared dead.
    pub edges: Vec<EdgeInfo>,
    /// For each periodic task, by name: how long its oldest item is overdue.
    pub overdue: Vec<(&'static str, Duration)>,
}

/// An edge as the leader sees it.
#[derive(Clone, Debug)]
pub struct EdgeInfo {
    /// The edge's node id.
    pub node: NodeId,
    /// It has resumed and deliveries flow.
    pub linked: bool,
    /// It is going away: no new terminals.
    pub draining: bool,
    /// Terminals with a number connected there.
    pub terminals: u64,
    /// The same with clients that have none.
    pub connected: u64,
    /// It is linked, not drained, and does not stop.
    pub takes_terminals: bool,
    /// Where it is reached.
    pub addresses: NodeAddresses,
    /// Where terminals reach each of its listeners, `host:port`. Edges of version 0.1.0 do not say.
    pub listeners: Vec<(ListenerKind, String)>,
    /// What the edge serves for ACME.
    pub public_tls: cluster_proto::acme::PublicTlsReport,
    /// What its link speaks.
    pub level: Level,
    /// As it said; those of the first version do not.
    pub version: Option<String>,
}

/// Where a list of connected clients that are not registered continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnregisteredFrom {
    /// Among those without a number, after this id.
    Named(Option<TerminalId>),
    /// Continue among the clients with a temporary number, at this number.
    Temporary(TerminalNo),
}

/// A part of that list; each client with its edge. Some may have been registered since they connected.
#[derive(Clone, Debug)]
pub struct UnregisteredPart {
    /// Clients without a number.
    pub named: Vec<(TerminalId, NodeId)>,
    /// Clients with a temporary number, in ascending order.
    pub temporary: Vec<(TerminalNo, NodeId)>,
    /// Absent at the end.
    pub next: Option<UnregisteredFrom>,
}

/// Terminals that are being moved between edges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moves {
    /// By node.
    pub drains: Vec<DrainInfo>,
    /// If one is under way.
    pub rebalance: Option<RebalanceInfo>,
    /// How many terminals a rebalance would move now.
    pub excess: u64,
}

/// A node that is drained, or stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainInfo {
    /// The node's id.
    pub node: NodeId,
    /// `None`: it only stops.
    pub order: Option<Order>,
    /// Still connected there.
    pub terminals: u64,
    /// Terminals that this leader saw leave and then connect to another edge.
    pub reconnected: u64,
    /// Terminals that this leader saw leave, and that have not connected again.
    pub not_reconnected: u64,
    /// How far it is.
    pub state: DrainState,
}

/// How far a drain is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainState {
    /// Load balancers are given time.
    Notice,
    /// Terminals leave.
    Moving,
    /// The drain waits for this edge to link, or to be declared dead.
    Unlinked(NodeId),
    /// It waits for places on other edges.
    NoRoom,
    /// No other edge is left, so this one serves.
    Suspended,
    /// The edge's version knows no drains.
    TooOld,
    /// It holds no terminal, and takes none.
    Drained,
}

/// A rebalance under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RebalanceInfo {
    /// As it was ordered.
    pub order: Order,
    /// The number of terminals that still have to be moved.
    pub left: u64,
}

/// Where a bridge runs, and what its edge last said.
#[derive(Clone, Debug)]
pub struct BridgePlace {
    /// The terminal id of the bridge.
    pub terminal: TerminalId,
    /// The edge that the bridge is assigned to.
    pub edge: NodeId,
    /// Absent: the edge has not told of it yet.
    pub state: Option<cluster_proto::bridge::BridgeState>,
    /// The tables may not have it yet.
    pub report: Option<cluster_proto::bridge::BridgeReport>,
}
