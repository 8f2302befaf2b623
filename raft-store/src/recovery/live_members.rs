//! Finds the members of the old cluster that still run. A restore or recovery would lose whatever they have accepted.

use cluster_proto::{
    Feature, NodeId,
    link::NodeAddresses,
    raft_rpc::{ClusterId, Lineage, RaftCall},
};
use futures_util::future::try_join_all;
use tables::EntryPosition;

use super::{RecoveryError, position};
use crate::{
    log_trust::ProbeResponse,
    peers::{self, CallError},
    recovery::backup::Summary,
    transport::{Transport, TransportError},
};

/// Returns a voter named in the backup that runs with data, at a link address other than `own`.
pub async fn find_running(
    transport: &dyn Transport,
    backup: &Summary,
    own: &str,
) -> Result<Option<NodeId>, RecoveryError> {
    // Announce the cluster's original id, which supersedes no cluster and so fences no node.
    if backup.cluster != ClusterId::UNNAMED {
        transport.set_lineage(Lineage::founded(backup.cluster));
    }
    let others: Vec<_> =
        backup.voters.iter().filter(|(_, addresses)| addresses.link != own).cloned().collect();
    match live_members(transport, &others).await {
        Ok(live_members) => Ok(live_members.first().map(|(node, _)| *node)),
        Err(RecoveryError::Superseded(node)) => Ok(Some(node)),
        Err(other) => Err(other),
    }
}

/// The voters that run and may have data, each with the end of its log (zero if unknown).
pub(super) async fn live_members(
    transport: &dyn Transport,
    voters: &[(NodeId, NodeAddresses)],
) -> Result<Vec<(NodeId, EntryPosition)>, RecoveryError> {
    let answers =
        try_join_all(voters.iter().map(|(node, addresses)| ask(transport, *node, addresses))).await?;
    Ok(answers.into_iter().flatten().collect())
}

async fn ask(
    transport: &dyn Transport,
    node: NodeId,
    addresses: &NodeAddresses,
) -> Result<Option<(NodeId, EntryPosition)>, RecoveryError> {
    match transport.ask_level(node, addresses).await {
        Ok(level) if level.has(Feature::LogTrust) => {}
        // Version 0.1.0 cannot report its log, so assume that the node has data.
        Ok(_) => return Ok(Some((node, EntryPosition::default()))),
        Err(_) => return Ok(None),
    }
    match peers::ask::<ProbeResponse>(transport, (node, addresses), RaftCall::Probe, &None::<u64>).await {
        Ok(log) => Ok(log.trust.counts().then(|| (node, log.last.map(position).unwrap_or_default()))),
        Err(CallError::Transport(TransportError::Refused { superseded: true, .. })) => {
            Err(RecoveryError::Superseded(node))
        }
        // The node is slow, or belongs to another cluster. Count it as live, so that an operator checks before data is
        // given up.
        Err(_) => Ok(Some((node, EntryPosition::default()))),
    }
}
