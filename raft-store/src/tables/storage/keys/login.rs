//! Keys of logins and bridges.

use cluster_proto::{AppId, TerminalId, TerminalNo};

use super::{Builder, Key, tag};

/// Steps, rules and revocation lists.
pub(crate) fn logins() -> Key {
    Builder::new(tag::LOGINS).done()
}

/// The options of steps.
pub(crate) fn step_options() -> Key {
    Builder::new(tag::STEP_OPTIONS).done()
}

/// (app, terminal id) → its owner.
pub(crate) fn owner(app: AppId, id: &TerminalId) -> Key {
    Builder(owners(app)).tail(id.as_str())
}

/// All owners of an app.
pub(crate) fn owners(app: AppId) -> Key {
    Builder::new(tag::OWNER).u32(app.0).done()
}

/// (app, time, terminal id) → the id: from then on, its owner may be unused.
pub(crate) fn owner_check(app: AppId, at_ms: u64, id: &str) -> Key {
    Builder(owner_checks(app)).u64(at_ms).tail(id)
}

/// All such checks of an app, the earliest first.
pub(crate) fn owner_checks(app: AppId) -> Key {
    Builder::new(tag::OWNER_CHECK).u32(app.0).done()
}

/// number: the first CONNECT to its imported session is told that none is present.
pub(crate) fn resubscribe(no: TerminalNo) -> Key {
    Builder::new(tag::RESUBSCRIBE).u32(no.0).done()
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

/// terminal id of a bridge → its protocol and its losses.
pub(crate) fn bridge_record(terminal: &TerminalId) -> Key {
    Builder::new(tag::BRIDGE_RECORD).tail(terminal.as_str())
}
