//! Records receipts, and streams them to back-ends.
//!
//! Receipts come from edges (`witnessed`) and from applications (`reported`). They are stored as `deltas`, and
//! read as one `stream` per app by API callers and `webhooks`.

mod days;
pub(super) mod deltas;
pub(super) mod reported;
mod stream;
pub(super) mod timeline;
pub(super) mod webhooks;
pub(super) mod witnessed;

pub use crate::stream_page::{
    Feed, NoCursor, PageLimits, ReceiptDelta, ReceiptKind, ReceiptPage, ReceiptRow, StreamCursor,
};
