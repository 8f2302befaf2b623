//! Opens the TCP connection of every outbound HTTP request, directly or through the egress proxy.
//!
//! The [`Route`] belongs to the process, so no client can bypass the proxy by omission. A process connects directly
//! until it calls [`hold`] or [`set`]. Variables such as `HTTP_PROXY` are not read.

mod hosts;
mod proxy;

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::{net::TcpStream, sync::watch, time::timeout};

pub use self::{
    hosts::{HostPattern, NamePattern},
    proxy::{Credentials, Proxy},
};
use crate::is_loopback_host;

/// How long a connection waits for the route. An edge gets the cluster's settings just after it has linked.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// The prefix of the message of [`Error::Proxy`].
const PROXY_FAILED: &str = "the egress proxy ";

/// The route of the process, or `None` while it is unknown.
static ROUTE: LazyLock<watch::Sender<Option<Arc<Route>>>> =
    LazyLock::new(|| watch::Sender::new(Some(Arc::default())));
/// The number of changes of [`ROUTE`].
static VERSION: AtomicU64 = AtomicU64::new(0);

/// How this process reaches other servers. The default is to connect directly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// `egress.proxy`.
    pub proxy: Option<Proxy>,
    /// The content of `egress.credentials_file`.
    pub credentials: Option<Credentials>,
    /// `egress.no_proxy`.
    pub no_proxy: Vec<HostPattern>,
    /// `egress.proxy_resolves`.
    pub proxy_resolves: Vec<NamePattern>,
}

/// Why a connection could not be opened. The messages name no host, because the administrators of apps see them too.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The route is not known yet. See [`hold`].
    #[error("this node has not received the cluster's settings yet, which may name an egress proxy")]
    UnknownRoute,
    /// The proxy failed, refused, or did not reach the server.
    #[error("{PROXY_FAILED}{0}")]
    Proxy(String),
    /// A direct connection failed.
    #[error(transparent)]
    Direct(io::Error),
}

/// Returns what to do about a failure, if its text contains an [`Error::Proxy`].
pub fn advice(failure: &str) -> Option<&'static str> {
    failure.contains(PROXY_FAILED).then_some(
        "check the egress proxy and its log, and the settings egress.proxy, egress.no_proxy and \
         egress.credentials_file (docs/operate/proxies.md)",
    )
}

/// Sets the route. Clients stop using the connections that they have kept.
pub fn set(route: Route) {
    replace(Some(Arc::new(route)));
}

/// Refuses connections to other machines until [`set`] is called.
pub fn hold() {
    replace(None);
}

fn replace(next: Option<Arc<Route>>) {
    ROUTE.send_if_modified(|route| {
        let is_new = *route != next;
        if is_new {
            *route = next;
            VERSION.fetch_add(1, Ordering::SeqCst);
        }
        is_new
    });
}

/// Returns a number that changes with the route. Read it before connecting.
pub fn version() -> u64 {
    VERSION.load(Ordering::SeqCst)
}

/// Returns the route for a connection to `host`.
pub async fn route(host: &str) -> Result<Arc<Route>, Error> {
    let mut route = ROUTE.subscribe();
    let known = async {
        let seen = route.wait_for(|route| route.is_some() || is_loopback_host(host)).await.ok()?;
        Some(Option::clone(&seen).unwrap_or_default())
    };
    timeout(HOLD_MAX, known).await.ok().flatten().ok_or(Error::UnknownRoute)
}

impl Route {
    /// Returns whether connections to `host` go through the proxy.
    pub fn is_proxied(&self, host: &str) -> bool {
        self.proxy_for(host).is_some()
    }

    /// Returns whether the operator lets the proxy resolve `host` even if a terminal has chosen it.
    pub fn proxy_may_resolve(&self, host: &str) -> bool {
        self.is_proxied(host) && self.proxy_resolves.iter().any(|names| names.matches(host))
    }

    /// Connects to a host that is trusted. If the proxy is used, the proxy resolves the name.
    pub async fn connect(&self, host: &str, port: u16, within: Duration) -> Result<TcpStream, Error> {
        match self.proxy_for(host) {
            Some(proxy) => proxy.tunnel(&authority(host, port), self.credentials.as_ref(), within).await,
            None => connect_directly(host, port, within).await.map_err(Error::Direct),
        }
    }

    /// Connects to exactly `address`, which the caller has resolved from `host` and checked. The proxy is not given the
    /// name, so a second lookup cannot lead elsewhere. The caller bounds the time of a direct connection.
    pub async fn connect_checked(
        &self,
        host: &str,
        address: SocketAddr,
        within: Duration,
    ) -> Result<TcpStream, Error> {
        if let Some(proxy) = self.proxy_for(host).and(self.proxy_for(&address.ip().to_string())) {
            return proxy.tunnel(&address.to_string(), self.credentials.as_ref(), within).await;
        }
        // Health: the caller gets the outcome.
        let tcp = TcpStream::connect(address).await.map_err(Error::Direct)?;
        tcp.set_nodelay(true).map_err(Error::Direct)?;
        Ok(tcp)
    }

    fn proxy_for(&self, host: &str) -> Option<&Proxy> {
        let proxy = self.proxy.as_ref()?;
        // A proxy on another machine would connect to its own loopback address.
        let is_out_of_reach = is_loopback_host(host) && !proxy.is_on_loopback();
        (!is_out_of_reach && !self.no_proxy.iter().any(|hosts| hosts.matches(host))).then_some(proxy)
    }
}

/// Joins a host and a port. An IPv6 address may come with or without brackets.
fn authority(host: &str, port: u16) -> String {
    if host.contains(':') && !host.starts_with('[') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

async fn connect_directly(host: &str, port: u16, within: Duration) -> io::Result<TcpStream> {
    let url: Uri = format!("http://{}", authority(host, port)).parse().map_err(io::Error::other)?;
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(within));
    // This connector is always ready.
    Ok(tower::Service::call(&mut connector, url).await.map_err(io::Error::other)?.into_inner())
}

#[cfg(test)]
mod tests;
