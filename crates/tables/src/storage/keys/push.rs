//! Keys for pushes, their queues and their sets.

use cluster_proto::{AppId, PushId, TerminalNo, rows::Sender};

use super::{Builder, Key, no_of, push_of, tag, time_of};

/// push → its row, or the bundle that ends with it.
pub(crate) fn push(push: PushId) -> Key {
    Builder::new(tag::PUSH).u64(push.0).done()
}

/// The first push id of the oldest young bundle. Absent if there is none.
pub(crate) fn first_young() -> Key {
    Builder::new(tag::FIRST_YOUNG).done()
}

/// (app, idempotency key) → the push that was first accepted with the key.
pub(crate) fn idempotency(app: AppId, key: &str) -> Key {
    Builder::new(tag::IDEMPOTENCY).u32(app.0).tail(key)
}

/// (time, push): the push, or one of its waves, expires at that time. A bundle has at most one such key, with its last
/// id and the earliest expiry among its pushes that are neither settled nor withdrawn.
pub(crate) fn expiry(at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::EXPIRY).u64(at_ms).u64(push.0).done()
}

/// The prefix of the expiry queue, earliest first.
pub(crate) fn expiries() -> Key {
    Builder::new(tag::EXPIRY).done()
}

/// (time, push): the push is settled, and its retention counts from that time. A bundle uses its last id, and the
/// earliest time at which one of its pushes settled. An unfinished fallback delays the purge by moving the key later.
pub(crate) fn retention(sender: Sender, settled_at_ms: u64, push: PushId) -> Key {
    Builder(retentions(sender)).u64(settled_at_ms).u64(push.0).done()
}

/// The prefix of the settled pushes of back-ends or of terminals, in the order in which they are purged.
pub(crate) fn retentions(sender: Sender) -> Key {
    let tag = match sender {
        Sender::BackEnd => tag::RETENTION,
        Sender::Terminal => tag::PUBLISH_RETENTION,
    };
    Builder::new(tag).done()
}

/// push: a terminal sent this push, which is in no bundle.
pub(crate) fn published(push: PushId) -> Key {
    Builder::new(tag::PUBLISHED).u64(push.0).done()
}

/// push: the push was recalled, perhaps after it had settled or expired.
pub(crate) fn recalled(push: PushId) -> Key {
    Builder::new(tag::RECALLED).u64(push.0).done()
}

/// (command number, push): that command recalled the push.
pub(crate) fn recall(position: u64, push: PushId) -> Key {
    Builder(recalls()).u64(position).u64(push.0).done()
}

/// The prefix of all [`recall`] keys.
pub(crate) fn recalls() -> Key {
    Builder::new(tag::RECALL).done()
}

/// push: the push is withdrawn, and still pending for some terminal.
pub(crate) fn withdrawn(push: PushId) -> Key {
    Builder::new(tag::WITHDRAWN).u64(push.0).done()
}

/// The prefix of all [`withdrawn`] keys.
pub(crate) fn withdrawns() -> Key {
    Builder::new(tag::WITHDRAWN).done()
}

/// (app, collapse key, terminal, push): a small push with this collapse key is pending for the terminal. A broad push
/// has a single row, under a reserved terminal number.
pub(crate) fn collapse_key(app: AppId, key: &str, no: TerminalNo, push: PushId) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).u32(no.0).u64(push.0).done()
}

/// The prefix of all pushes with one collapse key.
pub(crate) fn collapse_keys(app: AppId, key: &str) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).done()
}

/// The prefix of one terminal's pushes with one collapse key.
pub(crate) fn collapse_keys_of(app: AppId, key: &str, no: TerminalNo) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).u32(no.0).done()
}

/// Returns the terminal and the push in a [`collapse_key`] key.
pub(crate) fn collapse_key_of(key: &[u8]) -> Option<(TerminalNo, PushId)> {
    Some((no_of(key.get(..key.len().checked_sub(8)?)?)?, push_of(key)?))
}

/// push → the progress of the search for older pushes that it replaces.
pub(crate) fn collapse(push: PushId) -> Key {
    Builder::new(tag::COLLAPSE).u64(push.0).done()
}

/// The prefix of all [`collapse`] keys.
pub(crate) fn collapses() -> Key {
    Builder::new(tag::COLLAPSE).done()
}

/// push → the terminals that must no longer be sent the push, for example because a newer push replaces it.
/// They stay pending, because the push may be in flight to them.
pub(crate) fn collapsing(push: PushId) -> Key {
    Builder::new(tag::COLLAPSING).u64(push.0).done()
}

/// The prefix of all [`collapsing`] keys.
pub(crate) fn all_collapsing() -> Key {
    Builder::new(tag::COLLAPSING).done()
}

/// (time, push): the release of the push continues at that time.
pub(crate) fn release_due(at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::RELEASE_DUE).u64(at_ms).u64(push.0).done()
}

/// The [`release_due`] key of a held push with a start time or a local time. It never comes due, and exists so that a
/// correction of the clock can find the push.
pub(crate) fn release_held(push: PushId) -> Key {
    release_due(u64::MAX, push)
}

/// The prefix of all `release_due` keys, earliest first.
pub(crate) fn releases_due() -> Key {
    Builder::new(tag::RELEASE_DUE).done()
}

/// wave → its push, and the part of the audience that it covers.
pub(crate) fn wave(wave: PushId) -> Key {
    Builder::new(tag::WAVE).u64(wave.0).done()
}

/// wave → when it was released. Stored from level 9, and only if `wave_writer::is_late` holds for the wave.
pub(crate) fn wave_time(wave: PushId) -> Key {
    Builder::new(tag::WAVE_TIME).u64(wave.0).done()
}

/// (push, highest terminal number that the wave can contain, wave) → the same value as [`wave`]. A push's waves sort in
/// release order.
pub(crate) fn wave_of(push: PushId, last: TerminalNo, wave: PushId) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).u32(last.0).u64(wave.0).done()
}

/// The key from which to scan for the wave that contains terminal `no`.
pub(crate) fn waves_from(push: PushId, no: TerminalNo) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).u32(no.0).done()
}

/// The prefix of all waves of a push.
pub(crate) fn waves_of(push: PushId) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).done()
}

/// push: a stage missed its acknowledgement rate, and the push must be recalled.
pub(crate) fn halted(push: PushId) -> Key {
    Builder::new(tag::HALTED).u64(push.0).done()
}

/// The prefix of all [`halted`] keys.
pub(crate) fn halteds() -> Key {
    Builder::new(tag::HALTED).done()
}

/// push → its message. A bundle's messages share the row of its last push, unless `set_messages_apart` has split it.
pub(crate) fn payload(push: PushId) -> Key {
    Builder::new(tag::PAYLOAD).u64(push.0).done()
}

/// A back-end's push → its sender and request, if the push is in no bundle.
pub(crate) fn provenance(push: PushId) -> Key {
    Builder::new(tag::PROVENANCE).u64(push.0).done()
}

/// (app, push): the push has a start time, a pace or stages, and its release is waiting or held.
pub(crate) fn scheduled(app: AppId, push: PushId) -> Key {
    Builder::new(tag::SCHEDULED).u32(app.0).u64(push.0).done()
}

/// The first push id that the [`scheduled`] index covers. Absent if it covers all pushes.
pub(crate) fn first_scheduled() -> Key {
    Builder::new(tag::SCHEDULED).done()
}

/// (app, first id of a span): the app has stored a push in this span of 1,024 consecutive push ids.
pub(crate) fn span(app: AppId, first: PushId) -> Key {
    Builder(spans_of(app)).u64(first.0).done()
}

/// The prefix of an app's [`span`] keys.
pub(crate) fn spans_of(app: AppId) -> Key {
    Builder::new(tag::SPAN).u32(app.0).done()
}

/// The first push id that was assigned at level 9. Earlier ones have no [`span`] and no [`handed_out_set`].
pub(crate) fn first_of_level_9() -> Key {
    Builder::new(tag::SPAN).done()
}

/// (broad push, target / 512) → the terminals and shares that have a [`handed_out`] key for the push. Each change
/// rewrites the whole row, so a row covers only 512 numbers instead of a block.
pub(crate) fn handed_out_set(push: PushId, target: TerminalNo) -> Key {
    Builder::new(tag::HANDED_OUT_SET).u64(push.0).u32(target.0 / 512).done()
}

/// An upper bound on the ids of the pushes that are logged as possibly written to a connection that has since ended.
pub(crate) fn written_upto() -> Key {
    Builder::new(tag::LOST_CONNECTIONS).done()
}

/// The prefix of a block's [`lost_connections`] keys.
pub(crate) fn lost_in_block(block: u16) -> Key {
    Builder(written_upto()).u16(block).done()
}

/// (block, push) → the terminals and shares that have lost a connection. An edge may have written any push up to
/// this id to them.
pub(crate) fn lost_connections(block: u16, upto: PushId) -> Key {
    Builder(lost_in_block(block)).u64(upto.0).done()
}

/// (push, target, session's terminal, packet id): this delivery may have been written to a connection, and
/// the session will resume it. `target` is the terminal or share to which the push is owed.
pub(crate) fn handed_out(push: PushId, target: TerminalNo, no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::HANDED_OUT).u64(push.0).u32(target.0).u32(no.0).u16(packet_id).done()
}

/// The prefix of the [`handed_out`] keys of one push and target.
pub(crate) fn handed_out_for(push: PushId, target: TerminalNo) -> Key {
    Builder::new(tag::HANDED_OUT).u64(push.0).u32(target.0).done()
}

/// Returns the target in a [`handed_out`] key.
pub(crate) fn handed_out_target_of(key: &[u8]) -> Option<TerminalNo> {
    key.get(9..)?.first_chunk().map(|bytes| TerminalNo(u32::from_be_bytes(*bytes)))
}

/// Returns the session's terminal in a [`handed_out`] key.
pub(crate) fn handed_out_no_of(key: &[u8]) -> Option<TerminalNo> {
    key.get(13..)?.first_chunk().map(|bytes| TerminalNo(u32::from_be_bytes(*bytes)))
}

/// (push, block, kind) → one set of a broad push, such as its audience or the terminals in one state. The block
/// precedes the kind, so that one short scan reads all sets of a block.
pub(crate) fn set(push: PushId, block: u16, kind: u8) -> Key {
    Builder::new(tag::SET).u64(push.0).u16(block).u8(kind).done()
}

/// The prefix of the bitmaps of one block of a push.
pub(crate) fn set_block(push: PushId, block: u16) -> Key {
    Builder::new(tag::SET).u64(push.0).u16(block).done()
}

/// The prefix of all bitmaps of a push.
pub(crate) fn set_blocks(push: PushId) -> Key {
    Builder::new(tag::SET).u64(push.0).done()
}

/// Returns the block and the kind in a [`set`] key.
pub(crate) fn block_and_kind_of(key: &[u8]) -> Option<(u16, u8)> {
    let [high, low, kind] = *key.last_chunk()?;
    Some((u16::from_be_bytes([high, low]), kind))
}

/// Returns the push, the block and the kind in a [`set`] key.
pub(crate) fn set_of(key: &[u8]) -> Option<(PushId, u16, u8)> {
    let (block, kind) = block_and_kind_of(key)?;
    Some((PushId(time_of(key)?), block, kind))
}
