//! The client with which a node posts to others: receivers of webhooks, and a collector of traces.

use std::{path::Path, time::Duration};

use bytes::Bytes;
use http_body_util::Full;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{self, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use net::{pem::Authorities, provider};
use rustls::{ClientConfig, RootCertStore};

const IDLE_MAX: Duration = Duration::from_secs(30);

/// Follows no redirects. Cheap to clone; connections are shared, and kept for a while.
pub(crate) type Client = legacy::Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// Trusts the authorities of the system, and those of `ca`.
pub(crate) fn client(ca: Option<&Path>, connect_timeout: Duration) -> anyhow::Result<Client> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if let Some(path) = ca {
        roots.extend(Authorities::read(path)?.roots.roots);
    }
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
        .pool_max_idle_per_host(1)
        .build(connector.wrap_connector(http)))
}
