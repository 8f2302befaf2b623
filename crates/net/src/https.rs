//! The HTTP(S) client with which a node calls other servers, and the TLS client configuration of bridges.
//!
//! The client connects through [`egress`], so it uses the egress proxy without any action of its caller.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Uri};
use http_body_util::Full;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use parking_lot::Mutex;
use rustls::{
    ClientConfig, RootCertStore,
    client::WebPkiServerVerifier,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};
use tokio::net::TcpStream;

use crate::{egress, pem::CaSource, pinned::PinnedOrChained, provider};

const IDLE_MAX: Duration = Duration::from_secs(30);

type Pool = legacy::Client<HttpsConnector<Tcp>, Full<Bytes>>;

/// An HTTP client that follows no redirects. Clones are cheap, and share a pool of connections.
#[derive(Clone, Debug)]
pub struct Client {
    connector: Connector,
    kept_max: usize,
    /// The connection pool, and the [`egress::version`] under which it was created.
    pool: Arc<Mutex<(u64, Pool)>>,
}

impl Client {
    /// Sends a request. The caller bounds the time.
    pub fn request(&self, request: Request<Full<Bytes>>) -> legacy::ResponseFuture {
        let mut pool = self.pool.lock();
        if pool.0 != egress::version() {
            *pool = self.connector.pool(self.kept_max);
        }
        pool.1.request(request)
    }
}

/// Returns a client for one call at a time, which trusts the system's CAs and those of `ca`.
pub fn trusting(ca: Option<&CaSource>, connect_timeout: Duration) -> anyhow::Result<Client> {
    let roots = ca.map(CaSource::read).transpose()?.map_or_else(RootCertStore::empty, |read| read.roots);
    Ok(Connector::new(roots, connect_timeout)?.client(1))
}

/// Opens the connections of a [`Client`].
#[derive(Clone, Debug)]
pub struct Connector(HttpsConnector<Tcp>);

impl Connector {
    /// Trusts the CAs of the system and `roots`.
    pub fn new(mut roots: RootCertStore, connect_timeout: Duration) -> anyhow::Result<Self> {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let tls = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connector =
            hyper_rustls::HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
        Ok(Self(connector.wrap_connector(Tcp { connect_timeout })))
    }

    /// Returns a client that keeps at most `kept_max` idle connections per host.
    pub fn client(&self, kept_max: usize) -> Client {
        Client { connector: self.clone(), kept_max, pool: Arc::new(Mutex::new(self.pool(kept_max))) }
    }

    fn pool(&self, kept_max: usize) -> (u64, Pool) {
        // Health: the caller gets the outcome.
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .pool_max_idle_per_host(kept_max)
            .build(self.0.clone());
        (egress::version(), pool)
    }

    /// Connects, with TLS if the URL requires it, and closes without a request. The caller bounds the time.
    pub async fn probe(&self, url: Uri) -> Result<(), String> {
        // This connector is always ready.
        let connecting = tower::Service::call(&mut self.0.clone(), url);
        connecting.await.map(drop).map_err(|error| crate::error_chain(&*error))
    }
}

/// Opens the TCP connection to the host of a URL.
#[derive(Clone, Copy, Debug)]
struct Tcp {
    connect_timeout: Duration,
}

impl tower::Service<Uri> for Tcp {
    type Response = TokioIo<TcpStream>;
    type Error = egress::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let within = self.connect_timeout;
        Box::pin(async move {
            let host = url.host().unwrap_or_default();
            let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
            egress::route(host).await?.connect(host, port, within).await.map(TokioIo::new)
        })
    }
}

/// Builds a TLS client configuration that trusts the CAs and pinned servers in `trust`, or the system's CAs if it is
/// empty. `identity`, unless empty, has the client's certificates and their key.
pub fn config_from_pem(trust: &str, identity: &[u8]) -> Result<ClientConfig, String> {
    let certificates =
        |pem| CertificateDer::pem_slice_iter(pem).collect::<Result<Vec<_>, _>>().unwrap_or_default();
    let mut roots = RootCertStore::empty();
    if trust.is_empty() {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    } else if roots.add_parsable_certificates(certificates(trust.as_bytes())).0 == 0 {
        return Err("the trusted certificates contain no CERTIFICATE block in PEM format".to_owned());
    }
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let chained = WebPkiServerVerifier::builder_with_provider(roots.into(), provider()).build();
    let chained =
        chained.map_err(|_| "this machine has no system CA certificates: specify the CA to trust")?;
    let verifier = Arc::new(PinnedOrChained { pinned: certificates(trust.as_bytes()), chained });
    let builder =
        builder.map_err(|error| error.to_string())?.dangerous().with_custom_certificate_verifier(verifier);
    if identity.is_empty() {
        return Ok(builder.with_no_client_auth());
    }
    let key = PrivateKeyDer::from_pem_slice(identity)
        .map_err(|_| "the client identity contains no unencrypted PRIVATE KEY block in PEM format")?;
    let config = builder.with_client_auth_cert(certificates(identity), key);
    config.map_err(|error| {
        crate::tls::plain(&format!(
            "the client identity needs an X.509 version 3 certificate and its private key: {error}"
        ))
    })
}
