//! Join tokens, and the records of the nodes that joined with them. All of it needs at least
//! [`Level::V0_3`](crate::Level::V0_3).

use serde::{Deserialize, Serialize};

use super::TokenRow;
use crate::{NodeId, addresses::NodeAddresses};

/// The maximum number of stored tokens. Unusable tokens are kept until the room is needed, so that a refusal can say why.
pub const TOKENS_MAX: usize = 100;
/// The maximum number of control nodes that have joined and are not members yet.
pub const WAITING_MAX: usize = 16;
/// The largest accepted difference between the clocks of a joining machine and of the cluster.
pub const CLOCK_SKEW_MAX_MS: u64 = 60_000;

/// A SHA-256 hash.
pub type Digest = [u8; 32];

/// A change to the join tokens or the joined nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinChange {
    /// Stores a token.
    Create(JoinTokenRow),
    /// Revokes the token with this hash.
    Revoke(Digest),
    /// Uses a token. Returns `Applied::Joined`.
    Redeem(Redemption),
    /// Records that a node is a member of the control group, so that the leader never adds it again.
    Admitted(NodeId),
    /// Records that an operator removed a node, which ends its renewals and an edge's links.
    Removed(NodeId),
}

/// A machine's use of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redemption {
    /// The hash of the token.
    pub token: Digest,
    /// The hash of the node's public key, which identifies a repeated request.
    pub key: Digest,
    /// The addresses of a control node; `None` for an edge.
    pub control: Option<NodeAddresses>,
    /// The members of the control group, whose ids are taken. Apply cannot read the membership.
    pub members: Vec<NodeId>,
}

/// The record of a join token. The token cannot be rebuilt from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenRow {
    /// The hash of the token.
    pub hash: Digest,
    /// Whether control nodes may join. Edges always may.
    pub admits_control: bool,
    /// The time of expiry, in milliseconds of log time.
    pub expires_ms: u64,
    /// How many machines may join.
    pub uses: u32,
    /// How many machines have joined.
    pub used: u32,
    /// Whether an operator has revoked the token.
    pub is_revoked: bool,
    /// The API token that created this one, and without which the leader refuses it; `None` for an operator.
    pub creator: Option<Box<TokenRow>>,
}

/// The state of joining. Only a cluster that has had a join token stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinsRow {
    /// The tokens, oldest first.
    pub tokens: Vec<JoinTokenRow>,
    /// The control nodes that the leader has yet to add, oldest first.
    pub waiting: Vec<(NodeId, NodeAddresses)>,
    /// All later joins get a higher id.
    pub last_node: NodeId,
}

/// The record of a node that has joined or was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enrolment {
    /// Joined as an edge.
    Edge,
    /// Joined as a control node, so the leader may promote it.
    Control,
    /// A member that did not join with a token, and whose removal was requested.
    Manual,
    /// Removed by an operator.
    Removed,
}

/// The hosts that an operator has given to a node. Needs [`Level::V0_4`](crate::Level::V0_4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeHosts {
    /// The cluster in which they were set. After a restore, the node's id may belong to another machine.
    pub cluster: Option<crate::raft_rpc::ClusterId>,
    /// DNS names in lower case, and IP addresses in their canonical form.
    pub hosts: Vec<String>,
}

/// Why a token cannot be created or used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinRefusal {
    /// No token has this hash.
    #[error("this cluster does not know the join token: create a new one with `carillon join-token create`")]
    Unknown,
    /// The token was revoked.
    #[error("the join token was revoked: create a new one with `carillon join-token create`")]
    Revoked,
    /// The token has expired.
    #[error("the join token has expired: create a new one with `carillon join-token create`")]
    Expired,
    /// As many machines have joined as the token allows.
    #[error("the join token is used up: create a new one with `carillon join-token create`")]
    UsedUp,
    /// A control node presented a token for edges.
    #[error(
        "the join token admits only edges: add --edge, or create a token for control nodes with `carillon \
         join-token create`"
    )]
    EdgesOnly,
    /// The key belongs to a node with the other role.
    #[error(
        "this machine has already joined as node {0} with another role: repeat the original command, or run \
         `carillon cluster remove {0}` and delete the node's files first"
    )]
    OtherRole(NodeId),
    /// The key belongs to a removed node.
    #[error(
        "node {0} was removed from the cluster: delete its configuration, certificates and data, and join as a \
         new node"
    )]
    Removed(NodeId),
    /// See [`WAITING_MAX`].
    #[error(
        "{WAITING_MAX} control nodes, such as node {0}, have joined but never started: start them, or remove them \
         with `carillon cluster remove`"
    )]
    TooManyWaiting(NodeId),
    /// See [`TOKENS_MAX`].
    #[error("the cluster has {TOKENS_MAX} usable join tokens: revoke one with `carillon join-token revoke`")]
    TooManyTokens,
}

/// Returns the id by which the token with this hash is listed and revoked.
pub fn token_id(hash: &Digest) -> String {
    format!("{:016x}", hash.first_chunk().map_or(0, |first| u64::from_be_bytes(*first)))
}

impl JoinTokenRow {
    /// Whether the token has neither expired nor been revoked.
    pub fn is_current(&self, now_ms: u64) -> bool {
        !self.is_revoked && now_ms < self.expires_ms
    }
}

impl JoinsRow {
    /// Whether the leader has yet to add this node.
    pub fn is_waiting(&self, node: NodeId) -> bool {
        self.waiting.iter().any(|(id, _)| *id == node)
    }

    /// Checks that a machine may join. `known` is the node that already has the machine's key.
    pub fn check(
        &self,
        asked: &Redemption,
        known: Option<(NodeId, Enrolment)>,
        now_ms: u64,
    ) -> Result<(), JoinRefusal> {
        let token = self.tokens.iter().find(|token| token.hash == asked.token).ok_or(JoinRefusal::Unknown)?;
        let is_control = asked.control.is_some();
        match known {
            _ if token.is_revoked => Err(JoinRefusal::Revoked),
            _ if now_ms >= token.expires_ms => Err(JoinRefusal::Expired),
            _ if is_control && !token.admits_control => Err(JoinRefusal::EdgesOnly),
            None if token.used >= token.uses => Err(JoinRefusal::UsedUp),
            Some((node, Enrolment::Removed)) => Err(JoinRefusal::Removed(node)),
            Some((node, enrolment)) if enrolment != asked.enrolment() => Err(JoinRefusal::OtherRole(node)),
            Some((node, _)) if self.is_waiting(node) => Ok(()),
            _ if is_control && self.waiting.len() >= WAITING_MAX => {
                Err(JoinRefusal::TooManyWaiting(self.waiting[0].0))
            }
            _ => Ok(()),
        }
    }
}

impl Redemption {
    /// Returns the record that the node gets.
    pub fn enrolment(&self) -> Enrolment {
        if self.control.is_some() { Enrolment::Control } else { Enrolment::Edge }
    }
}
