//! The types that Carillon sends between nodes, writes to the Raft log, or stores in its tables.
//!
//! - [`ids`]: the identifiers that all other crates use.
//! - [`time`]: points in time on the leader's clock and on an edge's clock.
//! - [`limits`]: the general limits that several crates share. Other limits are defined with the code that enforces them.
//! - [`level`], [`feature`]: the version of formats and rules that a cluster uses, and what each version added.
//! - [`head`], [`message`]: a push's id, expiry and priority, and the message that it carries.
//! - [`bundle`], [`encoded`]: small messages that travel together, and stay encoded on the way.
//! - [`audience`], [`compare`], [`campaign`]: the expressions that select a push's recipients.
//! - [`provenance`]: who sent a push, and to whom.
//! - [`set`]: sets of terminals.
//! - [`status`]: the delivery states of a push for one terminal.
//! - [`receipts`], [`event`]: the streams that back-ends read, and cursors into them.
//! - [`trace`]: W3C Trace Context.
//! - [`credential`]: the claims of terminal credentials and API tokens.
//! - [`access`]: the records of API tokens and signing keys.
//! - [`login`], [`owner`]: login steps, users, ACL rules, and who may log in as a terminal.
//! - [`profile`]: a terminal's language, time zone and quiet hours.
//! - [`last_connection`]: a terminal's last connection and last refusal.
//! - [`wake`]: waking terminals through push services, and their inboxes.
//! - [`fallback`]: handing terminals that a push has not reached to a webhook.
//! - [`enough`]: letting one device of a user settle a push for the others.
//! - [`join`]: join tokens, and the nodes that joined with them.
//! - [`acme`]: the public certificate, and the state of its orders.
//! - [`audit`]: the audit log.
//! - [`link`]: the protocol between an edge and the leader.
//! - [`command`], [`settings`]: the commands of the Raft log, and the cluster settings.
//! - [`drain`]: moving terminals off an edge.
//! - [`bridge`]: bridges to other brokers.
//! - [`restoration`]: the state of a restored or recovered cluster.
//! - [`rows`]: the rows of the replicated tables.
//! - [`raft_rpc`]: the protocol between control nodes.
//! - [`codec`]: encoding and decoding of frames.
//!
//! This crate does not depend on openraft, RocksDB or sockets, and reads no clock.
//!
//! # Compatibility
//!
//! Frames, commands and rows are encoded with postcard, which identifies fields and variants by position. Add variants
//! only at the end of an enum, and add a new variant instead of changing a struct. A new variant may be sent or logged
//! only once the connection or the cluster has reached its [`level`].

pub mod access;
pub mod acme;
mod addresses;
mod attributes;
pub mod audience;
pub mod audit;
pub mod bridge;
pub mod bundle;
pub mod campaign;
pub mod codec;
pub mod command;
pub mod compare;
pub mod credential;
pub mod drain;
pub mod encoded;
pub mod enough;
pub mod erasure;
pub mod event;
pub mod fallback;
pub mod feature;
pub mod head;
pub mod ids;
pub mod last_connection;
pub mod level;
pub mod limits;
pub mod link;
mod listener;
pub mod login;
pub mod message;
pub mod monitoring;
pub mod owner;
pub mod profile;
pub mod provenance;
pub mod quiet;
pub mod raft_rpc;
pub mod receipts;
pub mod restoration;
pub mod rows;
pub mod sending;
pub mod set;
pub mod settings;
pub mod sign_in;
mod spelling;
pub mod status;
pub mod time;
pub mod totals;
pub mod trace;
pub mod user;
pub mod variant;
pub mod wake;

pub use access::join;
pub use audience::{Audience, Sample};
pub use feature::Feature;
pub use head::PushHead;
pub use ids::{
    AppId, Assignment, Epoch, Incarnation, NodeId, Partition, PushId, SessionId, TerminalId, TerminalNo,
};
pub use level::Level;
pub use message::{Message, MessageProperties, PushKind, Qos, Will};
pub use set::TerminalSet;
pub use status::{AppReceipt, DropReason, Outcome, State};
pub use time::{EdgeMs, LeaderMs};
