//! Keys for terminals, their attributes and their numbers.

use cluster_proto::{AppId, PushId, TerminalId, TerminalNo};

use super::{Builder, Key, tag};

/// (app, terminal id) → number.
pub(crate) fn terminal_id(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::TERMINAL_ID).u32(app.0).tail(id.as_str())
}

/// The prefix of an app's terminals, sorted by id.
pub(crate) fn terminal_ids(app: AppId) -> Key {
    Builder::new(tag::TERMINAL_ID).u32(app.0).done()
}

pub(crate) fn terminal(no: TerminalNo) -> Key {
    Builder::new(tag::TERMINAL).u32(no.0).done()
}

/// number → the terminal's last connection and refusal.
pub(crate) fn last_connection(no: TerminalNo) -> Key {
    Builder::new(tag::LAST_CONNECTION).u32(no.0).done()
}

/// (app, terminal id) → the time up to which issued credentials are revoked. Keyed by id, because a terminal can be
/// revoked before it is registered.
pub(crate) fn revoked(app: AppId, id: &TerminalId) -> Key {
    Builder::new(tag::REVOKED).u32(app.0).tail(id.as_str())
}

/// (app, id) → the number that a deleted terminal had. A listing whose last page ended with that terminal continues
/// from this number.
pub(crate) fn former_no(app: AppId, id: &TerminalId) -> Key {
    Builder(former_nos(app)).tail(id.as_str())
}

/// The prefix of an app's [`former_no`] keys.
pub(crate) fn former_nos(app: AppId) -> Key {
    Builder::new(tag::FORMER_NO).u32(app.0).done()
}

/// The prefix of an app's [`revoked`] keys.
pub(crate) fn revocations(app: AppId) -> Key {
    Builder::new(tag::REVOKED).u32(app.0).done()
}

/// (day, block) → the registered terminals of all apps that were seen on that UTC day.
pub(crate) fn seen(day: u32, block: u16) -> Key {
    Builder::new(tag::SEEN).u32(day).u16(block).done()
}

/// The prefix of one day's [`seen`] sets. The sets of all earlier days lie between [`seen_all`] and this key.
pub(crate) fn seen_on(day: u32) -> Key {
    Builder::new(tag::SEEN).u32(day).done()
}

/// The prefix of all [`seen`] sets, oldest day first.
pub(crate) fn seen_all() -> Key {
    Builder::new(tag::SEEN).done()
}

/// (app, block) → registered terminals.
pub(crate) fn registered(app: AppId, block: u16) -> Key {
    Builder::new(tag::REGISTERED).u32(app.0).u16(block).done()
}

/// The prefix of an app's [`registered`] sets.
pub(crate) fn registered_blocks(app: AppId) -> Key {
    Builder::new(tag::REGISTERED).u32(app.0).done()
}

/// The prefix of (app, tag key, tag value, block) → the terminals with that tag.
pub(crate) fn tagged_blocks(app: AppId, key: &str, value: &str) -> Key {
    Builder::new(tag::TAGGED).u32(app.0).text(key).text(value).done()
}

/// The prefix of (app, alias, block) → the terminals with that alias.
pub(crate) fn aliased_blocks(app: AppId, alias: &str) -> Key {
    Builder::new(tag::ALIASED).u32(app.0).text(alias).done()
}

/// number: a temporary number that is free for reuse.
pub(crate) fn temporary_free(no: TerminalNo) -> Key {
    Builder::new(tag::TEMPORARY_FREE).u32(no.0).done()
}

/// The prefix of all free temporary numbers.
pub(crate) fn temporary_free_all() -> Key {
    Builder::new(tag::TEMPORARY_FREE).done()
}

/// (push, number): a temporary number that becomes free once all pushes up to this one are purged. Until
/// then, their audiences may contain the number.
pub(crate) fn temporary_waiting(upto: PushId, no: TerminalNo) -> Key {
    Builder::new(tag::TEMPORARY_WAITING).u64(upto.0).u32(no.0).done()
}

/// The prefix of all waiting temporary numbers, in the order in which they become free.
pub(crate) fn temporary_waiting_all() -> Key {
    Builder::new(tag::TEMPORARY_WAITING).done()
}

/// Exists while an edge may still report a connection that a connection on another edge has taken over.
pub(crate) fn may_be_replaced() -> Key {
    Builder::new(tag::CONNECTED).u8(0).done()
}

/// The prefix of all [`connected`] keys.
pub(crate) fn all_connected() -> Key {
    Builder::new(tag::CONNECTED).u8(1).done()
}

/// first number → a bit for each of the 2,048 terminals from that number on, set if the terminal may be connected.
pub(crate) fn connected(first: TerminalNo) -> Key {
    Builder(all_connected()).u32(first.0).done()
}
