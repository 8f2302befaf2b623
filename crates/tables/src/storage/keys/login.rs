//! Keys for login configuration, users, terminal owners and bridges.

use cluster_proto::{AppId, TerminalId, TerminalNo};

use super::{Builder, Key, tag};

/// The login steps, ACL rules and certificate revocation lists.
pub(crate) fn logins() -> Key {
    Builder::new(tag::LOGINS).done()
}

pub(crate) fn step_options() -> Key {
    Builder::new(tag::STEP_OPTIONS).done()
}

/// (app, terminal id) → its owner.
pub(crate) fn owner(app: AppId, id: &TerminalId) -> Key {
    Builder(owners(app)).tail(id.as_str())
}

/// The prefix of an app's [`owner`] keys.
pub(crate) fn owners(app: AppId) -> Key {
    Builder::new(tag::OWNER).u32(app.0).done()
}

/// (app, time, terminal id) → the terminal id. After that time, apply checks whether the id is still in use, and may
/// remove its `owner` row.
pub(crate) fn owner_check(app: AppId, at_ms: u64, id: &str) -> Key {
    Builder(owner_checks(app)).u64(at_ms).tail(id)
}

/// The prefix of an app's [`owner_check`] keys, earliest first.
pub(crate) fn owner_checks(app: AppId) -> Key {
    Builder::new(tag::OWNER_CHECK).u32(app.0).done()
}

/// terminal: the first CONNECT to its imported session gets Session Present = 0, so that the client
/// subscribes again.
pub(crate) fn resubscribe(no: TerminalNo) -> Key {
    Builder::new(tag::RESUBSCRIBE).u32(no.0).done()
}

/// The change counters of the login configuration and of users.
pub(crate) fn login_counts() -> Key {
    Builder::new(tag::LOGIN_COUNTS).done()
}

/// (app, name) → a user who logs in with a password.
pub(crate) fn user(app: AppId, name: &str) -> Key {
    Builder::new(tag::USER).u32(app.0).tail(name)
}

/// ordinal → the former `UserRow::serial` values of the password users that one command changed or removed.
pub(crate) fn voided_users(ordinal: u64) -> Key {
    Builder::new(tag::VOIDED_USERS).u64(ordinal).done()
}

/// (app, terminal id) → the issue time to assume for credentials that have none, such as passwords. Set when
/// a revoked terminal is readmitted.
pub(crate) fn readmitted(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::READMITTED).u32(app.0).tail(id.as_str())
}

/// The prefix of an app's [`readmitted`] keys.
pub(crate) fn readmissions(app: AppId) -> Key {
    Builder::new(tag::READMITTED).u32(app.0).done()
}

pub(crate) fn bridges() -> Key {
    Builder::new(tag::BRIDGES).done()
}

/// A bridge's terminal id → its protocol version and its counts of lost messages.
pub(crate) fn bridge_record(terminal: &TerminalId) -> Key {
    Builder::new(tag::BRIDGE_RECORD).tail(terminal.as_str())
}
