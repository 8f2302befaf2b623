//! The link: the protocol between an edge and the leader, over one QUIC connection.
//!
//! ```text
//!  edge                                                        control node
//!   │── control:  Hello ─────────────────────────────────────────►│
//!   │◄──────────  Redirect (not the leader: try this address)     │
//!   │◄──────────  Welcome (term, lease), Keys ────────────────────│
//!   │── control:  Bindings, Filters, InFlight …, ResumeDone ─────►│  the edge's resume
//!   │◄──────────  Resumed                                         │
//!   │── session:  Bind / Subscribe / Unsubscribe / Unbind / Pull ►│
//!   │◄──────────  replies, by request number                      │
//!   │◄─ deliver:  Push, Owed, Withdraw ───────────────────────────│  in dispatch order
//!   │── receipts: Receipts{seq} ─────────────────────────────────►│
//!   │◄──────────  Committed{seq}: the receipts leave the outbox   │  (I9)
//!   │── publish:  Publish{seq} ──────────────────────────────────►│  a push, a retained message, a PUBREL
//!   │◄──────────  Published{seq}: fsynced on a quorum             │  (I1)
//!   │── payload:  Fetch{push} / ◄── Payload                       │
//!   │── transient: QoS 0 messages ───────────────────────────────►│  both ways below level 8
//! ```
//!
//! Each purpose has its own stream, so that one cannot block another. The edge opens all streams except `deliver`, and
//! writes a [`StreamHeader`] first, because QUIC does not announce a stream before its first byte. Frames are ordered
//! only within a stream. So a frame that must wait for receipts carries their sequence number, as in
//! [`Bind::after_receipts`].
//!
//! # Lanes
//!
//! An edge numbers its commands (publishes, receipts and subscription changes) per lane, without gaps and from 1 in
//! every incarnation. It keeps each command until the leader responds, and resends the remaining ones in order after a
//! new `Welcome`. Apply stores the last sequence number of each edge and lane, so a command that is proposed twice
//! around a leader change takes effect once (I13).

mod control;
mod deliver;
mod inbox;
mod lanes;
mod legacy;
mod metadata;
mod pages;
mod session;

use serde::{Deserialize, Serialize};

pub use self::{
    control::*,
    deliver::*,
    inbox::*,
    lanes::*,
    legacy::{ForLevel, payload_len_max},
    metadata::*,
    pages::*,
    session::*,
};
use crate::{Incarnation, Level, NodeId};
pub use crate::{addresses::NodeAddresses, listener::ListenerKind};

/// Returns the ALPN name of the link at a level.
pub fn alpn(level: Level) -> Vec<u8> {
    level.protocol("carillon-link", 3)
}

/// The first frame on every stream, which names the stream's purpose.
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
    /// Bidirectional: [`Transient`]. From level 8 only the edge writes to it; the leader uses [`Deliver::Transient`].
    Transient,
    /// Unidirectional, opened by the leader: [`Deliver`].
    Deliver,
    /// Unidirectional, from level 8: asks for the id of the control node's cluster, on a connection that opens no link.
    /// The response is a stream with the same header and one `Option<ClusterId>`.
    Cluster,
}

/// One of an edge's queues of numbered commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// Session changes: subscribe and unsubscribe.
    Session,
    /// The commands in [`PublishBody`], such as terminals' QoS 1 and 2 messages, retained messages and PUBREL.
    Publish,
    /// Receipts, and the steps of outbound QoS 2 exchanges.
    Receipts,
}

/// Identifies a command from an edge, so that it takes effect only once (I13).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Origin {
    pub edge: NodeId,
    pub incarnation: Incarnation,
    pub lane: Lane,
    /// The sequence number. It counts from 1 without gaps, per incarnation and lane.
    pub seq: u64,
}
