//! The host and ports of a new node, and the checks that this machine can use them.

use std::{
    fmt, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs as _, UdpSocket},
    str::FromStr,
    thread,
    time::Duration,
};

use anyhow::{Result, anyhow, ensure};
use cluster_grpc::admin;

use crate::config::{API_PORT, HTTP_PORT, LINK_PORT};

/// Leaves room for the four ports that follow.
pub(super) const BASE_PORT_MAX: i64 = 65_531;
const MQTT_TLS_PORT: u16 = 8883;
const WSS_PORT: u16 = 8084;
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A translated connection reaches the listener a little after `connect` has returned.
const PROBE_DELAY: Duration = Duration::from_millis(200);

/// A DNS name in lower case, or an IP address without brackets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Host(String);

/// The API address of a control node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ApiAddress {
    pub host: Host,
    port: u16,
}

/// Where a node listens, and what it advertises.
#[derive(Clone, Debug)]
pub(super) struct Addresses {
    pub host: Host,
    /// Only other machines can connect to the host.
    pub is_behind_nat: bool,
    pub api: SocketAddr,
    pub link: SocketAddr,
    pub mqtt: SocketAddr,
    pub websocket: SocketAddr,
    pub http: SocketAddr,
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
        match bare.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() || ip.is_multicast() => {
                Err("nobody can connect to this address; give the address of one machine")
            }
            Ok(ip) => Ok(Self(ip.to_canonical().to_string())),
            Err(_) if text == "HOST" => Err("replace HOST with the name or IP address of this machine"),
            Err(_) if rustls::pki_types::DnsName::try_from(text).is_ok() => {
                Ok(Self(text.trim_end_matches('.').to_ascii_lowercase()))
            }
            Err(_) => Err("expected a DNS name or an IP address, without a port"),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Host {
    /// Returns the address from which this machine reaches `domain`. The domain itself would not do as a host, because
    /// it may later lead to other machines too.
    pub(super) fn facing(domain: &str) -> Result<Self> {
        let domain: Self = domain.parse().map_err(anyhow::Error::msg)?;
        // Connecting a UDP socket only chooses a route.
        let source = |ip: IpAddr| {
            let any: IpAddr =
                if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket.connect((ip, API_PORT)).and_then(|()| socket.local_addr()).ok()
        };
        let mut ips = domain.resolve().unwrap_or_default();
        ips.sort_by_key(IpAddr::is_ipv6);
        match ips.into_iter().find_map(source).map(|address| address.ip()) {
            Some(ip) if ip.is_loopback() => Ok(domain),
            Some(ip) => Ok(Self(ip.to_string())),
            None => Err(anyhow!(
                "{domain} does not resolve to an address that this machine can reach: add the name to DNS, or give \
                 this machine's own name or address with --host"
            )),
        }
    }

    pub(super) fn is_loopback(&self) -> bool {
        net::is_loopback_host(&self.0)
    }

    /// Returns whether an interface of this machine has one of the host's addresses.
    pub(super) fn is_local(&self) -> Result<bool> {
        Ok(self.resolve()?.into_iter().any(|ip| UdpSocket::bind((ip, 0)).is_ok()))
    }

    /// Returns whether the host is a name such as the one that Debian maps to 127.0.1.1, which others may not know.
    pub(super) fn is_name_of_loopback(&self) -> Result<bool> {
        Ok(!self.is_loopback() && self.resolve()?.iter().all(IpAddr::is_loopback))
    }

    fn with_port(&self, port: u16) -> String {
        if self.0.contains(':') { format!("[{self}]:{port}") } else { format!("{self}:{port}") }
    }

    fn resolve(&self) -> Result<Vec<IpAddr>> {
        let found = (self.0.as_str(), 0).to_socket_addrs().map_err(|error| {
            anyhow!("the name {self} does not resolve ({error}): correct it, or give an IP address")
        })?;
        Ok(found.map(|address| address.ip()).collect())
    }

    /// A node with a loopback host stays private to this machine. Any other listens on all interfaces.
    fn listen_ip(&self) -> Result<IpAddr> {
        if self.is_loopback() {
            return Ok(self.0.parse().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)));
        }
        let has_ipv6 = self.resolve()?.iter().any(|ip| ip.is_ipv6() && UdpSocket::bind((*ip, 0)).is_ok());
        Ok(if has_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() })
    }
}

impl FromStr for ApiAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim_start_matches("https://").trim_end_matches('/');
        if let Ok(host) = text.parse() {
            return Ok(Self { host, port: API_PORT });
        }
        text.rsplit_once(':')
            .and_then(|(host, port)| Some(Self { host: host.parse().ok()?, port: port.parse().ok()? }))
            .ok_or("the first argument is not an address: give HOST or HOST:PORT of a control node, then the token")
    }
}

impl fmt::Display for ApiAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host.with_port(self.port))
    }
}

impl Addresses {
    pub(super) fn new(host: &Host, base_port: Option<u16>) -> Result<Self> {
        let ip = host.listen_ip()?;
        let ports = match base_port {
            Some(base) => [0, 1, 2, 3, 4].map(|offset| base + offset),
            None => [API_PORT, LINK_PORT, MQTT_TLS_PORT, WSS_PORT, HTTP_PORT],
        };
        let [api, link, mqtt, websocket, http] = ports.map(|port| SocketAddr::new(ip, port));
        Ok(Self { host: host.clone(), is_behind_nat: false, api, link, mqtt, websocket, http })
    }

    /// Makes the listeners of terminals accept IPv6 too, if one of the cluster's public names has such an address.
    pub(super) fn for_domains<'a>(mut self, domains: impl IntoIterator<Item = &'a str>) -> Self {
        let mut ips =
            domains.into_iter().filter_map(|name| name.parse::<Host>().ok()?.resolve().ok()).flatten();
        if self.mqtt.ip() == Ipv4Addr::UNSPECIFIED && ips.any(|ip| ip.is_ipv6()) && has_dual_stack() {
            self.mqtt.set_ip(Ipv6Addr::UNSPECIFIED.into());
            self.websocket.set_ip(Ipv6Addr::UNSPECIFIED.into());
        }
        self
    }

    /// Returns the `host:port` at which others reach one of the listeners.
    pub(super) fn advertised(&self, listener: SocketAddr) -> String {
        self.host.with_port(listener.port())
    }

    /// Returns the `host:port` at which this machine reaches its own API.
    pub(super) fn own_api(&self) -> String {
        if self.is_behind_nat && !self.host.is_loopback() {
            return format!("{}:{}", Ipv4Addr::LOCALHOST, self.api.port());
        }
        self.advertised(self.api)
    }

    pub(super) fn to_proto(&self, id: u64) -> admin::Node {
        let [link, api, mqtt] = [self.link, self.api, self.mqtt].map(|listener| self.advertised(listener));
        admin::Node { id, link, api, mqtt }
    }

    /// Checks that all ports are free, and that the host leads to this machine.
    pub(super) fn check(&self) -> Result<()> {
        let listen =
            |address| TcpListener::bind(address).map_err(|error| cannot_bind("TCP", address, &error));
        let api = listen(self.api)?;
        UdpSocket::bind(self.link).map_err(|error| cannot_bind("UDP", self.link, &error))?;
        for address in [self.mqtt, self.websocket, self.http] {
            listen(address)?;
        }
        ensure!(
            self.is_behind_nat || self.host.is_local()? || self.is_forwarded_to(&api)?,
            "--host {} does not lead to this machine: give one of the machine's own names or addresses, or add \
             --behind-nat if its ports are forwarded here",
            self.host
        );
        Ok(())
    }

    /// Behind NAT no interface has the host's address, but many routers return a connection to that address here.
    fn is_forwarded_to(&self, api: &TcpListener) -> Result<bool> {
        api.set_nonblocking(true)?;
        let connect =
            |ip| TcpStream::connect_timeout(&SocketAddr::new(ip, self.api.port()), PROBE_TIMEOUT).ok();
        let Some(_probe) = self.host.resolve()?.into_iter().find_map(connect) else { return Ok(false) };
        thread::sleep(PROBE_DELAY);
        Ok(api.accept().is_ok())
    }
}

/// Returns whether a listener on `[::]` accepts IPv4 too. Connecting a UDP socket sends nothing.
fn has_dual_stack() -> bool {
    let ipv4 = (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), API_PORT);
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).and_then(|socket| socket.connect(ipv4)).is_ok()
}

fn cannot_bind(protocol: &str, address: SocketAddr, error: &io::Error) -> anyhow::Error {
    match error.kind() {
        io::ErrorKind::AddrInUse => anyhow!(
            "{protocol} port {} is in use: stop the program that has it (`ss -ltunp` shows which), or choose other \
             ports with --base-port",
            address.port()
        ),
        _ => anyhow!("cannot listen on {address} ({error}): choose another --host or --base-port"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_api_address_may_omit_its_port() {
        for (typed, meant) in [
            ("10.0.0.1", "10.0.0.1:7400"),
            ("Push.Example.org.:9000", "push.example.org:9000"),
            ("https://a:1/", "a:1"),
            ("fd00::1", "[fd00::1]:7400"),
            ("[fd00::1]", "[fd00::1]:7400"),
            ("[fd00:0::1]:9000", "[fd00::1]:9000"),
        ] {
            assert_eq!(typed.parse::<ApiAddress>().unwrap().to_string(), meant);
        }
        assert!("a:65536".parse::<ApiAddress>().is_err());
    }

    #[test]
    fn a_host_names_one_machine() {
        for typed in ["", "HOST", "0.0.0.0", "::", "a:7400", "a,b", "*.example.org", "10.0.0.256", "a\"\nb"] {
            assert!(typed.parse::<Host>().is_err(), "{typed:?}");
        }
    }

    #[test]
    fn a_node_behind_nat_advertises_its_host_and_calls_itself_on_loopback() {
        let direct = Addresses::new(&"192.0.2.1".parse().unwrap(), None).unwrap();
        assert_eq!(direct.own_api(), "192.0.2.1:7400");
        let translated = Addresses { is_behind_nat: true, ..direct };
        assert_eq!([translated.own_api(), translated.to_proto(1).api], ["127.0.0.1:7400", "192.0.2.1:7400"]);
    }

    #[test]
    fn a_name_that_resolves_to_loopback_is_noticed_and_does_not_restrict_the_listeners() {
        // Only the resolver knows this spelling of 127.0.1.1.
        let host = Host("127.257".to_owned());
        assert!(host.is_name_of_loopback().unwrap() && host.listen_ip().unwrap().is_unspecified());
        assert!(!Host("localhost".to_owned()).is_name_of_loopback().unwrap());
    }

    #[test]
    fn only_a_loopback_host_restricts_the_listeners() {
        let api = |host: &str| Addresses::new(&host.parse().unwrap(), None).unwrap().api.to_string();
        assert_eq!(api("localhost"), "127.0.0.1:7400");
        assert_eq!(api("127.0.0.2"), "127.0.0.2:7400");
        assert_eq!(api("192.0.2.1"), "0.0.0.0:7400");
    }
}
