//! The network interface that `raft-store` needs: RPCs with opaque bodies between control nodes.
//!
//! The `control` crate implements it over QUIC, without depending on openraft.

use std::{fmt, future::Future, pin::Pin, time::Duration};

use bytes::Bytes;
use cluster_proto::{
    Level, NodeId,
    link::NodeAddresses,
    raft_rpc::{Lineage, RaftCall},
    restoration::Authority,
};
use tokio::io::{AsyncRead, AsyncWrite};

/// A boxed future, so that [`Transport`] can be a trait object.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Carries Raft RPCs to other control nodes.
pub trait Transport: Send + Sync + fmt::Debug + 'static {
    /// Announces this cluster id on every new connection, so that nodes with another cluster's data refuse the
    /// connection.
    fn set_lineage(&self, cluster: Lineage);

    /// From now on, no connection makes a node of an earlier cluster fence itself, whatever its release. Nodes below
    /// [`Level::V0_3`] then refuse all calls, so use this only for a cluster that has no such members.
    fn spare_older_releases(&self) {}

    /// The CAs that this node trusts.
    fn authorities(&self) -> Vec<Authority> {
        Vec::new()
    }

    /// The highest level that both this node and `target` support; `None` while they are not connected.
    fn level(&self, target: NodeId) -> Option<Level>;

    /// The round-trip time to `target`; `None` while there is no connection.
    fn round_trip(&self, target: NodeId) -> Option<Duration>;

    /// Connects to a node that may not be a member yet, and returns its level.
    fn ask_level<'a>(
        &'a self,
        target: NodeId,
        addresses: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<Level, TransportError>>;

    /// Asks the machine of `target` whether a process listens on the node's port.
    fn probe_port<'a>(&'a self, _target: NodeId, _addresses: &'a NodeAddresses) -> BoxFuture<'a, PortState> {
        Box::pin(async { PortState::Unknown })
    }

    /// Sends one request, and waits at most `timeout` for the response.
    fn call<'a>(
        &'a self,
        target: NodeId,
        addresses: &'a NodeAddresses,
        call: RaftCall,
        body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, TransportError>>;

    /// Opens a separate stream for a snapshot. The other end is passed to the receiver's
    /// [`crate::ControlGroup::receive_snapshot`].
    fn open_snapshot<'a>(
        &'a self,
        target: NodeId,
        addresses: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<SnapshotStream, TransportError>>;
}

/// The result of probing a node's port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    /// A process listens on the port, though it may be busy or suspended.
    Listening,
    /// The machine refused the connection: no process listens on the port.
    Refused,
    /// The machine did not respond.
    Unknown,
}

/// The two halves of a snapshot stream. Dropping the writer without `shutdown` aborts the transfer.
pub struct SnapshotStream {
    /// The half that sends to the peer.
    pub writer: Box<dyn AsyncWrite + Send + Unpin>,
    /// The half that receives from the peer.
    pub reader: Box<dyn AsyncRead + Send + Unpin>,
}

impl fmt::Debug for SnapshotStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SnapshotStream")
    }
}

/// Why an RPC failed.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The node cannot be reached, so it did not handle the request.
    #[error("node {target} at {address} is unreachable: {reason}")]
    Unreachable {
        /// The node that was called.
        target: NodeId,
        /// The address that was tried.
        address: String,
        /// The underlying error.
        reason: String,
    },
    /// The connection broke. The request may or may not have been handled.
    #[error("the connection to node {target} broke: {reason}")]
    Broken {
        /// The node that was called.
        target: NodeId,
        /// The underlying error.
        reason: String,
    },
    /// The node responded with a refusal.
    #[error("node {target} refused: {reason}")]
    Refused {
        /// The node that was called.
        target: NodeId,
        /// The reason that the node gave.
        reason: String,
        /// Whether the node's cluster is a successor of the caller's.
        superseded: bool,
    },
    /// The node did not respond in time.
    #[error("node {target} did not respond in time")]
    Timeout {
        /// The node that was called.
        target: NodeId,
    },
}
