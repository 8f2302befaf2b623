//! Selects the rustls crypto provider for all TLS and QUIC connections.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// Returns the provider for every TLS connection of the process. In QUIC, ring is as fast as aws-lc-rs, and its first
/// handshake takes 1 to 6 ms instead of 90 to 100.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, which only aws-lc-rs offers")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
