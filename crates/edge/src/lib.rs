//! The edge: serves terminals over MQTT, and keeps a link to the leader. It holds no state that must survive a crash.
//!
//! ```text
//!  terminals ══TCP/TLS══ shard 0 ─┐ batches          ┌─ streams by duty ── leader
//!  terminals ══════════  shard 1 ─┼────────── hub ───┤  (QUIC; channels within a process)
//!  terminals ══════════  shard n ─┘                  └─
//! ```
//! - `shard`: one thread each, with its own listeners, connections, sessions and subscriptions. The handshakes run on a
//!   separate pool with the same number of threads.
//! - `hub`: one task, which owns the link's state machine, the bindings, the payload cache and the receipts.
//! - [`stepped`]: the same hub and shards without threads or sockets, for the simulation.
//! - [`codec`]: decodes and encodes MQTT packets.
//! - `messages`: the messages between hub and shards; `shared`: the state that both read.
//! - `interest`: which topics a shard may have subscribers for.
//! - `peers`: the other edges to which terminals can be redirected; `proxies`: the HTTP proxies in front.
//! - `auth`: authenticates by a credential of the cluster; `logins`: authenticates by login steps.
//! - `connection_limiter`: rate limits new connections; `large_budget`: bounds the memory of large incoming messages.
//! - `inbox`: the HTTP routes for woken terminals.
//! - `acme`: serves the challenges of a CA, and passes the public certificate to the node.
//! - `bridges`: connections to other brokers.
//! - `metrics`: all metrics of an edge; `log_limiter`: rate limits log lines about enforced limits.
//! - `timing`: measures the time from accepting a push to writing it.
//!
//! A connection stays on one shard. Shards take shared locks to admit connections and check logins, but not to deliver
//! untraced messages. A shard checks the edge's lease before it takes a delivery, and again before it writes one.
//!
//! The protocol logic is in `fabric_core`: `mqtt::Session` for a terminal, and `link::EdgeLink` for the link.

mod acme;
mod auth;
mod bridges;
mod clock;
pub mod codec;
mod connection_limiter;
mod hub;
mod inbox;
mod interest;
mod large_budget;
mod listener;
mod log_limiter;
mod logins;
mod messages;
mod metadata;
mod metrics;
mod peers;
mod proxies;
mod shard;
mod shared;
mod shared_link;
pub mod stepped;
mod timing;

use std::{fmt, net::SocketAddr, sync::Arc, thread, time::Duration};

use anyhow::Result;
use cluster_proto::{
    NodeId,
    link::NodeAddresses,
    settings::{NodeSettings, SharedSettings},
};
use fabric_core::mqtt::SessionConfig;
use net::{level::ReportedLevel, link::Dialler, live_trace::LiveTraces, tokens::Keyring};
use tokio::{
    runtime::Handle,
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
    time::timeout,
};

#[cfg(feature = "fuzzing")]
pub use self::shard::fuzzing;
pub use self::{
    acme::{AcmeLink, ChallengeServer},
    connection_limiter::ConnectionLimits,
    listener::{Kind, ListenError, Listener, Listeners},
    proxies::Proxies,
};
use self::{
    bridges::Bridges,
    hub::{
        Hub, HubOptions,
        run::{HubIo, Order},
    },
    listener::Open,
    shard::{HandshakeThreads, ShardParts},
    shared::EdgeShared,
};

/// The capacity of a shard's inbox, in batches. While it is full, the hub buffers messages and then stops reading
/// deliveries from the leader, and other shards drop their QoS 0 messages for this shard.
const INBOX_MAX: usize = 1_024;
/// The capacity of the hub's inbox, in batches from all shards. While it is full, shards buffer their messages.
const HUB_INBOX_MAX: usize = 1_024;
/// The capacity of the queue of bridge connections for the first shard. While it is full, bridges wait.
const SEATS_MAX: usize = 16;

/// The limits and options that an operator can set.
#[derive(Clone, Debug)]
pub struct Limits {
    /// The maximum number of open connections; further ones are closed at once. Each uses one file descriptor.
    pub connections_max: usize,
    /// The maximum number of open connections per app; 0 means no limit.
    pub connections_per_app: usize,
    /// The limits on new connections.
    pub limiter: ConnectionLimits,
    /// Whether a verified client certificate authenticates a client, with its common name as the terminal id.
    pub certificates_authenticate: bool,
    /// The maximum PUBLISH packets per second and connection; 0 means no limit.
    pub publish_rate: u32,
    /// The maximum bytes of PUBLISH packets per second and connection; 0 means no limit.
    pub publish_bytes_rate: u64,
    /// The maximum Keep Alive in seconds; 0 means no limit.
    pub keep_alive_s_max: u16,
    /// See [`fabric_core::mqtt::SessionConfig::strict_receive_maximum`].
    pub strict_receive_maximum: bool,
    /// See [`fabric_core::mqtt::SessionConfig::ordered_qos0`].
    pub ordered_qos0: bool,
    /// Whether the members of shares return no credit, so that their windows do not grow.
    pub fixed_share_window: bool,
    /// Whether a connection whose output is full is closed even if its terminal is reading.
    pub disconnect_on_full_output: bool,
    /// How long a CONNECT waits for a leader. It waits up to four times as long for the leader's response.
    pub bind_timeout: Duration,
    /// How long the edge may hear from no control node on another machine before it disconnects its terminals.
    pub isolation_grace: Duration,
    /// Whether idle login hooks and key sets are tested.
    pub probes_logins: bool,
    /// The delay between reporting unready and refusing terminals, so that load balancers notice first.
    pub drain_notice: Duration,
    /// The interval at which `$SYS` topics are published; zero disables them.
    pub sys_interval: Duration,
    /// Whether clients without credentials may read `$SYS` topics.
    pub anonymous_sys: bool,
    /// The limits of each session.
    pub session: SessionConfig,
    /// The capacity of the payload cache, in bytes.
    pub payload_cache_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 1_000_000,
            connections_per_app: 0,
            limiter: ConnectionLimits::default(),
            certificates_authenticate: false,
            publish_rate: 0,
            publish_bytes_rate: 0,
            keep_alive_s_max: 0,
            strict_receive_maximum: false,
            ordered_qos0: true,
            fixed_share_window: false,
            disconnect_on_full_output: false,
            bind_timeout: Duration::from_secs(5),
            isolation_grace: Duration::from_secs(60),
            probes_logins: true,
            drain_notice: Duration::from_secs(5),
            sys_interval: Duration::from_secs(10),
            anonymous_sys: false,
            session: SessionConfig::default(),
            payload_cache_bytes: 64 * 1024 * 1024,
        }
    }
}

impl Limits {
    fn session_config(&self) -> SessionConfig {
        SessionConfig {
            bind_timeout_ms: self.bind_timeout.as_millis() as u64,
            keep_alive_s_max: self.keep_alive_s_max,
            strict_receive_maximum: self.strict_receive_maximum,
            ordered_qos0: self.ordered_qos0,
            ..self.session.clone()
        }
    }
}

/// Combines the node's configuration with the cluster's settings.
pub trait Configuration: fmt::Debug + Send + Sync {
    /// Gives [`Listeners::tls`] the rules for client certificates, and returns the limits. The hub calls this when the
    /// settings have changed, before it admits another terminal, so it must not block.
    ///
    /// The edge reads `connections_max`, `drain_notice`, `probes_logins` and `payload_cache_bytes` only when it starts,
    /// and ignores later values.
    fn apply(&self, shared: Arc<SharedSettings>) -> Limits;

    /// Returns what the node's own configuration sets, for the leader.
    fn own(&self) -> watch::Receiver<NodeSettings>;
}

/// The configuration of an edge.
#[derive(Clone, Debug)]
pub struct EdgeOptions {
    /// The edge's node id.
    pub node: NodeId,
    /// The addresses that the edge reports to the leader. An empty `mqtt` becomes the address of the first listener.
    pub addresses: NodeAddresses,
    /// The `host:port` to which other edges may redirect their terminals, for each kind of listener.
    pub reached: Vec<(Kind, String)>,
    /// The listeners to open.
    pub listeners: Listeners,
    /// The link addresses of control nodes, as `host:port`; at least one.
    pub control_seeds: Vec<String>,
    /// The number of threads that serve terminals; 0 means one per processor.
    pub shards: usize,
    /// Whether clients without a credential may connect.
    pub anonymous: bool,
    /// The limits while the cluster has no settings.
    pub limits: Limits,
    /// Without it, the edge ignores the cluster's settings.
    pub configuration: Option<Arc<dyn Configuration>>,
    /// The cluster's level, which the edge updates from the leader's frames.
    pub level: ReportedLevel,
    /// The node's live traces of terminals and pushes.
    pub live_traces: LiveTraces,
}

/// `Ok` if terminals can connect and receive pushes; otherwise the reason why they cannot.
pub type Readiness = Result<(), String>;

/// A running edge. Dropping the handle stops the edge abruptly; [`EdgeHandle::drain`] stops it gracefully.
#[derive(Debug)]
pub struct EdgeHandle {
    listeners: Vec<(Kind, SocketAddr)>,
    shared: Arc<EdgeShared>,
    ready: watch::Receiver<Readiness>,
    drained: watch::Receiver<bool>,
    orders: mpsc::Sender<Order>,
    shards: Vec<thread::JoinHandle<()>>,
    hub: JoinHandle<()>,
}

/// The connection counts of an edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EdgeStats {
    /// The number of open connections.
    pub connections: usize,
    /// The number of bound terminals, updated once a second.
    pub bound: usize,
}

/// Opens the listeners, starts the threads, and spawns the hub on `hub_runtime`. The hub then dials the leader.
pub async fn start(
    options: EdgeOptions,
    dialler: impl Into<Dialler>,
    hub_runtime: &Handle,
    keyring: Arc<Keyring>,
) -> Result<EdgeHandle> {
    anyhow::ensure!(!options.control_seeds.is_empty(), "an edge needs the address of a control node");
    let shards = shard_count(options.shards);
    let Open { by_shard, addresses: listeners } = options.listeners.open(shards)?;
    let mut shared =
        EdgeShared::new(options.node, options.anonymous, keyring, options.limits.clone(), shards);
    shared.live_traces = options.live_traces;
    shared.proxies = options.listeners.proxies.clone();
    shared.tls = options.listeners.tls;
    let shared = Arc::new(shared);
    let (inboxes, receivers): (Vec<_>, Vec<_>) = (0..shards).map(|_| mpsc::channel(INBOX_MAX)).unzip();
    let (hub_inbox, from_shards) = mpsc::channel(HUB_INBOX_MAX);
    let questions = logins::LoginWorker::open(
        &shared.logins,
        inboxes.clone(),
        options.limits.bind_timeout,
        options.limits.probes_logins,
    )?;
    let (seats, bridges) = mpsc::channel(SEATS_MAX);
    let mut bridges = Some(bridges);
    let handshakes = Arc::new(HandshakeThreads::start(shards)?);
    let (inbox_server, forwards) = inbox::InboxServer::new(Arc::clone(&shared));
    let mut threads = Vec::new();
    for ((index, listeners), inbox) in (0u16..).zip(by_shard).zip(receivers) {
        threads.push(shard::spawn(ShardParts {
            index,
            shared: Arc::clone(&shared),
            listeners,
            handshakes: Arc::clone(&handshakes),
            inbox_server: Arc::clone(&inbox_server),
            inbox,
            hub: hub_inbox.clone(),
            inboxes: inboxes.clone(),
            bridges: bridges.take(),
        })?);
    }
    let mut addresses = options.addresses;
    if addresses.mqtt.is_empty() {
        addresses.mqtt = listeners[0].1.to_string();
    }
    let (orders, orders_rx) = mpsc::channel(4);
    let (ready_tx, ready) = watch::channel(Err(hub::NO_LINK.to_owned()));
    let (drained_tx, drained) = watch::channel(false);
    let EdgeOptions { reached, control_seeds, level, configuration, .. } = options;
    let hub = HubOptions {
        shared: Arc::clone(&shared),
        shards,
        addresses,
        reached,
        listeners: listeners.iter().map(|(kind, _)| *kind).collect(),
        configuration,
        control_seeds,
        level,
    };
    let io = HubIo {
        dialler: dialler.into(),
        bridges: Bridges::new(Arc::clone(&shared), seats),
        inboxes,
        questions,
        forwards,
        orders: orders_rx,
        ready: ready_tx,
        drained: drained_tx,
    };
    let hub = hub_runtime
        .spawn(health::task("edge_hub", hub::run::run(Hub::new(hub, clock::now()), from_shards, io)));
    for (kind, address) in &listeners {
        tracing::info!(listener = kind.name(), %address, shards, "the edge is listening for MQTT");
    }
    Ok(EdgeHandle { listeners, shared, ready, drained, orders, shards: threads, hub })
}

impl EdgeHandle {
    /// Returns a receiver of the edge's readiness, which requires that it has resumed with a leader.
    pub fn ready(&self) -> watch::Receiver<Readiness> {
        self.ready.clone()
    }

    /// Returns a receiver of whether an operator has drained the edge. The value is set before the edge is ready.
    pub fn drained(&self) -> watch::Receiver<bool> {
        self.drained.clone()
    }

    /// Returns the local address of the listener of this kind.
    pub fn address(&self, kind: Kind) -> Option<SocketAddr> {
        self.listeners.iter().find(|(other, _)| *other == kind).map(|(_, address)| *address)
    }

    /// Returns the current connection counts.
    pub fn stats(&self) -> EdgeStats {
        EdgeStats { connections: self.shared.connections(), bound: self.shared.bound() }
    }

    /// Returns a function that returns the current and the maximum number of open connections.
    pub fn occupancy(&self) -> impl Fn() -> (usize, usize) + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        move || (shared.connections(), shared.connections_max)
    }

    /// Returns the channel on which the node learns what to serve for ACME, and reports what it serves.
    pub fn acme(&self) -> AcmeLink {
        AcmeLink { received: self.shared.public_tls.subscribe(), hub: self.orders.downgrade() }
    }

    /// Returns a function that replaces the link addresses of the control nodes. A call is dropped if the hub is busy
    /// with earlier ones, so repeat it periodically.
    pub fn seed_setter(&self) -> impl Fn(Vec<String>) + Send + Sync + use<> {
        let orders = self.orders.downgrade();
        move |seeds| {
            if let Some(orders) = orders.upgrade() {
                let _ = orders.try_send(Order::Seeds(seeds));
            }
        }
    }

    /// Redirects terminals as fast as the other edges accept them, and fast enough to finish `within` this time.
    /// Returns when [`Self::drain`] may close the rest at once, because few remain, no other edge is left, or the time
    /// is up.
    pub async fn leave(&self, within: Duration) {
        let (done, left) = oneshot::channel();
        let within_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
        // An error from either channel means that the hub has stopped.
        if self.orders.send(Order::Leave(within_ms, done)).await.is_ok() {
            let _ = left.await;
        }
    }

    /// Stops listening, disconnects every terminal, waits up to `deadline` for the commit of their receipts, and stops
    /// the threads.
    pub async fn drain(self, deadline: Duration) {
        let (done, drained) = oneshot::channel();
        // An error from either channel means that the hub has stopped.
        if self.orders.send(Order::Drain(done)).await.is_ok() && timeout(deadline, drained).await.is_err() {
            tracing::warn!(
                "the edge did not drain in time; messages whose receipts were not committed will be delivered again"
            );
        }
        let _ = self.orders.send(Order::Stop).await;
        let joined = tokio::task::spawn_blocking(move || {
            self.shards.into_iter().filter_map(|thread| thread.join().err()).count()
        });
        if self.hub.await.is_err() || !matches!(joined.await, Ok(0)) {
            tracing::error!("a thread of the edge panicked");
        }
    }
}

fn shard_count(wanted: usize) -> usize {
    let processors = || thread::available_parallelism().map_or(1, std::num::NonZero::get);
    if wanted == 0 { processors() } else { wanted }.clamp(1, 1_024)
}
