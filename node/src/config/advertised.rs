//! Parses the settings `cluster.advertise_*`, which say where others reach a node.

use std::net::Ipv6Addr;

use cluster_proto::link::ListenerKind as Kind;

use super::{Config, Problem};

impl Config {
    /// Returns where terminals reach a listener, if the listener's own setting says so: the kind of URL, and its address.
    pub fn advertised_for(&self, listener: Kind) -> Option<(Kind, String)> {
        let (_, text) = self.advertising(listener)?;
        parse(listener, text).ok()
    }

    /// Returns whether terminals reach `mqtt.ws_address` through a TLS proxy.
    pub fn is_ws_behind_tls(&self) -> bool {
        matches!(self.advertised_for(Kind::Ws), Some((Kind::Wss, _)))
    }

    /// Returns whether the public URL of a TLS proxy is advertised for a WebSocket listener.
    pub fn advertises_tls_proxy(&self) -> bool {
        self.is_ws_behind_tls() || self.advertising(Kind::Wss).is_some_and(|(_, text)| is_url(text))
    }

    /// Returns the problems of the settings that this node uses. An unused value has never stopped a node.
    pub(super) fn advertising_problems(&self) -> Vec<Problem> {
        let cluster = &self.cluster;
        let plain = [
            ("link", cluster.advertise_link.as_deref().filter(|_| self.node.roles.control)),
            ("api", cluster.advertise_api.as_deref()),
            ("mqtt", cluster.advertise_mqtt.as_deref().filter(|_| self.mqtt_listener().is_some())),
        ];
        // The API's address only becomes part of a URL, and that of a WebSocket may have a path.
        let kind = |name| match (name, self.mqtt.address.or(self.mqtt.tls_address)) {
            ("api", _) | ("mqtt", None) => Kind::Ws,
            _ => Kind::Tcp,
        };
        let plain = plain
            .into_iter()
            .filter_map(|(name, text)| Some((name, check_address(kind(name), text?).err()?)));
        let of_listeners = [Kind::Tls, Kind::Ws, Kind::Wss].into_iter().filter_map(|listener| {
            let (name, text) = self.advertising(listener)?;
            Some((name, parse(listener, text).err()?))
        });
        plain
            .chain(of_listeners)
            .map(|(name, why)| Problem(format!("`cluster.advertise_{name}` {why}")))
            .collect()
    }

    /// Returns the end of the key, and the value, of the setting that advertises an enabled listener.
    fn advertising(&self, listener: Kind) -> Option<(&'static str, &str)> {
        let (cluster, mqtt) = (&self.cluster, &self.mqtt);
        let is_for_ws = mqtt.wss_address.is_none()
            && cluster.advertise_ws.is_none()
            && cluster.advertise_wss.as_deref().is_some_and(|text| text.starts_with("wss://"));
        let (name, text, address) = match listener {
            Kind::Tcp => return None,
            Kind::Tls => ("tls", &cluster.advertise_tls, mqtt.tls_address),
            Kind::Ws if is_for_ws => ("wss", &cluster.advertise_wss, mqtt.ws_address),
            Kind::Ws => ("ws", &cluster.advertise_ws, mqtt.ws_address),
            Kind::Wss => ("wss", &cluster.advertise_wss, mqtt.wss_address),
        };
        Some((name, text.as_deref().filter(|_| self.node.roles.edge && address.is_some())?))
    }
}

fn is_url(text: &str) -> bool {
    text.contains("://")
}

/// An error follows the name of the setting.
fn parse(listener: Kind, text: &str) -> Result<(Kind, String), &'static str> {
    let Some((scheme, rest)) = text.split_once("://").filter(|_| listener.is_websocket()) else {
        return check_address(listener, text).map(|()| (listener, text.to_owned()));
    };
    let (kind, default_port) = match scheme {
        "wss" => (Kind::Wss, 443),
        "ws" if listener == Kind::Ws => (Kind::Ws, 80),
        _ => return Err("must be HOST:PORT, or the URL of a TLS proxy, like wss://push.example.org"),
    };
    let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
    if !["", "mqtt"].contains(&path) {
        return Err("may have only the path /mqtt, because devices expect /mqtt and /inbox at the root");
    }
    check_address(Kind::Tcp, address)?;
    match split_port(address) {
        (host, _) if host.contains(':') && !host.starts_with('[') => {
            Err("must have its IPv6 address in brackets")
        }
        (_, Some(_)) => Ok((kind, address.to_owned())),
        (_, None) => Ok((kind, format!("{address}:{default_port}"))),
    }
}

/// Refuses only what no client can use. So the port may be missing, and the address of a WebSocket may have a path.
fn check_address(listener: Kind, text: &str) -> Result<(), &'static str> {
    if is_url(text) {
        return Err("must be HOST:PORT, not a URL");
    }
    let address =
        text.split_once('/').filter(|_| listener.is_websocket()).map_or(text, |(address, _)| address);
    let (host, port) = split_port(address);
    let is_name = !host.is_empty() && host.chars().all(|it| it.is_alphanumeric() || "-._".contains(it));
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    let is_ipv6 = bare.split('%').next().is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok());
    if !(is_name || is_ipv6) {
        return Err("must be HOST:PORT, with one host name or IP address");
    }
    match port.map(str::parse::<u16>) {
        None | Some(Ok(1..)) => Ok(()),
        Some(_) => Err("must be HOST:PORT, with a port from 1 to 65535"),
    }
}

fn split_port(address: &str) -> (&str, Option<&str>) {
    match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => (host, Some(port)),
        _ => (address, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_url_of_a_tls_proxy_becomes_a_wss_address_with_a_port() {
        for (url, address) in [
            ("wss://push.example", "push.example:443"),
            ("wss://push.example/", "push.example:443"),
            ("wss://push.example:8443/mqtt", "push.example:8443"),
            ("wss://[fd00::1]", "[fd00::1]:443"),
        ] {
            assert_eq!(parse(Kind::Ws, url), Ok((Kind::Wss, address.to_owned())));
        }
        assert_eq!(parse(Kind::Ws, "ws://lb"), Ok((Kind::Ws, "lb:80".to_owned())));
    }

    #[test]
    fn addresses_that_worked_are_passed_on_unchanged() {
        for text in ["edge_1.example.:80", "edge", "10.0.0.1:1", "[fe80::1%2]:1", "::1:7401", "lb:80/prefix"]
        {
            assert_eq!(parse(Kind::Ws, text), Ok((Kind::Ws, text.to_owned())));
        }
    }

    #[test]
    fn malformed_values_are_refused() {
        let urls = [
            "https://a",
            "wss://",
            "wss://a/prefix/mqtt",
            "wss://me@a",
            "wss://a?b",
            "wss://a:0",
            "wss://::1:443",
        ];
        for text in
            urls.into_iter().chain([":80", "a:", "a:65536", "a:http", "a :80", "a:1,b:1", "$(POD_IP):80"])
        {
            assert!(parse(Kind::Ws, text).is_err(), "{text}");
        }
        assert!(parse(Kind::Wss, "ws://a").is_err() && parse(Kind::Tls, "mqtts://a:1").is_err());
        assert!(parse(Kind::Tls, "a:1/path").is_err());
    }

    #[test]
    fn only_a_value_that_the_node_uses_is_a_problem() {
        let mut config = Config::default();
        config.cluster.advertise_ws = Some("https://a".to_owned());
        assert_eq!(config.advertising_problems(), []);
        config.mqtt.ws_address = Some(([127, 0, 0, 1], 8083).into());
        config.cluster.advertise_api = Some("https://a:7400".to_owned());
        let problems: Vec<_> = config.advertising_problems().iter().map(ToString::to_string).collect();
        assert!(
            matches!(&problems[..], [api, ws] if api.contains("advertise_api`") && ws.contains("advertise_ws`"))
        );
    }

    #[test]
    fn without_a_wss_listener_only_a_url_in_advertise_wss_stands_for_the_ws_listener() {
        let mut config = Config::default();
        config.mqtt.ws_address = Some(([127, 0, 0, 1], 8083).into());
        config.cluster.advertise_wss = Some("push.example:443".to_owned());
        assert!(!config.advertises_tls_proxy());
        config.cluster.advertise_wss = Some("wss://push.example".to_owned());
        assert_eq!(config.advertised_for(Kind::Ws), Some((Kind::Wss, "push.example:443".to_owned())));
    }
}
