//! Classifies host names without resolving them.

use std::net::{IpAddr, SocketAddr};

/// Returns whether `host`, without a port, is `localhost` or a loopback address. An IPv6 address may be in brackets.
///
/// Callers decide by this whether secrets may be sent without TLS, so no name is resolved, and no other spelling (such
/// as `LOCALHOST`, `127.1` or an IPv4-mapped address) is accepted.
pub fn is_loopback_host(host: &str) -> bool {
    let host = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Returns whether a connection comes from this machine, and so is exempt from limits per address.
///
/// An address from `X-Forwarded-For` has the port 0, which TCP does not use. Such an address is never exempt, because a
/// misconfigured proxy passes on whatever its client claims.
pub fn is_local_peer(peer: SocketAddr) -> bool {
    peer.ip().to_canonical().is_loopback() && peer.port() != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_and_loopback_addresses_are_accepted() {
        for host in ["localhost", "127.0.0.1", "127.8.9.10", "::1", "[::1]", "[0:0:0:0:0:0:0:1]"] {
            assert!(is_loopback_host(host), "{host}");
        }
    }

    #[test]
    fn other_hosts_other_spellings_and_ports_are_refused() {
        let others = [
            "",
            "example.org",
            "localhost.example.org",
            "127.0.0.1.example.org",
            "192.0.2.1",
            "0.0.0.0",
            "::",
        ];
        let spellings =
            ["LOCALHOST", "localhost.", " localhost", "127.1", "::ffff:127.0.0.1", "[::1", "::1]"];
        let with_port = ["localhost:80", "127.0.0.1:80", "[::1]:80"];
        for host in others.into_iter().chain(spellings).chain(with_port) {
            assert!(!is_loopback_host(host), "{host}");
        }
    }
}
