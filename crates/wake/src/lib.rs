//! Wakes terminals through Web Push, FCM and APNs, and encodes the wakes for a webhook.
//!
//! - [`Client`] checks and stores an app's credentials, and opens them as an [`Account`].
//! - [`Account::send`] makes one attempt, and returns a [`Verdict`].
//! - [`schedule`] decides what to attempt when: rates, retries and jitter.
//! - [`address`] and [`inbox_secret`] parse what terminals present.
//! - [`encryption`] implements RFC 8291, which is used with all services.

pub mod address;
mod at_rest;
mod client;
mod content;
mod credentials;
pub mod encryption;
mod endpoint;
mod envelope;
pub mod inbox_secret;
mod invalid;
mod keys;
mod native;
mod network;
pub mod notification;
pub mod overrides;
pub mod schedule;
mod service;
pub mod template;
mod texts;
mod transport;

pub use cluster_proto::wake::{Response, Verdict};
pub use net::Network;

pub use self::{
    address::destination,
    at_rest::is_encrypted,
    client::{Client, Options},
    content::Content,
    credentials::{ApnsKey, Credentials},
    envelope::{Envelope, metadata_text},
    invalid::Invalid,
    native::reserved_key,
    network::is_public,
    service::{Account, Receiver},
    transport::Resolver,
};
