//! The server side of Raft's RPCs, and its access rules.
//!
//! The calls of one stream are started in the order in which they arrive, because reordered appends conflict.
//!
//! # Access rules
//! 1. Only a node whose certificate has the control role may call. The endpoint refuses all others in the handshake, and
//!    [`RaftServer::serve`] checks again. An edge can never make Raft calls.
//! 2. Vote, PreVote and TransferLeader are refused from a node that this node knows to have been *removed*: it was in a
//!    membership seen here, and is not in the current one. Such a node has missed its removal and must not disturb
//!    elections. Node ids are never reused, so it does not come back under the same id.
//! 3. Calls from a node that has the data of another cluster are refused. If one of the two clusters was restored or
//!    recovered from the other, the later cluster decides whether the earlier one's node is fenced (stopped).
//! 4. All other calls are served.
//!
//! The rule is not "current members only", because this node's membership may be older than the caller's. A member that
//! was down while another was added does not know the new node. If the new node is the leader, its AppendEntries are the
//! only way to learn of it, and in an election this member's vote may be the deciding one. A leader that removes itself
//! keeps replicating until the removal is committed, to followers that already omit it. A joining node knows no members
//! at all. It is the certificate that keeps outsiders out.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use cluster_proto::{
    Feature, Level, NodeId,
    raft_rpc::{Lineage, RaftAnswer, RaftCall, RaftRequest, RaftResult, RaftStream},
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use net::{
    Connection,
    frames::{self, Accepted, FrameError, FrameReceiver, FrameSender},
    quic::{Alpn, close},
};
use parking_lot::Mutex;
use raft_store::transport::{BoxFuture, SnapshotStream};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    task::JoinSet,
};
use tracing::{debug, info, warn};

use super::{cluster_relation::ClusterRelation, settings, snapshot_io};
use crate::ControlHandle;

/// The most concurrent calls per stream. At this limit, no more requests are read, and the caller's queue fills.
const CALLS_MAX: usize = 256;
/// The most concurrent snapshots per connection. A further one is refused, and openraft retries it.
const SNAPSHOTS_MAX: usize = 1;
/// The most encoded response bytes that QUIC has not accepted yet. At this limit, no more requests are read.
const UNFLUSHED_MAX: usize = 64 * 1024;

/// Handles the calls that the server accepts. The control group implements this trait.
pub trait RaftHandler: Send + Sync + 'static {
    /// Handles one call from a node at protocol `level`. The request and response bodies are opaque to the server.
    fn call(
        &self,
        from: NodeId,
        level: Level,
        call: RaftCall,
        body: Bytes,
    ) -> BoxFuture<'_, Result<Bytes, String>>;

    /// Receives a snapshot.
    fn snapshot(&self, stream: SnapshotStream) -> BoxFuture<'_, Result<(), String>>;

    /// Returns the voters and learners that this node knows, or none while it belongs to no group.
    fn members(&self) -> Vec<NodeId>;

    /// Returns the lineage of this node's data, or `None` if it has no data.
    fn lineage(&self) -> Option<Lineage>;

    /// Called when a successor of this node's cluster demands that this node fence itself.
    fn superseded(&self);

    /// Records a call from a node of an earlier cluster, and returns whether that node must be fenced.
    fn fences(&self, from: NodeId, call: RaftCall) -> bool;
}

/// Serves Raft connections. Cheap to clone.
#[derive(Clone)]
pub struct RaftServer(Arc<Inner>);

struct Inner {
    handler: Arc<dyn RaftHandler>,
    admission: Mutex<Admission>,
    wakes: Mutex<Option<mpsc::Sender<WakeCall>>>,
    takes_settings: OnceLock<ControlHandle>,
}

/// A [`RaftCall::Wakes`] from another node.
#[derive(Debug)]
pub struct WakeCall {
    /// The caller.
    pub from: NodeId,
    /// The encoded request.
    pub body: Bytes,
    /// The channel for the encoded reply. Sending an error or dropping it promises that none of the wakes is sent.
    pub reply: oneshot::Sender<Result<Bytes, String>>,
}

/// Why a call is not served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The caller is a former member.
    #[error("node {0} was removed from the control group")]
    Removed(NodeId),
    /// The two nodes have the data of different clusters. Either may be the wrong one.
    #[error(
        "the called node has the data directory of another cluster than node {0}: replace the wrong directory with the \
         right one, or empty it"
    )]
    OtherCluster(NodeId),
    /// This node belongs to a successor of the caller's cluster.
    #[error(
        "the called node's cluster was restored or recovered without the caller, so the caller's data is obsolete"
    )]
    Superseded,
    /// Like `Superseded`, but the caller may keep running.
    #[error(
        "the called node's cluster was restored or recovered without the caller, and does not fence the caller: if the \
         restore or recovery was a mistake, stop the called node, move its data away and start it empty"
    )]
    SupersededWithoutFencing,
    /// The caller belongs to a successor of this node's cluster.
    #[error(
        "the called node's data directory is from before the cluster was restored or recovered: empty that directory, \
         and start the node again"
    )]
    Fenced,
}

impl Refusal {
    /// Whether the error of a call is [`Self::OtherCluster`], which is sent as text.
    pub fn is_other_cluster(error: &str) -> bool {
        error.contains("of another cluster")
    }

    /// Converts the refusal to the result that a caller at `level` understands.
    fn to_result(self, level: Level) -> RaftResult {
        match self {
            Self::Superseded if level.has(Feature::ClusterIds) => RaftResult::Superseded,
            Self::SupersededWithoutFencing if level.has(Feature::Restoration) => {
                RaftResult::SupersededWithoutFencing
            }
            _ => RaftResult::Err(self.to_string()),
        }
    }
}

/// Remembers all members seen so far, for access rule 2. The set is empty after a restart, so a removed node is then
/// served like an unknown one, and pre-vote shows it that it cannot win.
#[derive(Debug, Default)]
struct Admission {
    seen: BTreeSet<NodeId>,
}

impl Admission {
    fn admit(&mut self, members: &[NodeId], from: NodeId, call: RaftCall) -> Result<(), Refusal> {
        self.seen.extend(members);
        let elects = match call {
            RaftCall::Vote | RaftCall::PreVote | RaftCall::TransferLeader => true,
            RaftCall::AppendEntries
            | RaftCall::InstallSnapshot
            | RaftCall::Report
            | RaftCall::LogTrust
            | RaftCall::Probe
            | RaftCall::Disk
            | RaftCall::Fitness
            | RaftCall::Settings
            | RaftCall::Wakes => false,
        };
        let removed = !members.is_empty() && !members.contains(&from) && self.seen.contains(&from);
        if elects && removed { Err(Refusal::Removed(from)) } else { Ok(()) }
    }
}

impl RaftServer {
    /// Creates a server that passes calls to `handler`.
    pub fn new(handler: Arc<dyn RaftHandler>) -> Self {
        Self(Arc::new(Inner {
            handler,
            admission: Mutex::default(),
            wakes: Mutex::default(),
            takes_settings: OnceLock::new(),
        }))
    }

    /// Starts accepting calls to send wakes, and returns their queue. When the queue is full, callers wait.
    pub fn accept_wakes(&self) -> mpsc::Receiver<WakeCall> {
        let (calls, received) = mpsc::channel(CALLS_MAX);
        *self.0.wakes.lock() = Some(calls);
        received
    }

    /// Starts accepting the other members' reports of their settings, and passes them to `control`.
    pub fn accept_settings(&self, control: ControlHandle) {
        self.0.takes_settings.get_or_init(|| control);
    }

    /// Serves one connection until it ends. Dropping the future closes the connection and cancels its calls.
    pub async fn serve(&self, connection: Connection) {
        let peer = connection.peer;
        if connection.alpn != Alpn::Raft || !peer.roles.control {
            warn!(%peer, "Raft connection refused: the peer must be a control node and use the Raft protocol");
            return connection.quic.close(close::REFUSED, b"may not speak Raft");
        }
        info!(%peer, "Raft connection accepted");
        let reason = self.serve_streams(&connection).await;
        debug!(%peer, %reason, "Raft connection ended");
        connection.quic.close(reason.close_code(), b"");
    }

    /// Serves each stream in its own task, so that decoding an append does not delay a vote.
    async fn serve_streams(&self, connection: &Connection) -> FrameError {
        let from = (connection.peer.node, connection.level);
        let snapshots = Arc::new(Semaphore::new(SNAPSHOTS_MAX));
        let mut streams = JoinSet::new();
        loop {
            match frames::accept_bi::<RaftStream>(&connection.quic).await {
                Ok(stream) => {
                    let inner = Arc::clone(&self.0);
                    let quic = connection.quic.clone();
                    // Health: serves one inbound connection.
                    streams.spawn(inner.serve_stream(from, quic, stream, Arc::clone(&snapshots)))
                }
                Err(reason @ (FrameError::Connection(_) | FrameError::Codec(_))) => return reason,
                Err(reason) => {
                    debug!(node = %from.0, %reason, "Raft stream ended before its header arrived");
                    continue;
                }
            };
            // Reap the finished tasks. QUIC's stream limit bounds the number of the others.
            while streams.try_join_next().is_some() {}
        }
    }
}

impl Inner {
    async fn serve_stream(
        self: Arc<Self>,
        from: (NodeId, Level),
        quic: quinn::Connection,
        stream: Accepted<RaftStream>,
        snapshots: Arc<Semaphore>,
    ) {
        let served = match stream.header {
            RaftStream::Calls => self.serve_or_refuse(from, None, stream, &snapshots).await,
            RaftStream::CallsOf(id) => {
                self.serve_or_refuse(from, Some(Lineage::founded(id)), stream, &snapshots).await
            }
            RaftStream::CallsOfSuccessor(theirs) | RaftStream::CallsWithoutFencing(theirs) => {
                self.serve_or_refuse(from, Some(theirs), stream, &snapshots).await
            }
            RaftStream::Snapshot => self.serve_snapshot(from.0, stream, &snapshots).await,
        };
        let Err(reason) = served else { return };
        let from = from.0;
        if reason.is_unreadable() {
            warn!(node = %from, %reason, "cannot decode a Raft request; check that the versions of both nodes are compatible");
        } else {
            debug!(node = %from, %reason, "Raft stream ended");
        }
        if matches!(reason, FrameError::Codec(_)) {
            quic.close(reason.close_code(), b"unreadable frame");
        }
    }

    /// Serves or refuses a stream's calls, depending on how the caller's cluster relates to this node's.
    async fn serve_or_refuse(
        &self,
        from: (NodeId, Level),
        theirs: Option<Lineage>,
        stream: Accepted<RaftStream>,
        snapshots: &Semaphore,
    ) -> Result<(), FrameError> {
        let refusal = match ClusterRelation::of(self.handler.lineage(), theirs) {
            ClusterRelation::Same => return self.serve_calls(from, stream, None).await,
            ClusterRelation::Foreign => Refusal::OtherCluster(from.0),
            ClusterRelation::Earlier => Refusal::Superseded,
            ClusterRelation::Later => {
                if matches!(stream.header, RaftStream::CallsOfSuccessor(_)) {
                    self.handler.superseded();
                }
                Refusal::Fenced
            }
        };
        snapshots.close();
        match theirs {
            Some(_) => self.refuse_calls(from, stream, refusal).await,
            // A caller that names no cluster may be an empty node that probes for one.
            None => self.serve_calls(from, stream, Some(refusal)).await,
        }
    }

    /// Starts calls in the order of arrival, which appends rely on, and responds as they finish. With a `refusal`, only
    /// `Probe` and `LogTrust` are served.
    async fn serve_calls(
        &self,
        from: (NodeId, Level),
        stream: Accepted<RaftStream>,
        refusal: Option<Refusal>,
    ) -> Result<(), FrameError> {
        let (mut sender, mut receiver): (FrameSender<RaftAnswer>, FrameReceiver<RaftRequest>) =
            stream.into_bi()?;
        let mut running = FuturesUnordered::new();
        loop {
            let has_room = running.len() < CALLS_MAX && sender.unflushed() < UNFLUSHED_MAX;
            tokio::select! {
                request = receiver.recv(), if has_room => match request? {
                    Some(request) => running.push(self.answer(from, request, refusal)),
                    None => return Ok(()),
                },
                Some(answer) = running.next(), if !running.is_empty() => push_answer(&mut sender, answer)?,
                flushed = sender.flush(), if sender.unflushed() > 0 => flushed?,
            }
        }
    }

    async fn answer(
        &self,
        (from, level): (NodeId, Level),
        request: RaftRequest,
        refusal: Option<Refusal>,
    ) -> RaftAnswer {
        let RaftRequest { id, frame } = request;
        let refusal = refusal.filter(|_| !matches!(frame.call, RaftCall::Probe | RaftCall::LogTrust));
        let result = match refusal.map_or_else(|| self.admit(from, frame.call), Err) {
            Ok(()) => {
                let answer = match frame.call {
                    RaftCall::Wakes => self
                        .pass_on_wakes(from, frame.body)
                        .await
                        .unwrap_or_else(|| Err("the called node sends no wakes for the leader".to_owned())),
                    RaftCall::Settings => match self.takes_settings.get() {
                        Some(control) => settings::receive(control, from, &frame.body),
                        None => Err("the called node is still starting".to_owned()),
                    },
                    call => self.handler.call(from, level, call, frame.body).await,
                };
                answer.map_or_else(RaftResult::Err, RaftResult::Ok)
            }
            Err(refusal) => {
                debug!(%refusal, call = ?frame.call, "Raft call refused");
                self.refuse((from, level), frame.call, refusal)
            }
        };
        RaftAnswer { id, result }
    }

    async fn pass_on_wakes(&self, from: NodeId, body: Bytes) -> Option<Result<Bytes, String>> {
        let calls = self.wakes.lock().clone()?;
        let (reply, replied) = oneshot::channel();
        calls.send(WakeCall { from, body, reply }).await.ok()?;
        replied.await.ok()
    }

    /// Refuses every call, but keeps the connection open. Otherwise the caller would keep redialling and logging it.
    async fn refuse_calls(
        &self,
        from: (NodeId, Level),
        stream: Accepted<RaftStream>,
        refusal: Refusal,
    ) -> Result<(), FrameError> {
        let (mut sender, mut receiver) = stream.into_bi()?;
        while let Some(RaftRequest { id, frame }) = receiver.recv().await? {
            push_answer(&mut sender, RaftAnswer { id, result: self.refuse(from, frame.call, refusal) })?;
            sender.flush().await?;
        }
        Ok(())
    }

    fn refuse(&self, (from, level): (NodeId, Level), call: RaftCall, refusal: Refusal) -> RaftResult {
        match refusal {
            Refusal::Superseded if !self.handler.fences(from, call) => {
                Refusal::SupersededWithoutFencing.to_result(level)
            }
            refusal => refusal.to_result(level),
        }
    }

    fn admit(&self, from: NodeId, call: RaftCall) -> Result<(), Refusal> {
        if call == RaftCall::AppendEntries {
            return Ok(());
        }
        let members = self.handler.members();
        self.admission.lock().admit(&members, from, call)
    }

    async fn serve_snapshot(
        &self,
        from: NodeId,
        stream: Accepted<RaftStream>,
        snapshots: &Semaphore,
    ) -> Result<(), FrameError> {
        let (sender, receiver) = stream.into_bi()?;
        let Ok(_permit) = snapshots.try_acquire() else {
            // Dropping the halves resets both directions.
            drop(snapshot_io::stream(sender, receiver));
            if !snapshots.is_closed() {
                warn!(node = %from, "snapshot refused: another snapshot from the same node is still being received");
            }
            return Ok(());
        };
        info!(node = %from, "receiving a snapshot");
        if let Err(reason) = self.handler.snapshot(snapshot_io::stream(sender, receiver)).await {
            warn!(node = %from, reason, "failed to receive a snapshot");
        }
        Ok(())
    }
}

fn push_answer(sender: &mut FrameSender<RaftAnswer>, answer: RaftAnswer) -> Result<(), FrameError> {
    let id = answer.id;
    match sender.push(&answer) {
        Err(FrameError::Codec(error)) => {
            sender.push(&RaftAnswer { id, result: RaftResult::Err(error.to_string()) })
        }
        pushed => pushed,
    }
}

impl fmt::Debug for RaftServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RaftServer")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: NodeId = NodeId(1);
    const TWO: NodeId = NodeId(2);
    const THREE: NodeId = NodeId(3);

    #[test]
    fn the_first_release_is_told_in_words_that_it_is_superseded() {
        assert!(matches!(Refusal::Superseded.to_result(Level::V0_1), RaftResult::Err(_)));
    }

    #[test]
    fn the_second_release_is_spared_in_words_that_do_not_fence_it() {
        assert!(matches!(Refusal::SupersededWithoutFencing.to_result(Level::V0_2), RaftResult::Err(_)));
    }

    #[test]
    fn a_joining_node_listens_to_everybody() {
        let mut admission = Admission::default();
        for call in [RaftCall::AppendEntries, RaftCall::InstallSnapshot, RaftCall::Vote] {
            assert_eq!(admission.admit(&[], TWO, call), Ok(()));
        }
    }

    #[test]
    fn a_removed_member_cannot_ask_for_votes_and_a_removed_leader_can_finish() {
        let mut admission = Admission::default();
        assert_eq!(admission.admit(&[ONE, TWO, THREE], THREE, RaftCall::Vote), Ok(()));
        for call in [RaftCall::Vote, RaftCall::PreVote, RaftCall::TransferLeader] {
            assert_eq!(admission.admit(&[ONE, TWO], THREE, call), Err(Refusal::Removed(THREE)));
        }
        assert_eq!(admission.admit(&[ONE, TWO], THREE, RaftCall::AppendEntries), Ok(()));
        assert_eq!(admission.admit(&[ONE, TWO], TWO, RaftCall::Vote), Ok(()));
    }

    #[test]
    fn a_newcomer_this_node_has_not_heard_of_may_be_elected_and_lead() {
        let mut admission = Admission::default();
        for call in [RaftCall::PreVote, RaftCall::Vote, RaftCall::AppendEntries, RaftCall::InstallSnapshot] {
            assert_eq!(admission.admit(&[ONE, TWO], THREE, call), Ok(()));
        }
    }
}
