//! The types that openraft is instantiated with.
//!
//! Leader ids are those of standard Raft: at most one leader per term. The link's epochs rely on that, and it makes a
//! log id exactly (term, index).

use cluster_proto::link::NodeAddresses;
use openraft::{EntryPayload, impls::leader_id_std, vote::RaftLeaderId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use tables::Applied;

use crate::proposal::Proposal;

openraft::declare_raft_types!(
    /// openraft's type configuration.
    pub(crate) TypeConfig:
        D = Proposal,
        R = Answers,
        NodeId = u64,
        Node = NodeAddresses,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
);

/// The leader id within a log id, which is only the term.
pub(crate) type LeaderId = <leader_id_std::LeaderId<u64, u64> as RaftLeaderId>::Committed;
pub(crate) type LogId = openraft::LogId<LeaderId>;
pub(crate) type Membership = openraft::Membership<u64, NodeAddresses>;
pub(crate) type Entry = openraft::Entry<LeaderId, EntryPayload<Proposal, Membership>>;
pub(crate) type Vote = openraft::Vote<leader_id_std::LeaderId<u64, u64>>;
pub(crate) type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;
/// The log id of `index` in `term`.
pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(LeaderId::new(term), index)
}

/// The results of applying one entry. They never leave the process: openraft requires serde, but does not use it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answers(pub(crate) Vec<Applied>);

impl Serialize for Answers {
    fn serialize<S: Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(ser::Error::custom("answers do not leave the process"))
    }
}

impl<'de> Deserialize<'de> for Answers {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(de::Error::custom("answers do not leave the process"))
    }
}
