//! Keys for owed rows, which index the pending pushes by terminal and by block.

use cluster_proto::{AppId, PushId, TerminalNo};

use super::{Builder, Key, tag};

/// Returns the *lot* byte, which orders the owed rows of a terminal or block by priority, urgent first, and then by
/// kind. A terminal's small pushes precede its broad ones, and a block's pushes without a plan precede those with one.
/// All lots are adjacent, so one seek finds the first row.
fn lot(urgent: bool, is_second_kind: bool) -> u8 {
    u8::from(!urgent) << 1 | u8::from(is_second_kind)
}

/// Builds the key of a terminal's owed row. It bypasses `Builder` for speed, because bundles and receipts need
/// thousands of these keys at a time.
#[inline]
fn of_terminal(no: TerminalNo, lot: u8, push: PushId) -> Key {
    let mut bytes = [tag::OWED; 14];
    bytes[1..5].copy_from_slice(&no.0.to_be_bytes());
    bytes[5] = lot;
    bytes[6..].copy_from_slice(&push.0.to_be_bytes());
    Key::from(&bytes[..])
}

/// (terminal, lot, push): a small push is pending for the terminal. `push` is the id of the terminal's wave, if any.
pub(crate) fn owed(urgent: bool, no: TerminalNo, push: PushId) -> Key {
    of_terminal(no, lot(urgent, false), push)
}

/// The prefix of a terminal's pending small pushes of one priority.
pub(crate) fn owed_by(urgent: bool, no: TerminalNo) -> Key {
    Builder(owed_all(no)).u8(lot(urgent, false)).done()
}

/// (terminal, lot, push): a broad push is pending for the terminal, unless `stale_owed` lists the terminal. Replaces
/// the block's row once few terminals of the block are pending. `push` is the id of the terminal's wave, if any.
pub(crate) fn owed_broad(urgent: bool, no: TerminalNo, push: PushId) -> Key {
    of_terminal(no, lot(urgent, true), push)
}

/// The prefix of all owed rows of a terminal.
pub(crate) fn owed_all(no: TerminalNo) -> Key {
    Builder::new(tag::OWED).u32(no.0).done()
}

/// terminal → how many small pushes it is owed. Stored only for long backlogs, from level 9.
pub(crate) fn owed_count(no: TerminalNo) -> Key {
    Builder::new(tag::OWED_COUNT).u32(no.0).done()
}

/// (block, lot, push): a broad push without a plan is pending for many terminals of the block.
pub(crate) fn block_pending(urgent: bool, block: u16, push: PushId) -> Key {
    Builder(block_pendings(urgent, block)).u64(push.0).done()
}

/// The prefix of a block's [`block_pending`] keys of one priority.
pub(crate) fn block_pendings(urgent: bool, block: u16) -> Key {
    Builder(block_owed_all(block)).u8(lot(urgent, false)).done()
}

/// (block, lot, push): a broad push with a plan is pending for many terminals of the block, whether released or
/// not. Such a push is delivered in the order of its waves' ids, not of its own id. So these rows are kept
/// apart from the [`block_pending`] rows, whose key order is their delivery order.
pub(crate) fn block_planned(urgent: bool, block: u16, push: PushId) -> Key {
    Builder(block_planneds(urgent, block)).u64(push.0).done()
}

/// The prefix of a block's [`block_planned`] keys of one priority.
pub(crate) fn block_planneds(urgent: bool, block: u16) -> Key {
    Builder(block_owed_all(block)).u8(lot(urgent, true)).done()
}

/// The prefix of all owed rows of a block. Like [`owed_all`], it has five bytes, the length that Bloom filters cover.
pub(crate) fn block_owed_all(block: u16) -> Key {
    Builder::new(tag::BLOCK_OWED).u16(block).u16(0).done()
}

/// The prefix of the owed rows of all blocks.
pub(crate) fn all_block_owed() -> Key {
    Builder::new(tag::BLOCK_OWED).done()
}

/// Returns the block in a [`block_pending`] or [`block_planned`] key.
pub(crate) fn owing_block_of(key: &[u8]) -> Option<u16> {
    key.get(1..)?.first_chunk().map(|bytes| u16::from_be_bytes(*bytes))
}

/// (app, block, is topic push, push): the block has an owed row for this push. Apps share blocks, so from level 9
/// this index finds the pushes of one app without reading those of the others.
pub(crate) fn block_owed_by_app(app: AppId, block: u16, is_topic: bool, push: PushId) -> Key {
    Builder(block_owed_of_app(app, block, is_topic)).u64(push.0).done()
}

/// The prefix of an app's [`block_owed_by_app`] keys for one block and kind of push.
pub(crate) fn block_owed_of_app(app: AppId, block: u16, is_topic: bool) -> Key {
    Builder::new(tag::BLOCK_OWED_BY_APP).u32(app.0).u16(block).u8(is_topic.into()).done()
}

/// Returns whether a key is one of a terminal's owed rows, or their prefix.
pub(crate) fn is_owed_by_terminal(key: &[u8]) -> bool {
    key.first() == Some(&tag::OWED)
}

/// Returns whether the key of a terminal's owed row is an [`owed_broad`] key.
pub(crate) fn is_owed_broad(key: &[u8]) -> bool {
    key.get(5).is_some_and(|byte| [true, false].map(|urgent| lot(urgent, true)).contains(byte))
}
