//! Keys of sessions, their wills and their exchanges.

use cluster_proto::{NodeId, TerminalNo};

use super::{Builder, Key, tag};

/// The directions of QoS 2 exchanges, and of QoS 1 deliveries that go on with a session.
mod direction {
    pub(super) const OUTBOUND: u8 = 0;
    pub(super) const INBOUND: u8 = 1;
}

/// number → session.
pub(crate) fn session(no: TerminalNo) -> Key {
    Builder::new(tag::SESSION).u32(no.0).done()
}

/// (edge, number): the edge holds this session's connection.
pub(crate) fn edge_session(edge: NodeId, no: TerminalNo) -> Key {
    Builder::new(tag::EDGE_SESSION).u64(edge.0).u32(no.0).done()
}

/// All sessions an edge holds.
pub(crate) fn edge_sessions(edge: NodeId) -> Key {
    Builder::new(tag::EDGE_SESSION).u64(edge.0).done()
}

/// (time, number): a detached session ends then.
pub(crate) fn session_expiry(at_ms: u64, no: TerminalNo) -> Key {
    Builder::new(tag::SESSION_EXPIRY).u64(at_ms).u32(no.0).done()
}

/// All detached sessions, the first to end first.
pub(crate) fn session_expiries() -> Key {
    Builder::new(tag::SESSION_EXPIRY).done()
}

/// number → the retained messages that its session is still to get.
pub(crate) fn retained_left(no: TerminalNo) -> Key {
    Builder::new(tag::RETAINED_LEFT).u32(no.0).done()
}

/// number → what its login adds to the rules that its will is checked against.
pub(crate) fn will_rules(no: TerminalNo) -> Key {
    Builder::new(tag::WILL_RULES).u32(no.0).done()
}

/// number → the will of its session.
pub(crate) fn will(no: TerminalNo) -> Key {
    Builder::new(tag::WILL).u32(no.0).done()
}

/// (time, number): the delay of a will is over then.
pub(crate) fn will_due(at_ms: u64, no: TerminalNo) -> Key {
    Builder::new(tag::WILL_DUE).u64(at_ms).u32(no.0).done()
}

/// All wills that wait, the first to be published first.
pub(crate) fn wills_due() -> Key {
    Builder::new(tag::WILL_DUE).done()
}

/// (number, packet id) → a delivery the session goes on with.
pub(crate) fn outbound(no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::OUTBOUND).u16(packet_id).done()
}

/// All deliveries a session goes on with.
pub(crate) fn outbounds(no: TerminalNo) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::OUTBOUND).done()
}

/// (number, packet id) → a QoS 2 PUBLISH that was accepted and not released.
pub(crate) fn inbound(no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::INBOUND).u16(packet_id).done()
}

/// All QoS 2 PUBLISH of a session that are not released.
pub(crate) fn inbounds(no: TerminalNo) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::INBOUND).done()
}

/// The last two bytes: the packet id of an exchange.
pub(crate) fn packet_id_of(key: &[u8]) -> Option<u16> {
    key.last_chunk().map(|bytes| u16::from_be_bytes(*bytes))
}
