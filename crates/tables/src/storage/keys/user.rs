//! Keys for an app's users (its aliases): their index, their former devices, their records and their erasure.

use cluster_proto::{AppId, AppReceipt, PushId, TerminalNo};

use super::{Builder, Key, tag};

const ALIAS: u8 = 0;
const LAST_USER: u8 = 1;
const COLUMN: u8 = 2;
const FORMER: u8 = 3;
const UNINDEXED: u8 = 4;
const FORMER_DEVICE: u8 = 5;
const LATE_REPORTS: u8 = 6;

fn of_app(kind: u8, app: AppId) -> Builder {
    Builder::new(tag::USER_INDEX).u8(kind).u32(app.0)
}

/// (app, alias) → the user's number and device count.
pub(crate) fn alias(app: AppId, alias: &str) -> Key {
    of_app(ALIAS, app).tail(alias)
}

/// app → the last user number that was assigned.
pub(crate) fn last_user_no(app: AppId) -> Key {
    of_app(LAST_USER, app).done()
}

/// (app, first terminal) → the user numbers of consecutive terminals.
pub(crate) fn user_column(app: AppId, first: TerminalNo) -> Key {
    of_app(COLUMN, app).u32(first.0).done()
}

/// (app, terminal, last push id when the user left) → the user who left the terminal. `users::reserve_number` also
/// writes such rows, with numbers that no terminal has, to keep a user's number assigned.
pub(crate) fn former_user(app: AppId, no: TerminalNo, last_push: PushId) -> Key {
    Builder(former_users(app)).u32(no.0).u64(last_push.0).done()
}

/// The prefix of an app's [`former_user`] keys.
pub(crate) fn former_users(app: AppId) -> Key {
    of_app(FORMER, app).done()
}

/// Returns the push and the terminal in a [`former_user`] key.
pub(crate) fn former_user_of(key: &[u8]) -> Option<(PushId, TerminalNo)> {
    super::push_of(key).zip(super::no_of(key.split_last_chunk::<8>()?.0))
}

/// (last push id when the user left, terminal) → the same value as [`former_user`], sorted by when users left.
pub(crate) fn departure(last_push: PushId, no: TerminalNo) -> Key {
    Builder(departures()).u64(last_push.0).u32(no.0).done()
}

/// The prefix of all [`departure`] keys.
pub(crate) fn departures() -> Key {
    Builder::new(tag::DEPARTURE).done()
}

/// Returns the push and the terminal in a [`departure`] key.
pub(crate) fn departure_of(key: &[u8]) -> Option<(PushId, TerminalNo)> {
    super::time_of(key).map(PushId).zip(super::no_of(key))
}

/// The first terminal whose alias may be missing from the index of users. Absent once that index is complete.
pub(crate) fn first_unindexed() -> Key {
    Builder::new(tag::USER_INDEX).u8(UNINDEXED).done()
}

/// (app, user, last push id when the user left, terminal): the user has left this terminal.
pub(crate) fn former_device(app: AppId, user: u32, last_push: PushId, no: TerminalNo) -> Key {
    Builder(former_devices(app, user)).u64(last_push.0).u32(no.0).done()
}

/// The prefix of a user's [`former_device`] keys.
pub(crate) fn former_devices(app: AppId, user: u32) -> Key {
    of_app(FORMER_DEVICE, app).u32(user).done()
}

/// (push, kind of application receipt) → the terminals whose receipt counts for no user. See `push::late_reports`.
pub(crate) fn late_reports(push: PushId, what: AppReceipt) -> Key {
    Builder::new(tag::USER_INDEX).u8(LATE_REPORTS).u64(push.0).u8(what.code()).done()
}

/// Exists once any user has had a record.
pub(crate) fn has_records() -> Key {
    Builder::new(tag::USER_RECORD).done()
}

/// (app, alias) → the user's record. An empty `alias` gives the prefix.
pub(crate) fn record(app: AppId, alias: &str) -> Key {
    Builder(has_records()).u8(0).u32(app.0).tail(alias)
}

/// terminal → which of its values come from its user's record.
pub(crate) fn overlay(no: TerminalNo) -> Key {
    Builder(has_records()).u8(1).u32(no.0).done()
}

/// (app, time zone): a user's record has had this zone. An empty `zone` gives the prefix.
pub(crate) fn record_zone(app: AppId, zone: &str) -> Key {
    Builder(has_records()).u8(2).u32(app.0).tail(zone)
}

/// The number of apps with an unfinished erasure. Also the prefix of [`sweep`].
pub(crate) fn erasing_apps() -> Key {
    Builder(has_records()).u8(3).done()
}

/// app → the progress of its erasures.
pub(crate) fn sweep(app: AppId) -> Key {
    Builder(erasing_apps()).u32(app.0).done()
}

/// Returns the app in a [`sweep`] key.
pub(crate) fn app_of_sweep(key: &[u8]) -> Option<AppId> {
    super::app_of(key.get(1..)?)
}

/// The prefix of an app's [`erased_user`], [`erased_terminal`] and [`erased_history`] keys.
pub(crate) fn erased(app: AppId) -> Key {
    Builder(has_records()).u8(4).u32(app.0).done()
}

/// (app, alias) → the newest push, event and audit record that the user's unfinished erasure covers.
pub(crate) fn erased_user(app: AppId, alias: &str) -> Key {
    Builder(erased(app)).u8(0).tail(alias)
}

/// (app, terminal id) → the newest push, event and audit record that the unfinished erasure of its last user covers.
pub(crate) fn erased_terminal(app: AppId, id: &str) -> Key {
    Builder(erased(app)).u8(1).tail(id)
}

/// (app, terminal) → like [`erased_terminal`], for a terminal that outlives the erasure and had no change of user since
/// the row's push. So a change with that or a later push id happened after the erasure.
pub(crate) fn erased_history(app: AppId, no: TerminalNo) -> Key {
    Builder(erased(app)).u8(2).u32(no.0).done()
}

/// The log index at which the latest sweep for the data of erased users finished, whatever its app.
pub(crate) fn swept_at() -> Key {
    Builder(has_records()).u8(5).done()
}

/// terminal → the id of the app's newest event at the time when the terminal's previous user left.
pub(crate) fn last_event_of_former_user(no: TerminalNo) -> Key {
    Builder(has_records()).u8(6).u32(no.0).done()
}

/// terminal → the alias hash of the last user who left it with no other user taking over. The hash becomes 0 when
/// that user is erased.
pub(crate) fn abandoned_by(no: TerminalNo) -> Key {
    Builder(has_records()).u8(7).u32(no.0).done()
}

/// The prefix of a user's [`abandoned`] keys.
pub(crate) fn all_abandoned(app: AppId, user_hash: u64) -> Key {
    Builder(has_records()).u8(8).u32(app.0).u64(user_hash).done()
}

/// (app, alias hash, terminal): the terminal's [`abandoned_by`] row names this user.
pub(crate) fn abandoned(app: AppId, user_hash: u64, no: TerminalNo) -> Key {
    Builder(all_abandoned(app, user_hash)).u32(no.0).done()
}
