//! Starts the node's parts of ACME: the leader's orders, and an edge's certificate and listener for challenges.

use std::{future::pending, net::SocketAddr, time::Duration};

use cluster_proto::acme::{PublicTls, PublicTlsReport};
use control::ControlHandle;
use edge::{AcmeLink, ChallengeServer, EdgeHandle};
use health::{Check, Kind};
use net::{
    Live,
    tls::{PublicChain, PublicSlot},
};
use outbound::acme::AcmeOptions;
use tokio::{net::TcpListener, task::JoinHandle, time::sleep};

use super::{Base, hosts};
use crate::config::Config;

const LISTEN_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Starts the task that orders certificates while this node leads.
pub(super) fn order(base: &Base, control: &ControlHandle) -> JoinHandle<()> {
    let options = base.settings.live(|config| AcmeOptions {
        target: config.acme.target(),
        contact: config.acme.contact.clone(),
        ca: config.acme.ca.clone(),
        port: config.acme.port,
        probes: config.health.probes,
    });
    tokio::spawn(health::task("acme_orders", outbound::acme::run(control.clone(), options)))
}

/// Starts the task that serves what the leader sends to this edge. Until then, a control node serves the certificate in
/// its own tables.
pub(super) fn serve(base: &Base, edge: &EdgeHandle, control: Option<&ControlHandle>) -> JoinHandle<()> {
    let served = Served {
        link: edge.acme(),
        slot: base.public_tls.clone(),
        config: base.config.clone(),
        server: None,
        check: Check::new(Kind::AcmePort, ""),
    };
    if let Some(stored) = control.and_then(|control| control.group().tables().acme()) {
        served.install(&stored.for_edges());
    }
    let port = base.settings.live(|config| config.acme.port);
    tokio::spawn(health::task("acme_edge", served.follow(port)))
}

struct Served {
    link: AcmeLink,
    slot: PublicSlot,
    config: Config,
    /// The server for challenges, with its port.
    server: Option<(u16, ChallengeServer)>,
    check: Check,
}

impl Served {
    async fn follow(mut self, mut ports: Live<u16>) {
        let (mut reported, mut has_received) = (PublicTlsReport::default(), false);
        loop {
            let (wanted, port) = (self.link.received.borrow_and_update().clone(), ports.get());
            if has_received || wanted != PublicTls::default() {
                self.install(&wanted);
            }
            self.listen(Some(port).filter(|port| wanted.listens && *port != 0)).await;
            let challenges = wanted.challenges.into_iter().filter(|_| self.server.is_some());
            let report = PublicTlsReport {
                tokens: challenges.map(|challenge| challenge.token).collect(),
                renamed: self
                    .slot
                    .get()
                    .map(|chain| hosts::renamed(&self.config, &chain))
                    .unwrap_or_default(),
            };
            if report != reported {
                reported = report.clone();
                self.link.report(report).await;
            }
            let accept = async {
                match &mut self.server {
                    Some((_, server)) => server.accept().await,
                    None => pending().await,
                }
            };
            tokio::select! {
                Ok(()) = self.link.received.changed() => has_received = true,
                _ = ports.changed_from(&port) => {}
                () = sleep(LISTEN_AGAIN_AFTER), if self.check.is_failing() => {}
                never = accept => match never {},
            }
        }
    }

    fn install(&self, wanted: &PublicTls) {
        let certificate = wanted.certificate.as_ref().filter(|_| self.config.mqtt.has_tls());
        match certificate.map(|it| PublicChain::parse(&it.chain, &it.key.0, &it.names)).transpose() {
            Ok(mut chain) => {
                chain.iter_mut().for_each(|chain| chain.advertised.clone_from(&wanted.advertised));
                self.slot.set(chain);
            }
            // The leader has made the same checks.
            Err(error) => tracing::error!("cannot use the new public certificate: {error}"),
        }
    }

    /// Listens on the interfaces on which terminals connect, because the domains lead there.
    async fn listen(&mut self, port: Option<u16>) {
        if self.server.as_ref().map(|(port, _)| *port) != port {
            self.server = None;
        }
        let mqtt = &self.config.mqtt;
        let terminals = mqtt.tls_address.or(mqtt.wss_address).or(mqtt.ws_address).or(mqtt.address);
        let Some((port, terminals)) = port.zip(terminals).filter(|_| self.server.is_none()) else {
            return self.check.ok();
        };
        let address = SocketAddr::new(terminals.ip(), port);
        match TcpListener::bind(address).await {
            Ok(listener) => {
                tracing::info!(%address, "the edge is listening for ACME challenges");
                self.server = Some((port, ChallengeServer::new(listener, self.link.received.clone())));
                self.check.ok();
            }
            Err(error) => {
                if !self.check.is_failing() {
                    tracing::warn!(%address, %error, "cannot listen for ACME challenges");
                }
                self.check.failed(format!("cannot listen on {address}: {error}"));
            }
        }
    }
}
