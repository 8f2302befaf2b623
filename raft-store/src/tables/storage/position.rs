//! How far the tables are.

use cluster_proto::PushId;

/// Where in the log an entry stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryPosition {
    /// Raft term.
    pub term: u64,
    /// Log index; 0 before the first entry.
    pub index: u64,
}

/// How far the tables are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// Raft term of the last entry applied.
    pub term: u64,
    /// Its index.
    pub index: u64,
    /// How many commands were applied.
    pub commands: u64,
    /// Of all entries up to it: equal position, equal digest (I8).
    pub digest: u128,
    /// The time of the last entry that had one.
    pub at_ms: u64,
    /// The last push accepted.
    pub last_push: PushId,
}
