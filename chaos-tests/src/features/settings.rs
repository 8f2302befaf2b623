//! Gives the cluster settings that no node has in its own configuration, among them a required client certificate.
//!
//! Half of the terminals' connections use TLS. The run's other checks fail on a node that has forgotten the settings for
//! large messages or overlapping subscriptions.

use std::{fs, net::SocketAddrV4};

use anyhow::{Context, Result, ensure};
use cluster_proto::Level;
use harness::{
    cluster::{Cluster, Node, Ports, READY_LIMIT, wait_until},
    mutual_tls::{Devices, TlsClient},
};
use tokio::task::JoinSet;

const OPTIONS: &str = "--retention 90d --receipts-retention 30d";
/// Only the terminals of a run that begins at level 9 expect these.
const NEW_CLUSTER_OPTIONS: &str = "--copy-per-subscription true --packet-size-max 16MB";

/// The certificates and tunnels of a run.
#[derive(Debug)]
pub(crate) struct Settings {
    devices: Devices,
    certified: TlsClient,
    stranger: TlsClient,
    tunnels: JoinSet<()>,
    /// Whether the run begins with a released program, which must be upgraded before the settings are changed.
    pub(crate) awaits_upgrade: bool,
}

impl Settings {
    /// Gives the nodes a TLS listener. Call it before they start.
    pub(crate) fn prepare(cluster: &mut Cluster, awaits_upgrade: bool) -> Result<Self> {
        let devices = Devices::create(cluster.dir())?;
        let (certified, stranger) = (devices.client(&devices.ca, true)?, devices.client(&devices.ca, false)?);
        let this = Self { devices, certified, stranger, tunnels: JoinSet::new(), awaits_upgrade };
        this.add_listeners(cluster)?;
        Ok(this)
    }

    /// Changes the settings if the cluster is new, and returns an address for each machine that leads to its TLS listener.
    pub(crate) async fn start(&mut self, cluster: &mut Cluster) -> Result<Vec<SocketAddrV4>> {
        self.add_listeners(cluster)?;
        if !self.awaits_upgrade {
            self.change(cluster, &format!("{OPTIONS} {NEW_CLUSTER_OPTIONS}")).await?;
        }
        let mut addresses = Vec::new();
        for node in cluster.machines() {
            addresses.push(self.certified.tunnel(listener(node)?, &mut self.tunnels).await?);
        }
        Ok(addresses)
    }

    /// Changes the settings of a cluster that has been upgraded.
    pub(crate) async fn after_upgrade(&mut self, cluster: &Cluster) -> Result<()> {
        self.awaits_upgrade = false;
        self.change(cluster, OPTIONS).await
    }

    async fn change(&self, cluster: &Cluster, options: &str) -> Result<()> {
        let has_level = async || {
            let level = cluster.command(&["cluster", "status"]).await?["level"].as_u64();
            Ok((level >= Some(Level::V0_4.number().into())).then_some(()))
        };
        wait_until("the cluster has level 9", READY_LIMIT, has_level).await?;
        let ca = self.devices.ca.to_string_lossy();
        let command = ["cluster", "settings", "--tls-client-ca", &ca];
        cluster.command(&command.into_iter().chain(options.split(' ')).collect::<Vec<_>>()).await?;
        schedule_backups(cluster).await?;
        for node in &cluster.nodes {
            let refuses = async || Ok((!self.stranger.gets_connack(listener(node)?).await?).then_some(()));
            wait_until(&format!("node {} has the settings", node.id), READY_LIMIT, refuses).await?;
        }
        Ok(())
    }

    /// Checks that every node, however new, serves clients with a certificate and no others.
    pub(crate) async fn check(&self, cluster: &Cluster) -> Result<()> {
        for node in &cluster.nodes {
            let address = listener(node)?;
            let serves =
                async || Ok(self.certified.gets_connack(address).await.unwrap_or(false).then_some(()));
            wait_until(&format!("node {} serves MQTT over TLS", node.id), READY_LIMIT, serves).await?;
            let is_admitted = self.stranger.gets_connack(address).await?;
            ensure!(!is_admitted, "node {} served a client without a certificate", node.id);
        }
        Ok(())
    }

    fn add_listeners(&self, cluster: &mut Cluster) -> Result<()> {
        for node in cluster.nodes.iter_mut().chain(&mut cluster.spares).filter(|node| node.mqtt_tls.is_none())
        {
            node.mqtt_tls = Some((Ports::allocate()?.mqtt, self.devices.server.clone()));
        }
        Ok(())
    }
}

/// Backups then coincide with the faults, and the run's last health check fails unless they succeed again.
async fn schedule_backups(cluster: &Cluster) -> Result<()> {
    let [dir, key] = ["backups", "scheduled.key"].map(|name| cluster.dir().join(name).display().to_string());
    fs::create_dir_all(&dir)?;
    let recipient = cluster.local_command(&["backup", "key", "--out", &key]).await?;
    let command = ["cluster", "settings", "--backup-url", &dir, "--backup-recipients", recipient.trim()];
    cluster
        .command(&[&command[..], &["--backup-every", "10s", "--backup-keep", "2"]].concat())
        .await
        .map(drop)
}

fn listener(node: &Node) -> Result<SocketAddrV4> {
    Ok(node.at(node.mqtt_tls.as_ref().context("the node has no TLS listener")?.0))
}
