//! Allocates ports for the listeners of test nodes.
//!
//! The ports lie below the range that Linux uses for outgoing connections, so a restarted node finds them still free.
//! Test processes run side by side, so each reserves whole blocks of ports until it exits.

use std::{
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    ops::Range,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{self as unix, UnixDatagram},
    },
    sync::{Mutex, PoisonError},
};

use anyhow::{Context, Result};
use tokio::net::TcpSocket;

const RANGE: Range<u16> = 23_000..32_000;
/// A multiple of the five ports of a node.
const BLOCK_LEN: u16 = 50;

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved { unused: 0..0, locks: Vec::new() });

/// The blocks of this process.
struct Reserved {
    /// The ports of the newest block that were not returned yet.
    unused: Range<u16>,
    locks: Vec<UnixDatagram>,
}

/// The ports of one node.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    /// MQTT.
    pub mqtt: u16,
    /// MQTT over WebSocket.
    pub ws: u16,
    /// gRPC.
    pub api: u16,
    /// Health and metrics.
    pub http: u16,
    /// QUIC.
    pub link: u16,
}

impl Ports {
    /// Returns free ports that no other test process gets, and that this process never gets again.
    ///
    /// They are consecutive, in the order of `carillon setup --base-port`.
    pub fn allocate() -> Result<Self> {
        let mut reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let mut port = || reserved.next_port().context("no free ports between 23000 and 32000");
            let ports = Self { api: port()?, link: port()?, mqtt: port()?, ws: port()?, http: port()? };
            if (ports.api..=ports.http).all(is_free) {
                return Ok(ports);
            }
        }
    }
}

impl Reserved {
    fn next_port(&mut self) -> Option<u16> {
        if self.unused.is_empty() {
            // The search starts at a block that depends on the process id. Otherwise the next test would always get the
            // block of the test that has just ended, whose nodes may still be exiting.
            let blocks = RANGE.step_by(BLOCK_LEN.into());
            let count = blocks.len();
            let mut candidates = blocks.cycle().skip(std::process::id() as usize % count).take(count);
            let (first, lock) = candidates.find_map(|first| Some((first, lock_block(first)?)))?;
            self.unused = first..first + BLOCK_LEN;
            self.locks.push(lock);
        }
        self.unused.next()
    }
}

/// The lock is an abstract socket: like a port, it belongs to a network namespace and is freed when its process exits.
fn lock_block(first: u16) -> Option<UnixDatagram> {
    let name = unix::SocketAddr::from_abstract_name(format!("carillon-test-ports-{first}")).ok()?;
    UnixDatagram::bind_addr(&name).ok()
}

/// The probe does not listen. A child that another thread starts meanwhile keeps a copy of it until `exec`, and that
/// copy would accept connections meant for the server.
fn is_free(port: u16) -> bool {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let tcp = TcpSocket::new_v4().and_then(|socket| socket.set_reuseaddr(true).and(socket.bind(address)));
    tcp.is_ok() && UdpSocket::bind(address).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
    }

    #[test]
    fn the_block_of_an_allocated_port_cannot_be_reserved_again() {
        let port = Ports::allocate().unwrap().mqtt;
        assert!(lock_block(port - (port - RANGE.start) % BLOCK_LEN).is_none());
    }

    #[test]
    fn no_port_is_given_twice() {
        let (a, b) = (Ports::allocate().unwrap(), Ports::allocate().unwrap());
        let mut all = vec![a.mqtt, a.ws, a.api, a.http, a.link, b.mqtt, b.ws, b.api, b.http, b.link];
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 10);
        assert!(all.iter().all(|port| RANGE.contains(port)));
    }
}
