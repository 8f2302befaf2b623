//! Connections between nodes, TLS towards clients, and the certificates and tokens that prove identities.
//!
//! - [`certs`]: creates the cluster's certificate authority (CA) and the certificates that it signs.
//! - [`pki`]: the issuers with which a cluster signs and renews its own certificates.
//! - [`identity`]: reads the node id and roles from a certificate.
//! - [`join_token`]: the token with which a machine joins a cluster.
//! - [`pem`]: reads certificates and keys from files, with precise errors.
//! - [`quic`]: one [`Endpoint`] per node, which is both server and client.
//! - [`tls`]: TLS over TCP towards clients, with certificates that can be reloaded while the node runs.
//! - `link_tls`: reloads the certificate that nodes present to each other.
//! - [`https`]: the HTTP client for calls to other servers.
//! - [`egress`]: opens that client's connections, directly or through the egress proxy.
//! - [`frames`]: typed, batched frames on QUIC streams.
//! - [`link`]: the streams between an edge and the leader.
//! - [`level`] and [`version`]: the cluster's level and the program's version.
//! - [`Live`]: a value that follows the cluster's settings.
//! - [`spans`]: trace spans that record the path of a push.
//! - [`tokens`]: terminal credentials and API tokens.
//! - [`live_trace`]: live traces of a terminal or a push on this node.
//!
//! `edge` and `control` depend on this crate. It depends on neither Raft nor RocksDB.

mod alpn;
pub mod certs;
mod crypto;
mod drivers;
pub mod egress;
mod error;
pub mod frames;
mod host;
pub mod https;
pub mod identity;
pub mod join_token;
pub mod level;
pub mod link;
mod link_tls;
mod live;
pub mod live_trace;
mod network;
pub mod pem;
mod pinned;
pub mod pki;
pub mod quic;
pub mod retry_after;
mod setup;
pub mod spans;
pub mod tls;
pub mod tokens;
mod validity;
pub mod version;
mod wording;

#[cfg(test)]
mod tests;

pub use certs::Certificates;
pub use crypto::provider;
pub use frames::{FrameError, FrameReceiver, FrameSender};
pub use host::{is_local_peer, is_loopback_host};
pub use identity::{Identity, Roles};
pub use link_tls::LinkTls;
pub use live::Live;
pub use network::Network;
pub use quic::{ConnectError, Connection, Endpoint};
pub use wording::error_chain;
