//! Keys of the cluster as a whole, and of its edges.

use cluster_proto::NodeId;

use super::{Builder, Key, tag, time_of};

/// The applied position, digest and counters.
pub(crate) fn head() -> Key {
    Builder::new(tag::HEAD).done()
}

/// The level of the group, which is the version of the tables as a whole.
pub(crate) fn format() -> Key {
    Builder::new(tag::FORMAT).done()
}

/// The settings of the cluster.
pub(crate) fn settings() -> Key {
    Builder::new(tag::SETTINGS).done()
}

/// What tells this cluster from others.
pub(crate) fn cluster_id() -> Key {
    Builder::new(tag::CLUSTER_ID).done()
}

/// The cluster whose data this one was restored or recovered from, or that one's origin.
pub(crate) fn origin() -> Key {
    Builder::new(tag::ORIGIN).done()
}

/// What the last restore or recovery left.
pub(crate) fn restoration() -> Key {
    Builder::new(tag::RESTORATION).done()
}

/// What restores and recoveries lost.
pub(crate) fn gaps() -> Key {
    Builder::new(tag::GAPS).done()
}

/// How the time of the log stands to the true one.
pub(crate) fn time() -> Key {
    Builder::new(tag::TIME).done()
}

/// The drains and the rebalance that are in force.
pub(crate) fn orders() -> Key {
    Builder::new(tag::ORDERS).done()
}

/// The Raft membership, opaque here.
pub(crate) fn membership() -> Key {
    Builder::new(tag::MEMBERSHIP).done()
}

/// ordinal → signing key; the last one signs.
pub(crate) fn signing_key(ordinal: u32) -> Key {
    Builder::new(tag::SIGNING_KEY).u32(ordinal).done()
}

/// All signing keys, oldest first.
pub(crate) fn signing_keys() -> Key {
    Builder::new(tag::SIGNING_KEY).done()
}

/// edge → its life and lane sequences.
pub(crate) fn edge(edge: NodeId) -> Key {
    Builder::new(tag::EDGE).u64(edge.0).done()
}

/// All edges.
pub(crate) fn edges() -> Key {
    Builder::new(tag::EDGE).done()
}

/// (edge, lane) → numbers that were refused.
pub(crate) fn edge_refused(edge: NodeId, lane: u8) -> Key {
    Builder::new(tag::EDGE_REFUSED).u64(edge.0).u8(lane).done()
}

/// The edge after the tag.
pub(crate) fn edge_of(key: &[u8]) -> Option<NodeId> {
    time_of(key).map(NodeId)
}

/// The setting `publish-ttl`, once it is set.
pub(crate) fn publish_ttl() -> Key {
    Builder::new(tag::PUBLISH_TTL).u8(0).done()
}

/// An operator has set `ttl-default`.
pub(crate) fn ttl_default_is_set() -> Key {
    Builder::new(tag::PUBLISH_TTL).u8(1).done()
}
