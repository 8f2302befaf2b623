//! The rows that describe sessions and their unfinished exchanges.

use serde::{Deserialize, Serialize};

use crate::{Incarnation, NodeId, PushId, SessionId, TerminalNo, link::OutboundStage};

/// A session, and the connection that holds it or last held it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    /// The session's id.
    pub session: SessionId,
    /// The edge of the connection.
    pub edge: NodeId,
    /// That edge's incarnation.
    pub incarnation: Incarnation,
    /// The connection, as in [`crate::link::Bind::bind_no`].
    #[serde(rename = "connection")]
    pub bind_no: u64,
    /// The session expiry interval, in seconds.
    pub expiry_s: u32,
    /// When the connection ended, in log time; `None` while it holds the session.
    pub detached_at_ms: Option<u64>,
    /// Whether the session existed before that connection: the Session Present flag. From level 9, in a session that is
    /// being removed in steps: whether the connection was still open at the last step.
    pub present: bool,
    /// The number of subscriptions, including shared ones.
    pub subscriptions: u32,
    /// The state of the will.
    pub will: WillState,
}

impl SessionRow {
    /// Returns when the session expires, if it is detached.
    #[inline]
    pub fn ends_at_ms(&self) -> Option<u64> {
        self.detached_at_ms.map(|at| at.saturating_add(u64::from(self.expiry_s) * 1000))
    }
}

/// The state of a session's will. The will itself is in a separate row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WillState {
    /// The session has no will.
    None,
    /// The will is stored until the connection ends.
    Held,
    /// The connection has ended, and the will is due at this time, in milliseconds of log time.
    Due(u64),
}

/// An unfinished outbound delivery of a session, keyed by packet id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboundRow {
    /// The push being delivered.
    pub push: PushId,
    /// The terminal or share that receipts name.
    pub target: TerminalNo,
    /// How far the exchange has progressed.
    pub stage: OutboundStage,
    /// A sequence number for the order in which deliveries reached their stage.
    pub order: u64,
}

/// An accepted QoS 2 PUBLISH that awaits its PUBREL. It holds the result to return if the PUBLISH is repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboundRow {
    /// The push that the PUBLISH became.
    pub push: PushId,
    /// The size of that push's audience.
    pub audience: u64,
}
