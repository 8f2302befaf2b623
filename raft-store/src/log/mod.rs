//! Raft's log: a view in memory in front of one writer thread and a RocksDB of its own.
//!
//! ```text
//!  openraft ──► store (tail, size) ──► writer ──► db (record, wal)
//! ```

pub(crate) mod db;
pub(crate) mod record;
pub(crate) mod size;
pub(crate) mod store;
pub(crate) mod tail;
pub(crate) mod wal;
pub(crate) mod writer;
