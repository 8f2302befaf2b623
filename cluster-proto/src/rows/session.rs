//! Rows of sessions, and of what they go on with.

use serde::{Deserialize, Serialize};

use crate::{Incarnation, NodeId, PushId, SessionId, TerminalNo, link::OutboundStage};

/// A session, and the connection that holds it or held it last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    pub session: SessionId,
    pub edge: NodeId,
    pub incarnation: Incarnation,
    #[serde(rename = "connection")]
    pub bind_no: u64,
    pub expiry_s: u32,
    pub detached_at_ms: Option<u64>,
    /// It was there before the connection that holds it.
    pub present: bool,
    /// Shared ones included.
    pub subscriptions: u32,
    pub will: WillState,
}

impl SessionRow {
    /// When a detached session ends.
    #[inline]
    pub fn ends_at_ms(&self) -> Option<u64> {
        self.detached_at_ms.map(|at| at.saturating_add(u64::from(self.expiry_s) * 1000))
    }
}

/// Whether a session has a will, which lies in a row of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WillState {
    /// It has none.
    None,
    /// For the end of the connection.
    Held,
    /// The connection ended; its delay is over then, milliseconds since the epoch.
    Due(u64),
}

/// A delivery a session goes on with, by packet id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboundRow {
    pub push: PushId,
    /// Whom receipts name: the terminal or a share.
    pub target: TerminalNo,
    pub stage: OutboundStage,
    /// Ascends in the order in which deliveries reached their stage.
    pub order: u64,
}

/// A QoS 2 PUBLISH that was accepted and waits for PUBREL: what the same PUBLISH again is answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboundRow {
    pub push: PushId,
    pub audience: u64,
}
