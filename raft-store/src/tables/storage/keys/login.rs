//! Keys of logins and bridges.

use cluster_proto::{AppId, TerminalId};

use super::{Builder, Key, tag};

/// Steps, rules and revocation lists.
pub(crate) fn logins() -> Key {
    Builder::new(tag::LOGINS).done()
}

/// How often they and users were changed.
pub(crate) fn login_counts() -> Key {
    Builder::new(tag::LOGIN_COUNTS).done()
}

/// (app, name) → user.
pub(crate) fn user(app: AppId, name: &str) -> Key {
    Builder::new(tag::USER).u32(app.0).tail(name)
}

/// ordinal → the users that a command changed or removed.
pub(crate) fn voided_users(ordinal: u64) -> Key {
    Builder::new(tag::VOIDED_USERS).u64(ordinal).done()
}

/// (app, terminal id) → when its credentials without a date count as issued.
pub(crate) fn readmitted(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::READMITTED).u32(app.0).tail(id.as_str())
}

/// All of an app.
pub(crate) fn readmissions(app: AppId) -> Key {
    Builder::new(tag::READMITTED).u32(app.0).done()
}

/// All bridges.
pub(crate) fn bridges() -> Key {
    Builder::new(tag::BRIDGES).done()
}
