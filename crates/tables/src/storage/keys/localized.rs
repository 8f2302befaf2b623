//! Keys for localized pushes, and for the terminals in their waves.

use cluster_proto::{PushId, TerminalNo};

use super::{Builder, Key, tag};

/// (push, index) → a translation, or the text of a variant.
pub(crate) fn translation(push: PushId, text: u8) -> Key {
    Builder::new(tag::TRANSLATION).u64(push.0).u8(text).done()
}

/// push → its languages and local time. Also the prefix of the push's other keys with this tag, such as
/// [`stage_cursor`].
pub(crate) fn localized(push: PushId) -> Key {
    Builder::new(tag::LOCALIZED).u64(push.0).done()
}

/// push → when each group of time zones gets its next wave.
pub(crate) fn zone_pace(push: PushId) -> Key {
    Builder(localized(push)).u8(0).done()
}

/// (push, block) → the terminals to which the push has been released so far.
pub(crate) fn released_members(push: PushId, block: u16) -> Key {
    Builder(localized(push)).u8(1).u16(block).done()
}

/// (push, wave) → the wave's highest terminal number in each block.
pub(crate) fn last_members(push: PushId, wave: PushId) -> Key {
    Builder(localized(push)).u8(2).u64(wave.0).done()
}

/// push → its variants.
pub(crate) fn variants(push: PushId) -> Key {
    Builder(localized(push)).u8(3).done()
}

/// (push, variant, block) → the terminals that have this variant. Returns the prefix, without the block.
pub(crate) fn variant_members(push: PushId, variant: u8) -> Key {
    Builder(localized(push)).u8(4).u8(variant).done()
}

/// (push, block) → the users, and terminals without a user, for whom frequency caps have counted the push. Returns the
/// prefix, without the block.
pub(crate) fn counted_persons(push: PushId) -> Key {
    Builder(localized(push)).u8(5).done()
}

/// push → the terminal at which its unfinished stage continues.
pub(crate) fn stage_cursor(push: PushId) -> Key {
    Builder(localized(push)).u8(6).done()
}

/// The prefix of a push's [`wave_members`] keys.
pub(crate) fn all_wave_members(push: PushId) -> Key {
    Builder::new(tag::WAVE_MEMBERS).u64(push.0).done()
}

/// (push, the wave's highest terminal number in a block, wave) → the wave's terminals in that block.
pub(crate) fn wave_members(push: PushId, last: TerminalNo, wave: PushId) -> Key {
    Builder(all_wave_members(push)).u32(last.0).u64(wave.0).done()
}
