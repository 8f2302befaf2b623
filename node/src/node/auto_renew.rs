//! With `tls.renew`, renews the node's certificate: with its own issuer, or else at a control node that has one. Neither
//! needs a leader or a valid certificate. The module `renewal` notices the new file and reloads the listeners.
//!
//! SIGHUP makes a node without an issuer renew at once, which is how an edge moves to a new root.

use std::time::{Duration, SystemTime};

use anyhow::{anyhow, bail};
use api::ControlApis;
use cluster_grpc::admin::RenewCertificateRequest;
use control::ControlHandle;
use health::{Check, Kind};
use net::pki::{IdentityDir, Issuer, are_same_hosts};
use raft_store::ControlGroup;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
    task::{JoinHandle, block_in_place},
    time::sleep,
};

use super::{Base, control_nodes};
use crate::config::Config;

/// The shortest and the longest pause between two looks at the certificate.
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));

struct Renewer {
    dir: IdentityDir,
    lifetime: Duration,
    /// On a control node: its group, and the health of its issuer.
    control: Option<(ControlGroup, Check)>,
    learned: ControlApis,
    configured: Vec<String>,
    /// On an edge: the hosts that an operator has set, if any.
    set_hosts: watch::Receiver<Vec<String>>,
}

/// Lets a control node that was off for long start with a valid certificate.
pub(super) fn before_start(config: &Config) {
    if let Some(dir) = config.tls.identity_dir()
        && let Ok(Some(issuer)) = dir.issuer()
    {
        // The task repeats a failed attempt, and reports the error.
        let _ = dir.renew_with(&issuer, config.tls.lifetime, None);
    }
}

pub(super) fn start(base: &Base, control: Option<&ControlHandle>) -> Option<JoinHandle<()>> {
    let renewer = Renewer {
        dir: base.config.tls.identity_dir()?,
        lifetime: base.config.tls.lifetime,
        control: control.map(|control| (control.group().clone(), Check::new(Kind::Issuer, ""))),
        learned: base.control_apis.clone(),
        configured: base.config.cluster.control_api.clone(),
        set_hosts: base.set_hosts.subscribe(),
    };
    Some(tokio::spawn(health::task("certificate_renewal", renewer.run())))
}

impl Renewer {
    async fn run(self) {
        let check = Check::new(Kind::Renewal, "");
        // The node does not start unless it can handle this signal.
        let Ok(mut hangup) = signal(SignalKind::hangup()) else { return };
        let mut is_requested = false;
        loop {
            let renewed = self.renew_if_due(is_requested).await;
            is_requested &= renewed.is_err();
            match &renewed {
                Ok(true) => tracing::info!("renewed the node certificate"),
                Err(error) if !check.is_failing() => {
                    tracing::warn!("cannot renew the node certificate: {error}")
                }
                _ => {}
            }
            check.record(&renewed);
            tokio::select! {
                Some(()) = hangup.recv() => is_requested = true,
                () = sleep(self.pause()) => {}
            }
        }
    }

    async fn renew_if_due(&self, is_requested: bool) -> anyhow::Result<bool> {
        if self.control.as_ref().is_some_and(|(group, _)| group.was_removed()) {
            bail!(
                "this node was removed from the cluster: stop it, and destroy the keys in {}",
                self.dir.path().display()
            );
        }
        let hosts = self.set_hosts();
        if let Some(issuer) = self.issuer() {
            return Ok(block_in_place(|| self.dir.renew_with(&issuer, self.lifetime, hosts.as_deref()))?);
        }
        let holder = self.dir.holder()?;
        let has_hosts = hosts.is_none_or(|hosts| are_same_hosts(&hosts, &holder.hosts));
        if !is_requested && has_hosts && !holder.is_due(SystemTime::now(), self.lifetime) {
            return Ok(false);
        }
        let mut failures = vec!["no control node has issued a certificate".to_owned()];
        for api in self.control_apis() {
            match self.renew_at(&api).await {
                Ok(()) => return Ok(true),
                Err(error) => failures.push(format!("{api}: {error}")),
            }
        }
        Err(anyhow!(failures.join("; ")))
    }

    /// Returns the hosts of `carillon cluster hosts`. A node that signs for another one reads them from its own tables.
    fn set_hosts(&self) -> Option<Vec<String>> {
        match &self.control {
            Some((group, _)) => group.tables().node_hosts(group.own().0),
            None => Some(self.set_hosts.borrow().clone()).filter(|hosts| !hosts.is_empty()),
        }
    }

    /// Reads the issuer each time, so that a new `issuer.pem` needs no restart.
    fn issuer(&self) -> Option<Issuer> {
        let (_, check) = self.control.as_ref()?;
        let issuer = self.dir.issuer();
        match &issuer {
            Ok(Some(_)) => check.ok(),
            Ok(None) => check.warning(format!("there is no issuer.pem in {}", self.dir.path().display())),
            Err(error) => check.warning(error),
        }
        issuer.ok().flatten()
    }

    fn control_apis(&self) -> Vec<String> {
        let mut apis = match &self.control {
            Some((group, _)) => {
                let others = group.members().into_iter().filter(|member| member.id != group.own().0);
                others.map(|member| member.addresses.api).collect()
            }
            None => self.learned.get(),
        };
        for api in &self.configured {
            if !apis.contains(api) {
                apis.push(api.clone());
            }
        }
        apis
    }

    async fn renew_at(&self, api: &str) -> anyhow::Result<()> {
        let request = RenewCertificateRequest {
            certificate: net::pem::text(&self.dir.node().cert)?,
            node_request: self.dir.node_request()?,
        };
        // An expired client certificate would fail the handshake. The signed request authenticates the node.
        let mut client = control_nodes::dial(&self.dir, api, None).await?;
        let issued = control_nodes::response(client.renew_certificate(request)).await?;
        Ok(block_in_place(|| self.dir.replace(&issued.node))?)
    }

    /// The issuing node decides the lifetime, which may be shorter than this node's setting.
    fn pause(&self) -> Duration {
        let actual =
            self.dir.holder().ok().and_then(|holder| holder.until.duration_since(holder.issued).ok());
        (actual.unwrap_or(self.lifetime).min(self.lifetime) / 20).clamp(PAUSE.0, PAUSE.1)
    }
}
