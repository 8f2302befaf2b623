//! The state machines and matching logic of Carillon, without I/O.
//!
//! - [`mqtt`]: MQTT packet types, and the session machine of one connection.
//! - [`audience`]: the text form of audience expressions.
//! - [`profile`]: the text forms of languages, time zones and quiet hours.
//! - [`subscriptions`]: topics, filters, and the tree that finds the filters matching a topic.
//! - [`link`]: the state machines at both ends of the link between an edge and the leader.
//! - [`era`]: how a Raft term shows that entries may have been lost.
//! - [`sys`]: the values of the `$SYS` topics.
//! - [`token_bucket`]: rate limits.
//!
//! This crate uses no sockets, clocks, random numbers, threads, async code, openraft or RocksDB.
//!
//! # Rules for a state machine
//!
//! 1. Methods named `handle_*(now, …)` report network and timer events. Other methods are requests from the caller.
//! 2. Outputs go to a sink or `Vec` that the caller owns and drains after every input. All queues are bounded.
//! 3. Time and randomness are arguments. An edge measures time in [`cluster_proto::EdgeMs`].
//! 4. A peer's mistake is a value, such as a close with a reason. Internal bugs are caught by `debug_assert!`.
//! 5. A closed machine emits nothing. The same inputs always produce the same outputs.

#![warn(clippy::iter_over_hash_type)]

pub mod audience;
pub mod era;
pub mod link;
pub mod mqtt;
pub mod profile;
pub mod quiet;
pub mod subscriptions;
pub mod sys;
#[cfg(feature = "testing")]
pub mod testing;
pub mod token_bucket;
pub mod unicode;
