//! Keys of the audit log.

use cluster_proto::audit::Shelf;

use super::{Builder, Key, tag};

/// (shelf, ordinal) → what somebody did. Ordinals are consecutive.
pub(crate) fn audit(shelf: Shelf, ordinal: u64) -> Key {
    Builder::new(tag::AUDIT).u8(shelf as u8).u64(ordinal).done()
}

/// shelf → how many records it was ever given.
pub(crate) fn audit_count(shelf: Shelf) -> Key {
    Builder::new(tag::AUDIT_COUNT).u8(shelf as u8).done()
}
