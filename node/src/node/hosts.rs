//! Relates the hosts that this node advertises to the certificates that it serves.

use cluster_grpc::admin;
use edge::Kind;
use net::{
    pem::Pair,
    tls::{PublicChain, Terminals},
};

use super::edge_role;
use crate::config::Config;

/// Returns the edge's addresses with TLS that terminals are given under the public name instead, each with its
/// replacement. An address or a certificate that the operator chose for the listeners keeps its effect.
pub(super) fn renamed(config: &Config, public: &PublicChain) -> Vec<(String, String)> {
    let Some(name) = public.advertised.as_ref().filter(|_| config.mqtt.tls_cert.is_none()) else {
        return Vec::new();
    };
    let rename = |(kind, address): (Kind, String)| {
        let (host, port) = split(&address).filter(|_| !is_chosen(config, kind, &address))?;
        let is_public = public.names.iter().any(|name| name.eq_ignore_ascii_case(host));
        (!is_public).then(|| (address.clone(), format!("{name}:{port}")))
    };
    tls_addresses(config).filter_map(rename).collect()
}

/// Returns the part of the node's report that concerns names. `terminals` is present if a listener for them has TLS.
pub(super) fn report(config: &Config, terminals: Option<&Terminals>) -> admin::NodeReport {
    let own = config.tls.cert.as_ref().zip(config.tls.key.as_ref());
    let chain =
        own.and_then(|(cert, key)| Pair::read(cert, key).ok()).map(|pair| pair.certified.cert.clone());
    let mut report = admin::NodeReport {
        hosts: chain
            .iter()
            .flat_map(|chain| net::pki::Holder::of(&chain[0]))
            .flat_map(|it| it.hosts)
            .collect(),
        ..Default::default()
    };
    // Elsewhere, often only other nodes use this address, and they verify a fixed name.
    let api = config.advertised().api;
    if let Some(chain) = chain.filter(|_| config.tls.renew && config.api.tls_cert.is_none())
        && split(&api).is_some_and(|(host, _)| !net::tls::is_valid_for(&chain, host))
    {
        report.unverifiable.push(api);
    }
    let Some(terminals) = terminals else { return report };
    let renamed = terminals.public().map(|public| renamed(config, &public)).unwrap_or_default();
    report.unverifiable.extend(tls_addresses(config).map(|(_, address)| address).filter(|address| {
        renamed.iter().all(|(own, _)| own != address)
            && split(address).is_some_and(|(host, _)| !terminals.is_valid_for(host))
    }));
    report
}

/// Returns the addresses at which terminals see this node's certificates, and not those of a TLS proxy.
fn tls_addresses(config: &Config) -> impl Iterator<Item = (Kind, String)> {
    let is_proxy = |kind, address: &str| {
        kind == Kind::Wss && config.advertises_tls_proxy() && is_chosen(config, kind, address)
    };
    let all = edge_role::reached(config, &config.advertised().mqtt).into_iter();
    all.filter(move |(kind, address)| kind.has_tls() && !is_proxy(*kind, address))
}

/// Returns whether the address comes from a listener's own `cluster.advertise_*`.
fn is_chosen(config: &Config, kind: Kind, address: &str) -> bool {
    let mut chosen = [Kind::Tls, Kind::Ws, Kind::Wss].into_iter().filter_map(|it| config.advertised_for(it));
    chosen.any(|(its_kind, its_address)| its_kind == kind && its_address == address)
}

/// Returns the host, without brackets, and the port.
fn split(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port))
}

#[cfg(test)]
mod tests {
    use cluster_proto::NodeId;
    use net::{Roles, certs, tls::PublicSlot};
    use tempfile::TempDir;

    use super::*;

    /// Returns a node that advertises `host`, whose certificate is for `old.test`, and a public certificate.
    fn node(host: &str) -> (TempDir, Config, PublicChain) {
        let dir = tempfile::tempdir().unwrap();
        certs::write_authority(dir.path()).unwrap();
        let issue =
            |id, hosts: &[String]| certs::write_node(dir.path(), NodeId(id), Roles::BOTH, hosts).unwrap();
        let own = issue(1, &["old.test".to_owned()]);
        let mut config = Config::default();
        (config.tls.cert, config.tls.key, config.tls.renew) = (Some(own.cert), Some(own.key), true);
        config.mqtt.address = None;
        config.mqtt.tls_address = Some("0.0.0.0:8883".parse().unwrap());
        config.mqtt.wss_address = Some("0.0.0.0:8084".parse().unwrap());
        config.cluster.advertise_api = Some(format!("{host}:7400"));
        config.cluster.advertise_mqtt = Some(format!("{host}:8883"));

        let names = ["push.test", "edge.test"].map(str::to_owned);
        let files = issue(2, &names);
        let [chain, key] = [files.cert, files.key].map(|file| std::fs::read_to_string(file).unwrap());
        let mut public = PublicChain::parse(&chain, key.as_bytes(), &names).unwrap();
        public.advertised = Some("push.test".to_owned());
        (dir, config, public)
    }

    #[test]
    fn only_addresses_that_the_operator_did_not_choose_get_the_public_name() {
        let (_dir, mut config, public) = node("[2001:db8::1]");
        let given =
            |config: &Config| renamed(config, &public).into_iter().map(|(_, to)| to).collect::<Vec<_>>();
        assert_eq!(given(&config), ["push.test:8883", "push.test:8084"]);
        config.cluster.advertise_wss = Some("balancer.test:443".to_owned());
        assert_eq!(given(&config), ["push.test:8883"]);
        config.mqtt.tls_cert = Some("own.pem".into());
        assert!(given(&config).is_empty());
        assert!(given(&node("edge.test").1).is_empty());
    }

    #[test]
    fn a_moved_node_reports_the_addresses_that_no_served_certificate_covers() {
        let (_dir, config, public) = node("new.test");
        let slot = PublicSlot::new(true);
        let tls = edge_role::terminal_tls(&config).unwrap().unwrap().load_with(&slot).unwrap().terminals;
        let unverifiable = |config: &Config| report(config, tls.as_deref()).unverifiable;
        assert_eq!(unverifiable(&config), ["new.test:7400", "new.test:8883", "new.test:8084"]);
        assert!(unverifiable(&node("old.test").1).is_empty());
        slot.set(Some(public));
        assert_eq!(unverifiable(&config), ["new.test:7400"]);
    }
}
