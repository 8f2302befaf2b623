//! Caches gRPC channels to the API of other nodes, by address.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use crate::tls::{NODE_NAME, ServerTls};

/// A leader that does not even accept within this is tried no longer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The same with the TLS handshake, which a machine that stands still never ends.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(2);
/// A stopped or unreachable leader is noticed by unanswered pings.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The leader's answers to 100,000 ids in flight for many callers at once.
const WINDOW: u32 = 1 << 20;
/// More nodes than a cluster has; addresses of nodes that left are forgotten beyond it.
const CHANNELS_MAX: usize = 5_000;

/// Channels by address.
#[derive(Clone)]
pub(crate) struct Channels(Arc<Mutex<Inner>>);

struct Inner {
    tls: Option<ClientTlsConfig>,
    ca: Vec<u8>,
    open: HashMap<String, Channel>,
}

impl Channels {
    pub(crate) fn new(tls: Option<&ServerTls>) -> Self {
        let ca = tls.map(|tls| tls.ca.clone()).unwrap_or_default();
        Self(Arc::new(Mutex::new(Inner { tls: tls.map(client_tls), ca, open: HashMap::new() })))
    }

    /// Shows and trusts these from the next call on; those in flight go on.
    pub(crate) fn renew(&self, tls: &ServerTls) {
        *self.lock() = Inner { tls: Some(client_tls(tls)), ca: tls.ca.clone(), open: HashMap::new() };
    }

    /// Returns the trusted CA certificates, in PEM.
    pub(crate) fn ca_pem(&self) -> String {
        String::from_utf8_lossy(&self.lock().ca).into_owned()
    }

    /// The channel to `address`; it connects when it is first used, and again when it broke.
    pub(crate) fn to(&self, address: &str) -> Result<Channel, tonic::transport::Error> {
        let mut inner = self.lock();
        if let Some(channel) = inner.open.get(address) {
            return Ok(channel.clone());
        }
        if inner.open.len() >= CHANNELS_MAX {
            inner.open.clear();
        }
        // Health: reported as `Kind::Forwarding`.
        let channel = inner.endpoint(address)?.connect_lazy();
        inner.open.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }

    /// The next call makes a new connection.
    pub(crate) fn forget(&self, address: &str) {
        self.lock().open.remove(address);
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock()
    }
}

impl Inner {
    fn endpoint(&self, address: &str) -> Result<Endpoint, tonic::transport::Error> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_EVERY)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .initial_stream_window_size(WINDOW)
            .initial_connection_window_size(4 * WINDOW)
            .tcp_nodelay(true);
        match &self.tls {
            Some(tls) => endpoint.tls_config(tls.clone()),
            None => Ok(endpoint),
        }
    }
}

impl std::fmt::Debug for Channels {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Channels").field("tls", &self.lock().tls.is_some()).finish_non_exhaustive()
    }
}

/// With this node's own certificate, so that the leader knows a node when it hears one. Verified is the fixed name
/// that every node certificate carries, never an address.
fn client_tls(tls: &ServerTls) -> ClientTlsConfig {
    ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(&tls.ca))
        .identity(Identity::from_pem(&tls.node_cert, &tls.node_key))
        .domain_name(NODE_NAME)
}
