//! The client side of the two log trust RPCs: probing a node's log, and changing its log trust.

use cluster_proto::{
    Feature, Level, NodeId,
    link::NodeAddresses,
    raft_rpc::{LogTrust, LogTrustRequest, RaftCall},
};

use super::{ProbeResponse, TrustError};
use crate::{
    peers::{self, CallError},
    transport::Transport,
};

/// Returns the state of a node's log. A node whose log unexpectedly ends before `high_water_mark` marks it as suspect.
pub(crate) async fn probe(
    transport: &dyn Transport,
    (node, addresses): (NodeId, &NodeAddresses),
    high_water_mark: Option<u64>,
) -> Result<ProbeResponse, TrustError> {
    let level = transport.ask_level(node, addresses).await.map_err(CallError::from)?;
    if !level.has(Feature::LogTrust) {
        return Err(TrustError::CannotBeProbed { node, level });
    }
    peers::ask(transport, (node, addresses), RaftCall::Probe, &high_water_mark)
        .await
        .map_err(TrustError::from)
}

/// Sends a log trust request, and returns the node's response. Returns `None` without sending anything if the node's
/// version has no log trust.
pub(crate) async fn send_request(
    transport: &dyn Transport,
    (node, addresses): (NodeId, &NodeAddresses),
    level: Level,
    request: LogTrustRequest,
) -> Result<Option<LogTrust>, TrustError> {
    if !level.has(Feature::LogTrust) {
        return Ok(None);
    }
    peers::ask(transport, (node, addresses), RaftCall::LogTrust, &request)
        .await
        .map(Some)
        .map_err(TrustError::from)
}
