//! Keys of pushes, the queues they wait in, and their sets.

use cluster_proto::{AppId, PushId, TerminalNo};

use super::{Builder, Key, no_of, push_of, tag, time_of};

/// push → its row.
pub(crate) fn push(push: PushId) -> Key {
    Builder::new(tag::PUSH).u64(push.0).done()
}

/// (app, key) → the push first accepted under it.
pub(crate) fn idempotency(app: AppId, key: &str) -> Key {
    Builder::new(tag::IDEMPOTENCY).u32(app.0).tail(key)
}

/// (time, push): its time to live ends then; present while it has pending terminals and is not withdrawn.
pub(crate) fn expiry(at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::EXPIRY).u64(at_ms).u64(push.0).done()
}

/// All live pushes, the first to expire first.
pub(crate) fn expiries() -> Key {
    Builder::new(tag::EXPIRY).done()
}

/// (time, push): it settled then.
pub(crate) fn retention(settled_at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::RETENTION).u64(settled_at_ms).u64(push.0).done()
}

/// All settled pushes, the first to be purged first.
pub(crate) fn retentions() -> Key {
    Builder::new(tag::RETENTION).done()
}

/// A push that is withdrawn and still pending somewhere.
pub(crate) fn withdrawn(push: PushId) -> Key {
    Builder::new(tag::WITHDRAWN).u64(push.0).done()
}

/// All of them.
pub(crate) fn withdrawns() -> Key {
    Builder::new(tag::WITHDRAWN).done()
}

/// (app, collapse key, terminal, push): pending, of a small audience; a broad push has one row, with another number.
pub(crate) fn collapse_key(app: AppId, key: &str, no: TerminalNo, push: PushId) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).u32(no.0).u64(push.0).done()
}

/// All pushes with a collapse key.
pub(crate) fn collapse_keys(app: AppId, key: &str) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).done()
}

/// Those of one terminal.
pub(crate) fn collapse_keys_of(app: AppId, key: &str, no: TerminalNo) -> Key {
    Builder::new(tag::COLLAPSE_KEY).u32(app.0).text(key).u32(no.0).done()
}

/// Terminal and push of a [`collapse_key`].
pub(crate) fn collapse_key_of(key: &[u8]) -> Option<(TerminalNo, PushId)> {
    Some((no_of(key.get(..key.len().checked_sub(8)?)?)?, push_of(key)?))
}

/// push → how far the older ones it replaces were looked for.
pub(crate) fn collapse(push: PushId) -> Key {
    Builder::new(tag::COLLAPSE).u64(push.0).done()
}

/// All of them.
pub(crate) fn collapses() -> Key {
    Builder::new(tag::COLLAPSE).done()
}

/// push → terminals for which it is replaced, and that have it in flight.
pub(crate) fn collapsing(push: PushId) -> Key {
    Builder::new(tag::COLLAPSING).u64(push.0).done()
}

/// All of them.
pub(crate) fn all_collapsing() -> Key {
    Builder::new(tag::COLLAPSING).done()
}

/// (time, push): its release goes on then.
pub(crate) fn release_due(at_ms: u64, push: PushId) -> Key {
    Builder::new(tag::RELEASE_DUE).u64(at_ms).u64(push.0).done()
}

/// All releases that wait, the first to go on first.
pub(crate) fn releases_due() -> Key {
    Builder::new(tag::RELEASE_DUE).done()
}

/// wave → the push it is of, and which part.
pub(crate) fn wave(wave: PushId) -> Key {
    Builder::new(tag::WAVE).u64(wave.0).done()
}

/// (push, highest number the wave may have, wave) → as [`wave`]: the waves of a push, in the order of their release.
pub(crate) fn wave_of(push: PushId, last: TerminalNo, wave: PushId) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).u32(last.0).u64(wave.0).done()
}

/// The first wave of a push that may have a number.
pub(crate) fn waves_from(push: PushId, no: TerminalNo) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).u32(no.0).done()
}

/// All waves of a push.
pub(crate) fn waves_of(push: PushId) -> Key {
    Builder::new(tag::WAVE_OF).u64(push.0).done()
}

/// A push whose roll-out went badly, and that is to be recalled.
pub(crate) fn halted(push: PushId) -> Key {
    Builder::new(tag::HALTED).u64(push.0).done()
}

/// All of them.
pub(crate) fn halteds() -> Key {
    Builder::new(tag::HALTED).done()
}

/// push → message.
pub(crate) fn payload(push: PushId) -> Key {
    Builder::new(tag::PAYLOAD).u64(push.0).done()
}

/// (push, target, number, packet id) → nothing: a session goes on with this delivery, which was handed out.
pub(crate) fn handed_out(push: PushId, target: TerminalNo, no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::HANDED_OUT).u64(push.0).u32(target.0).u32(no.0).u16(packet_id).done()
}

/// All such of a push.
pub(crate) fn all_handed_out(push: PushId) -> Key {
    Builder::new(tag::HANDED_OUT).u64(push.0).done()
}

/// The target of a key of [`handed_out`].
pub(crate) fn handed_out_target_of(key: &[u8]) -> Option<TerminalNo> {
    key.get(9..)?.first_chunk().map(|bytes| TerminalNo(u32::from_be_bytes(*bytes)))
}

/// (push, block, kind) → bitmap. The block comes before the kind, so that all that is known of one block of
/// terminals, which is what a CONNECT or a receipt needs, is one short scan.
pub(crate) fn set(push: PushId, block: u16, kind: u8) -> Key {
    Builder::new(tag::SET).u64(push.0).u16(block).u8(kind).done()
}

/// All bitmaps of one block of a push.
pub(crate) fn set_block(push: PushId, block: u16) -> Key {
    Builder::new(tag::SET).u64(push.0).u16(block).done()
}

/// All bitmaps of a push.
pub(crate) fn set_blocks(push: PushId) -> Key {
    Builder::new(tag::SET).u64(push.0).done()
}

/// Block and kind at the end of a set key.
pub(crate) fn block_and_kind_of(key: &[u8]) -> Option<(u16, u8)> {
    let [high, low, kind] = *key.last_chunk()?;
    Some((u16::from_be_bytes([high, low]), kind))
}

/// Push, block and kind of a set key.
pub(crate) fn set_of(key: &[u8]) -> Option<(PushId, u16, u8)> {
    let (block, kind) = block_and_kind_of(key)?;
    Some((PushId(time_of(key)?), block, kind))
}
