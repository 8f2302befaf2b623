//! Picks ports for servers, below the range that Linux uses for outgoing connections.

use std::{
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    ops::Range,
    sync::atomic::{AtomicU16, Ordering},
};

use anyhow::{Result, anyhow};

const RANGE: Range<u16> = 23_000..32_000;

/// Returns free loopback addresses. The ports rotate, because connections to the previous server linger.
pub(super) fn free<const COUNT: usize>() -> Result<[SocketAddr; COUNT]> {
    let addresses = std::iter::repeat_with(next).take(RANGE.len()).filter(is_free);
    let addresses: Vec<SocketAddr> = addresses.take(COUNT).collect();
    addresses
        .try_into()
        .map_err(|_| anyhow!("fewer than {COUNT} ports are free between {} and {}", RANGE.start, RANGE.end))
}

/// The first port depends on the process id, so that concurrent runs rarely collide.
fn next() -> SocketAddr {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let span = RANGE.end - RANGE.start;
    let begin = (std::process::id().wrapping_mul(97) % u32::from(span)) as u16;
    let step = NEXT.fetch_add(1, Ordering::Relaxed) % span;
    (Ipv4Addr::LOCALHOST, RANGE.start + (begin + step) % span).into()
}

fn is_free(address: &SocketAddr) -> bool {
    TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
}
