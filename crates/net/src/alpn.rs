//! The ALPN names by which two nodes agree on the protocol of a QUIC connection (Raft or link) and on its level.

use cluster_proto::{Level, link, raft_rpc};

use crate::identity::Roles;

/// The protocols between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alpn {
    /// Raft between control nodes.
    Raft,
    /// An edge's link to the leader.
    Link,
}

impl Alpn {
    /// Returns the ALPN name for each level, newest first. TLS selects the first that both ends support.
    pub fn names(self) -> Vec<Vec<u8>> {
        Level::all().map(|level| self.name_at(level)).collect()
    }

    pub(crate) fn name_at(self, level: Level) -> Vec<u8> {
        match self {
            Self::Raft => raft_rpc::alpn(level),
            Self::Link => link::alpn(level),
        }
    }

    /// Returns whether a node with these roles may dial with this protocol.
    pub fn admits(self, roles: Roles) -> bool {
        match self {
            Self::Raft => roles.control,
            Self::Link => roles.edge,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Link => "link",
        }
    }

    pub(crate) fn from_name(name: &[u8]) -> Option<(Self, Level)> {
        let known =
            [Self::Raft, Self::Link].into_iter().flat_map(|alpn| Level::all().map(move |at| (alpn, at)));
        known.into_iter().find(|(alpn, level)| alpn.name_at(*level) == name)
    }
}
