//! Puts the parts of one node together: what starts in which order, and how it stops.
//!
//! ```text
//!  start:  certificates ► QUIC ► control group ► leader's actor ► API ► edge ► ready
//!  stop:   not ready ► edge drains ► API ► leadership handed over, storage closed ► QUIC
//! ```

mod certificates;
mod cluster_settings;
mod edge_role;
mod membership;
mod open_files;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Context as _;
use control::{
    ControlHandle, Settings,
    raft::{QuicTransport, RaftServer},
};
use edge::{EdgeHandle, Readiness};
use net::{
    Certificates, Endpoint, Identity, Roles, level::ToldLevel, link::Dialler, quic::Alpn, tls::Reload,
    tokens::Keyring,
};
use raft_store::{Agreement, ControlGroup, Options};
use rustix::{
    fs::Mode,
    process::{Signal, getpid, kill_process, umask},
};
use tokio::{
    net::TcpListener,
    runtime::{self, Handle},
    signal::unix::{SignalKind, signal},
    sync::watch,
    task::JoinHandle,
};

pub use self::certificates::{check_certificates, open_keys};
use crate::{
    api,
    config::{self, Config},
    telemetry::{self, Condition, Health, http::Pages},
    webhook,
};

/// Terminals are told to go elsewhere within this time; after it connections are cut.
const DRAIN_MAX: Duration = Duration::from_secs(10);

/// Of a node with a control role. One carries bulk, the other goes on with heartbeats.
const NETWORK_THREADS: usize = 2;

/// Threads for what must not wait behind a node's other work: a burst of API calls (a signature check each) must not hold
/// up heartbeats until a follower stands for election, or an edge loses its lease. Raft itself and the edge's shards bring
/// more. Why no more than these: `docs/decisions/0011-few-threads-to-wake.md`.
#[derive(Clone, Debug)]
pub struct Threads {
    /// QUIC, and with it Raft's messages and the links of edges.
    network: Handle,
    /// One thread for the leader and the edge's hub. Without a control role it is the network's.
    hub: Handle,
}

/// Runs a node (see [`run`], [`dev`]) on threads of its own, and returns when they have ended. A process that exits while
/// one of them still has a database open, be it only to close it, crashes in RocksDB.
///
/// `has_control`: the node has that role.
pub fn block_on<F>(has_control: bool, node: impl FnOnce(Threads) -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    // What it stores is for its owner alone, whoever writes the file: RocksDB knows no other way.
    umask(Mode::RWXG | Mode::RWXO);
    let start = |name: &str, count: Option<usize>| {
        let mut threads = runtime::Builder::new_multi_thread();
        if let Some(count) = count {
            threads.worker_threads(count);
        }
        threads.enable_all().thread_name(name).build().context("start threads")
    };
    let main = start("carillon", None)?;
    let network = start("network", Some(if has_control { NETWORK_THREADS } else { 1 }))?;
    let hub = has_control.then(|| start("hub", Some(1))).transpose()?;
    let threads =
        Threads { network: network.handle().clone(), hub: hub.as_ref().unwrap_or(&network).handle().clone() };
    let ended = main.block_on(node(threads));
    // Each waits for its threads.
    drop((hub, network, main));
    ended
}

/// Runs the node of `config` until it is told to stop or cannot go on.
pub async fn run(config: Config, threads: Threads) -> anyhow::Result<()> {
    let certificates = Certificates::load(&certificates::paths(&config)?)?;
    let node = Node::start(config, certificates, api::Mode::Cluster, &threads).await?;
    node.run_until_stopped().await
}

/// Runs one node with both roles on embedded defaults: founds its cluster of one on first start.
pub async fn dev(config: Config, threads: Threads) -> anyhow::Result<()> {
    let data_dir = config.node.data_dir.clone();
    std::fs::create_dir_all(&data_dir).with_context(|| format!("create {}", data_dir.display()))?;
    let certificates = Certificates::ephemeral(&data_dir.join("certs"), config.node_id())?;
    let node = Node::start(config, certificates, api::Mode::Dev, &threads).await?;
    if let Err(error) = node.found_alone().await {
        node.stop().await;
        return Err(error);
    }
    node.run_until_stopped().await
}

/// A running node.
struct Node {
    config: Config,
    health: Health,
    endpoint: Endpoint,
    control: Option<Control>,
    edge: Option<EdgeHandle>,
    api: api::Server,
    /// Tasks that end with the process.
    background: Vec<JoinHandle<()>>,
}

struct Control {
    handle: ControlHandle,
    webhooks: webhook::WebhookStates,
    actor: JoinHandle<()>,
}

impl Node {
    async fn start(
        config: Config,
        certificates: Certificates,
        mode: api::Mode,
        threads: &Threads,
    ) -> anyhow::Result<Self> {
        open_files::raise_limit();
        let metrics = telemetry::metrics::install()?;
        let roles = Roles { control: config.node.roles.control, edge: config.node.roles.edge };
        certificates::check_identity(&config, &certificates)?;
        open_keys(&config).iter().for_each(|warning| tracing::warn!("{warning}"));
        let health = Health::new(&conditions(roles));
        let http = listen_tcp(config.http.address, "http.address").await?;
        let mut background =
            vec![tokio::spawn(telemetry::http::serve(http, Pages { health: health.clone(), metrics }))];
        let alpns: &[Alpn] = if roles.control { &[Alpn::Raft, Alpn::Link] } else { &[] };
        let endpoint = {
            let _network = threads.network.enter();
            Endpoint::bind(config.link.address, &certificates, alpns)?
        };
        let mut tls: Vec<Arc<dyn Reload>> = Vec::new();
        if mode == api::Mode::Cluster {
            tls.push(Arc::new(certificates::of_links(&config, &endpoint, &certificates)?));
        }
        let api_keyring = Keyring::default();
        let control = match roles.control {
            true => {
                Some(Control::start(&config, &endpoint, threads, api_keyring.clone(), &mut background).await?)
            }
            false => None,
        };
        let handle = control.as_ref().map(|control| (control.handle.clone(), control.webhooks.clone()));
        if let Some(Control { handle, .. }) = &control {
            background.push(tokio::spawn(membership::watch(handle.clone(), health.clone())));
            background.push(tokio::spawn(watch_tables(handle.group().agreement(), health.clone())));
        }
        // Without a control role the API has no keys but those that the edge gets over its link.
        let edge_keyring = if roles.control { Keyring::default() } else { api_keyring.clone() };
        let told = ToldLevel::default();
        let callers_max = open_files::callers_max(&config);
        let api =
            api::Server::start(&config, mode, api_keyring, health.clone(), handle, told.clone(), callers_max)
                .await?;
        tls.extend(api.tls());
        let edge = match roles.edge {
            true => {
                let mqtt = edge_role::mqtt_tls(&config)?;
                tls.extend(mqtt.clone().map(|tls| tls as Arc<dyn Reload>));
                let dialler = match &control {
                    Some(control) => {
                        let edge = Identity { node: config.node_id(), roles };
                        let open = control::local_links(control.handle.clone(), edge);
                        Dialler::with_own(endpoint.clone(), config.advertised().link, open)
                    }
                    None => endpoint.clone().into(),
                };
                Some(
                    edge_role::start(
                        &config,
                        mqtt,
                        dialler,
                        &threads.hub,
                        (edge_keyring, told),
                        &health,
                        &mut background,
                    )
                    .await?,
                )
            }
            false => None,
        };
        background.push(tokio::spawn(certificates::reload_on_hangup(tls)));
        background.push(tokio::spawn(certificates::watch_refusals(endpoint.clone(), health.clone())));
        health.met(Condition::Serving);
        Ok(Self { config, health, endpoint, control, edge, api, background })
    }

    /// `carillon dev`: the first start founds a cluster of this node and leaves the admin token where the CLI looks.
    async fn found_alone(&self) -> anyhow::Result<()> {
        let Some(control) = &self.control else { return Ok(()) };
        let token_file = self.config.node.data_dir.join(config::ADMIN_TOKEN_FILE);
        let token = api::found_alone(&control.handle, self.config.advertised()).await?;
        crate::cli::write_secret(&token_file, &token)?;
        Ok(())
    }

    async fn run_until_stopped(self) -> anyhow::Result<()> {
        tracing::info!(node = self.config.node.id, "started");
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let failed = async {
            match &self.control {
                Some(control) => wait_failed(control.handle.group().failed()).await,
                None => std::future::pending().await,
            }
        };
        let failure = tokio::select! {
            _ = terminate.recv() => None,
            _ = interrupt.recv() => None,
            reason = failed => Some(reason),
        };
        if let Some(reason) = failure {
            // Its threads reach the tables.
            if let Some(edge) = self.edge {
                edge.drain(Duration::ZERO).await;
            }
            // Raft's state is not to be trusted any more; the log is, and the next start replays it.
            if let Some(control) = &self.control {
                control.handle.group().clone().shutdown_now().await;
            }
            anyhow::bail!("the control group stopped: {reason}; restart this node");
        }
        tracing::info!("stopping; a second signal stops at once");
        tokio::select! {
            () = self.stop() => Ok(()),
            _ = terminate.recv() => end_at_once(),
            _ = interrupt.recv() => end_at_once(),
        }
    }

    async fn stop(self) {
        self.health.unmet(Condition::Serving, "stopping");
        if let Some(edge) = self.edge {
            edge.drain(DRAIN_MAX).await;
        }
        self.api.stop().await;
        if let Some(control) = self.control {
            // Hands leadership over, joins Raft's threads and closes the log. The tables are closed by whoever lets go of
            // them last.
            control.handle.group().clone().shutdown().await;
            control.actor.abort();
        }
        self.endpoint.close().await;
        self.background.iter().for_each(JoinHandle::abort);
        tracing::info!("stopped");
    }
}

/// Not by an exit, whose destructors crash RocksDB under the threads that still use it.
fn end_at_once() -> ! {
    // There is always a process to end.
    let _ = kill_process(getpid(), Signal::KILL);
    std::process::abort()
}

impl Control {
    async fn start(
        config: &Config,
        endpoint: &Endpoint,
        threads: &Threads,
        keyring: Keyring,
        background: &mut Vec<JoinHandle<()>>,
    ) -> anyhow::Result<Self> {
        let options = group_options(config);
        let transport = Arc::new(QuicTransport::new(endpoint.clone()));
        let (group, effects) = ControlGroup::start(options, transport).await?;
        background.push(tokio::spawn(cluster_settings::tell_ignored(group.clone(), config.clone())));
        let settings = Settings {
            ttl_max_ms: millis(config.push.ttl_max),
            retention_ms: millis(config.push.retention),
            receipts_retention_ms: millis(config.receipts.retention),
            receipts_bytes_max: config.receipts.bytes_max.0,
        };
        let raft = RaftServer::new(Arc::new(group.clone()));
        let (handle, actor) = ControlHandle::new(group, effects, settings, keyring);
        let webhooks = webhook::WebhookStates::default();
        let accept = accept_connections(endpoint.clone(), raft, handle.clone());
        background.push(tokio::spawn(webhook::run(
            handle.clone(),
            webhook::Settings::of(&config.webhook)?,
            webhooks.clone(),
        )));
        background.push(threads.network.spawn(accept));
        Ok(Self { handle, webhooks, actor: threads.hub.spawn(actor) })
    }
}

/// Every QUIC connection of another node, by what it wants to speak. Ends with the endpoint.
async fn accept_connections(endpoint: Endpoint, raft: RaftServer, handle: ControlHandle) {
    while let Some(connection) = endpoint.accept().await {
        let (raft, handle) = (raft.clone(), handle.clone());
        tokio::spawn(async move {
            match connection.alpn {
                Alpn::Raft => raft.serve(connection).await,
                Alpn::Link => control::serve_link(handle, connection).await,
            }
        });
    }
}

/// Without a majority that agrees nobody knows who is wrong, and all nodes going unready would be worse than that.
async fn watch_tables(mut agreement: watch::Receiver<Agreement>, health: Health) {
    loop {
        let now = agreement.borrow_and_update().clone();
        match now {
            Agreement::Agrees => health.met(Condition::Tables),
            Agreement::Differs { .. } => health.unmet(Condition::Tables, now.to_string()),
            Agreement::Undecided { .. } => health.met_but(Condition::Tables, now.to_string()),
        }
        if agreement.changed().await.is_err() {
            return;
        }
    }
}

async fn watch_edge(mut ready: watch::Receiver<Readiness>, health: Health) {
    loop {
        match &*ready.borrow_and_update() {
            Ok(()) => health.met(Condition::Link),
            Err(why) => health.unmet(Condition::Link, why),
        }
        if ready.changed().await.is_err() {
            return;
        }
    }
}

async fn wait_failed(mut failed: watch::Receiver<Option<String>>) -> String {
    loop {
        if let Some(reason) = failed.borrow_and_update().clone() {
            return reason;
        }
        if failed.changed().await.is_err() {
            return "its threads are gone".to_owned();
        }
    }
}

fn conditions(roles: Roles) -> Vec<Condition> {
    let mut conditions = vec![Condition::Serving];
    if roles.control {
        conditions.push(Condition::Leader);
    }
    if roles.edge {
        conditions.push(Condition::Link);
    }
    conditions
}

fn group_options(config: &Config) -> Options {
    Options {
        heartbeat: config.raft.heartbeat,
        election_timeout: (config.raft.election_timeout_min, config.raft.election_timeout_max),
        log_keep: config.raft.log_keep,
        snapshot_every: config.raft.snapshot_every,
        settings: cluster_settings::of(config),
        cache_bytes: config.storage.cache.0 as usize,
        disk_reserve_bytes: config.storage.disk_reserve.0,
        has_peers: config.cluster.seeds.len() > 1,
        release: net::version::release().to_owned(),
        ..Options::new(config.node_id(), config.advertised(), config.node.data_dir.clone())
    }
}

/// A TCP listener, or what to do about it.
async fn listen_tcp(address: SocketAddr, key: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| config::explain_bind(key, address))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
