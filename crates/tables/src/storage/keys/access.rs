//! Keys for API tokens, the metadata of signing keys, and the audit log.

use cluster_proto::{AppId, audit::Shelf};

use super::{Builder, Key, tag};

/// key id → the period in which the key signed.
pub(crate) fn key_times(kid: &str) -> Key {
    Builder::new(tag::KEY_TIMES).tail(kid)
}

/// The announced signing key, which already verifies and will sign next.
pub(crate) fn next_key() -> Key {
    Builder::new(tag::NEXT_KEY).done()
}

pub(crate) fn token(id: &str) -> Key {
    Builder::new(tag::TOKEN).tail(id)
}

/// (time, id): the expiry queue of API tokens.
pub(crate) fn token_expiry(at_ms: u64, id: &str) -> Key {
    Builder::new(tag::TOKEN_EXPIRY).u64(at_ms).tail(id)
}

/// Returns the id in a [`token_expiry`] key.
pub(crate) fn expiring_token(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(9..)?).ok()
}

/// id → the token that issued this token.
pub(crate) fn token_issuer(id: &str) -> Key {
    Builder::new(tag::TOKEN_ISSUER).tail(id)
}

/// (issuer, id): the index of the tokens that a token has issued.
pub(crate) fn token_issued(issuer: &str, id: &str) -> Key {
    Builder::new(tag::TOKEN_ISSUED).text(issuer).tail(id)
}

/// The list of revoked API tokens of an app, or of the cluster for `None`.
pub(crate) fn revoked_tokens(room: Option<AppId>) -> Key {
    match room {
        Some(app) => Builder::new(tag::APP_REVOCATIONS).u32(app.0).done(),
        None => Builder::new(tag::REVOCATIONS).done(),
    }
}

/// The prefix of the revocation lists of all apps.
pub(crate) fn revoked_tokens_of_apps() -> Key {
    Builder::new(tag::APP_REVOCATIONS).done()
}

/// The number of the command (see `Head::commands`) that last changed a revocation list.
pub(crate) fn revocations_version() -> Key {
    Builder::new(tag::REVOCATIONS_VERSION).done()
}

/// (shelf, ordinal) → an audit record of an app, or of the cluster for `None`. A shelf is a section of the audit log,
/// and its ordinals are consecutive.
pub(crate) fn audit(app: Option<AppId>, shelf: Shelf, ordinal: u64) -> Key {
    let owner = app.map_or_else(|| Builder::new(tag::AUDIT), |app| Builder::new(tag::APP_AUDIT).u32(app.0));
    owner.u8(shelf as u8).u64(ordinal).done()
}

pub(crate) fn audit_of(app: AppId) -> Key {
    Builder::new(tag::APP_AUDIT).u32(app.0).done()
}

/// shelf → how many records were ever written to this section of an app's audit log, or of the cluster's for `None`.
pub(crate) fn audit_count(app: Option<AppId>, shelf: Shelf) -> Key {
    let owner = app.map_or_else(|| Builder::new(tag::AUDIT_COUNT), |app| Builder(audit_counts()).u32(app.0));
    owner.u8(shelf as u8).done()
}

/// The prefix of the audit record counts of all apps.
pub(crate) fn audit_counts() -> Key {
    Builder::new(tag::APP_AUDIT_COUNT).done()
}

/// The deleted apps whose audit records are kept.
pub(crate) fn audited_deleted_apps() -> Key {
    Builder::new(tag::AUDITED_DELETED_APPS).done()
}
