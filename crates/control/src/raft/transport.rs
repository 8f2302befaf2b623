//! The client side of Raft's RPCs: implements the `Transport` trait of `raft-store` over QUIC.

use std::{
    collections::BTreeMap,
    fmt, io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use cluster_proto::{
    Level, NodeId, Partition,
    link::NodeAddresses,
    raft_rpc::{Lineage, RaftCall, RaftFrame, RaftResult, RaftStream},
    restoration::Authority,
};
use net::{Endpoint, frames};
use parking_lot::Mutex;
use raft_store::transport::{BoxFuture, PortState, SnapshotStream, Transport, TransportError};
use tokio::{
    net::TcpStream,
    sync::{Notify, oneshot},
    time::{Instant, timeout, timeout_at},
};

use super::{
    lane::Call,
    peer::{Caller, Link, Peer},
    server::Refusal,
    snapshot_io,
};

/// The time allowed to open a snapshot's stream. After a timeout, openraft retries.
const SNAPSHOT_OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for the handshake that reveals a node's level. A running node responds sooner.
const ASK_LEVEL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time allowed for a port probe. After this long, Raft has elected another leader anyway.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const NOT_IN_TIME: &str = "connecting timed out";

/// Carries Raft calls over the node's QUIC endpoint.
pub struct QuicTransport {
    caller: Caller,
    partition: Partition,
    /// One peer per target. A new address replaces the peer, whose connection closes when its last call ends.
    peers: Mutex<BTreeMap<NodeId, Arc<Peer>>>,
    superseded: Notify,
}

impl QuicTransport {
    /// Creates a transport that dials through `endpoint`, for a member of `partition`.
    pub fn new(endpoint: Endpoint, partition: Partition) -> Self {
        Self {
            caller: Caller { endpoint, cluster: Arc::default(), spares_older: Arc::default(), fences: false },
            partition,
            peers: Mutex::new(BTreeMap::new()),
            superseded: Notify::new(),
        }
    }

    /// Makes members of an earlier cluster fence themselves when this transport connects to them.
    #[must_use]
    pub fn fencing(mut self) -> Self {
        self.caller.fences = true;
        self
    }

    /// Waits until a node responds that its cluster has superseded this node's, and that this node must fence itself.
    pub async fn superseded(&self) {
        self.superseded.notified().await;
    }

    /// Returns the peer for `target`, creating one if the address is new. With `is_question`, the address may be wrong,
    /// so an open connection to another address is not replaced.
    fn peer(&self, target: NodeId, address: &str, is_question: bool) -> Arc<Peer> {
        let mut peers = self.peers.lock();
        let new = || Arc::new(Peer::new(self.caller.clone(), target, address.to_owned()));
        match peers.get(&target) {
            Some(peer) if peer.address() == address => Arc::clone(peer),
            Some(peer) if is_question && peer.level().is_some() => new(),
            _ => {
                let peer = new();
                peers.insert(target, Arc::clone(&peer));
                peer
            }
        }
    }

    async fn call_until(
        &self,
        peer: &Peer,
        frame: RaftFrame,
        deadline: Instant,
    ) -> Result<Bytes, TransportError> {
        let target = peer.target();
        let unreachable = |reason| unreachable(peer, reason);
        let broken = |reason| TransportError::Broken { target, reason };
        let timed_out = |_| TransportError::Timeout { target };

        let link = link(peer, deadline).await?;
        let (answer, answered) = oneshot::channel();
        let sent =
            timeout_at(deadline, link.lane(&frame).send(Call { frame, answer })).await.map_err(timed_out)?;
        // The lane has ended, so the call was never sent.
        sent.map_err(|_| unreachable(link.close_reason()))?;
        let answered = timeout_at(deadline, answered).await.map_err(timed_out)?;
        let (reason, superseded) = match answered.map_err(|_| broken(link.close_reason()))? {
            RaftResult::Ok(answer) => return Ok(answer),
            RaftResult::Err(reason) => (reason, false),
            RaftResult::Superseded => {
                self.superseded.notify_one();
                (Refusal::Superseded.to_string(), true)
            }
            RaftResult::SupersededWithoutFencing => (Refusal::SupersededWithoutFencing.to_string(), true),
        };
        Err(TransportError::Refused { target, reason, superseded })
    }

    async fn snapshot(&self, peer: &Peer) -> Result<SnapshotStream, TransportError> {
        let deadline = Instant::now() + SNAPSHOT_OPEN_TIMEOUT;
        let open = async {
            let link = peer.link().await?;
            let stream = frames::open_bi::<_, (), ()>(link.connection(), &RaftStream::Snapshot).await;
            stream.map_err(|e| e.to_string())
        };
        match timeout_at(deadline, open).await {
            Ok(Ok((sender, receiver))) => Ok(snapshot_io::stream(sender, receiver)),
            Ok(Err(reason)) => Err(unreachable(peer, reason)),
            Err(_) => Err(unreachable(peer, NOT_IN_TIME.to_owned())),
        }
    }
}

/// Returns the connection to a peer, dialling if there is none.
async fn link(peer: &Peer, deadline: Instant) -> Result<Link, TransportError> {
    match timeout_at(deadline, peer.link()).await {
        Ok(link) => link.map_err(|reason| unreachable(peer, reason)),
        Err(_) => Err(unreachable(peer, NOT_IN_TIME.to_owned())),
    }
}

fn unreachable(peer: &Peer, reason: String) -> TransportError {
    TransportError::Unreachable { target: peer.target(), address: peer.address().to_owned(), reason }
}

impl Transport for QuicTransport {
    fn set_lineage(&self, cluster: Lineage) {
        // On a connection that names no cluster, a successor responds only to probes and log trust calls.
        if self.caller.cluster.set(cluster).is_ok() && cluster.is_successor() {
            self.peers.lock().clear();
        }
    }

    fn spare_older_releases(&self) {
        self.caller.spares_older.store(true, Ordering::Relaxed);
    }

    fn authorities(&self) -> Vec<Authority> {
        self.caller.endpoint.authorities()
    }

    fn level(&self, target: NodeId) -> Option<Level> {
        let peers = self.peers.lock();
        peers.get(&target).and_then(|peer| peer.level())
    }

    fn round_trip(&self, target: NodeId) -> Option<Duration> {
        let peers = self.peers.lock();
        peers.get(&target).and_then(|peer| peer.round_trip())
    }

    fn ask_level<'a>(
        &'a self,
        target: NodeId,
        addresses: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<Level, TransportError>> {
        let deadline = Instant::now() + ASK_LEVEL_TIMEOUT;
        Box::pin(async move {
            let peer = self.peer(target, &addresses.link, true);
            link(&peer, deadline).await.map(|link| link.level())
        })
    }

    /// Probes the API's TCP port, because the ICMP errors for a closed UDP port are rate-limited and often filtered.
    fn probe_port<'a>(&'a self, _: NodeId, addresses: &'a NodeAddresses) -> BoxFuture<'a, PortState> {
        Box::pin(async move {
            // Health: the caller gets the outcome.
            match timeout(PROBE_TIMEOUT, TcpStream::connect(&addresses.api)).await {
                Ok(Ok(_)) => PortState::Listening,
                Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => PortState::Refused,
                _ => PortState::Unknown,
            }
        })
    }

    fn call<'a>(
        &'a self,
        target: NodeId,
        addresses: &'a NodeAddresses,
        call: RaftCall,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, TransportError>> {
        let deadline = Instant::now() + timeout;
        Box::pin(async move {
            let peer = self.peer(target, &addresses.link, call == RaftCall::Probe);
            self.call_until(&peer, RaftFrame { partition: self.partition, call, body }, deadline).await
        })
    }

    fn open_snapshot<'a>(
        &'a self,
        target: NodeId,
        addresses: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<SnapshotStream, TransportError>> {
        Box::pin(async move {
            let peer = self.peer(target, &addresses.link, false);
            self.snapshot(&peer).await
        })
    }
}

impl fmt::Debug for QuicTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QuicTransport")
    }
}
