//! How nodes reach each other: QUIC with mutual TLS, and framed streams on it.
//!
//! - [`certs`]: the cluster's certificate authority and the certificates it signs.
//! - [`identity`]: who a certificate says its holder is.
//! - [`pem`]: certificates and keys from files, or why not.
//! - [`quic`]: one [`Endpoint`] per node, server and client at once.
//! - [`tls`]: TLS over TCP towards clients, read again while the node runs.
//! - `link_tls`: the same for what nodes show each other.
//! - [`frames`]: typed frames on streams, batched.
//!
//! This module knows nothing of what the streams carry; `raft` and the link give them their meaning.

pub mod certs;
pub mod frames;
pub mod identity;
pub mod level;
pub mod link;
mod link_tls;
pub mod pem;
pub mod quic;
mod setup;
pub mod tls;
pub mod tokens;
pub mod version;

#[cfg(test)]
mod tests;

pub use certs::Certificates;
pub use frames::{FrameError, FrameReceiver, FrameSender};
pub use identity::{Identity, Roles};
pub use link_tls::LinkTls;
pub use quic::{ConnectError, Connection, Endpoint};
pub use setup::provider;
