//! Records receipts, and streams them to back-ends.
//!
//! Delivery receipts (`witnessed`) and application receipts (`reported`) are stored as `deltas`, and are read as one
//! `stream` per app. `webhooks` stores where that stream is posted.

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
