//! Keys of API tokens, of what is kept beside signing keys, and of the audit log.

use cluster_proto::audit::Shelf;

use super::{Builder, Key, tag};

/// key id → when it signed.
pub(crate) fn key_times(kid: &str) -> Key {
    Builder::new(tag::KEY_TIMES).tail(kid)
}

/// The key that verifies already, and signs next.
pub(crate) fn next_key() -> Key {
    Builder::new(tag::NEXT_KEY).done()
}

/// id → API token.
pub(crate) fn token(id: &str) -> Key {
    Builder::new(tag::TOKEN).tail(id)
}

/// (time, id): the token is forgotten then.
pub(crate) fn token_expiry(at_ms: u64, id: &str) -> Key {
    Builder::new(tag::TOKEN_EXPIRY).u64(at_ms).tail(id)
}

/// The id in a key of [`token_expiry`].
pub(crate) fn expiring_token(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(9..)?).ok()
}

/// All revocations of API tokens.
pub(crate) fn revoked_tokens() -> Key {
    Builder::new(tag::REVOCATIONS).done()
}

/// The number of the command that changed them last.
pub(crate) fn revocations_version() -> Key {
    Builder::new(tag::REVOCATIONS_VERSION).done()
}

/// (shelf, ordinal) → what somebody did. Ordinals are consecutive.
pub(crate) fn audit(shelf: Shelf, ordinal: u64) -> Key {
    Builder::new(tag::AUDIT).u8(shelf as u8).u64(ordinal).done()
}

/// shelf → how many records it was ever given.
pub(crate) fn audit_count(shelf: Shelf) -> Key {
    Builder::new(tag::AUDIT_COUNT).u8(shelf as u8).done()
}
