//! Tells `carillon doctor` whose certificate terminals see at this node's inbox.

use std::{path::Path, sync::Arc};

use net::{identity::Peer, pem::Authorities, tls::Reload};

use crate::config::Config;

/// Returns the value of `NodeReport.inbox_certificate`. Reads files.
pub(super) fn kind(config: &Config, slots: &[Arc<dyn Reload>]) -> &'static str {
    let mut served = slots.iter().filter(|slot| slot.listener() == "mqtt").flat_map(|slot| slot.in_use());
    if config.advertises_tls_proxy() {
        "proxy"
    } else if !config.node.roles.edge || config.mqtt.wss_address.is_none() {
        "none"
    } else if served.all(|certificate| is_of_a_node(&certificate.file)) {
        "cluster"
    } else {
        "other"
    }
}

/// `mqtt.tls_cert` may name a certificate of the cluster's CA too.
fn is_of_a_node(file: &Path) -> bool {
    let is_node = |chain: Authorities| {
        chain.certificates.first().is_some_and(|own| Peer::from_certificate(own).is_ok())
    };
    file != Path::new(net::tls::PUBLIC_FILE) && Authorities::read(file).is_ok_and(is_node)
}
