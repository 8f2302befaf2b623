//! openraft's state machine: the adapter, and the thread that owns the tables' write side.

pub(crate) mod apply_thread;
mod longest_slice;
pub(crate) mod raft_adapter;

pub(crate) use apply_thread::{ApplyProgress, ApplyThread};
pub(crate) use raft_adapter::RaftTables;

/// openraft, with the tables as its state machine.
pub(crate) type Raft = openraft::Raft<crate::type_config::TypeConfig, RaftTables>;
