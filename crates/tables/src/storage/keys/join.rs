//! Keys for join tokens, and for the nodes that joined with them.

use cluster_proto::{NodeId, join::Digest};

use super::{Builder, Key, tag};

/// The join tokens, and the nodes that wait to be added.
pub(crate) fn joins() -> Key {
    Builder::new(tag::JOIN).u8(0).done()
}

/// node → how it joined, or that it was removed.
pub(crate) fn enrolment(node: NodeId) -> Key {
    Builder::new(tag::JOIN).u8(1).u64(node.0).done()
}

/// hash of a public key → the node that joined with that key.
pub(crate) fn joined_key(hash: &Digest) -> Key {
    let mut key = Builder::new(tag::JOIN).u8(2).done();
    key.extend(hash);
    key
}
