//! Replicates the [`tables`] of a control node: the Raft log, snapshots, membership and recovery.
//!
//! [`ControlGroup`] is the entry point. The crate guarantees:
//! - [`ControlGroup::propose`] returns after the log entry is fsynced on a quorum and applied on this node (I1).
//! - Only the log is fsynced for each entry. The tables have no write-ahead log: they are flushed together with their
//!   applied index, and the log is never purged beyond a flushed index.
//! - Apply depends on the log alone, so replicas at the same index have the same digest (I8).
//!
//! This is the only crate that uses openraft. It opens no sockets: the network is behind
//! [`transport::Transport`].

pub mod cohort;
pub mod data_dir;
mod failure;
pub mod group;
pub mod leadership;
pub mod log_throttle;
pub mod membership;
mod old_cluster;
pub mod proposer;
pub mod recovery;
pub mod telemetry;
pub mod transport;

mod catch_up;
mod clock;
mod commit_notices;
mod consistency;
mod databases;
mod log;
mod log_trust;
mod network;
mod options;
mod peers;
mod proposal;
mod proposer_guard;
mod reclaim;
mod search;
mod snapshot;
mod state_machine;
mod type_config;
mod wire;

#[cfg(test)]
mod conformance_tests;
#[cfg(test)]
mod data_dir_tests;
#[cfg(test)]
mod killed_node_tests;
#[cfg(test)]
mod released_tests;

// The fixture in `tests/support` is also compiled into the unit tests, and refers to this crate by name.
#[cfg(test)]
extern crate self as raft_store;

pub use clock::machine::{MachineClock, Reading, SystemClock};
pub use cluster_proto::{
    command::{Command, CommandBatch, CommandBody},
    settings::{ClusterSettings, SettingsChange},
};
pub use consistency::{Agreement, Replica, Silent, Standing};
pub use data_dir::open::OpenError;
pub use failure::Failure;
pub use group::ControlGroup;
pub use group::knowledge::Knowledge;
pub use group::poll::TablesPoll;
pub use group::reads::ReadError;
pub use leadership::{LED_WITHIN, Leadership, Positions};
pub use membership::{Member, MembershipError};
pub use options::{Options, SharedRuntime};
pub use proposer::{NoResult, ProposeError, Proposed};
pub use proposer_guard::propose_without_raft;
pub use search::search_data_dir;
