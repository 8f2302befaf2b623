//! The conversation between a push edge and the leader, over one QUIC connection.
//!
//! ```text
//!  edge                                                        control node
//!   │── control:  Hello ─────────────────────────────────────────►│
//!   │◄──────────  Redirect (not the leader: try there)            │
//!   │◄──────────  Welcome (term, lease, keys) ────────────────────│
//!   │── control:  Bindings, Filters, InFlight …, ResumeDone ─────►│  presence is rebuilt from these
//!   │◄──────────  Resumed                                         │
//!   │── session:  Bind / Subscribe / Unsubscribe / Unbind / Pull ►│
//!   │◄──────────  replies, by request number                      │
//!   │◄─ deliver:  Push, Owed, Withdraw ───────────────────────────│  ordered: dispatch order per terminal
//!   │── receipts: Receipts{seq} ─────────────────────────────────►│
//!   │◄──────────  Committed{seq}: only now they leave the outbox  │  (I9)
//!   │── publish:  Publish{seq}: a push, a retained message, the end of a QoS 2 exchange ►│
//!   │◄──────────  Published{seq}: fsynced on a majority           │  (I1)
//!   │── payload:  Fetch{push} / ◄── Payload                       │
//!   │◄─ transient: QoS 0 messages, both ways ────────────────────►│
//! ```
//!
//! Every duty has a stream of its own, so that nothing blocks anything else. The edge opens all of them except
//! `deliver`, and writes a [`StreamHeader`] first (a QUIC stream is not seen by the peer before its first byte).
//! Order holds within a stream only; where one stream must wait for another, a frame carries a sequence to wait
//! for (`after_receipts`).
//!
//! *Lanes.* What the edge wants committed (`publish`, `receipts`, and session changes) is numbered per lane from 1
//! in every incarnation, without gaps, and kept until answered; after a new Welcome the edge sends all that is
//! unanswered again, in order. Apply keeps the last sequence of each (edge, lane), so a command proposed twice
//! around a leader change takes effect once (I13).

mod control;
mod deliver;
mod lanes;
mod session;

use serde::{Deserialize, Serialize};

pub use self::{control::*, deliver::*, lanes::*, session::*};
pub use crate::listener::ListenerKind;
use crate::{Incarnation, Level, NodeId};

/// ALPN of the link at a level.
pub fn alpn(level: Level) -> Vec<u8> {
    level.protocol("carillon-link", 3)
}

/// First frame on every stream: what it is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamHeader {
    /// Bidirectional: [`EdgeControl`] / [`LeaderControl`].
    Control,
    /// Bidirectional: [`SessionRequest`] / [`SessionReply`].
    Session,
    /// Bidirectional: [`Publish`] / [`Published`].
    Publish,
    /// Bidirectional: [`Receipts`] / [`Committed`].
    Receipts,
    /// Bidirectional: [`Fetch`] / [`Payload`].
    Payload,
    /// Bidirectional: [`Transient`] both ways.
    Transient,
    /// Unidirectional, opened by the leader: [`Deliver`].
    Deliver,
}

/// Where a node listens; kept in the Raft membership and answered with credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddresses {
    /// QUIC: link and Raft, `host:port`.
    pub link: String,
    /// gRPC, `host:port`.
    pub api: String,
    /// MQTT as terminals reach it, `host:port`; empty without the edge role.
    pub mqtt: String,
}

/// Which queue of numbered commands an edge means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// Session changes: subscribe and unsubscribe.
    Session,
    /// What terminals publish: QoS 1 and 2, retained messages, PUBREL.
    Publish,
    /// Receipts, and the steps of outbound QoS 2 exchanges.
    Receipts,
}

/// Where a command came from, so that it takes effect once (I13).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Origin {
    /// The edge.
    pub edge: NodeId,
    /// Its life.
    pub incarnation: Incarnation,
    /// The lane.
    pub lane: Lane,
    /// Counts from 1 without gaps within (incarnation, lane).
    pub seq: u64,
}
