//! The results of the API's queries to the leader: state that only the leader has, and that is not in the tables.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{
    AppId, Level, NodeId, PushId, TerminalId, TerminalNo,
    drain::Order,
    link::{ListenerKind, NodeAddresses},
};

/// The leader's view of one push to one terminal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InFlightStatus {
    /// The edge the terminal is connected to.
    pub edge: Option<NodeId>,
    /// Whether that edge may have the push in flight.
    pub holds: bool,
    /// Whether every edge has reported its pushes in flight.
    pub known: bool,
}

/// The leader's current workload. This struct grows only with the number of apps and edges.
#[derive(Clone, Debug)]
pub struct Load {
    /// The last push that was dispatched.
    pub dispatched: PushId,
    /// Pushes that were handed to edges and lack receipts.
    pub pushes_in_flight: u64,
    /// The number of receipts that those pushes lack.
    pub deliveries_in_flight: u64,
    /// Connected terminals with pushes that quiet hours hold.
    pub quiet_terminals: u64,
    /// The number of connected terminals of each app.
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
    /// Whether the edge has a link and has resumed, so that it gets deliveries.
    pub linked: bool,
    /// Whether the edge is shutting down, and accepts no new terminals.
    pub draining: bool,
    /// The number of connected terminals that have a terminal number.
    pub terminals: u64,
    /// The number of connected clients, with or without a terminal number.
    pub connected: u64,
    /// Whether terminals may be redirected here: the edge is linked, serves a listener, and is not drained or stopping.
    pub takes_terminals: bool,
    /// The edge's addresses.
    pub addresses: NodeAddresses,
    /// The public `host:port` of each listener. Edges of version 0.1.0 do not report them.
    pub listeners: Vec<(ListenerKind, String)>,
    /// The edge's latest report for ACME.
    pub public_tls: cluster_proto::acme::PublicTlsReport,
    /// The protocol level of the edge's link.
    pub level: Level,
    /// The version that the edge reported. Edges of version 0.1.0 report none.
    pub version: Option<String>,
}

/// A cursor into the list of connected clients that are not registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnregisteredFrom {
    /// Continue among the clients without a number, after this id.
    Named(Option<TerminalId>),
    /// Continue among the clients with a temporary number, at this number.
    Temporary(TerminalNo),
}

/// A page of unregistered clients, each with its edge. Some may have been registered since they connected.
#[derive(Clone, Debug)]
pub struct UnregisteredPart {
    /// Clients without a number.
    pub named: Vec<(TerminalId, NodeId)>,
    /// Clients with a temporary number, in ascending order.
    pub temporary: Vec<(TerminalNo, NodeId)>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<UnregisteredFrom>,
}

/// The progress of the drains and the rebalance, which move terminals between edges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moves {
    /// The drains, ordered by node id.
    pub drains: Vec<DrainInfo>,
    /// The rebalance in progress, if any.
    pub rebalance: Option<RebalanceInfo>,
    /// How many terminals a rebalance would move now.
    pub excess: u64,
}

/// The progress of a node that is being drained or is stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainInfo {
    /// The node's id.
    pub node: NodeId,
    /// The drain order, or `None` if the node is stopping without one.
    pub order: Option<Order>,
    /// The number of terminals that are still connected to the node.
    pub terminals: u64,
    /// Terminals that this leader saw leave and then connect to another edge.
    pub reconnected: u64,
    /// Terminals that this leader saw leave, and that have not connected again.
    pub not_reconnected: u64,
    /// The stage of the drain.
    pub state: DrainState,
}

/// The stage of a drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainState {
    /// The edge still accepts terminals, while load balancers notice that it is not ready.
    Notice,
    /// Terminals are being moved to other edges.
    Moving,
    /// The drain waits for this edge to link, or to be declared dead.
    Unlinked(NodeId),
    /// The drain waits for capacity on other edges.
    NoRoom,
    /// Only drained edges are left, so this edge keeps serving terminals.
    Suspended,
    /// The edge's version does not support drains.
    TooOld,
    /// The edge has no terminals and accepts none.
    Drained,
}

/// A rebalance under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RebalanceInfo {
    /// The order that started the rebalance.
    pub order: Order,
    /// The number of terminals that still have to be moved.
    pub left: u64,
}

/// The edge that runs a bridge, and that edge's latest report on the bridge.
#[derive(Clone, Debug)]
pub struct BridgePlace {
    /// The terminal id of the bridge.
    pub terminal: TerminalId,
    /// The edge that the bridge is assigned to.
    pub edge: NodeId,
    /// The bridge's state, or `None` if the edge has not reported it yet.
    pub state: Option<cluster_proto::bridge::BridgeState>,
    /// The latest report, which may not be in the tables yet.
    pub report: Option<cluster_proto::bridge::BridgeReport>,
}
