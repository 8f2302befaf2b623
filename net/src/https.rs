//! The client with which a node calls others: receivers of webhooks, a collector of traces, the servers of login steps.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use http_body_util::Full;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use rustls::{ClientConfig, RootCertStore};

use crate::{pem::Authorities, provider};

const IDLE_MAX: Duration = Duration::from_secs(30);

/// Follows no redirects. Cheap to clone; connections are shared, and kept for a while.
pub type Client = legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// For one call at a time. Trusts the authorities of the system, and those of `ca`.
pub fn trusting(ca: Option<&Path>, connect_timeout: Duration) -> anyhow::Result<Client> {
    let roots = ca.map(Authorities::read).transpose()?.map_or_else(RootCertStore::empty, |read| read.roots);
    client(roots, connect_timeout, 1)
}

/// Trusts the authorities of the system and `roots`, and keeps so many connections to a host.
pub fn client(
    mut roots: RootCertStore,
    connect_timeout: Duration,
    kept_max: usize,
) -> anyhow::Result<Client> {
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let tls = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let mut http = HttpConnector::new();
    http.enforce_http(false);
    http.set_nodelay(true);
    http.set_connect_timeout(Some(connect_timeout));
    let connector =
        hyper_rustls::HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1();
    Ok(legacy::Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_MAX)
        .pool_max_idle_per_host(kept_max)
        .build(connector.wrap_connector(http)))
}
