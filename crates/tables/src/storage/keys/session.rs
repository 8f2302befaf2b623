//! Keys for sessions, their wills and their unfinished exchanges.

use cluster_proto::{NodeId, TerminalNo};

use super::{Builder, Key, tag};

/// The direction byte of an exchange: outbound for QoS 1 and 2 deliveries, inbound for a terminal's QoS 2 PUBLISH.
mod direction {
    pub(super) const OUTBOUND: u8 = 0;
    pub(super) const INBOUND: u8 = 1;
}

pub(crate) fn session(no: TerminalNo) -> Key {
    Builder::new(tag::SESSION).u32(no.0).done()
}

/// (edge, number): the edge holds this session's connection.
pub(crate) fn edge_session(edge: NodeId, no: TerminalNo) -> Key {
    Builder::new(tag::EDGE_SESSION).u64(edge.0).u32(no.0).done()
}

/// The prefix of the sessions whose connection an edge holds.
pub(crate) fn edge_sessions(edge: NodeId) -> Key {
    Builder::new(tag::EDGE_SESSION).u64(edge.0).done()
}

/// (time, number): the session, which has no connection, expires at that time.
pub(crate) fn session_expiry(at_ms: u64, no: TerminalNo) -> Key {
    Builder::new(tag::SESSION_EXPIRY).u64(at_ms).u32(no.0).done()
}

/// The prefix of the expiry queue of sessions, earliest first.
pub(crate) fn session_expiries() -> Key {
    Builder::new(tag::SESSION_EXPIRY).done()
}

/// number → for each subscription with unsent retained messages, the position at which sending them continues.
pub(crate) fn retained_left(no: TerminalNo) -> Key {
    Builder::new(tag::RETAINED_LEFT).u32(no.0).done()
}

/// number → the ACL rules from the session's login, against which its will is checked along with the app's rules.
pub(crate) fn will_rules(no: TerminalNo) -> Key {
    Builder::new(tag::WILL_RULES).u32(no.0).done()
}

pub(crate) fn will(no: TerminalNo) -> Key {
    Builder::new(tag::WILL).u32(no.0).done()
}

/// (time, number): the will's delay ends at that time.
pub(crate) fn will_due(at_ms: u64, no: TerminalNo) -> Key {
    Builder::new(tag::WILL_DUE).u64(at_ms).u32(no.0).done()
}

/// The prefix of all delayed wills, earliest first.
pub(crate) fn wills_due() -> Key {
    Builder::new(tag::WILL_DUE).done()
}

/// The prefix of a session's exchanges in both directions.
pub(crate) fn exchanges(no: TerminalNo) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).done()
}

/// (number, packet id) → an unfinished delivery of the session.
pub(crate) fn outbound(no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::OUTBOUND).u16(packet_id).done()
}

/// The prefix of a session's unfinished deliveries.
pub(crate) fn outbounds(no: TerminalNo) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::OUTBOUND).done()
}

/// (number, packet id) → an accepted QoS 2 PUBLISH that waits for PUBREL.
pub(crate) fn inbound(no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::INBOUND).u16(packet_id).done()
}

/// The prefix of a session's [`inbound`] keys.
pub(crate) fn inbounds(no: TerminalNo) -> Key {
    Builder::new(tag::EXCHANGE).u32(no.0).u8(direction::INBOUND).done()
}

/// Returns the packet id in the last two bytes of an exchange's key.
pub(crate) fn packet_id_of(key: &[u8]) -> Option<u16> {
    key.last_chunk().map(|bytes| u16::from_be_bytes(*bytes))
}
