//! Keys for the fallbacks of pushes, their deadlines and the terminals that were handed over, and for quiet hours.

use cluster_proto::{AppId, PushId, TerminalNo};

use super::{Builder, Key, tag};

/// Exists once any push has had a fallback.
pub(crate) fn has_fallbacks() -> Key {
    Builder::new(tag::FALLBACK).done()
}

/// push → its fallback options and progress.
pub(crate) fn fallback(push: PushId) -> Key {
    Builder(has_fallbacks()).u64(push.0).done()
}

/// The prefix of all [`deadline`] keys.
pub(crate) fn deadlines() -> Key {
    Builder::new(tag::FALLBACK_DEADLINE).done()
}

/// (due time, push, ordinal) → one of the push's fallback deadlines.
pub(crate) fn deadline(due_ms: u64, push: PushId, ordinal: u32) -> Key {
    Builder(deadlines()).u64(due_ms).u64(push.0).u32(ordinal).done()
}

/// (time of release, push or wave, next [`fallback_key`]) → the terminals to which the push or wave was released.
///
/// A release searches for older pushes with the same collapse key, to supersede their fallbacks. This row holds the
/// unfinished rest of that search. These keys share the queue of the [`deadline`] keys, and are recognised by their
/// greater length.
pub(crate) fn supersede_search(released_ms: u64, push: PushId, from: &[u8]) -> Key {
    let mut key = Builder(deadlines()).u64(released_ms).u64(push.0).done();
    key.extend(from);
    key
}

/// Returns the fields of a [`supersede_search`] key, or `None` for a [`deadline`] key.
pub(crate) fn supersede_search_of(key: &[u8]) -> Option<(u64, PushId, Key)> {
    let (time, rest) = key.get(1..)?.split_first_chunk::<8>()?;
    let (push, from) = rest.split_first_chunk::<8>()?;
    (from.len() > size_of::<u32>())
        .then(|| (u64::from_be_bytes(*time), PushId(u64::from_be_bytes(*push)), Key::from(from)))
}

/// Returns the push in a [`deadline`] key.
pub(crate) fn deadline_push_of(key: &[u8]) -> Option<PushId> {
    key.get(9..)?.first_chunk().map(|bytes| PushId(u64::from_be_bytes(*bytes)))
}

/// The log time at which fallback deadlines last restarted, after a restore or lost entries. `u64::MAX` means that they
/// will restart as soon as an entry with commands is applied.
pub(crate) fn deadlines_restarted() -> Key {
    Builder::new(tag::DEADLINES_RESTARTED).done()
}

/// The prefix of all [`hand_over`] keys.
pub(crate) fn hand_overs() -> Key {
    Builder::new(tag::HAND_OVER).done()
}

/// (app, batch) → the terminals that were handed over.
pub(crate) fn hand_over(app: AppId, batch: u64) -> Key {
    Builder::new(tag::HAND_OVER).u32(app.0).u64(batch).done()
}

/// Returns the batch in a [`hand_over`] key.
pub(crate) fn batch_of(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
}

/// app → the number of its next batch of handed-over terminals.
pub(crate) fn next_hand_over(app: AppId) -> Key {
    Builder::new(tag::HAND_OVER_COUNT).u32(app.0).done()
}

/// (app, collapse key, terminal, push): the push has a fallback deadline that is still to be processed. A broad push
/// has a single row, under a reserved terminal number.
pub(crate) fn fallback_key(app: AppId, key: &str, no: TerminalNo, push: PushId) -> Key {
    Builder::new(tag::FALLBACK_KEY).u32(app.0).text(key).u32(no.0).u64(push.0).done()
}

/// Returns the [`fallback_key`] for `no` and `push`, with the app and collapse key of `other`, another such key.
pub(crate) fn fallback_key_beside(other: &[u8], no: TerminalNo, push: PushId) -> Key {
    let prefix_len = other.len().saturating_sub(size_of::<u32>() + size_of::<u64>());
    Builder(Key::from(&other[..prefix_len])).u32(no.0).u64(push.0).done()
}

/// terminal → the number of the command at which its last user left. Written only once any push has had a fallback.
pub(crate) fn user_left(no: TerminalNo) -> Key {
    Builder::new(tag::USER_LEFT).u32(no.0).done()
}

/// The prefix of all [`fallback_gate`] keys.
pub(crate) fn fallback_gates() -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(0).done()
}

/// app → its fallback settings, budget and pause.
pub(crate) fn fallback_gate(app: AppId) -> Key {
    Builder(fallback_gates()).u32(app.0).done()
}

/// Returns the app in a [`fallback_gate`] or [`held_fallback`] key.
pub(crate) fn fallback_app_of(key: &[u8]) -> Option<AppId> {
    super::app_of(key.get(1..)?)
}

/// The prefix of all [`held_fallback`] keys.
pub(crate) fn held_fallbacks() -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(1).done()
}

/// The prefix of an app's [`held_fallback`] keys.
pub(crate) fn held_fallbacks_of(app: AppId) -> Key {
    Builder(held_fallbacks()).u32(app.0).done()
}

/// (app, push) → when the push's fallback was held, in log time.
pub(crate) fn held_fallback(app: AppId, push: PushId) -> Key {
    Builder(held_fallbacks_of(app)).u64(push.0).done()
}

/// The prefix of a push's [`held_deadline`] keys.
pub(crate) fn held_deadlines(push: PushId) -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(2).u64(push.0).done()
}

/// (push, ordinal) → a [`deadline`] that came due while its fallback was held.
pub(crate) fn held_deadline(push: PushId, ordinal: u32) -> Key {
    Builder(held_deadlines(push)).u32(ordinal).done()
}

/// Exists if the push's held fallback was discarded.
pub(crate) fn discarded_fallback(push: PushId) -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(3).u64(push.0).done()
}

/// When the last outage ended, in log time.
pub(crate) fn outage_ended() -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(4).done()
}

/// (block, log time / 10 s) → the registered terminals that lost their edge in that interval.
pub(crate) fn lost_terminals(block: u16, interval: u64) -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(5).u16(block).u64(interval).done()
}

/// (push, ordinal) → how often outages have postponed the terminals of this [`deadline`].
pub(crate) fn outage_waits(push: PushId, ordinal: u32) -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(6).u64(push.0).u32(ordinal).done()
}

/// push → how many users it names, if its fallback is per user. Set to 0 if the push expires while its release is
/// held. Also the prefix of its [`named_users`] keys.
pub(crate) fn fallback_per_user(push: PushId) -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(7).u64(push.0).done()
}

/// (push, ordinal) → one page of the aliases that the push's audience names, if its fallback is per user.
pub(crate) fn named_users(push: PushId, ordinal: u32) -> Key {
    Builder(fallback_per_user(push)).u32(ordinal).done()
}

/// (app, collapse key, row, push) → hashes of the aliases that the push's audience names, if its fallback is per user.
/// `row` is one alias's hash or, if the push names many, the number of a bucket of hashes.
pub(crate) fn keyed_name(app: AppId, key: &str, row: u64, push: PushId) -> Key {
    Builder::new(tag::FALLBACK_LIMITS).u8(8).u32(app.0).text(key).u64(row).u64(push.0).done()
}

/// Exists once any app, user or terminal has had quiet hours.
pub(crate) fn has_quiet_hours() -> Key {
    Builder::new(tag::QUIET_HOURS).done()
}

/// Exists once this app, or any of its users or terminals, has had quiet hours.
pub(crate) fn app_has_quiet_hours(app: AppId) -> Key {
    Builder(has_quiet_hours()).u32(app.0).done()
}

/// (push, ordinal) → the terminals of a [`deadline`], if its row has `is_listed` set.
pub(crate) fn deadline_terminals(push: PushId, ordinal: u32) -> Key {
    Builder(has_quiet_hours()).u64(push.0).u32(ordinal).done()
}
