//! The protocol between control nodes: the envelope of Raft's messages, and Carillon's own calls for log trust,
//! digests, clocks and disk space.
//!
//! The bodies of Raft's messages are opaque bytes here, so that this crate does not depend on openraft.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use crate::ids::ClusterId;
use crate::{Level, NodeId, Partition};

/// Returns the ALPN name of Raft traffic at a level.
///
/// Any node whose certificate has the control role may use this protocol. Only election requests are refused, and only
/// from nodes known to be removed. `docs/internals/decisions/0005-raft-certificate-rule.md` explains why access is not
/// limited to current members.
pub fn alpn(level: Level) -> Vec<u8> {
    level.protocol("carillon-raft", 1)
}

/// The kind of call that a request carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RaftCall {
    /// AppendEntries and heartbeats (the Raft paper, section 5.3).
    AppendEntries,
    /// RequestVote (section 5.2).
    Vote,
    /// Pre-vote (the Raft dissertation, section 9.6).
    PreVote,
    /// Leader transfer (the Raft dissertation, section 3.10).
    TransferLeader,
    /// InstallSnapshot (section 7). The snapshot's data travels on a [`RaftStream::Snapshot`].
    InstallSnapshot,
    /// The leader polls a member's status. The request is a [`ReportRequest`], and the response a [`Report`].
    Report,
    /// Changes or queries log trust. The request is a [`LogTrustRequest`], and the response the resulting [`LogTrust`].
    #[serde(rename = "Part")]
    LogTrust,
    /// Any member asks another for the identity of its process and the extent of its log.
    #[serde(rename = "Look")]
    Probe,
    /// The leader asks a voter for its [`DiskSpace`]. Needs [`Level::V0_3`].
    Disk,
    /// The leader has a member send wakes: [`crate::wake::WakeRequest`]. Needs [`Level::V0_4`].
    Wakes,
    /// The leader asks a voter for its [`Fitness`], instead of [`Self::Disk`]. Needs [`Level::V0_4`].
    Fitness,
    /// A member reports its configuration to the leader: [`crate::settings::SettingsReport`]. Needs [`Level::V0_4`].
    Settings,
}

/// The conditions that may make a voter a worse leader than the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fitness {
    /// The free space on its disk.
    pub disk: DiskSpace,
    /// How many stored keys of push services it cannot decrypt; `None` until it has counted them.
    pub unreadable_keys: Option<u32>,
}

/// How much space is free on a member's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskSpace {
    /// At least the configured reserve.
    #[default]
    Enough,
    /// Less than the reserve. The member leads only if no other voter can.
    BelowReserve,
    /// So little that writes may soon fail.
    Exhausted,
}

/// A cluster's id, and the id of the cluster where its data originated.
///
/// A restored or recovered cluster is a *successor*: it keeps the origin and takes a later id. It supersedes all
/// clusters with the same origin and an earlier id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The id of the cluster that was bootstrapped empty.
    pub origin: ClusterId,
    /// The id of this cluster.
    pub id: ClusterId,
}

impl Lineage {
    /// Returns the lineage of a bootstrapped cluster, which succeeds no other.
    pub const fn founded(id: ClusterId) -> Self {
        Self { origin: id, id }
    }

    /// Returns whether the cluster was restored or recovered.
    pub fn is_successor(self) -> bool {
        self.origin != self.id
    }

    /// Returns a lineage that every cluster, including this one, treats as foreign.
    pub const fn unrelated(self) -> Self {
        Self { origin: self.id, id: ClusterId::UNNAMED }
    }

    /// Returns whether this cluster has replaced `other`.
    pub fn supersedes(self, other: Self) -> bool {
        self.origin == other.origin && self.id.0 > other.id.0
    }
}

/// Whether a control node's log can be trusted.
///
/// A node whose log is empty or was rolled back has forgotten its votes and acknowledgements. If it voted, it could
/// help elect a leader that lacks committed entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Part")]
pub enum LogTrust {
    /// Nothing was ever stored, or the data directory was emptied. The node accepts no entries and does not vote.
    Empty,
    /// The node was a voter and has lost its data. It does not participate until it has been demoted.
    Lost,
    /// The node is a former voter that is catching up as a learner, and is promoted again afterwards.
    #[serde(rename = "Returning")]
    CatchingUp,
    /// The log is intact, and the node has the role that the membership gives it.
    #[serde(rename = "Full")]
    Trusted,
    /// The node was removed from the group, and does not participate until it is added again.
    Removed,
    /// The log is a copy, or is shorter than other members remember. It may lack acknowledged entries, so the node asks
    /// the other members before it participates.
    #[serde(rename = "Doubted")]
    Suspect,
}

impl LogTrust {
    /// Returns whether a node in this state accepts entries and vote requests.
    pub fn counts(self) -> bool {
        matches!(self, Self::CatchingUp | Self::Trusted)
    }
}

/// The request of a [`RaftCall::LogTrust`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "PartRequest")]
pub enum LogTrustRequest {
    /// The leader sets the member's log trust. A member that knows a later term refuses.
    Leads {
        /// The leader's term.
        term: u64,
        /// The new log trust.
        #[serde(rename = "part")]
        trust: LogTrust,
    },
    /// Asks whether the node can take part in a bootstrap. It refuses unless its log is empty, because any content
    /// belongs to another group.
    #[serde(rename = "MayFound")]
    MayBootstrap,
    /// Starts the bootstrap and makes the node's empty log trusted. Sent after all nodes have accepted
    /// [`Self::MayBootstrap`].
    #[serde(rename = "Founds")]
    Bootstrap,
    /// A node that finds no leader asks whether it is still a member. A node that knows the leader responds with
    /// [`LogTrust::Trusted`] or [`LogTrust::Removed`].
    Asks {
        /// The log index of the membership that the caller knows. Only a later membership can have removed it.
        members_at: Option<u64>,
    },
    /// Makes the node's log trusted, whatever it lacks. Sent if that loses no data, or if an operator accepts the loss.
    #[serde(rename = "LetsIn")]
    Admit,
}

/// The leader's poll of each member, about once per second. It also distributes what the leader knows about all
/// members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportRequest {
    /// The log index at which the digest is wanted.
    pub index: u64,
    /// The digests from the previous poll, if they allow a comparison.
    pub found: Option<Comparison>,
    /// The log time, and the comparison of the members' clocks.
    pub time: LeaderTime,
    /// The high-water mark of each member.
    #[serde(rename = "had")]
    pub marks: Vec<HighWaterMark>,
}

/// The progress that a member is known to have stored. The others keep it, to detect that its disk has lost data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Had")]
pub struct HighWaterMark {
    /// The member's node id.
    pub node: NodeId,
    /// The index of the last committed entry that was on the member's disk.
    pub index: Option<u64>,
    /// Whether the member was a voter. If it is a learner at present, it was demoted only until it has caught up.
    pub vote: bool,
}

/// The leader's view of time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderTime {
    /// The current log time; `None` if the leader does not know it yet.
    pub log_ms: Option<u64>,
    /// The latest comparison of the members' clocks.
    pub clocks: Clocks,
}

/// A comparison of the members' wall clocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clocks {
    /// Whether a majority of the voters agree on the time, which then counts as the true time.
    pub agreed: bool,
    /// How many milliseconds each member's clock is ahead of the true time; negative if it is behind. Without
    /// agreement, the offsets are relative to the leader's clock.
    pub ahead_ms: Vec<(NodeId, i64)>,
}

/// Clocks that differ by at most this many milliseconds count as equal. Machines synchronised by NTP differ far less.
pub const CLOCKS_SAME_WITHIN_MS: u64 = 2_000;

impl Clocks {
    /// Returns the members whose clocks are off by more than [`CLOCKS_SAME_WITHIN_MS`], with their offsets.
    pub fn off(&self) -> impl Iterator<Item = (NodeId, i64)> {
        let is_off = |(_, ahead_ms): &(NodeId, i64)| ahead_ms.unsigned_abs() > CLOCKS_SAME_WITHIN_MS;
        self.ahead_ms.iter().copied().filter(is_off)
    }
}

/// A member's view of time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberTime {
    /// The member's wall clock, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// The current log time; `None` if the member has not heard from a leader since it started.
    pub log_ms: Option<u64>,
}

/// The members' digests at one log index. They are equal unless a replica has diverged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    /// The log index.
    pub index: u64,
    /// Each member's digest.
    pub digests: Vec<(NodeId, u128)>,
    /// The digest that a majority of the voters share, if there is one.
    pub right: Option<u128>,
}

/// A member's status, in response to a [`ReportRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The index of the last entry applied to the member's tables.
    pub applied: u64,
    /// The member's digest at the requested index; `None` if it has not reached that index or has discarded the digest.
    pub digest: Option<u128>,
    /// Whether the member knows that its tables have diverged from the majority's.
    pub differs: bool,
    /// The member's program version.
    pub version: String,
    /// The highest level to which the member lets the cluster rise: the highest that its version supports, or the
    /// current one if an operator holds the level.
    pub level: u32,
    /// The member's log trust.
    #[serde(rename = "part")]
    pub trust: LogTrust,
    /// The member's view of time.
    pub time: MemberTime,
}

/// One call with its encoded request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftFrame {
    /// The control group that the call is for.
    #[serde(rename = "group")]
    pub partition: Partition,
    /// The kind of call.
    pub call: RaftCall,
    /// The encoded request.
    pub body: Bytes,
}

/// The first frame on every stream of a Raft connection, which names the stream's purpose. The caller opens all
/// streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RaftStream {
    /// A long-lived bidirectional stream of concurrent calls: [`RaftRequest`] / [`RaftAnswer`].
    Calls,
    /// A bidirectional stream for one snapshot, in the storage's format, and its response. Nothing after this header is
    /// framed.
    Snapshot,
    /// Like [`Self::Calls`], with the caller's cluster id. A node of another cluster refuses all calls.
    CallsOf(ClusterId),
    /// Like [`Self::CallsOf`], from a member of a restored or recovered cluster. A member of a superseded cluster
    /// fences itself when it reads this.
    #[serde(rename = "CallsOfHeir")]
    CallsOfSuccessor(Lineage),
    /// Like [`Self::CallsOfSuccessor`], but a member of a superseded cluster only refuses the calls. Needs
    /// [`Level::V0_3`].
    CallsWithoutFencing(Lineage),
}

/// A call with an id that its response echoes. Responses may arrive in any order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftRequest {
    /// An id that the caller chooses, unique on the stream.
    pub id: u64,
    /// The call.
    pub frame: RaftFrame,
}

/// The response to a [`RaftRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftAnswer {
    /// The id of the request.
    pub id: u64,
    /// The result of the call.
    pub result: RaftResult,
}

/// The result of a call. Version 0.1.0 has a `Result` here, so the first two variants have the same layout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Result")]
pub enum RaftResult {
    /// The encoded response.
    Ok(Bytes),
    /// A human-readable error message.
    Err(String),
    /// The called node belongs to a successor of the caller's cluster, and the caller is fenced. Needs [`Level::V0_2`].
    Superseded,
    /// Like [`Self::Superseded`], but the caller is not fenced. Needs [`Level::V0_3`].
    SupersededWithoutFencing,
}
