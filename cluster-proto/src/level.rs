//! Levels: the number that selects the formats and rules that the nodes of a cluster use.
//!
//! A connection uses the highest level that both ends support, which they negotiate through ALPN in the TLS handshake.
//! The cluster's level is the highest that every control node supports, and is raised through the log. The behaviour of
//! apply depends on that level, never on the version of the program. `docs/operate/upgrade.md` describes levels for
//! operators.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The API of each released level, as protobuf descriptors without comments and options.
pub const RELEASED: &[(u32, &[u8])] = include!(concat!(env!("OUT_DIR"), "/released.rs"));

/// A level. A version that changes nothing that other nodes must understand keeps the previous version's level.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Level(u32);

impl Level {
    /// Version 0.1.0 (commit 8449918), which had no levels. The number is the format number of its tables.
    pub const V0_1: Self = Self(6);
    /// Version 0.2.0 (commit 1e2e079). The log holds the level and the cluster settings, and control nodes compare
    /// their tables.
    pub const V0_2: Self = Self(7);
    /// Version 0.3.0 (commit 231269f). A restored cluster can pause delivery and outbound traffic.
    pub const V0_3: Self = Self(8);
    /// Version 0.4.0, which is not released. New formats belong to this level.
    pub const V0_4: Self = Self(9);

    /// The highest level that this program supports.
    pub const NEWEST: Self = Self::V0_4;

    /// Returns the level with this number, if this program supports it.
    pub fn known(number: u32) -> Option<Self> {
        (Self::V0_1.0..=Self::NEWEST.0).contains(&number).then_some(Self(number))
    }

    /// Returns the level's number.
    pub const fn number(self) -> u32 {
        self.0
    }

    /// Returns the first version that has this level, for messages to operators.
    pub const fn version(self) -> &'static str {
        match self.0 {
            ..=6 => "0.1.0",
            7 => "0.2.0",
            8 => "0.3.0",
            _ => "0.4.0",
        }
    }

    /// Returns all supported levels, newest first, which is the order in which ALPN offers them.
    pub fn all() -> impl Iterator<Item = Self> {
        (Self::V0_1.0..=Self::NEWEST.0).rev().map(Self)
    }

    /// Returns the ALPN name of a protocol at this level. `first` is the version that the protocol had before levels
    /// existed.
    pub(crate) fn protocol(self, name: &str, first: u32) -> Vec<u8> {
        let number = if self == Self::V0_1 { first } else { self.0 };
        format!("{name}/{number}").into_bytes()
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Level({})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{link, raft_rpc};

    #[test]
    fn the_first_level_speaks_the_protocols_of_the_first_version() {
        assert_eq!(raft_rpc::alpn(Level::V0_1), b"carillon-raft/1");
        assert_eq!(link::alpn(Level::V0_1), b"carillon-link/3");
        assert_eq!(raft_rpc::alpn(Level::V0_2), b"carillon-raft/7");
        assert_eq!(link::alpn(Level::V0_2), b"carillon-link/7");
    }

    #[test]
    fn the_newest_level_is_offered_first_and_unknown_numbers_are_none() {
        assert_eq!(Level::all().next(), Some(Level::NEWEST));
        assert_eq!(Level::all().last(), Some(Level::V0_1));
        assert_eq!(Level::known(5), None);
        assert_eq!(Level::known(Level::NEWEST.number() + 1), None);
    }
}
