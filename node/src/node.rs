//! Assembles a node from its components, starts them in order, and stops them on a signal or a fatal error.
//!
//! ```text
//!  start:  certificates ► QUIC ► control group ► leader's actor ► API, webhooks ► edge ► ready
//!  stop:   not ready ► edge drains ► API, webhooks ► leadership handed over, storage closed ► QUIC
//! ```

mod acme;
mod api_server;
mod auto_renew;
mod certificates;
mod cluster_settings;
mod control_nodes;
mod control_role;
mod drained;
mod edge_role;
mod egress;
mod full_disk;
mod hosts;
mod inbox_certificate;
mod machine;
mod membership;
mod monitoring;
mod open_files;
pub(crate) mod rehearsal;
mod renewal;
mod seeds;
mod settings;
mod signals;
mod supervisor;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::Context as _;
use edge::EdgeHandle;
use net::{
    Certificates, Endpoint, Roles,
    level::ReportedLevel,
    quic::Alpn,
    tls::{PublicSlot, Reload},
    tokens::Keyring,
};
use raft_store::{Failure, OpenError, SharedRuntime};
use rustix::{fs, process::umask};
use telemetry::{Condition, Health, Metrics, http::Pages};
use tokio::{
    net::TcpListener,
    runtime::{self, Handle},
    signal::unix::{SignalKind, signal},
    sync::watch,
    task::JoinHandle,
};

pub use self::certificates::{check_certificates, open_keys};
pub(crate) use self::{
    certificates::paths as certificate_paths, control_nodes::stored_control_apis, control_role::group_options,
};
use self::{
    control_role::Control,
    egress::Egress,
    machine::ThisMachine,
    settings::Settings,
    signals::{Stop, end_at_once},
};
use crate::{
    config::{self, Config},
    private_file::write_secret,
};

/// The time allowed to redirect the last terminals and to commit what they leave behind.
const DRAIN_MAX: Duration = Duration::from_secs(10);

/// The time allowed for blocking work of the control group, such as a compaction, to end after the node has stopped.
const RAFT_STOP_MAX: Duration = Duration::from_secs(5);

/// From this many cores, a node with the control role has a second network thread. With fewer, that thread adds no
/// capacity, and the first would still wake it for most datagrams.
const SECOND_NETWORK_THREAD_FROM: usize = 4;

/// Separate runtimes for latency-critical work. A burst of API calls, each with a signature check, must not delay
/// heartbeats until a follower starts an election or an edge loses its lease. The edge's shards have further
/// threads. `docs/internals/decisions/0011-few-threads-to-wake.md` explains why there are no more.
#[derive(Clone, Debug)]
pub struct Threads {
    /// One thread for Raft and its QUIC connections, which also reads the UDP socket. Without a control role it is the
    /// network's.
    raft: SharedRuntime,
    /// The links of edges, and the handshakes of accepted QUIC connections.
    network: Handle,
    /// One thread for the leader and the edge's hub. Without a control role it is the network's.
    hub: Handle,
    /// One thread that relays QoS 0 messages between edges. Without a control role it is the network's.
    relay: Handle,
}

/// Runs a node (see [`run`], [`dev`]) on threads of its own, and returns when they have ended. A process that exits while
/// one of them still has a database open, be it only to close it, crashes in RocksDB.
///
/// `has_control`: the node has that role.
pub fn block_on<T, F>(has_control: bool, node: impl FnOnce(Threads) -> F) -> anyhow::Result<T>
where
    F: Future<Output = anyhow::Result<T>>,
{
    // Make all files private to their owner. The umask is the only way to do that for RocksDB's files.
    umask(fs::Mode::RWXG | fs::Mode::RWXO);
    let start = |name: &str, count: Option<usize>| {
        let mut threads = runtime::Builder::new_multi_thread();
        if let Some(count) = count {
            threads.worker_threads(count);
        }
        threads.enable_all().thread_name(name).build().context("cannot start threads")
    };
    let main = start("carillon", None)?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let has_second = has_control && cores >= SECOND_NETWORK_THREAD_FROM;
    let network = start("network", Some(if has_second { 2 } else { 1 }))?;
    let raft = has_control.then(|| start("raft", Some(1))).transpose()?;
    let hub = has_control.then(|| start("hub", Some(1))).transpose()?;
    let relay = has_control.then(|| start("relay", Some(1))).transpose()?;
    let or_network = |own: &Option<runtime::Runtime>| own.as_ref().unwrap_or(&network).handle().clone();
    let shared = SharedRuntime::new(or_network(&raft));
    let threads = Threads {
        raft: shared.clone(),
        network: network.handle().clone(),
        hub: or_network(&hub),
        relay: or_network(&relay),
    };
    let ended = main.block_on(node(threads));
    if let Some(raft) = raft {
        raft.shutdown_timeout(RAFT_STOP_MAX);
    }
    // Each waits for its threads.
    drop((hub, relay, network, main));
    // Unlocks the data directory.
    drop(shared);
    ended
}

/// Runs the node of `config` until it receives a stop signal or fails.
pub async fn run(config: Config, threads: Threads) -> anyhow::Result<()> {
    let stop = Stop::listen()?;
    Node::start(config, Mode::Cluster, threads).await?.run_until(stop).await
}

/// Runs `carillon dev`: one node with both roles, which bootstraps a single-node cluster at its first start.
/// Calls `started` just before the node reports that it is ready.
pub async fn dev(config: Config, threads: Threads, started: fn()) -> anyhow::Result<()> {
    let stop = Stop::listen()?;
    let data_dir = &config.node.data_dir;
    std::fs::create_dir_all(data_dir).with_context(|| format!("cannot create {}", data_dir.display()))?;
    let node = Node::start(config, Mode::Dev, threads).await?;
    if let Err(error) = node.found_alone().await {
        node.stop().await;
        return Err(error);
    }
    started();
    node.run_until(stop).await
}

/// For `carillon setup`: starts a control node, bootstraps a cluster of that node unless one exists, and stops the node
/// when `configure` has finished.
pub(crate) async fn bootstrap<T>(
    mut config: Config,
    threads: Threads,
    configure: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    config.drain.stop_within = Duration::ZERO;
    let node = Node::start(config, Mode::Cluster, threads).await?;
    let configured = async {
        let control = node.control.as_ref().context("the node lacks the control role")?;
        api::found_without_token(&control.handle, node.base.config.advertised()).await?;
        configure.await
    };
    let configured = Box::pin(configured).await;
    node.stop().await;
    configured
}

/// How a node was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// With the certificates of its config.
    Cluster,
    /// With certificates that it generated itself, and an API without TLS.
    Dev,
}

/// What every node has, whatever its roles.
struct Base {
    /// The node's own file and variables. Read the settings of the cluster from `settings` instead.
    config: Config,
    settings: Settings,
    egress: Arc<Egress>,
    threads: Threads,
    health: Health,
    metrics: Metrics,
    endpoint: Endpoint,
    /// Where a node without the control role forwards API calls.
    control_apis: api::ControlApis,
    /// Certificates that SIGHUP reads again.
    tls: Vec<Arc<dyn Reload>>,
    /// The certificate from ACME that the listeners for terminals serve.
    public_tls: PublicSlot,
    /// On an edge: the hosts that an operator has set for its certificate, as the leader last reported them.
    set_hosts: watch::Sender<Vec<String>>,
    /// Tasks that end with the process.
    background: Vec<JoinHandle<()>>,
}

impl Base {
    async fn start(
        config: Config,
        certificates: &Certificates,
        mode: Mode,
        threads: Threads,
    ) -> anyhow::Result<Self> {
        open_files::raise_limit();
        let metrics = telemetry::metrics::install()?;
        let roles = roles(&config);
        certificates::check_identity(&config, certificates)?;
        open_keys(&config).iter().for_each(|warning| tracing::warn!("{warning}"));
        let health = Health::new(&conditions(roles));
        let http = listen_tcp(config.http.address, "http.address").await?;
        let pages =
            Pages { health: health.clone(), metrics: metrics.clone(), access: monitoring::access(&config)? };
        let mut tls: Vec<Arc<dyn Reload>> = pages.access.files().collect();
        let mut background =
            vec![tokio::spawn(health::task("metrics_listener", telemetry::http::serve(http, pages)))];
        let alpns: &[Alpn] = if roles.control { &[Alpn::Raft, Alpn::Link] } else { &[] };
        let endpoint = {
            let _network = threads.network.enter();
            Endpoint::bind_for_raft(config.link.address, certificates, alpns, threads.raft.handle.clone())?
        };
        if mode == Mode::Cluster {
            tls.push(Arc::new(certificates::of_links(&config, &endpoint, certificates)?));
        }
        let settings = Settings::new(config.clone())?;
        tls.push(Arc::new(settings.clone()));
        let egress = Egress::start(&config)?;
        if config.egress.credentials_file.is_some() {
            tls.push(egress.clone());
        }
        background.extend(monitoring::send_spans(&config)?);
        background.push(settings.export_fingerprints());
        let control_apis = config.cluster.control_api.clone().into();
        let (public_tls, set_hosts) =
            (PublicSlot::new(config.mqtt.tls_cert.is_none()), watch::Sender::default());
        Ok(Self {
            config,
            settings,
            egress,
            threads,
            health,
            metrics,
            endpoint,
            control_apis,
            tls,
            public_tls,
            set_hosts,
            background,
        })
    }
}

/// A running node.
struct Node {
    base: Base,
    control: Option<Control>,
    edge: Option<EdgeHandle>,
    api: api::Server,
}

impl Node {
    async fn start(config: Config, mode: Mode, threads: Threads) -> anyhow::Result<Self> {
        let hangup = signal(SignalKind::hangup())?;
        auto_renew::before_start(&config);
        let files = renewal::Files::of(&config);
        let certificates = match mode {
            Mode::Cluster => Certificates::load(&certificates::paths(&config)?)?,
            Mode::Dev => Certificates::ephemeral(&config.node.data_dir.join("certs"), config.node_id())?,
        };
        let roles = roles(&config);
        let mut base = Base::start(config, &certificates, mode, threads).await?;
        let api_keyring = Keyring::default();
        let level = ReportedLevel::default();
        let mut control = match roles.control {
            true => Some(Control::start(&mut base, api_keyring.clone()).await?),
            false => None,
        };
        if roles.control {
            base.background
                .push(base.egress.clone().follow(base.settings.live(|config| config.egress.clone())));
        }
        // Without a control role the API has no keys but those that the edge gets over its link.
        let edge_keyring = if roles.control { Keyring::default() } else { api_keyring.clone() };
        let live_traces = control.as_ref().map(|control| control.handle.live_traces()).unwrap_or_default();
        let machine = ThisMachine::new(base.config.clone(), base.settings.clone(), live_traces.clone());
        let api =
            api_server::start(&mut base, mode, control.as_mut(), api_keyring, level.clone(), machine.clone())
                .await?;
        let handle = control.as_ref().map(|control| &control.handle);
        let edge = match roles.edge {
            true => Some(edge_role::start(&mut base, handle, edge_keyring, level, live_traces).await?),
            false => None,
        };
        base.background.extend(edge.as_ref().and_then(|edge| control_nodes::start(&base, edge)));
        base.background.extend(handle.and_then(|control| control_nodes::record(&base, control)));
        base.background.extend(edge.as_ref().map(|edge| acme::serve(&base, edge, handle)));
        base.background.extend(auto_renew::start(&base, handle));
        machine.started(base.tls.clone(), edge.as_ref());
        base.background.extend([
            tokio::spawn(health::task(
                "certificate_reload",
                renewal::follow(base.config.clone(), base.tls.clone(), hangup, files),
            )),
            tokio::spawn(health::task(
                "certificate_refusals",
                certificates::watch_refusals(base.endpoint.clone(), base.health.clone()),
            )),
        ]);
        Ok(Self { base, control, edge, api })
    }

    /// For `carillon dev`: bootstraps a single-node cluster at the first start, and writes the admin token where the
    /// command line looks for it.
    async fn found_alone(&self) -> anyhow::Result<()> {
        let Some(control) = &self.control else { return Ok(()) };
        let token_file = self.base.config.node.data_dir.join(config::ADMIN_TOKEN_FILE);
        let token = api::found_alone(&control.handle, self.base.config.advertised()).await?;
        write_secret(&token_file, &token)?;
        Ok(())
    }

    async fn run_until(mut self, mut stop: Stop) -> anyhow::Result<()> {
        // Not earlier, because `carillon setup` would interrupt the order when it stops its node.
        self.base
            .background
            .extend(self.control.as_ref().map(|control| acme::order(&self.base, &control.handle)));
        // Report readiness only now, because clients look for the token of `carillon dev` as soon as it is ready.
        self.base.health.met(Condition::Serving);
        tracing::info!(node = self.base.config.node_id().0, "started");
        let Threads { raft, network, hub, relay } = self.base.threads.clone();
        self.base
            .background
            .extend(supervisor::started(self.base.health.clone(), vec![raft.handle, network, hub, relay]));
        let failed = async {
            match &self.control {
                Some(control) => wait_failed(control.handle.group().failed()).await,
                None => std::future::pending().await,
            }
        };
        let failure = tokio::select! {
            () = stop.asked() => None,
            failure = failed => Some(failure),
        };
        if let Some(failure) = failure {
            // Stop the edge first, because its threads access the tables.
            if let Some(edge) = self.edge {
                edge.drain(Duration::ZERO).await;
            }
            // Raft's state in memory cannot be trusted. The log can, and the next start replays it.
            if let Some(control) = &self.control {
                control.handle.group().clone().shutdown_now().await;
            }
            return Err(match failure {
                Failure::Fenced(dir) => OpenError::Fenced(dir).into(),
                Failure::Broken(reason) => {
                    anyhow::anyhow!("the control group stopped: {reason}; restart this node")
                }
            });
        }
        tracing::info!("stopping; a second signal stops the node immediately");
        supervisor::stopping();
        health::stopping();
        tokio::select! {
            () = self.stop() => Ok(()),
            () = stop.asked() => end_at_once(),
        }
    }

    async fn stop(self) {
        self.base.health.unmet(Condition::Serving, "stopping");
        if let Some(edge) = self.edge {
            edge.leave(self.base.config.drain.stop_within).await;
            edge.drain(DRAIN_MAX).await;
        }
        self.api.stop().await;
        if let Some(control) = self.control {
            control.stop().await;
        }
        self.base.endpoint.close().await;
        self.base.background.iter().for_each(JoinHandle::abort);
        tracing::info!("stopped");
    }
}

async fn wait_failed(mut failed: watch::Receiver<Option<Failure>>) -> Failure {
    loop {
        if let Some(reason) = failed.borrow_and_update().clone() {
            return reason;
        }
        if failed.changed().await.is_err() {
            return Failure::Broken("its threads have exited".to_owned());
        }
    }
}

fn roles(config: &Config) -> Roles {
    Roles { control: config.node.roles.control, edge: config.node.roles.edge }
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

/// Binds a TCP listener. The error names the setting `key` and says what to do.
async fn listen_tcp(address: SocketAddr, key: &str) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| config::explain_bind(key, address))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
