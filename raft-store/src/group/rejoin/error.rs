//! The reasons for which a member cannot rejoin yet, as the member itself and the leader see them.

use cluster_proto::NodeId;

use crate::{log_trust::TrustError, membership::MembershipError};

/// A problem that a member found while checking the voters. Operators see it in `/readyz` and `cluster status`.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(
        "the data directory is a copy in which this node is the only voter, but `cluster.seeds` names \
         several nodes: start the others"
    )]
    OnlyVoterWithSeeds,
    #[error(
        "the data directory is a copy in which this node is the only voter, but another node leads the \
         cluster"
    )]
    OnlyVoterWithLeader,
    #[error(
        "node {node} runs already, at {address}: stop this process, or give it its own node.id, its own \
         certificate and an empty data directory"
    )]
    DuplicateProcess { node: NodeId, address: String },
    #[error(
        "this node does not respond at {0}, its address in the membership: wait if that DNS name is being \
         updated, or record the new address with `carillon cluster add`"
    )]
    OwnAddressUnreachable(String),
    #[error("node {0} was removed")]
    VoterRemoved(NodeId),
    #[error(
        "node {0} lost its data (if no quorum has data, run `carillon cluster accept-loss`: first on nodes \
         with an older copy, then on empty ones)"
    )]
    VoterLostData(NodeId),
    #[error("this node has not adopted term {0} yet")]
    TermNotAdopted(u64),
    #[error("Raft did not process the vote: {0}")]
    Raft(String),
    #[error(transparent)]
    Trust(#[from] TrustError),
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Several(Vec<Obstacle>),
}

/// Why the leader did not complete a step of a readmission. The next round decides again.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error("the member has verified its log since its last report")]
    AlreadyChecked,
    #[error("the member's log has not reached its high-water mark yet")]
    BelowHighWaterMark,
    #[error("the member is not connected")]
    NotConnected,
    #[error("the step timed out")]
    TimedOut,
    #[error("Raft did not reset the member's replication progress: {0}")]
    ResetProgress(String),
    #[error(transparent)]
    Membership(#[from] MembershipError),
    #[error(transparent)]
    Trust(#[from] TrustError),
}
