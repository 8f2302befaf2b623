//! Starts and stops a node's API server with its background tasks, and reloads its certificates.

pub(crate) mod limited_listener;
mod listener;
pub(crate) mod serving;

use std::{sync::Arc, time::Duration};

use control::ControlHandle;
use futures_util::FutureExt as _;
use net::{
    Live,
    level::ReportedLevel,
    tls::{Reload, TlsSlot, Validity},
    tokens::Keyring,
};
use outbound::{
    wakes::{WakePeers, Wakes},
    webhook::{WebhookOptions, Webhooks},
};
use raft_store::SystemClock;
use telemetry::{Health, History};
use tokio::{
    net::TcpListener,
    sync::{oneshot, watch},
    task::{JoinHandle, JoinSet},
};

use self::{limited_listener::LimitedListener, serving::Bound};
use crate::{
    auth::Authorizer,
    forward::{
        Forward,
        channels::Channels,
        gate::Gate,
        probe,
        target::{ControlApis, Target, follow},
        token_check::Peers,
        version_guard::VersionGuard,
    },
    services::{Services, diagnosis},
    tls::CertificateFiles,
};

/// How long calls in flight may take to finish when the node stops; streams that watch would never end.
const STOP_WITHIN: Duration = Duration::from_secs(3);
/// How to run the API.
#[derive(Debug)]
pub struct Options {
    /// Absent: in clear, as `carillon dev` speaks.
    pub certificates: Option<CertificateFiles>,
    /// Most connections at a time.
    pub connections_max: usize,
    /// Verifies callers' tokens.
    pub keyring: Keyring,
    /// What `grpc.health.v1` tells.
    pub health: Health,
    /// The last hours of the node.
    pub history: History,
    /// Where the console is.
    pub console: Console,
    /// What the node tells of itself.
    pub machine: Arc<dyn diagnosis::Machine>,
    /// The thresholds of health checks.
    pub thresholds: Live<crate::HealthOptions>,
    /// Whether a node without a cluster responds `NODE_NOT_READY` rather than `CLUSTER_NOT_INITIALISED`.
    pub unavailable_until_added: bool,
    /// Whether concurrent `Push` calls of one token reach the leader as one `PushBatch`.
    pub merge_pushes: bool,
    /// The scheduled backups, if the node has the control role.
    pub backups: Option<backups::Backups>,
    /// Who answers calls.
    pub role: Role,
}

/// Where a node serves the console.
#[derive(Debug)]
pub enum Console {
    /// Nowhere.
    Off,
    /// At the address of the API.
    WithApi,
    /// Only here, with the HTTP/JSON that it calls, and with the certificates of the API.
    Apart(TcpListener),
}

/// What the node is to the API.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a node has one, which is used up at its start")]
pub enum Role {
    /// A member of the control group. While it leads, it answers calls, posts to webhooks and sends wakes.
    Control {
        /// The member.
        control: ControlHandle,
        /// The longest time to live of a push.
        ttl_max: Live<Duration>,
        /// How webhooks are posted to.
        webhooks: Live<WebhookOptions>,
        /// How push services are called, or why the settings are unusable.
        wakes: Live<Result<wake::Options, String>>,
        /// `None` if the node shares no wakes with the other control nodes.
        wake_peers: Option<Box<WakePeers>>,
        /// The directory of the node's issuer, and the lifetime of the certificates that it signs for other nodes.
        issuer: Option<Box<(net::pki::IdentityDir, Duration)>>,
    },
    /// An edge alone, which passes every call on.
    Edge {
        /// The API of control nodes, `host:port`.
        control_api: ControlApis,
        /// The level of the cluster, as the edge hears it.
        level: ReportedLevel,
    },
}

/// A running API.
#[derive(Debug)]
pub struct Server {
    tls: Option<Arc<dyn Reload>>,
    stop: oneshot::Sender<()>,
    serving: JoinHandle<()>,
    /// Aborted with it.
    _tasks: JoinSet<()>,
}

impl Server {
    /// Reads the certificates and serves, in tasks on the caller's runtime.
    pub fn start(listener: TcpListener, options: Options) -> anyhow::Result<Self> {
        let tls = options.certificates.map(Certified::new).transpose()?.map(Arc::new);
        let channels = tls.as_ref().map_or_else(|| Channels::new(None), |tls| tls.channels.clone());
        let authorizer = Authorizer::new(options.keyring, Arc::new(SystemClock))
            .unavailable_until_added(options.unavailable_until_added);
        let (target, mut watched) = watch::channel(Target::Nowhere);
        let mut tasks = JoinSet::new();
        let reports_tokens = options.thresholds.map(|thresholds| !thresholds.token_notice.is_zero());
        let expired = Arc::clone(authorizer.expired_tokens());
        tasks.spawn(health::task(
            "expired_tokens",
            expired.keep_reporting(authorizer.keyring().clone(), reports_tokens),
        ));
        let peers = match &options.role {
            Role::Control { control, .. } => Peers::Of(control.group().clone()),
            Role::Edge { control_api, .. } => Peers::Listed(control_api.clone()),
        };
        let gate = match &options.role {
            Role::Control { control, .. } => Gate::of_control(control.group().clone()),
            Role::Edge { level, .. } if options.unavailable_until_added => Gate::Edge(level.clone()),
            Role::Edge { .. } => Gate::Open,
        };
        let (services, version_guard) = match options.role {
            Role::Control { control, ttl_max, webhooks, wakes, wake_peers, issuer } => {
                let webhooks = Webhooks::new(webhooks)?;
                tasks.spawn(health::task("webhooks", webhooks.clone().run(control.clone())));
                let wakes = Wakes::new(wakes, webhooks.clone())?;
                tasks.spawn(health::task(
                    "wakes",
                    wakes.clone().run(control.clone(), wake_peers.map(|peers| *peers)),
                ));
                tasks.spawn(health::task(
                    "wake_keys",
                    wakes.clone().count_unreadable_keys(control.group().clone()),
                ));
                tasks.spawn(health::task("leader_address", follow(control.clone(), target)));
                let version_guard = VersionGuard::Read(control.group().tables());
                let services = Services::new(control, authorizer.clone(), ttl_max, webhooks, wakes)
                    .with_issuer(issuer.map(|issuer| *issuer), channels.clone());
                let services = services.with_health_options(options.thresholds);
                let services = services.with_scheduled_backups(options.backups);
                tasks.spawn(health::task("review", services.clone().keep_reviewing()));
                (Some(services.asking(Arc::clone(&options.machine), channels.clone())), version_guard)
            }
            Role::Edge { control_api, level } => {
                watched = control_api.watch();
                (None, VersionGuard::Reported(level))
            }
        };
        if let Some(services) = &services {
            tasks.spawn(health::task("token_usage", services.clone().keep_tokens()));
            tasks.spawn(health::task("joins", services.clone().admit_joined_nodes()));
        }
        tasks.spawn(health::task("forwarding_probe", probe::run(watched.clone(), channels.clone())));
        let this_node = diagnosis::ThisNode::new(
            options.machine,
            authorizer.clone(),
            options.health.clone(),
            options.history,
        );
        let bound = Bound {
            diagnosis: diagnosis::routes(this_node, services.clone(), channels.clone(), &mut tasks),
            limited: LimitedListener::new(listener, options.connections_max),
            console: options.console,
            tls: tls.as_ref().map(|tls| Arc::clone(&tls.slot)),
            forward: Forward::new(watched, channels, authorizer, version_guard, peers)
                .behind(gate)
                .merging_pushes(options.merge_pushes),
            health: options.health,
        };
        let (stop, stopped) = oneshot::channel();
        let serving = tokio::spawn(health::task("api_server", async move {
            // A dropped sender means the same.
            if let Err(error) = bound.serve(services, stopped.map(drop)).await {
                tracing::error!(%error, "the API stopped");
            }
        }));
        Ok(Self { tls: tls.map(|tls| tls as Arc<dyn Reload>), stop, serving, _tasks: tasks })
    }

    /// Its certificates; none in `dev`.
    pub fn tls(&self) -> Option<Arc<dyn Reload>> {
        self.tls.clone()
    }

    /// Accepts nothing new and lets calls in flight finish for a while. Those that last longer end with the process,
    /// and hold up nobody until then.
    pub async fn stop(self) {
        let Self { stop, mut serving, _tasks, .. } = self;
        // Nobody to tell: it has ended by itself.
        let _ = stop.send(());
        if tokio::time::timeout(STOP_WITHIN, &mut serving).await.is_err() {
            tracing::info!("API calls are still in flight; shutting down without waiting for them");
            serving.abort();
        }
    }
}

/// What the API shows those who call it, and other nodes to which it passes calls on.
#[derive(Debug)]
struct Certified {
    files: Arc<CertificateFiles>,
    slot: Arc<TlsSlot>,
    channels: Channels,
}

impl Certified {
    fn new(files: CertificateFiles) -> anyhow::Result<Self> {
        let (tls, _) = files.read()?;
        let files = Arc::new(files);
        let read = Arc::clone(&files);
        let slot = TlsSlot::new("api", move || read.load())?;
        Ok(Self { files, slot, channels: Channels::new(Some(&tls)) })
    }
}

impl Reload for Certified {
    fn listener(&self) -> &'static str {
        self.slot.listener()
    }

    fn reload(&self) -> anyhow::Result<()> {
        let (tls, _) = self.files.read()?;
        self.slot.reload()?;
        self.channels.renew(&tls);
        Ok(())
    }

    fn in_use(&self) -> Vec<Validity> {
        self.slot.in_use()
    }
}
