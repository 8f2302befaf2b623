//! Opens TLS connections, and keeps endpoints that terminals name out of private networks.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, OnceLock},
    time::Duration,
};

use cluster_proto::wake::Unwakeable;
use futures_util::future::select_ok;
use net::egress::{self, Route};
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio::{net::TcpStream, task::spawn_blocking, time::sleep};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::lookups::{Lookups, Permits, Resolver};
use crate::{Network, Response, Verdict, is_public};

/// How long a destination waits after a failure of the network.
pub(super) const RETRY: Duration = Duration::from_secs(2);
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(8);
const ADDRESSES_PER_FAMILY_MAX: usize = 3;
/// The head start of each address over the next (RFC 8305).
const STAGGER: Duration = Duration::from_millis(250);

/// Who chose a host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    /// The program or the operator. Idle connections are kept.
    Configured,
    /// A terminal. The addresses are filtered, and idle connections are closed.
    Untrusted,
}

pub(crate) struct Connector {
    roots: RootCertStore,
    tls: OnceLock<Option<TlsConnector>>,
    allowed: Vec<Network>,
    lookups: Lookups,
}

impl Connector {
    pub(crate) fn new(roots: RootCertStore, allowed: Vec<Network>, resolver: Resolver) -> Self {
        Self { roots, tls: OnceLock::new(), allowed, lookups: Lookups::new(resolver) }
    }

    /// Resolves the name anew, and connects to exactly the addresses that were checked. The caller bounds the time.
    /// The egress proxy is given a name only if the operator has chosen or listed it.
    pub(super) async fn connect(
        self: &Arc<Self>,
        host: &str,
        port: u16,
        peer: Peer,
        lookups: &Permits,
    ) -> Result<TlsStream<TcpStream>, Response> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| cannot_connect("invalid host name"))?;
        let route = egress::route(host).await.map_err(failed)?;
        let is_by_name =
            route.proxy_may_resolve(host) || (peer == Peer::Configured && route.is_proxied(host));
        let addresses =
            if is_by_name { None } else { Some(self.look_up(&route, host, peer, lookups).await?) };
        let this = self.clone();
        let tls = spawn_blocking(move || this.tls.get_or_init(|| this.load_tls()).clone())
            .await
            .map_err(|_| cannot_connect("the node is stopping"))?
            .ok_or_else(|| cannot_connect("TLS is not available"))?;
        let tcp = match addresses {
            None => route.connect(host, port, CONNECT_TIMEOUT).await,
            Some(addresses) => {
                let attempt = |(place, ip): (u32, IpAddr)| {
                    Box::pin(connect_after(STAGGER * place, &route, host, (ip, port).into()))
                };
                select_ok((0..).zip(addresses).map(attempt)).await.map(|(tcp, _)| tcp)
            }
        };
        let tcp = tcp.map_err(failed)?;
        // The error's own text may quote the peer's certificate.
        tls.connect(name, tcp).await.map_err(|error| {
            match error.get_ref().and_then(|cause| cause.downcast_ref()) {
                Some(rustls::Error::InvalidCertificate(_)) => cannot_connect(
                    "its certificate is expired, for another name, or from an unknown CA (see wake.ca)",
                ),
                _ => cannot_connect("the TLS handshake failed"),
            }
        })
    }

    /// Returns at least one address.
    async fn look_up(
        &self,
        route: &Route,
        host: &str,
        peer: Peer,
        lookups: &Permits,
    ) -> Result<Vec<IpAddr>, Response> {
        let found = self.lookups.resolve(host, (peer == Peer::Untrusted).then_some(lookups)).await;
        if found.is_empty() {
            return Err(cannot_connect(if route.is_proxied(host) {
                "its host name does not resolve on the node, which must check the address before it uses the \
                 egress proxy (see egress.proxy_resolves)"
            } else {
                "its host name does not resolve"
            }));
        }
        let mut addresses: Vec<IpAddr> = Vec::new();
        for ip in found.iter().map(IpAddr::to_canonical) {
            let is_allowed =
                peer == Peer::Configured || is_public(ip) || self.allowed.iter().any(|net| net.contains(ip));
            let of_family = addresses.iter().filter(|other| other.is_ipv4() == ip.is_ipv4()).count();
            if is_allowed && of_family < ADDRESSES_PER_FAMILY_MAX {
                addresses.push(ip);
            }
        }
        if addresses.is_empty() {
            return Err(Verdict::Failed(Unwakeable::AddressForbidden).because(
                "the endpoint is not on the public internet: if the server is yours, add it to wake.allow_networks",
            ).local());
        }
        Ok(addresses)
    }

    fn load_tls(&self) -> Option<TlsConnector> {
        let mut roots = self.roots.clone();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let builder =
            ClientConfig::builder_with_provider(net::provider()).with_safe_default_protocol_versions();
        let mut config = builder.ok()?.with_root_certificates(roots).with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Some(Arc::new(config).into())
    }
}

async fn connect_after(
    delay: Duration,
    route: &Route,
    host: &str,
    address: SocketAddr,
) -> Result<TcpStream, egress::Error> {
    sleep(delay).await;
    route.connect_checked(host, address, CONNECT_TIMEOUT).await
}

fn failed(error: egress::Error) -> Response {
    match error {
        egress::Error::Direct(error) => cannot_connect(&error.kind().to_string()),
        error => cannot_connect(&error.to_string()),
    }
}

pub(super) fn cannot_connect(why: &str) -> Response {
    Verdict::RetryService(RETRY).because(format!("cannot connect to the service: {why}")).local()
}
