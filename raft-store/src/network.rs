//! Carries openraft's RPCs over [`Transport`]: the client side of every RPC, and the server side of snapshot streams.
//!
//! Responses are checked before openraft sees them. A vote from a member with a rolled-back log, or a conflict from a
//! member that lost acknowledged entries, is reported to openraft as an unreachable peer.

use std::{
    collections::BTreeMap,
    future::{Future, ready},
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use cluster_proto::{NodeId, codec::decode_value, link::NodeAddresses, raft_rpc::RaftCall};
use futures_util::{Stream, StreamExt as _, future::BoxFuture, stream::BoxStream};
use health::{Check, Kind};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2, RaftSnapshotBuilder,
    async_runtime::watch::WatchReceiver,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    commit_notices::CommitNotices,
    log::store::LogStore,
    log_trust::{Acknowledged, HighWaterMarks},
    peers::{AddressBook, request},
    snapshot::{Snapshot, SnapshotDir, SnapshotStore, stream},
    state_machine::Raft,
    transport::{SnapshotStream, Transport, TransportError},
    type_config::{TypeConfig, Vote},
    wire::{self, AppendEntriesResponse},
};

/// The timeout of an AppendEntries with entries. It includes the follower's fsync, and a slow disk is no reason to
/// resend.
const APPEND_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeouts grow with the request's size at this rate, so that a slow network causes no resends either. The connection
/// itself detects a dead peer.
const SLOWEST_BYTES_PER_S: usize = 32 * 1024;
/// The timeout of an AppendEntries without entries, which is a heartbeat or carries the commit index, and needs no
/// fsync. It allows for distant nodes.
const EMPTY_APPEND_TIMEOUT: Duration = Duration::from_secs(1);
type RpcError = RPCError<TypeConfig>;

/// Creates openraft's client for each peer.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) own: NodeId,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) book: AddressBook,
    pub(crate) acknowledged: Acknowledged,
    pub(crate) high_water_marks: HighWaterMarks,
    transfers: TransferChecks,
}

/// The health of the snapshot transfers to each peer. openraft creates a client for every transfer, so a peer's clients
/// share one check, which ends when replication to the peer does.
#[derive(Clone, Default)]
struct TransferChecks(Arc<Mutex<BTreeMap<u64, Weak<Check>>>>);

impl TransferChecks {
    fn of(&self, peer: u64) -> Arc<Check> {
        let mut checks = self.0.lock();
        checks.retain(|_, check| check.strong_count() > 0);
        let known = checks.get(&peer).and_then(Weak::upgrade);
        let check = known.unwrap_or_else(|| Arc::new(Check::new(Kind::Snapshot, peer)));
        checks.insert(peer, Arc::downgrade(&check));
        check
    }
}

impl Network {
    pub(crate) fn new(own: NodeId, transport: Arc<dyn Transport>, log: LogStore) -> Self {
        let book = AddressBook::default();
        let high_water_marks = HighWaterMarks { log, transport: transport.clone(), book: book.clone() };
        let transfers = TransferChecks::default();
        Self { own, transport, book, acknowledged: Acknowledged::default(), high_water_marks, transfers }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &NodeAddresses) -> Peer {
        let transfers = self.transfers.of(target);
        Peer { target: NodeId(target), addresses: Arc::new(node.clone()), network: self.clone(), transfers }
    }
}

/// openraft's client for one peer.
pub(crate) struct Peer {
    target: NodeId,
    /// The addresses at the client's creation. Used only if the address book lacks the peer.
    addresses: Arc<NodeAddresses>,
    network: Network,
    transfers: Arc<Check>,
}

impl Peer {
    fn addresses(&self) -> Arc<NodeAddresses> {
        self.network.book.of(self.target).unwrap_or_else(|| self.addresses.clone())
    }

    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        call: RaftCall,
        request: &Q,
        limit: Duration,
    ) -> Result<A, RpcError> {
        let body = encode(request).map_err(|e| RPCError::Network(NetworkError::new(&e)))?;
        let limit = limit + Duration::from_secs((body.len() / SLOWEST_BYTES_PER_S) as u64);
        let transport = &self.network.transport;
        let addresses = self.addresses();
        let answer = transport.call(self.target, &addresses, call, Bytes::from(body), limit).await;
        let answer = answer.map_err(|e| self.rpc_error(call, limit, &e))?;
        decode_value(&answer).map_err(|e| RPCError::Network(NetworkError::new(&e)))
    }

    async fn ask_vote(
        &self,
        call: RaftCall,
        request: VoteRequest<TypeConfig>,
        limit: Duration,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let answer: VoteResponse<TypeConfig> =
            self.call(call, &wire::VoteRequest::from(request), limit).await?;
        let checked = self.network.high_water_marks.check(self.target, answer.last_log_id).await;
        checked.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
        Ok(answer)
    }

    fn rpc_error(&self, call: RaftCall, limit: Duration, error: &TransportError) -> RpcError {
        match error {
            // openraft backs off after `Unreachable`, and retries the other errors at once.
            TransportError::Unreachable { .. } | TransportError::Refused { .. } => {
                RPCError::Unreachable(Unreachable::new(error))
            }
            TransportError::Broken { .. } => RPCError::Network(NetworkError::new(error)),
            TransportError::Timeout { .. } => RPCError::Timeout(Timeout {
                action: match call {
                    RaftCall::AppendEntries
                    | RaftCall::Report
                    | RaftCall::LogTrust
                    | RaftCall::Probe
                    | RaftCall::Disk
                    | RaftCall::Fitness
                    | RaftCall::Settings
                    | RaftCall::Wakes => RPCTypes::AppendEntries,
                    RaftCall::InstallSnapshot => RPCTypes::InstallSnapshot,
                    RaftCall::TransferLeader => RPCTypes::TransferLeader,
                    RaftCall::Vote | RaftCall::PreVote => RPCTypes::Vote,
                },
                id: self.network.own.0,
                target: self.target.0,
                timeout: limit,
            }),
        }
    }

    fn streaming_error(&self, error: &TransportError) -> StreamingError<TypeConfig> {
        match error {
            TransportError::Unreachable { .. } | TransportError::Refused { .. } => {
                StreamingError::Unreachable(Unreachable::new(error))
            }
            _ => StreamingError::Network(NetworkError::new(error)),
        }
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let opened = self.network.transport.open_snapshot(self.target, &self.addresses()).await;
        let stream = opened.map_err(|e| self.streaming_error(&e))?;
        let sent = stream::send(stream, vote, snapshot.meta, &snapshot.snapshot).await;
        // Report `Unreachable`, so that openraft backs off before it sends the whole snapshot again.
        let answer = sent.map_err(|e| StreamingError::Unreachable(Unreachable::new(&e)))?;
        answer.map_err(|reason| StreamingError::Unreachable(Unreachable::new(&io::Error::other(reason))))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotDir;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let limit = if rpc.entries.is_empty() { EMPTY_APPEND_TIMEOUT } else { APPEND_TIMEOUT };
        let sent = self.network.acknowledged.sending(self.target, &rpc);
        let answer: AppendEntriesResponse = self.call(RaftCall::AppendEntries, &rpc, limit).await?;
        if !rpc.entries.is_empty() && matches!(answer, AppendEntriesResponse::Success) {
            // The peer no longer needs a snapshot.
            self.transfers.ok();
        }
        match self.network.acknowledged.record_response(self.target, sent, &answer) {
            true => answer.into_result(rpc.prev_log_id, rpc.last_log_id()).ok_or_else(|| {
                RPCError::Unreachable(Unreachable::new(&io::Error::other(
                    "the peer reported a conflict at the start of the log",
                )))
            }),
            // Withhold the response: openraft still counts on entries that the member has lost.
            false => Err(RPCError::Unreachable(Unreachable::new(&io::Error::other(
                "the peer lacks log entries that it had acknowledged",
            )))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let mut notices = CommitNotices::default();
        stream_append_sequential(
            self,
            appends.filter_map(move |append| ready(notices.filter(append))),
            option,
        )
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(RaftCall::Vote, rpc, option.soft_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.ask_vote(RaftCall::PreVote, rpc, option.soft_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // No overall timeout, because a snapshot may be large. Each step has its own; see `snapshot::stream`.
        tokio::select! {
            closed = cancel => Err(closed.into()),
            result = self.send_snapshot(vote, snapshot) => {
                self.transfers.record(&result);
                result
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        self.call(RaftCall::TransferLeader, &req, option.soft_ttl()).await
    }
}

/// Measures the request before encoding it, because a growing vector would copy the entries several times.
fn encode(request: &impl Serialize) -> Result<Vec<u8>, cluster_proto::codec::ValueError> {
    let len = postcard::serialized_size(request)?;
    let mut bytes = Vec::with_capacity(len);
    cluster_proto::codec::append_value(request, &mut bytes).map(|()| bytes)
}

/// The server side of [`Peer::send_snapshot`]. Also serves requests for a snapshot.
pub(crate) async fn serve_snapshot(
    raft: &Raft,
    store: &SnapshotStore,
    differs: bool,
    mut stream: SnapshotStream,
) -> Result<(), String> {
    let received = match stream::begin(&mut stream.reader).await {
        Ok(header) if header.is_request() => return give_snapshot(raft, differs, stream).await,
        Ok(header) => stream::receive(header, &mut stream.reader, store).await,
        Err(error) => Err(error),
    };
    let result = match received {
        Ok(received) => {
            let snapshot = Snapshot { meta: received.meta, snapshot: received.dir };
            raft.install_full_snapshot(received.vote, snapshot).await.map_err(|e| e.to_string())
        }
        Err(error) => Err(format!("cannot receive a snapshot: {error}")),
    };
    let answered = stream::answer(&mut stream.writer, &result).await;
    result?;
    answered.map_err(|e| format!("cannot respond to a snapshot transfer: {e}"))
}

/// Sends a snapshot to a member that is repairing diverged tables. The snapshot is newly taken, so that the member's
/// log still has the entries after it. Refuses if this member's own tables have diverged.
async fn give_snapshot(raft: &Raft, differs: bool, mut stream: SnapshotStream) -> Result<(), String> {
    let made = if differs {
        Err("the requested node cannot provide a snapshot, because its own tables have diverged".to_owned())
    } else {
        make_snapshot(raft).await
    };
    let given = match &made {
        Ok(Snapshot { meta, snapshot }) => {
            let vote = raft.metrics().borrow_watched().vote;
            stream::give(&mut stream.writer, vote, meta.clone(), snapshot).await
        }
        Err(reason) => stream::answer(&mut stream.writer, &Err::<(), _>(reason)).await,
    };
    made?;
    given.map_err(|e| format!("cannot send the requested snapshot: {e}"))
}

/// Takes a snapshot of the tables as they are now, and makes it the current snapshot.
pub(crate) async fn make_snapshot(raft: &Raft) -> Result<Snapshot, String> {
    let tables = raft.with_state_machine(|tables| {
        let tables = tables.clone();
        Box::pin(async move { tables })
    });
    let mut tables = tables.await.map_err(|e| e.to_string())?;
    tables.build_snapshot().await.map_err(|e| format!("cannot take a snapshot: {e}"))
}

/// Decodes the target of a leadership transfer request.
pub(crate) fn successor(transfer: &Bytes) -> Option<NodeId> {
    let transfer: TransferLeaderRequest<TypeConfig> = request(transfer).ok()?;
    Some(NodeId(*transfer.to_node_id()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_transfer_is_remembered_until_replication_to_its_peer_ends() {
        let checks = TransferChecks::default();
        let replication = checks.of(2);
        checks.of(2).failed("no space");
        assert!(checks.of(2).is_failing() && !checks.of(3).is_failing());
        drop(replication);
        assert!(!checks.of(2).is_failing());
    }
}
