//! Keys of what terminals and blocks of them are owed.

use cluster_proto::{PushId, TerminalNo};

use super::{Builder, Key, tag};

/// What a terminal is owed lies together, and what many of its block are owed: urgent pushes first, and in each priority
/// those of one kind behind the others. So one search finds where the first of them are.
fn lot(urgent: bool, is_second_kind: bool) -> u8 {
    u8::from(!urgent) << 1 | u8::from(is_second_kind)
}

/// (terminal, push): pending, of a small audience.
pub(crate) fn owed(urgent: bool, no: TerminalNo, push: PushId) -> Key {
    Builder(owed_by(urgent, no)).u64(push.0).done()
}

/// All small pushes of a priority pending for a terminal.
pub(crate) fn owed_by(urgent: bool, no: TerminalNo) -> Key {
    Builder(owed_all(no)).u8(lot(urgent, false)).done()
}

/// (terminal, push): pending, of a broad audience that is sparse in the terminal's block.
pub(crate) fn owed_broad(urgent: bool, no: TerminalNo, push: PushId) -> Key {
    Builder(owed_broad_by(urgent, no)).u64(push.0).done()
}

/// All broad pushes of a priority pending for a terminal, but those that are not sparse in its block.
pub(crate) fn owed_broad_by(urgent: bool, no: TerminalNo) -> Key {
    Builder(owed_all(no)).u8(lot(urgent, true)).done()
}

/// All of the above.
pub(crate) fn owed_all(no: TerminalNo) -> Key {
    Builder::new(tag::OWED).u32(no.0).done()
}

/// (block, push): a broad push without a plan, with many pending terminals in the block.
pub(crate) fn block_pending(urgent: bool, block: u16, push: PushId) -> Key {
    Builder(block_pendings(urgent, block)).u64(push.0).done()
}

/// All such of a priority.
pub(crate) fn block_pendings(urgent: bool, block: u16) -> Key {
    Builder(block_owed_all(block)).u8(lot(urgent, false)).done()
}

/// (block, push): a broad push that is released by a plan, with many pending terminals in the block, released or not.
/// Apart from the others because the id it is handed out under is not this one.
pub(crate) fn block_planned(urgent: bool, block: u16, push: PushId) -> Key {
    Builder(block_planneds(urgent, block)).u64(push.0).done()
}

/// All such of a priority.
pub(crate) fn block_planneds(urgent: bool, block: u16) -> Key {
    Builder(block_owed_all(block)).u8(lot(urgent, true)).done()
}

/// All of the above. Filled up to the length of [`owed_all`], which is what filters of files are made of.
pub(crate) fn block_owed_all(block: u16) -> Key {
    Builder::new(tag::BLOCK_OWED).u16(block).u16(0).done()
}
