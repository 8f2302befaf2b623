//! Opens connections without blocking.

use std::{
    io::{self, ErrorKind},
    iter::Cycle,
    net::{IpAddr, SocketAddr},
    ops::Range,
};

use mio::{Interest, Registry, Token, net::TcpStream};
use rustix::io::Errno;
use socket2::{Domain, Protocol, Socket, Type};

use super::{tls::TlsClient, websocket::WebSocket, wire::Wire};
use crate::step::{Target, Transport};

/// Source ports: Linux's ephemeral range, which servers avoid, without its last thousand ports. Programs that connect
/// without binding cannot get a port that was bound until a minute after its connection has ended, so using the whole
/// range would keep every other program on this machine from connecting.
const PORTS: Range<u16> = 32_768..60_000;

pub(super) struct Dialer {
    target: Target,
    tls: Option<TlsClient>,
    registry: Registry,
    /// The next source ports, used only with a source address.
    ports: Cycle<Range<u16>>,
}

impl Dialer {
    pub(super) fn new(target: Target, registry: Registry) -> anyhow::Result<Self> {
        anyhow::ensure!(!target.addresses.is_empty(), "no address of a broker was given");
        let tls = match &target.transport {
            Transport::Tls(tls) | Transport::WebSocketTls(tls) => Some(TlsClient::new(tls)?),
            Transport::Tcp | Transport::WebSocket => None,
        };
        Ok(Self { target, tls, registry, ports: PORTS.cycle() })
    }

    pub(super) fn aim_at(&mut self, addresses: Vec<SocketAddr>) {
        self.target.addresses = addresses;
    }

    /// Connects to the address that `turn` selects. The socket's events have `client` as their token.
    pub(super) fn dial(&mut self, client: usize, turn: u32) -> io::Result<Wire> {
        let address = self.target.addresses[turn as usize % self.target.addresses.len()];
        let mut tcp = self.connect(address)?;
        // One registration is enough: events are edge-triggered, so unused readiness costs nothing.
        self.registry.register(&mut tcp, Token(client), Interest::READABLE | Interest::WRITABLE)?;
        let wire = match &self.tls {
            Some(tls) => Wire::Tls(Box::new(tls.begin(tcp)?)),
            None => Wire::Tcp(tcp),
        };
        match self.target.transport {
            Transport::Tcp | Transport::Tls(_) => Ok(wire),
            Transport::WebSocket | Transport::WebSocketTls(_) => {
                Ok(Wire::WebSocket(Box::new(WebSocket::begin(wire, address)?)))
            }
        }
    }

    fn connect(&mut self, address: SocketAddr) -> io::Result<TcpStream> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        if let Some(source) = self.target.source {
            bind(&socket, source, &mut self.ports)?;
        }
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(Errno::INPROGRESS.raw_os_error()) => Err(error),
            _ => Ok(TcpStream::from_std(socket.into())),
        }
    }
}

/// Binds to the next free port. Linux's own search tries thousands of ports each time once half of them are taken.
fn bind(socket: &Socket, source: IpAddr, ports: &mut Cycle<Range<u16>>) -> io::Result<()> {
    for port in ports.take(PORTS.len()) {
        match socket.bind(&SocketAddr::new(source, port).into()) {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            result => return result,
        }
    }
    Err(ErrorKind::AddrNotAvailable.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_that_is_taken_is_passed_over() {
        let source: IpAddr = "127.2.0.1".parse().expect("an address");
        let bound = |ports: &mut Cycle<Range<u16>>| {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
            bind(&socket, source, ports).expect("a free port");
            let address = socket.local_addr().expect("an address").as_socket().expect("of IPv4");
            (socket, address.port())
        };
        let (_first, taken) = bound(&mut PORTS.cycle());
        let (_second, next) = bound(&mut (taken..taken + 9).cycle());
        assert!((taken + 1..taken + 9).contains(&next));
    }
}
