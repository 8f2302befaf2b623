//! What the leader's node sends to other servers.
//!
//! - [`webhook`] posts an app's receipts, events and fallbacks to its back-end.
//! - [`wakes`] sends wakes to push services.
//! - [`acme`] obtains the public certificate from a CA.
//! - [`receipts`] and [`events`] read the streams that webhooks post. The API serves the same streams.

pub mod acme;
pub mod events;
pub mod receipts;
pub mod wakes;
pub mod webhook;
