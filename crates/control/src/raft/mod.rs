//! Carries Raft's RPCs between control nodes over QUIC. Their contents are opaque here; `raft-store` interprets them.
//!
//! - [`transport`]: the client side, with one cached connection per target.
//! - [`server`]: the server side, which also decides whose calls are accepted.
//! - `settings`: the members' reports of their configurations to the leader.
//! - `wakes`: the leader's calls that have other nodes send wakes.
//!
//! `docs/internals/decisions/0004-raft-over-quic.md` explains how the calls are divided among streams.

pub mod server;
pub mod transport;

mod cluster_relation;
mod group;
mod lane;
mod peer;
mod settings;
mod snapshot_io;
mod wakes;

#[cfg(test)]
mod tests;

pub use server::{RaftHandler, RaftServer, WakeCall};
pub use settings::report_settings;
pub use transport::QuicTransport;
pub use wakes::WakeCaller;
