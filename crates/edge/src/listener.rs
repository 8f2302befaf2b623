//! Opens the MQTT listeners. Each shard has its own socket on the same address, so that the kernel distributes
//! connections among the shards.

use std::{
    io,
    net::{SocketAddr, TcpListener},
    sync::Arc,
};

pub use cluster_proto::link::ListenerKind as Kind;
use net::tls::TlsSlot;
use socket2::{Domain, Protocol, Socket, Type};

use crate::proxies::Proxies;

/// The accept backlog of each shard's socket. A reconnect storm brings tens of thousands of connections within seconds.
const BACKLOG: i32 = 4_096;

/// The configuration of one MQTT listener.
#[derive(Clone, Debug)]
pub struct Listener {
    /// The listener's transport.
    pub kind: Kind,
    /// The address to listen on. Port 0 selects a free port.
    pub address: SocketAddr,
    /// Whether every connection begins with a PROXY protocol header.
    pub proxy_protocol: bool,
}

/// The configuration of an edge's MQTT listeners.
#[derive(Clone, Debug, Default)]
pub struct Listeners {
    /// The listeners; at most one of each kind.
    pub listeners: Vec<Listener>,
    /// The TLS configuration, which is required if any listener uses TLS.
    pub tls: Option<Arc<TlsSlot>>,
    /// The HTTP proxies in front of the WebSocket listeners.
    pub proxies: Proxies,
}

/// One shard's socket for a listener.
#[derive(Debug)]
pub(crate) struct Bound {
    pub(crate) kind: Kind,
    pub(crate) socket: TcpListener,
    pub(crate) proxy_protocol: bool,
    /// `Some` if the listener uses TLS.
    pub(crate) tls: Option<Arc<TlsSlot>>,
}

/// Why an edge cannot listen.
#[derive(Debug, thiserror::Error)]
pub enum ListenError {
    /// The socket cannot be opened.
    #[error("cannot listen for MQTT on {address}: {source}{}", hint(.source))]
    Bind {
        /// The address to listen on.
        address: SocketAddr,
        /// The I/O error.
        source: io::Error,
    },
    /// No listener is configured.
    #[error("an edge needs a listener for MQTT")]
    None,
    /// A listener uses TLS, but there is no certificate.
    #[error("MQTT over {} needs a certificate", .0.name())]
    NoCertificate(Kind),
}

#[derive(Debug)]
pub(crate) struct Open {
    pub(crate) by_shard: Vec<Vec<Bound>>,
    /// The local address of each listener; never empty.
    pub(crate) addresses: Vec<(Kind, SocketAddr)>,
}

impl Listeners {
    /// Opens one socket for each listener and shard.
    pub(crate) fn open(&self, shards: usize) -> Result<Open, ListenError> {
        let mut by_shard: Vec<Vec<Bound>> = (0..shards).map(|_| Vec::new()).collect();
        let mut addresses = Vec::new();
        for Listener { kind, address, proxy_protocol } in self.listeners.iter().cloned() {
            let tls = self.tls.clone().filter(|_| kind.has_tls());
            if kind.has_tls() && tls.is_none() {
                return Err(ListenError::NoCertificate(kind));
            }
            let (sockets, address) = bind_all(address, shards)?;
            addresses.push((kind, address));
            for (bound, socket) in by_shard.iter_mut().zip(sockets) {
                bound.push(Bound { kind, socket, proxy_protocol, tls: tls.clone() });
            }
        }
        if addresses.is_empty() { Err(ListenError::None) } else { Ok(Open { by_shard, addresses }) }
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => " (is another node or broker running there? choose another port)",
        io::ErrorKind::PermissionDenied => " (ports below 1024 need root or CAP_NET_BIND_SERVICE)",
        _ => "",
    }
}

/// Opens `shards` sockets on `address`. With port 0, they all share one free port.
fn bind_all(address: SocketAddr, shards: usize) -> Result<(Vec<TcpListener>, SocketAddr), ListenError> {
    let failed = |source| ListenError::Bind { address, source };
    let first = bind_first(address).map_err(failed)?;
    let address = first.local_addr().map_err(failed)?;
    let mut sockets = vec![first];
    while sockets.len() < shards {
        sockets.push(listen(address).map_err(|source| ListenError::Bind { address, source })?);
    }
    Ok((sockets, address))
}

/// `SO_REUSEPORT` hides a conflict with other sockets that set it, even those of another process. So a probe first
/// binds the port without that option. The probe does not listen, because a client that reached it would be reset.
fn bind_first(address: SocketAddr) -> io::Result<TcpListener> {
    let probe = TcpListener::from(bind(address, false)?);
    let address = probe.local_addr()?;
    drop(probe);
    listen(address)
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind(address, true)?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

fn bind(address: SocketAddr, share: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(share)?;
    socket.set_nonblocking(true)?;
    // Small responses must not be delayed. Accepted connections inherit the option.
    socket.set_tcp_nodelay(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn localhost() -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 0))
    }

    fn listeners(address: SocketAddr) -> Listeners {
        let listener = |kind| Listener { kind, address, proxy_protocol: false };
        Listeners { listeners: vec![listener(Kind::Tcp)], ..Listeners::default() }
    }

    #[test]
    fn all_shards_listen_on_one_port() {
        let Open { by_shard, addresses } = listeners(localhost()).open(3).expect("bind");
        let port = |bound: &Vec<Bound>| bound[0].socket.local_addr().expect("address").port();
        let ports: Vec<u16> = by_shard.iter().map(port).collect();
        assert_eq!(ports, [addresses[0].1.port(); 3]);
    }

    #[test]
    fn the_probe_for_a_free_port_accepts_no_client() {
        let probe = TcpListener::from(bind(localhost(), false).expect("bind"));
        let connected = std::net::TcpStream::connect(probe.local_addr().expect("an address"));
        assert_eq!(connected.expect_err("refused").kind(), io::ErrorKind::ConnectionRefused);
    }

    #[test]
    fn a_connection_holds_back_no_small_answer() {
        let Open { by_shard, addresses } = listeners(localhost()).open(1).expect("bind");
        let listener = &by_shard[0][0].socket;
        listener.set_nonblocking(false).expect("blocks");
        let _terminal = std::net::TcpStream::connect(addresses[0].1).expect("connect");
        assert!(listener.accept().expect("accept").0.nodelay().expect("asked"));
    }

    #[test]
    fn a_port_that_another_edge_shares_among_its_shards_is_still_taken() {
        let open = listeners(localhost()).open(2).expect("bind");
        let error = listeners(open.addresses[0].1).open(2).expect_err("taken");
        assert!(
            matches!(&error, ListenError::Bind { source, .. } if source.kind() == io::ErrorKind::AddrInUse)
        );
        assert!(error.to_string().contains("choose another port"), "{error}");
    }

    #[test]
    fn an_edge_without_a_listener_or_a_certificate_says_so() {
        assert!(matches!(Listeners::default().open(1), Err(ListenError::None)));
        let mut tls = listeners(localhost());
        tls.listeners[0].kind = Kind::Tls;
        assert!(matches!(tls.open(1), Err(ListenError::NoCertificate(Kind::Tls))));
    }
}
