//! The arguments of the commands that open, change and end a session.

use serde::{Deserialize, Serialize};

use crate::{AppId, Incarnation, NodeId, TerminalId, Will, link::Unacknowledged};

/// Opens the session for a CONNECT that has a session expiry or a will, or that starts clean over an existing session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenSession {
    /// The new connection.
    pub holder: Holder,
    /// Whether to end the existing session first.
    pub clean_start: bool,
    /// The session expiry interval, in seconds. With 0 and no will, the command only ends the existing session.
    pub expiry_s: u32,
    /// The will, which is stored with the session while the connection holds it. The will of the replaced connection is
    /// published if its session ends or it has no delay, and is discarded otherwise ([MQTT-3.1.3-9]).
    pub will: Option<Will>,
    /// The unacknowledged deliveries of the replaced connection, as in [`crate::link::Unbind::unacknowledged`].
    pub unacknowledged: Option<Vec<Unacknowledged>>,
}

/// The terminal and connection that a session command refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The terminal's app.
    pub app: AppId,
    /// The terminal's id.
    pub terminal: TerminalId,
    /// The edge that serves the connection.
    pub edge: NodeId,
    /// That edge's incarnation.
    pub incarnation: Incarnation,
    /// The connection's number, unique within the incarnation.
    #[serde(rename = "connection")]
    pub bind_no: u64,
}
