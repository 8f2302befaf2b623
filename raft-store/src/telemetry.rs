//! The names of this crate's metrics, and the functions that record them.
//!
//! Their help texts are in `crates/telemetry/src/catalog.rs`.

use std::time::Duration;

use cluster_proto::Level;
use metrics::{counter, gauge, histogram};

/// Raft term.
pub const TERM: &str = "carillon_raft_term";
/// 1 on the leader, once it serves and while a quorum responds to it.
pub const IS_LEADER: &str = "carillon_raft_is_leader";
/// See [`crate::Positions`]. Label: `position` (`last_log`, `committed`, `applied`, `snapshot`, `purged`).
pub const INDEX: &str = "carillon_raft_index";
/// The cluster's level.
pub const LEVEL: &str = "carillon_level";
/// Room on the data directory's file system.
pub const DISK_FREE_BYTES: &str = "carillon_disk_free_bytes";
/// Log entries proposed by this node.
pub const ENTRIES_TOTAL: &str = "carillon_proposed_entries_total";
/// Commands in them; divided by the entries: the batching.
pub const COMMANDS_TOTAL: &str = "carillon_proposed_commands_total";
/// One write of the log, its fsync included.
pub const LOG_WRITE_SECONDS: &str = "carillon_log_write_seconds";
/// One slice of entries applied.
pub const APPLY_SECONDS: &str = "carillon_apply_seconds";
/// The CPU time of the longest recent slice.
pub const APPLY_LONGEST_SECONDS: &str = "carillon_apply_longest_seconds";
/// From the making of a push's entry until a majority has it on disk.
pub const PUSH_ON_DISK_SECONDS: &str = "carillon_push_on_disk_seconds";
/// From the same moment until the leader has applied it.
pub const PUSH_APPLIED_SECONDS: &str = "carillon_push_applied_seconds";
/// New pushes that this node accepted as leader: neither refused nor repeated.
pub const PUSHES_ACCEPTED_TOTAL: &str = "carillon_pushes_accepted_total";
/// Hints for the leader's work that found its queue full; a rescan finds the stored pushes among them.
pub const EFFECTS_DROPPED_TOTAL: &str = "carillon_effects_dropped_total";
/// 1 while the tables of this node are known to differ from those of others.
pub const REPLICA_DIFFERS: &str = "carillon_replica_differs";
/// Times a diverged replica was repaired.
pub const REPLICA_MENDED_TOTAL: &str = "carillon_replica_mended_total";
/// How far the clock of this node is ahead of that of most control nodes; behind: negative.
pub const CLOCK_AHEAD_SECONDS: &str = "carillon_clock_ahead_seconds";

/// Registers the repair counter at 0. A series must exist before it grows, or an alert misses the first increase.
pub(crate) fn register() {
    counter!(REPLICA_MENDED_TOTAL).increment(0);
}

pub(crate) fn leadership(term: u64, leads: bool) {
    gauge!(TERM).set(term as f64);
    gauge!(IS_LEADER).set(if leads { 1.0 } else { 0.0 });
}

pub(crate) fn position(position: &'static str, index: Option<u64>) {
    gauge!(INDEX, "position" => position).set(index.unwrap_or(0) as f64);
}

pub(crate) fn level(reached: Level) {
    gauge!(LEVEL).set(f64::from(reached.number()));
}

pub(crate) fn disk_free(bytes: u64) {
    gauge!(DISK_FREE_BYTES).set(bytes as f64);
}

pub(crate) fn proposed(commands: usize) {
    counter!(ENTRIES_TOTAL).increment(1);
    counter!(COMMANDS_TOTAL).increment(commands as u64);
}

pub(crate) fn log_written(took: Duration) {
    histogram!(LOG_WRITE_SECONDS).record(took);
}

pub(crate) fn applied(took: Duration) {
    histogram!(APPLY_SECONDS).record(took);
}

pub(crate) fn longest_slice(cpu: Duration) {
    gauge!(APPLY_LONGEST_SECONDS).set(cpu);
}

pub(crate) fn pushes_on_disk(pushes: usize, took: Duration) {
    histogram!(PUSH_ON_DISK_SECONDS).record_many(took, pushes);
}

/// `pushes` as in [`pushes_on_disk`], so that the two can be compared; `accepted` of them were new.
pub(crate) fn pushes_applied(pushes: usize, accepted: usize, took: Duration) {
    if pushes > 0 {
        histogram!(PUSH_APPLIED_SECONDS).record_many(took, pushes);
        counter!(PUSHES_ACCEPTED_TOTAL).increment(accepted as u64);
    }
}

pub(crate) fn effect_dropped() {
    counter!(EFFECTS_DROPPED_TOTAL).increment(1);
}

pub(crate) fn replica_differs(differs: bool) {
    gauge!(REPLICA_DIFFERS).set(if differs { 1.0 } else { 0.0 });
}

pub(crate) fn clock_ahead(ahead_ms: i64) {
    gauge!(CLOCK_AHEAD_SECONDS).set(ahead_ms as f64 / 1_000.0);
}

pub(crate) fn replica_repaired() {
    counter!(REPLICA_MENDED_TOTAL).increment(1);
}
