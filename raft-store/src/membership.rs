//! Reads and changes the control group's Raft membership, and transfers leadership.
//!
//! These functions wrap openraft. The checks that precede a change are in `group::members`.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
    time::Duration,
};

use cluster_proto::{Level, NodeId, link::NodeAddresses};
use openraft::{
    ChangeMembers, Precondition,
    async_runtime::watch::WatchReceiver,
    errors::{ChangeMembershipError, ClientWriteError, ForwardReason, InitializeError, RaftError},
    raft::ClientWriteResponse,
};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    state_machine::Raft,
    transport::Transport,
    type_config::{LogId, TypeConfig},
};

/// A learner that lags by at most this many entries can become a voter without slowing down commits.
pub(crate) const PROMOTE_LAG_MAX: u64 = 1_000;
pub(crate) const CHANGE_MAX: Duration = Duration::from_secs(30);
const TRANSFER_MAX: Duration = Duration::from_secs(5);
const RETRY_EVERY: Duration = Duration::from_millis(50);

/// A node of the control group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's id.
    pub id: NodeId,
    /// The node's addresses, as recorded in the membership.
    pub addresses: NodeAddresses,
    /// Whether the node counts towards the quorum. If not, it is a learner and only receives the log.
    pub voter: bool,
    /// The node's match index: the last log index known to be replicated to it. Only the leader knows it.
    pub matched: Option<u64>,
    /// The highest level that both the node and this node support; `None` while they are not connected.
    pub level: Option<Level>,
}

/// Why a membership change or a leadership transfer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Only the leader changes the membership.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The group was already bootstrapped.
    #[error("this control group is already initialized")]
    AlreadyInitialized,
    /// Another change is not finished yet.
    #[error("another membership change is in progress; try again when it is finished")]
    InProgress,
    /// The node is not a member.
    #[error("node {0} is not a member of the control group")]
    UnknownNode(NodeId),
    /// The learner must catch up before it is promoted.
    #[error("node {node} is {lag} entries behind; try again when it has caught up")]
    Behind {
        /// The learner.
        node: NodeId,
        /// The number of entries that the learner lacks.
        lag: u64,
    },
    /// The node does not support the cluster's level, and would crash at the first entry that it cannot read.
    #[error(
        "node {node} supports only release {}, but the cluster needs release {} or a later one: install \
         the release of the other nodes on it first",
        .known.version(),
        .reached.version()
    )]
    TooOld {
        /// The node.
        node: NodeId,
        /// The highest level that the node supports.
        known: Level,
        /// The cluster's level.
        reached: Level,
    },
    /// The node did not respond, so it could not be checked.
    #[error(
        "node {node} does not respond, and nothing was changed: start it first, and check its addresses \
         ({reason})"
    )]
    Silent {
        /// The node.
        node: NodeId,
        /// The error of the last attempt.
        reason: String,
    },
    /// The node refused the change, or a safety check failed.
    #[error("nothing was changed for node {node}: {reason}")]
    Declined {
        /// The node that the change concerns.
        node: NodeId,
        /// Why the change was refused.
        reason: String,
    },
    /// The node's tables have diverged, so it must not lead.
    #[error(
        "the tables of node {0} have diverged from those of the other nodes: it can lead again once they \
         are repaired"
    )]
    Differs(NodeId),
    /// The node's clock disagrees with the majority, so it must not lead.
    #[error(
        "the clock of node {0} differs from those of most control nodes: correct the clock before the node \
         can lead"
    )]
    WrongClock(NodeId),
    /// The node's disk is full, so it would refuse every push and hand leadership back.
    #[error("node {0} has less free disk space than its storage.disk_reserve: it can lead when it has room")]
    DiskFull(NodeId),
    /// The node cannot decrypt keys of push services that the leader can, so it would hand leadership back.
    #[error(
        "node {0} cannot read the stored keys of push services: it can lead when it has the leader's wake.key_file"
    )]
    LacksWakeKeys(NodeId),
    /// The transfer to this node failed, and the same leader won the next election.
    #[error("node {0} did not take over the leadership, and the same leader was elected again; try again")]
    ElectedAgain(NodeId),
    /// The group would be left without voters.
    #[error("the control group needs at least one voter")]
    LastVoter,
    /// The change may have been proposed. Check the membership to see whether it took effect.
    #[error(
        "the outcome is unknown: the control group did not respond in time; check the members with \
         `carillon cluster status`"
    )]
    Unknown,
    /// This node is shutting down.
    #[error("this node is stopping")]
    Stopped,
}

type ChangeResult =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// The members according to this node's latest membership, with their levels.
pub(crate) fn members(raft: &Raft, transport: &dyn Transport) -> Vec<Member> {
    let own = *raft.node_id();
    let level = |id: NodeId| if id.0 == own { Some(Level::NEWEST) } else { transport.level(id) };
    listed(raft).into_iter().map(|member| Member { level: level(member.id), ..member }).collect()
}

/// If this node advertises another member's address instead of its own, returns that member and the address.
pub(crate) fn misplaced(raft: &Raft, advertised: &NodeAddresses) -> Option<(NodeId, String)> {
    let id = *raft.node_id();
    let members = listed(raft);
    let own = &members.iter().find(|member| member.id.0 == id)?.addresses;
    let ports: [fn(&NodeAddresses) -> &String; 2] = [|at| &at.link, |at| &at.api];
    ports.into_iter().filter(|port| port(own) != port(advertised)).find_map(|port| {
        let other = members.iter().find(|member| port(&member.addresses) == port(advertised))?;
        Some((other.id, port(advertised).clone()))
    })
}

/// The number of voters in this node's latest membership.
pub(crate) fn voters_len(raft: &Raft) -> usize {
    raft.metrics().borrow_watched().membership_config.voter_ids().count()
}

/// The log index of this node's latest membership.
pub(crate) fn index(raft: &Raft) -> Option<u64> {
    newest(raft).map(|at| at.index)
}

/// The log id of this node's latest membership.
pub(crate) fn newest(raft: &Raft) -> Option<LogId> {
    *raft.metrics().borrow_watched().membership_config.log_id()
}

/// The members without their levels.
fn listed(raft: &Raft) -> Vec<Member> {
    let metrics = raft.metrics().borrow_watched().clone();
    let config = metrics.membership_config.membership();
    let voters: BTreeSet<u64> = config.voter_ids().collect();
    let matched = |id: u64| match &metrics.replication {
        Some(_) if id == metrics.id => metrics.last_log_index,
        Some(replication) => replication.get(&id).copied().flatten().map(|matched| matched.index),
        None => None,
    };
    let member = |(id, addresses): (&u64, &NodeAddresses)| Member {
        id: NodeId(*id),
        addresses: addresses.clone(),
        voter: voters.contains(id),
        matched: matched(*id),
        level: None,
    };
    config.nodes().map(member).collect()
}

pub(crate) async fn initialize(
    raft: &Raft,
    nodes: Vec<(NodeId, NodeAddresses)>,
) -> Result<(), MembershipError> {
    let nodes: BTreeMap<u64, NodeAddresses> =
        nodes.into_iter().map(|(id, addresses)| (id.0, addresses)).collect();
    raft.initialize(nodes).await.map_err(|error| match error {
        RaftError::APIError(InitializeError::NotAllowed(_)) => MembershipError::AlreadyInitialized,
        RaftError::APIError(InitializeError::NotInMembers(not)) => {
            MembershipError::UnknownNode(NodeId(not.node_id))
        }
        RaftError::APIError(InitializeError::InvalidMembership(error)) => {
            MembershipError::Declined { node: NodeId(*raft.node_id()), reason: error.to_string() }
        }
        RaftError::Fatal(_) => MembershipError::Stopped,
    })
}

/// Adds a learner. For an existing member, replaces its addresses.
pub(crate) async fn add_learner(
    raft: &Raft,
    id: NodeId,
    addresses: NodeAddresses,
) -> Result<(), MembershipError> {
    let known = listed(raft).into_iter().find(|member| member.id == id);
    let nodes = BTreeMap::from([(id.0, addresses.clone())]);
    match known {
        Some(member) if member.addresses == addresses => Ok(()),
        Some(_) => change(|| raft.change_membership(ChangeMembers::SetNodes(nodes.clone()), true)).await,
        None => change(|| raft.change_membership(ChangeMembers::AddNodes(nodes.clone()), true)).await,
    }
}

pub(crate) async fn promote(raft: &Raft, id: NodeId) -> Result<(), MembershipError> {
    let member = find(raft, id)?;
    if member.voter {
        // In a joint configuration the promotion is incomplete: a quorum of the old voters is still required too.
        return if is_joint(raft) { finish(raft).await } else { Ok(()) };
    }
    let last = raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
    let lag = last.saturating_sub(member.matched.unwrap_or(0));
    if lag > PROMOTE_LAG_MAX {
        return Err(MembershipError::Behind { node: id, lag });
    }
    let voters = BTreeSet::from([id.0]);
    change(|| raft.change_membership(ChangeMembers::AddVoterIds(voters.clone()), true)).await
}

/// Promotes several learners in one change, if the membership is still `checked`.
pub(crate) async fn promote_together(
    raft: &Raft,
    learners: &[NodeId],
    checked: Option<LogId>,
) -> Result<(), MembershipError> {
    let ids: BTreeSet<u64> = learners.iter().map(|id| id.0).collect();
    let unchanged = || [Precondition::LastMembershipLogId { last_membership_log_id: checked }];
    change(|| raft.change_membership_if(ChangeMembers::AddVoterIds(ids.clone()), true, unchanged())).await
}

/// Turns a voter into a learner.
pub(crate) async fn demote(raft: &Raft, id: NodeId) -> Result<(), MembershipError> {
    let ids = BTreeSet::from([id.0]);
    change(|| raft.change_membership(ChangeMembers::RemoveVoters(ids.clone()), true)).await
}

/// Whether the membership is a joint configuration, which needs a quorum of both the old and the new voters.
pub(crate) fn is_joint(raft: &Raft) -> bool {
    raft.metrics().borrow_watched().membership_config.membership().get_joint_config().len() > 1
}

/// Completes a change of voters by leaving the joint configuration.
pub(crate) async fn finish(raft: &Raft) -> Result<(), MembershipError> {
    change(|| raft.change_membership(ChangeMembers::AddVoterIds(BTreeSet::new()), true)).await
}

/// Removes a voter or a learner.
///
/// A leader that is asked to remove itself transfers leadership and returns `NotLeader`, so that the caller retries at
/// the new leader. A voter is removed only if the membership is still `checked`, which the caller found to keep its
/// quorum without that voter.
pub(crate) async fn remove(
    raft: &Raft,
    id: NodeId,
    checked: Option<LogId>,
    unfit: &BTreeSet<NodeId>,
) -> Result<(), MembershipError> {
    let member = find(raft, id)?;
    let ids = BTreeSet::from([id.0]);
    if !member.voter {
        return change(|| raft.change_membership(ChangeMembers::RemoveNodes(ids.clone()), false)).await;
    }
    if listed(raft).iter().filter(|member| member.voter).count() == 1 {
        return Err(MembershipError::LastVoter);
    }
    if id.0 == raft.metrics().borrow_watched().id {
        // A node that has been removed cannot transfer leadership. So transfer first, and let the next leader remove
        // this node.
        transfer_leader(raft, None, unfit).await?;
        return Err(MembershipError::NotLeader { leader: None });
    }
    let unchanged = || [Precondition::LastMembershipLogId { last_membership_log_id: checked }];
    change(|| raft.change_membership_if(ChangeMembers::RemoveVoters(ids.clone()), false, unchanged())).await
}

/// Transfers leadership to `to`, or else to the voter with the longest log, but never to a member of `unfit`. Waits
/// until another node leads, or this one is elected again.
pub(crate) async fn transfer_leader(
    raft: &Raft,
    to: Option<NodeId>,
    unfit: &BTreeSet<NodeId>,
) -> Result<(), MembershipError> {
    let mut metrics = raft.metrics();
    let (own, term, leader) = {
        let now = metrics.borrow_watched();
        (now.id, now.current_term, now.current_leader)
    };
    if leader != Some(own) {
        return Err(MembershipError::NotLeader { leader: leader.map(NodeId) });
    }
    let to = match to {
        Some(id) => find(raft, id)?,
        None => best_successor(raft, own, unfit).ok_or_else(|| {
            let differs = unfit.iter().find(|member| member.0 != own);
            differs.map_or(MembershipError::LastVoter, |member| MembershipError::Differs(*member))
        })?,
    };
    if to.id.0 == own {
        return Ok(());
    }
    if !to.voter {
        return Err(MembershipError::UnknownNode(to.id));
    }
    if unfit.contains(&to.id) {
        return Err(MembershipError::Differs(to.id));
    }
    raft.trigger().transfer_leader(to.id.0).await.map_err(|_| MembershipError::Stopped)?;
    let handed_over = async {
        loop {
            let (new_term, leader) = {
                let now = metrics.borrow_watched();
                (now.current_term, now.current_leader)
            };
            match leader {
                Some(leader) if leader != own => return Ok(()),
                Some(_) if new_term > term => return Err(MembershipError::ElectedAgain(to.id)),
                _ => {}
            }
            metrics.changed().await.map_err(|_| MembershipError::Stopped)?;
        }
    };
    timeout(TRANSFER_MAX, handed_over).await.map_err(|_| MembershipError::Unknown)?
}

fn best_successor(raft: &Raft, own: u64, unfit: &BTreeSet<NodeId>) -> Option<Member> {
    listed(raft)
        .into_iter()
        .filter(|member| member.voter && member.id.0 != own && !unfit.contains(&member.id))
        .max_by_key(|member| member.matched)
}

fn find(raft: &Raft, id: NodeId) -> Result<Member, MembershipError> {
    let leader = raft.metrics().borrow_watched().current_leader;
    if leader != Some(*raft.node_id()) {
        return Err(MembershipError::NotLeader { leader: leader.map(NodeId) });
    }
    listed(raft).into_iter().find(|member| member.id == id).ok_or(MembershipError::UnknownNode(id))
}

/// Runs a membership change, and retries it while the leader's lease has lapsed.
async fn change<F: Future<Output = ChangeResult>>(make: impl Fn() -> F) -> Result<(), MembershipError> {
    let until = Instant::now() + CHANGE_MAX;
    loop {
        let left = until.saturating_duration_since(Instant::now());
        // Boxed, because openraft's future is large.
        let error = match timeout(left, Box::pin(make())).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => return Err(MembershipError::Unknown),
        };
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward))
                if forward.reason == ForwardReason::LeaseExpired =>
            {
                sleep(RETRY_EVERY).await;
            }
            error => return Err(change_error(error)),
        }
    }
}

fn change_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> MembershipError {
    match error {
        RaftError::Fatal(_) => MembershipError::Stopped,
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            MembershipError::NotLeader { leader: forward.leader_id.map(NodeId) }
        }
        RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)) => MembershipError::Unknown,
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => match error {
            ChangeMembershipError::EmptyMembership(_) => MembershipError::LastVoter,
            ChangeMembershipError::LearnerNotFound(learner) => {
                MembershipError::UnknownNode(NodeId(learner.node_id))
            }
            _ => MembershipError::InProgress,
        },
        RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => MembershipError::InProgress,
    }
}

/// Waits until the likely next leader has the whole log, so that a transfer succeeds at once.
pub(crate) async fn successor_caught_up(raft: &Raft, unfit: &BTreeSet<NodeId>) {
    let own = *raft.node_id();
    let mut metrics = raft.metrics();
    loop {
        let last = metrics.borrow_watched().last_log_index;
        if best_successor(raft, own, unfit).is_none_or(|successor| successor.matched >= last) {
            return;
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}
