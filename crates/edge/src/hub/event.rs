//! The hub's inputs and outputs: the events that it handles, and the actions that it requests from its driver.

use cluster_proto::{
    Level,
    acme::PublicTlsReport,
    bridge::{BridgeSetup, Placed},
    link::{Deliver, EdgeControl, Fetch, Publish, Receipts, SessionRequest, Transient},
};
use net::link::FromLeader;

use crate::{Readiness, inbox::Forward, logins::Question, messages::ToHub};

/// An input of the hub.
#[derive(Debug)]
pub(crate) enum Event {
    /// A batch from a shard.
    Shards(Vec<ToHub>),
    /// A frame on the control stream.
    Control(FromLeader),
    /// A frame on a stream other than the control and delivery streams.
    Frame(FromLeader),
    Deliver(Deliver),
    /// The result of [`Action::Dial`]: the level of the new link, or `None` if dialling failed.
    Dialled(Option<Level>),
    Login(Question),
    Inbox(Forward),
    /// The link addresses of the control nodes have changed.
    Seeds(Vec<String>),
    /// The node's ACME report has changed, and must be sent to the leader.
    PublicTls(PublicTlsReport),
    /// Redirect the terminals within this many milliseconds, and then request [`Action::Left`].
    Leave(u64),
    /// Close all connections, and request [`Action::Exit`] once all commands are committed or no leader is found.
    Drain,
    /// A timeout has passed, a queue has input, or a shard has room again.
    Wake,
}

/// The queues from which the hub takes further input during a turn. No method blocks.
pub(crate) trait Queues {
    fn shards(&mut self) -> Option<Vec<ToHub>>;
    fn control(&mut self) -> Option<FromLeader>;
    /// Returns the next frame of the streams other than control and deliveries.
    fn frame(&mut self) -> Option<FromLeader>;
    fn delivery(&mut self) -> Option<Deliver>;
    /// Returns how many more [`ToLeader::Transient`] frames the link can queue.
    fn transient_room(&self) -> usize;
}

/// A frame for the leader. Each variant has a stream of its own.
#[derive(Debug)]
pub enum ToLeader {
    /// Heartbeats, Resume and reports.
    Control(EdgeControl),
    /// A session request, such as a bind, a subscription change or a pull.
    Session(SessionRequest),
    /// The publish lane.
    Publish(Publish),
    /// The receipts lane.
    Receipts(Receipts),
    /// A request for a payload.
    Fetch(Fetch),
    /// A QoS 0 message that bypasses the log.
    Transient(Transient),
}

/// An action that the hub's driver must perform. Actions are performed in order.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly every action is a frame, and a box would allocate for each"
)]
pub enum Action {
    /// Open a link to the control node at this address.
    Dial(String),
    /// Close the link, or stop dialling, and discard its unread frames.
    Hangup,
    /// Send a frame on the link.
    Send(ToLeader),
    /// Tell the rest of the node whether the edge is ready.
    Ready(Readiness),
    /// Tell the rest of the node whether an operator has drained the edge.
    Drained(bool),
    /// Run the bridges that are assigned to this edge, and stop the others.
    RunBridges(Vec<(Placed, BridgeSetup)>),
    /// Stop all bridges, but keep their sessions.
    StopBridges,
    /// Call `Hub::report_bridges` with the current counters and states of the bridges.
    ReportBridges,
    /// The gradual redirection of terminals is over, and the edge may close the remaining connections at once.
    Left,
    /// The edge's shutdown is complete, and its threads may end.
    Exit,
}
