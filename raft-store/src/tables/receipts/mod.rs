//! Receipts. They come in from edges ([`witnessed`]) and applications ([`reported`]), are kept as [`deltas`], and go out as a
//! [`stream`] for each app, which callers and [`webhooks`] follow.

pub(super) mod deltas;
pub(super) mod reported;
mod stream;
pub(super) mod timeline;
pub(super) mod webhooks;
pub(super) mod witnessed;
