//! Positions in the Raft log, which record how much of it the tables have applied.

use cluster_proto::PushId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryPosition {
    pub term: u64,
    /// Log index; 0 before the first entry.
    pub index: u64,
}

/// The last entry that the tables have applied, with the counters and the digest after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub term: u64,
    pub index: u64,
    /// A counter that every applied command advances. It can skip values, for example after lost entries.
    pub commands: u64,
    /// The digest of all entries so far. Replicas at the same position must have the same digest (I8).
    pub digest: u128,
    /// The log time that apply has reached.
    pub at_ms: u64,
    /// The highest push id that was assigned or skipped.
    pub last_push: PushId,
}
