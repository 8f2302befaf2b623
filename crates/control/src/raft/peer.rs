//! The client's connection to one other control node. It is dialled on demand, kept open, and dialled again after a
//! failure.
//!
//! ```text
//!           demand                     connected
//!   Idle ───────────► (dialling) ────────────────► Linked
//!    ▲                    │                          │
//!    │                    │ failed                   │ lost after a while
//!    │                    ▼                          │ (lost at once counts as failed)
//!    └───────────────  Failed until retry_at ◄───────┘
//! ```
//!
//! Dialling runs in a separate task, because Raft's calls time out after tens of milliseconds: on a busy machine, no
//! handshake would finish if it were cancelled with its call. After a failed dial, calls fail at once for 20 to 500 ms.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use cluster_proto::{
    Feature, Level, NodeId,
    raft_rpc::{Lineage, RaftCall, RaftFrame, RaftStream},
};
use net::{
    Connection, Endpoint,
    frames::{self, FrameError},
    quic::{Alpn, close},
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, timeout},
};
use tracing::{debug, info};

use super::lane::{self, Call};

/// The first and the longest delay after a failed dial. Both are short, so that a restarted member rejoins quickly.
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// A dead machine never responds. Dialling again is faster than waiting for ever longer retransmission timeouts.
const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection that is lost sooner counts as a failed dial. Otherwise every call would redial a peer that refuses it.
const SETTLED_AFTER: Duration = Duration::from_secs(1);
/// AppendEntries calls up to this size use the urgent lane; a heartbeat has no entries and about 50 bytes. At worst, a
/// small append overtakes an earlier one and gets a conflict response.
const HEARTBEAT_LEN_MAX: usize = 128;
/// Heartbeats and votes take priority over appends, and appends over snapshots (`snapshot_io::PRIORITY`).
const URGENT_PRIORITY: i32 = 2;
const APPEND_PRIORITY: i32 = 1;

/// This node's endpoint and identity as a Raft client.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) endpoint: Endpoint,
    pub(super) cluster: Arc<OnceLock<Lineage>>,
    /// See [`raft_store::transport::Transport::spare_older_releases`].
    pub(super) spares_older: Arc<AtomicBool>,
    /// Whether members of an earlier cluster must fence themselves when this node connects to them.
    pub(super) fences: bool,
}

impl Caller {
    /// Returns the stream header that identifies this node's cluster on a connection at `level`.
    fn header(&self, level: Level) -> RaftStream {
        match self.cluster.get().copied().filter(|_| level.has(Feature::ClusterIds)) {
            None => RaftStream::Calls,
            Some(cluster) if !cluster.is_successor() => RaftStream::CallsOf(cluster.id),
            Some(cluster) if self.fences => RaftStream::CallsOfSuccessor(cluster),
            Some(cluster) if level.has(Feature::Restoration) => RaftStream::CallsWithoutFencing(cluster),
            // A node at this level fences itself as soon as it reads the true lineage.
            Some(cluster) if self.spares_older.load(Ordering::Relaxed) => {
                RaftStream::CallsOfSuccessor(cluster.unrelated())
            }
            Some(cluster) => RaftStream::CallsOfSuccessor(cluster),
        }
    }
}

/// A node that receives calls. Dropping the `Peer` ends its task and closes its connection.
#[derive(Debug)]
pub(super) struct Peer {
    target: NodeId,
    address: String,
    /// Requests a dial. The capacity is 1, so a full channel means that a dial is already requested.
    demand: mpsc::Sender<()>,
    state: watch::Receiver<State>,
}

#[derive(Clone, Debug)]
enum State {
    Idle,
    Linked(Link),
    Failed { reason: String, retry_at: Instant },
}

/// A working connection to a peer and its two lanes.
#[derive(Clone, Debug)]
pub(super) struct Link {
    connection: quinn::Connection,
    level: Level,
    urgent: mpsc::Sender<Call>,
    append: mpsc::Sender<Call>,
}

impl Peer {
    pub(super) fn new(caller: Caller, target: NodeId, address: String) -> Self {
        let (demand, demanded) = mpsc::channel(1);
        let (publish, state) = watch::channel(State::Idle);
        let runtime = caller.endpoint.runtime(Alpn::Raft).clone();
        // Health: reported as `Kind::Peer`.
        runtime.spawn(keep(caller, target, address.clone(), demanded, publish));
        Self { target, address, demand, state }
    }

    pub(super) fn target(&self) -> NodeId {
        self.target
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the protocol level of the connection, if one is open.
    pub(super) fn level(&self) -> Option<Level> {
        match &*self.state.borrow() {
            State::Linked(link) if link.connection.close_reason().is_none() => Some(link.level),
            _ => None,
        }
    }

    /// Returns QUIC's estimate of the round-trip time.
    pub(super) fn round_trip(&self) -> Option<Duration> {
        match &*self.state.borrow() {
            State::Linked(link) => Some(link.connection.rtt()),
            _ => None,
        }
    }

    /// Returns the connection, dialling if there is none. Fails at once during the backoff after a failure, so that
    /// callers do not wait for a dead node.
    pub(super) async fn link(&self) -> Result<Link, String> {
        let mut state = self.state.clone();
        match &*state.borrow_and_update() {
            State::Linked(link) if link.connection.close_reason().is_none() => return Ok(link.clone()),
            State::Failed { reason, retry_at } if Instant::now() < *retry_at => return Err(reason.clone()),
            _ => {}
        }
        // If the channel is full, a dial is already requested.
        let _ = self.demand.try_send(());
        loop {
            state.changed().await.map_err(|_| "this node's QUIC endpoint is closed".to_owned())?;
            match &*state.borrow_and_update() {
                State::Linked(link) => return Ok(link.clone()),
                State::Failed { reason, .. } => return Err(reason.clone()),
                State::Idle => {}
            }
        }
    }
}

impl Link {
    pub(super) fn level(&self) -> Level {
        self.level
    }

    /// Returns the lane for a call. Large appends have their own, so that they do not delay other calls on a slow link.
    pub(super) fn lane(&self, frame: &RaftFrame) -> &mpsc::Sender<Call> {
        match frame.call {
            RaftCall::AppendEntries if frame.body.len() > HEARTBEAT_LEN_MAX => &self.append,
            _ => &self.urgent,
        }
    }

    pub(super) fn connection(&self) -> &quinn::Connection {
        &self.connection
    }

    /// Returns the reason why calls on this connection fail.
    pub(super) fn close_reason(&self) -> String {
        self.connection
            .close_reason()
            .map_or_else(|| "the Raft stream ended".to_owned(), |reason| reason.to_string())
    }
}

/// Dials on demand and publishes the outcome, until the [`Peer`] is dropped.
async fn keep(
    caller: Caller,
    target: NodeId,
    address: String,
    mut demand: mpsc::Receiver<()>,
    state: watch::Sender<State>,
) {
    let mut backoff = BACKOFF_MIN;
    while demand.recv().await.is_some() {
        let failure = match dial(&caller, target, &address).await {
            Ok(link) => {
                info!(node = %target, %address, "Raft connection established");
                hold(&link, &state).await
            }
            Err(reason) => Some(reason),
        };
        // The state that is published next also answers the dial requests that have arrived meanwhile.
        while demand.try_recv().is_ok() {}
        let Some(reason) = failure else {
            backoff = BACKOFF_MIN;
            state.send_replace(State::Idle);
            continue;
        };
        debug!(node = %target, %address, reason, "cannot establish a Raft connection");
        state.send_replace(State::Failed { reason, retry_at: Instant::now() + backoff });
        backoff = (2 * backoff).min(BACKOFF_MAX);
    }
}

/// Publishes the link until it closes or the `Peer` is dropped. Returns the reason if it closed within `SETTLED_AFTER`.
async fn hold(link: &Link, state: &watch::Sender<State>) -> Option<String> {
    let since = Instant::now();
    state.send_replace(State::Linked(link.clone()));
    tokio::select! {
        reason = link.connection.closed() => {
            info!(%reason, remote = %link.connection.remote_address(), "Raft connection lost");
            (since.elapsed() < SETTLED_AFTER).then(|| reason.to_string())
        }
        () = state.closed() => {
            link.connection.close(close::DONE, b"not needed");
            None
        }
    }
}

async fn dial(caller: &Caller, target: NodeId, address: &str) -> Result<Link, String> {
    let connecting = async {
        // Health: reported as `Kind::Peer`.
        let connection = caller.endpoint.connect(address, Alpn::Raft).await.map_err(|e| e.to_string())?;
        if connection.peer.node != target {
            connection.quic.close(close::REFUSED, b"another node was expected");
            return Err(format!(
                "expected another node at {address}, but the server responded as {}",
                connection.peer
            ));
        }
        let header = caller.header(connection.level);
        open_lanes(connection, header).await.map_err(|e| e.to_string())
    };
    timeout(DIAL_TIMEOUT, connecting)
        .await
        .unwrap_or_else(|_| Err(format!("connecting to {address} timed out")))
}

async fn open_lanes(
    Connection { level, quic: connection, .. }: Connection,
    header: RaftStream,
) -> Result<Link, FrameError> {
    let urgent = open_lane(&connection, header, URGENT_PRIORITY).await?;
    let append = open_lane(&connection, header, APPEND_PRIORITY).await?;
    Ok(Link { connection, level, urgent, append })
}

async fn open_lane(
    connection: &quinn::Connection,
    header: RaftStream,
    priority: i32,
) -> Result<mpsc::Sender<Call>, FrameError> {
    let (sender, receiver) = frames::open_bi(connection, &header).await?;
    sender.set_priority(priority);
    let (calls, queue) = mpsc::channel(lane::QUEUE_MAX);
    // Health: reported as `Kind::Peer`.
    tokio::spawn(lane::run(connection.clone(), sender, receiver, queue));
    Ok(calls)
}
