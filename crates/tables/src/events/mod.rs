//! Events record what terminals do, for back-ends to read.
//!
//! Each app selects kinds of events ([`choices`]). Edges report [`connections`] and published messages, and apply
//! appends them to the app's [`stream`].

pub(super) mod choices;
pub(super) mod connections;
pub(super) mod stream;
