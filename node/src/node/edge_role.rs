//! Starts the edge role from the configuration: its listeners, limits and TLS, and the addresses that it advertises to
//! terminals.

mod configuration;
mod guard;

use std::sync::Arc;

use anyhow::Context as _;
use cluster_proto::{NodeId, limits::INFLIGHT_PER_TERMINAL_MAX};
use control::ControlHandle;
use edge::{
    ConnectionLimits, EdgeHandle, EdgeOptions, Kind, Limits, Listener, Listeners, Proxies, Readiness,
};
use fabric_core::mqtt::SessionConfig;
use net::{
    Identity,
    level::ReportedLevel,
    link::Dialler,
    live_trace::LiveTraces,
    tls::{Clients, PublicSlot, Reload, TerminalTls, TlsSlot},
    tokens::Keyring,
};
use telemetry::{Condition, Health};
use tokio::sync::watch;

use self::configuration::EdgeConfiguration;
use super::{Base, drained, egress::Egress, millis, open_files, roles, seeds};
use crate::config::{ClientAuth, ClientIdentity, Config, Mqtt};

/// The QoS 1 pushes in flight to a member of shares: enough for 20,000 a second with a round trip of 10 ms.
const SHARED_INFLIGHT_MAX: u16 = 256;

/// `control` is present if the node has the control role. The edge updates `keyring` and `level` from the leader.
pub(super) async fn start(
    base: &mut Base,
    control: Option<&ControlHandle>,
    keyring: Keyring,
    level: ReportedLevel,
    live_traces: LiveTraces,
) -> anyhow::Result<EdgeHandle> {
    let config = &base.config;
    let tls = mqtt_tls(config, base.public_tls.clone())?;
    base.tls.extend(tls.clone().map(|tls| tls as Arc<dyn Reload>));
    let advertised = config.advertised();
    let dialler = match control {
        Some(control) => {
            let edge = Identity { node: config.node_id(), roles: roles(config) };
            let open = control::local_links(control.clone(), edge);
            let tables = control.group().tables();
            let group = control.group().clone();
            let reached = move || tables.level();
            let may_dial = move |address: &str| group.may_link_to(address);
            Dialler::with_own(base.endpoint.clone(), advertised.link.clone(), open, reached, may_dial)
        }
        None => base.endpoint.clone().into(),
    };
    let mut control_seeds = config.cluster.seeds.clone();
    if config.node.roles.control {
        control_seeds.insert(0, advertised.link.clone());
    }
    let limits = limits(config, open_files::connections_max(config));
    let configuration = EdgeConfiguration::new(base, tls.clone(), limits.connections_max);
    let options = EdgeOptions {
        node: config.node_id(),
        reached: reached(config, advertised.mqtt.as_str()),
        addresses: advertised,
        listeners: listeners(config, tls),
        control_seeds,
        shards: config.mqtt.shards,
        anonymous: config.mqtt.anonymous,
        limits,
        configuration: Some(Arc::new(configuration)),
        level,
        live_traces,
    };
    // The edge's keys come over the link, with or without a control role beside it.
    let edge = edge::start(options, dialler, &base.threads.hub, Arc::new(keyring)).await?;
    let watch =
        watch_edge(edge.ready(), edge.drained(), config.node_id(), base.health.clone(), base.egress.clone());
    base.background.push(tokio::spawn(health::task("edge_state", watch)));
    let seed_check = seeds::start(base, control);
    base.background.extend(seed_check);
    Ok(edge)
}

async fn watch_edge(
    mut ready: watch::Receiver<Readiness>,
    mut is_drained: watch::Receiver<bool>,
    node: NodeId,
    health: Health,
    egress: Arc<Egress>,
) {
    let check = health::Check::new(health::Kind::Link, "");
    loop {
        // In this order, so that a node that starts drained is not ready for a moment.
        let link = ready.borrow_and_update().clone();
        drained::show(&health, node, *is_drained.borrow_and_update());
        check.record(&link);
        match link {
            Ok(()) => {
                egress.linked();
                health.met(Condition::Link);
            }
            Err(why) => health.unmet(Condition::Link, why),
        }
        tokio::select! {
            Ok(()) = ready.changed() => {}
            Ok(()) = is_drained.changed() => {}
            else => return,
        }
    }
}

/// The config is checked: every value fits.
fn limits(config: &Config, connections_max: usize) -> Limits {
    let mqtt = &config.mqtt;
    let session = SessionConfig {
        connect_timeout_ms: millis(mqtt.connect_timeout),
        session_expiry_s_max: u32::try_from(mqtt.session_expiry_max.as_secs()).unwrap_or(u32::MAX),
        packet_len_max: u32::try_from(mqtt.packet_size_max.0).unwrap_or(u32::MAX),
        inflight_max: u16::try_from(mqtt.inflight_max).unwrap_or(u16::MAX),
        // A limit that the operator has lowered applies to shares too.
        shared_inflight_max: if mqtt.inflight_max < INFLIGHT_PER_TERMINAL_MAX {
            0
        } else {
            SHARED_INFLIGHT_MAX
        },
        receive_maximum: mqtt.receive_max,
        copy_per_subscription: mqtt.copy_per_subscription,
        topic_alias_maximum: mqtt.topic_alias_max,
        subscriptions_max: mqtt.subscriptions_per_session,
        response_information: mqtt.response_information.clone(),
        ..SessionConfig::default()
    };
    Limits {
        connections_max,
        connections_per_app: mqtt.connections_per_app,
        limiter: ConnectionLimits {
            connect_rate: mqtt.connect_rate,
            connect_rate_per_address: mqtt.connect_rate_per_address,
            connections_per_address: mqtt.connections_per_address,
            handshakes_max: mqtt.handshakes_max,
        },
        certificates_authenticate: mqtt.tls_client_ca.is_some()
            && mqtt.tls_client_identity == ClientIdentity::CommonName,
        publish_rate: mqtt.publish_rate,
        publish_bytes_rate: mqtt.publish_bytes_rate.0,
        strict_receive_maximum: mqtt.strict_receive_maximum,
        ordered_qos0: mqtt.ordered_qos0,
        fixed_share_window: mqtt.fixed_share_window,
        disconnect_on_full_output: mqtt.disconnect_on_full_output,
        keep_alive_s_max: u16::try_from(mqtt.keep_alive_max.as_secs()).unwrap_or(u16::MAX),
        sys_interval: mqtt.sys_interval,
        drain_notice: config.drain.notice,
        probes_logins: config.health.probes,
        anonymous_sys: mqtt.anonymous_sys,
        session,
        ..Limits::default()
    }
}

/// Returns, for each kind of listener, the address to which other edges may redirect terminals. `mqtt` is the address
/// of the first listener, and the others use its host with their own port. Behind a proxy or a mapped port, a
/// listener's address is unknown unless it has its own `cluster.advertise_*`, and no address is better than a wrong
/// one.
pub(super) fn reached(config: &Config, mqtt: &str) -> Vec<(Kind, String)> {
    let listeners = listeners(config, None).listeners;
    let own = |listener: &Listener| config.advertised_for(listener.kind);
    let (Some(first), Some((host, port))) = (listeners.first(), mqtt.rsplit_once(':')) else {
        return listeners.iter().filter_map(own).collect();
    };
    let is_named = config.cluster.advertise_mqtt.is_some();
    let is_mapped = first.proxy_protocol || port.parse() != Ok(first.address.port());
    let address = |listener: &Listener| {
        let ip = listener.address.ip();
        // Terminals would try this listener as often as the proxy, although it may lack a public certificate.
        if listener.kind == Kind::Wss && config.is_ws_behind_tls() {
            return None;
        }
        if listener.kind == first.kind {
            return (is_named || !first.proxy_protocol).then(|| mqtt.to_owned());
        }
        if listener.proxy_protocol {
            return None;
        }
        if !is_named && !ip.is_unspecified() {
            return Some(listener.address.to_string());
        }
        let is_same_host = ip.is_unspecified() || ip == first.address.ip();
        (is_same_host && !is_mapped).then(|| format!("{host}:{}", listener.address.port()))
    };
    listeners
        .iter()
        .filter_map(|listener| own(listener).or_else(|| Some((listener.kind, address(listener)?))))
        .collect()
}

/// Where terminals connect, as the config says.
fn listeners(config: &Config, tls: Option<Arc<TlsSlot>>) -> Listeners {
    let mqtt = &config.mqtt;
    let proxy = config.mqtt.proxy_protocol;
    let all = [
        (Kind::Tcp, mqtt.address, proxy.tcp),
        (Kind::Tls, mqtt.tls_address, proxy.tls),
        (Kind::Ws, mqtt.ws_address, proxy.ws),
        (Kind::Wss, mqtt.wss_address, proxy.wss),
    ];
    let on = |(kind, address, proxy_protocol)| Some(Listener { kind, address: address?, proxy_protocol });
    let proxies = Proxies {
        trusted: mqtt.trusted_proxies.clone(),
        add_tls_to_ws: config.is_ws_behind_tls(),
        ping_every: mqtt.proxy_ping,
    };
    Listeners { listeners: all.into_iter().filter_map(on).collect(), tls, proxies }
}

/// Loads the certificates of the TLS listeners: their own, or else the node's.
fn mqtt_tls(config: &Config, public: PublicSlot) -> anyhow::Result<Option<Arc<TlsSlot>>> {
    terminal_tls(config)?.map(|tls| TlsSlot::new("mqtt", move || tls.load_with(&public))).transpose()
}

/// Returns the paths of those certificates, or `None` if no listener uses TLS.
pub(super) fn terminal_tls(config: &Config) -> anyhow::Result<Option<TerminalTls>> {
    let mqtt = &config.mqtt;
    if !mqtt.has_tls() {
        return Ok(None);
    }
    let own = mqtt.tls_cert.clone().zip(mqtt.tls_key.clone());
    let default = own.or_else(|| config.tls.cert.clone().zip(config.tls.key.clone()));
    let tls = TerminalTls {
        default: default.context("MQTT over TLS needs mqtt.tls_cert or tls.cert")?,
        by_name: mqtt.tls_certs_by_name.iter().map(|pair| (pair.cert.clone(), pair.key.clone())).collect(),
        clients: clients(mqtt),
    };
    Ok(Some(tls))
}

fn clients(mqtt: &Mqtt) -> Option<Clients> {
    let required = mqtt.tls_client_auth == ClientAuth::Required;
    Some(Clients { ca: mqtt.tls_client_ca.clone()?, required, allow_v1: mqtt.tls_client_allow_v1 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ProxyProtocol;

    fn advertised(
        mqtt: [Option<&str>; 4],
        advertised: Option<&str>,
        proxy_protocol: ProxyProtocol,
    ) -> Vec<(Kind, String)> {
        let mut config = Config::default();
        let address = |text: Option<&str>| text.map(|text| text.parse().expect("address"));
        config.mqtt.address = address(mqtt[0]);
        config.mqtt.tls_address = address(mqtt[1]);
        config.mqtt.ws_address = address(mqtt[2]);
        config.mqtt.wss_address = address(mqtt[3]);
        config.mqtt.proxy_protocol = proxy_protocol;
        config.cluster.advertise_mqtt = advertised.map(str::to_owned);
        reached(&config, &config.advertised().mqtt)
    }

    #[test]
    fn terminals_are_told_the_address_of_each_kind_of_listener() {
        let all = [Some("10.0.0.1:1883"), Some("0.0.0.0:8883"), Some("10.0.0.2:80"), None];
        let owned = |told: &[(Kind, &str)]| -> Vec<_> {
            told.iter().map(|(kind, address)| (*kind, (*address).to_owned())).collect()
        };
        let direct = ProxyProtocol::default();
        let own = [(Kind::Tcp, "10.0.0.1:1883"), (Kind::Tls, "10.0.0.1:8883"), (Kind::Ws, "10.0.0.2:80")];
        assert_eq!(advertised(all, None, direct), owned(&own));
        let named = [(Kind::Tcp, "edge-1.example:1883"), (Kind::Tls, "edge-1.example:8883")];
        assert_eq!(
            advertised(all, Some("edge-1.example:1883"), direct),
            owned(&named),
            "the third is another host"
        );
        let tls_alone = [None, Some("0.0.0.0:8883"), None, None];
        assert_eq!(advertised(tls_alone, Some("[::1]:9"), direct), owned(&[(Kind::Tls, "[::1]:9")]));
    }

    #[test]
    fn the_url_of_a_tls_proxy_replaces_both_websocket_listeners() {
        let mut config = Config::default();
        config.mqtt.ws_address = Some(([127, 0, 0, 1], 8083).into());
        config.mqtt.wss_address = Some(([0, 0, 0, 0], 8084).into());
        config.cluster.advertise_ws = Some("wss://push.example".to_owned());
        let told = [(Kind::Tcp, "edge:1883".to_owned()), (Kind::Wss, "push.example:443".to_owned())];
        assert_eq!(reached(&config, "edge:1883"), told);
    }

    #[test]
    fn what_stands_behind_a_proxy_or_a_mapped_port_is_not_guessed() {
        let both = [Some("0.0.0.0:1883"), Some("0.0.0.0:8883"), None, None];
        let mapped = advertised(both, Some("edge-1.example:31883"), ProxyProtocol::default());
        assert_eq!(mapped, [(Kind::Tcp, "edge-1.example:31883".to_owned())]);
        let proxied = ProxyProtocol { tcp: true, ..ProxyProtocol::default() };
        let named = advertised(both, Some("lb.example:1883"), proxied);
        assert_eq!(named, [(Kind::Tcp, "lb.example:1883".to_owned())]);
        let own = [Some("10.0.0.1:1883"), Some("10.0.0.1:8883"), None, None];
        assert_eq!(advertised(own, None, proxied), [(Kind::Tls, "10.0.0.1:8883".to_owned())]);
    }
}
