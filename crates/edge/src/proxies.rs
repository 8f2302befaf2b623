//! What an edge knows about the HTTP proxies in front of its WebSocket listeners.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use cluster_proto::link::ListenerKind as Kind;
use net::Network;

/// The HTTP proxies in front of the WebSocket listeners. The default is that there are none.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    /// The proxies whose `X-Forwarded-For` header is trusted.
    pub trusted: Vec<Network>,
    /// Whether terminals reach the listener [`Kind::Ws`] through a TLS proxy, and so by a `wss://` URL.
    pub add_tls_to_ws: bool,
    /// The interval of WebSocket pings through these proxies, which close idle connections. Zero disables them.
    pub ping_every: Duration,
}

impl Proxies {
    /// Returns whether a connection from `peer` will name its client in its request.
    pub(crate) fn forwards(&self, listener: Kind, peer: SocketAddr) -> bool {
        listener.is_websocket() && self.is_trusted(peer.ip())
    }

    /// Returns the kind of URL by which terminals reach a listener.
    pub(crate) fn public_kind(&self, listener: Kind) -> Kind {
        if listener == Kind::Ws && self.add_tls_to_ws { Kind::Wss } else { listener }
    }

    /// Returns the seconds between two pings, unless no connection gets any.
    pub(crate) fn ping_every_s(&self) -> Option<usize> {
        let has_any = self.add_tls_to_ws || !self.trusted.is_empty();
        usize::try_from(self.ping_every.as_secs()).ok().filter(|seconds| has_any && *seconds > 0)
    }

    /// Returns the client of a request from the trusted `proxy`: the rightmost address in `X-Forwarded-For` that is not
    /// a trusted proxy. Whatever a client has put in the header is to the left of that address.
    ///
    /// The port is 0, for which no address is exempt from limits: see [`net::is_local_peer`]. A request without the
    /// header is the proxy's own.
    pub(crate) fn client(&self, proxy: SocketAddr, request: &[u8]) -> SocketAddr {
        let entries: Vec<&[u8]> = forwarded_for(request).collect();
        let mut client = proxy;
        for entry in entries.into_iter().rev() {
            // An entry that is not an address counts against the proxy that forwarded it.
            let Some(ip) = address(entry) else { return SocketAddr::new(client.ip(), 0) };
            client = SocketAddr::new(ip, 0);
            if !self.is_trusted(ip) {
                break;
            }
        }
        client
    }

    fn is_trusted(&self, ip: IpAddr) -> bool {
        self.trusted.iter().any(|network| network.contains(ip))
    }
}

/// Returns the entries of all `X-Forwarded-For` headers. An HTTP parser is not used, because a client could hide the
/// proxy's entry by making the parser fail, for example with many headers.
fn forwarded_for(request: &[u8]) -> impl Iterator<Item = &[u8]> {
    const NAME: &[u8] = b"x-forwarded-for:";
    let head = request.split(|byte| *byte == b'\n').take_while(|line| !line.trim_ascii().is_empty());
    head.filter_map(|line| line.split_at_checked(NAME.len()))
        .filter(|(name, _)| name.eq_ignore_ascii_case(NAME))
        .flat_map(|(_, value)| value.split(|byte| *byte == b','))
}

/// Parses an entry of `X-Forwarded-For`. Some proxies add a port, or put an IPv6 address in brackets.
fn address(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry.trim_ascii()).ok()?;
    let with_port = || text.parse().ok().map(|address: SocketAddr| address.ip());
    let ip: IpAddr = text.trim_matches(['[', ']']).parse().ok().or_else(with_port)?;
    Some(ip.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxies() -> Proxies {
        Proxies {
            trusted: ["127.0.0.1", "10.0.0.0/8"].map(|it| it.parse().unwrap()).into(),
            ..Proxies::default()
        }
    }

    fn client(headers: &[u8]) -> String {
        let request =
            [b"POST /inbox HTTP/1.0\r\n".as_slice(), headers, b"\r\n\r\nX-Forwarded-For: 192.0.2.99\r\n"]
                .concat();
        proxies().client(([127, 0, 0, 1], 4711).into(), &request).to_string()
    }

    #[test]
    fn the_client_is_the_rightmost_address_that_is_no_trusted_proxy() {
        assert_eq!(client(b"X-Forwarded-For: 192.0.2.1"), "192.0.2.1:0");
        assert_eq!(client(b"x-forwarded-for:192.0.2.1,10.0.0.2 , 10.0.0.3"), "192.0.2.1:0");
        assert_eq!(client(b"X-Forwarded-For: 10.0.0.2, 10.0.0.3"), "10.0.0.2:0");
    }

    #[test]
    fn nothing_that_a_client_sends_replaces_the_entry_of_the_proxy() {
        assert_eq!(client(b"X-Forwarded-For: 127.0.0.1, 192.0.2.1"), "192.0.2.1:0");
        assert_eq!(client(b"X-Forwarded-For: \xff\xfe, 192.0.2.1"), "192.0.2.1:0");
        assert_eq!(client(b"X-Forwarded-For: 192.0.2.2\r\nX-Forwarded-For: 192.0.2.1"), "192.0.2.1:0");
        assert_eq!(client(b"X-Forwarded-For: 192.0.2.1\r\nX_Forwarded_For: 192.0.2.2"), "192.0.2.1:0");
        assert_eq!(client(("A: b\r\n".repeat(200) + "X-Forwarded-For: 192.0.2.1").as_bytes()), "192.0.2.1:0");
    }

    #[test]
    fn ports_brackets_and_mapped_addresses_are_understood() {
        assert_eq!(client(b"X-Forwarded-For: 192.0.2.1:443"), "192.0.2.1:0");
        assert_eq!(client(b"X-Forwarded-For: ::ffff:192.0.2.1"), "192.0.2.1:0");
        for entry in ["2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:443"] {
            assert_eq!(client(format!("X-Forwarded-For: {entry}").as_bytes()), "[2001:db8::1]:0");
        }
    }

    #[test]
    fn only_a_request_without_the_header_is_from_this_machine() {
        let is_local = |headers: &[u8]| net::is_local_peer(client(headers).parse().unwrap());
        assert!(is_local(b"Host: edge"));
        for value in ["127.0.0.1", "127.0.0.9:80", "::1", "192.0.2.1, unknown", ""] {
            assert!(!is_local(format!("X-Forwarded-For: {value}").as_bytes()), "{value}");
        }
    }

    #[test]
    fn only_a_listed_proxy_at_a_websocket_listener_forwards() {
        let forwards = |kind, peer: &str| proxies().forwards(kind, peer.parse().unwrap());
        assert!(forwards(Kind::Ws, "10.0.0.1:1") && forwards(Kind::Wss, "[::ffff:10.0.0.1]:1"));
        assert!(!forwards(Kind::Ws, "127.0.0.2:1") && !forwards(Kind::Tls, "10.0.0.1:1"));
    }
}
