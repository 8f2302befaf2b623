//! Starts the node's API server, with its console, webhooks, wakes and backups, from the configuration.

use std::sync::Arc;

use api::{CertificateFiles, Console, Options, Role, Server, diagnosis::Machine};
use net::{level::ReportedLevel, tokens::Keyring};
use outbound::webhook::WebhookOptions;

use super::{Base, Mode, certificates, control_role::Control, listen_tcp, open_files};
use crate::config::{Config, Webhook};

/// `control` is present if the node has the control role. `level` is the cluster's level as the node's edge learns it.
pub(super) async fn start(
    base: &mut Base,
    mode: Mode,
    control: Option<&mut Control>,
    keyring: Keyring,
    level: ReportedLevel,
    machine: Arc<dyn Machine>,
) -> anyhow::Result<Server> {
    let config = &base.config;
    let listener = listen_tcp(config.api.address, "api.address").await?;
    let console = match (config.console.enabled, config.console.address) {
        (false, _) => Console::Off,
        (true, None) => Console::WithApi,
        (true, Some(address)) => Console::Apart(listen_tcp(address, "console.address").await?),
    };
    let public = config.api.tls_cert.clone().zip(config.api.tls_key.clone());
    let certificates = match mode {
        Mode::Cluster => Some(CertificateFiles { node: certificates::paths(config)?, public }),
        Mode::Dev => None,
    };
    let backups = control.as_ref().map(|control| {
        let (group, settings) = (control.handle.group().clone(), base.settings.live(Config::backups));
        let (backups, task) = backups::Backups::new(group, settings, config.health.probes);
        base.background.push(tokio::spawn(health::task("backups", task)));
        backups
    });
    let role = match control {
        Some(control) => Role::Control {
            control: control.handle.clone(),
            wake_peers: control.wake_peers.take(),
            ttl_max: base.settings.live(|config| config.push.ttl_max),
            webhooks: base.settings.live(|config| webhooks(&config.webhook)),
            wakes: base.settings.live(|config| config.wake.options().map_err(|error| error.to_string())),
            issuer: config.tls.identity_dir().map(|dir| Box::new((dir, config.tls.lifetime))),
        },
        None => Role::Edge { control_api: base.control_apis.clone(), level },
    };
    let connections_max = open_files::callers_max(config);
    let health = base.health.clone();
    let history = base.metrics.history();
    let thresholds = base.settings.live(|config| {
        let crate::config::Health { backup_age_max, token_notice, lost_edge_retention, .. } = config.health;
        api::HealthOptions { backup_age_max, token_notice, lost_edge_retention }
    });
    let options = Options {
        thresholds,
        certificates,
        connections_max,
        keyring,
        health,
        history,
        console,
        machine,
        unavailable_until_added: config.api.unavailable_until_added,
        merge_pushes: config.api.merge_pushes,
        backups,
        role,
    };
    let server = Server::start(listener, options)?;
    base.tls.extend(server.tls());
    Ok(server)
}

fn webhooks(config: &Webhook) -> WebhookOptions {
    let Webhook { ca, allow_http, allow_hosts, timeout, retry_min, retry_max, split_failing } =
        config.clone();
    WebhookOptions { ca, allow_http, allow_hosts, timeout, retry_min, retry_max, split_failing }
}
