//! The state that the hub and the shards share. It is read without locks. The hub writes it, except for the counters
//! and filters that each shard keeps for itself, and the count of connections.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use cluster_proto::{
    AppId, EdgeMs, Level, Message, NodeId, TerminalId, drain::Destination, event::Choices,
    limits::subscriptions_per_session_max, link::Stats,
};
use fabric_core::{mqtt::SessionConfig, subscriptions::filter};
use net::{live_trace::LiveTraces, tokens::Keyring};

use crate::{
    Limits, connection_limiter::ConnectionLimiter, interest::Interest, listener::Kind, logins::Logins,
    peers::Peers,
};

#[derive(Debug)]
pub(crate) struct EdgeShared {
    pub(crate) node: NodeId,
    pub(crate) anonymous: bool,
    pub(crate) keyring: Arc<Keyring>,
    pub(crate) session_config: Arc<SessionConfig>,
    pub(crate) limits: Limits,
    pub(crate) limiter: Arc<ConnectionLimiter>,
    pub(crate) live_traces: LiveTraces,
    pub(crate) logins: Arc<Logins>,
    /// The terminal ids of all bridges, which no client may use.
    pub(crate) bridge_ids: ArcSwap<Vec<(AppId, TerminalId)>>,
    pub(crate) link: Arc<SharedLink>,
    draining: AtomicBool,
    /// CONNECT is answered with where else to go.
    refusing: AtomicBool,
    /// MQTT user names choose an app.
    apps: ArcSwap<HashMap<String, AppId>>,
    /// Subscriptions that a session may have, of the apps that say; and the most that the cluster keeps.
    subscription_quotas: ArcSwap<HashMap<AppId, u32>>,
    subscriptions_kept: AtomicUsize,
    /// The apps that drop a denied PUBLISH and keep its connection.
    dropping_apps: ArcSwap<HashSet<AppId>>,
    /// Which events apps want; and whether any has filters, which is cheaper to ask.
    choices: ArcSwap<Choices>,
    has_filters: AtomicBool,
    /// By shard, each written by its shard alone.
    interests: Vec<Arc<Interest>>,
    /// By shard, each written by its shard alone.
    stats: Vec<ShardStats>,
    pub(crate) peers: Peers,
    connections: AtomicUsize,
    bound: AtomicUsize,
}

/// Counters of one shard, on a cache line that no other shard writes to.
#[derive(Debug, Default)]
#[repr(align(128))]
struct ShardStats([AtomicU64; 10]);

impl ShardStats {
    fn store(&self, stats: &Stats) {
        let values = [
            stats.connected,
            stats.subscriptions,
            stats.packets_received,
            stats.packets_sent,
            stats.publishes_received,
            stats.publishes_sent,
            stats.publishes_dropped,
            stats.bytes_received,
            stats.bytes_sent,
            stats.connects,
        ];
        self.0.iter().zip(values).for_each(|(counter, value)| counter.store(value, Ordering::Relaxed));
    }

    fn load(&self) -> Stats {
        let value = |at: usize| self.0[at].load(Ordering::Relaxed);
        Stats {
            connected: value(0),
            subscriptions: value(1),
            packets_received: value(2),
            packets_sent: value(3),
            publishes_received: value(4),
            publishes_sent: value(5),
            publishes_dropped: value(6),
            bytes_received: value(7),
            bytes_sent: value(8),
            connects: value(9),
            ..Stats::default()
        }
    }
}

/// The state of a link that the hub writes and the shards read.
#[derive(Debug, Default)]
pub(crate) struct SharedLink {
    lease_until_ms: AtomicU64,
    forwards_transient: AtomicBool,
    has_level_8: AtomicBool,
}

impl SharedLink {
    pub(crate) fn has_lease(&self, now_ms: EdgeMs) -> bool {
        now_ms < EdgeMs(self.lease_until_ms.load(Ordering::Acquire))
    }

    pub(crate) fn set_lease(&self, until_ms: EdgeMs) {
        self.lease_until_ms.store(until_ms.0, Ordering::Release);
    }

    /// Whether the leader wants QoS 0 messages, for other edges or for shares.
    pub(crate) fn forwards_transient(&self) -> bool {
        self.forwards_transient.load(Ordering::Relaxed)
    }

    pub(crate) fn set_forward_transient(&self, forward: bool) {
        self.forwards_transient.store(forward, Ordering::Relaxed);
    }

    /// Whether the cluster's level lets bundles and QoS 0 messages go through the log.
    pub(crate) fn has_level_8(&self) -> bool {
        self.has_level_8.load(Ordering::Relaxed)
    }

    pub(crate) fn set_level(&self, level: Level) {
        self.has_level_8.store(level >= Level::V0_3, Ordering::Relaxed);
    }
}

impl EdgeShared {
    pub(crate) fn new(
        node: NodeId,
        anonymous: bool,
        keyring: Arc<Keyring>,
        limits: Limits,
        shards: usize,
    ) -> Self {
        let session_config = SessionConfig {
            bind_timeout_ms: limits.bind_timeout.as_millis() as u64,
            keep_alive_s_max: limits.keep_alive_s_max,
            strict_receive_maximum: limits.strict_receive_maximum,
            ordered_qos0: limits.ordered_qos0,
            ..limits.session.clone()
        };
        Self {
            node,
            anonymous,
            keyring,
            session_config: Arc::new(session_config),
            limiter: ConnectionLimiter::new(limits.limiter),
            limits,
            live_traces: LiveTraces::default(),
            logins: Arc::default(),
            bridge_ids: ArcSwap::default(),
            link: Arc::default(),
            draining: AtomicBool::new(false),
            refusing: AtomicBool::new(false),
            apps: ArcSwap::default(),
            subscription_quotas: ArcSwap::default(),
            dropping_apps: ArcSwap::default(),
            choices: ArcSwap::default(),
            has_filters: AtomicBool::new(false),
            subscriptions_kept: AtomicUsize::new(subscriptions_per_session_max(Level::V0_1)),
            interests: (0..shards).map(|_| Arc::default()).collect(),
            stats: (0..shards).map(|_| ShardStats::default()).collect(),
            peers: Peers::default(),
            connections: AtomicUsize::new(0),
            bound: AtomicUsize::new(0),
        }
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    pub(crate) fn set_draining(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_refusing(&self) -> bool {
        self.refusing.load(Ordering::Relaxed)
    }

    pub(crate) fn set_refusing(&self, refusing: bool) {
        self.refusing.store(refusing, Ordering::Relaxed);
    }

    pub(crate) fn app(&self, name: &str) -> Option<AppId> {
        self.apps.load().get(name).copied()
    }

    pub(crate) fn set_apps(&self, apps: Vec<(AppId, String)>) {
        self.apps.store(Arc::new(apps.into_iter().map(|(id, name)| (name, id)).collect()));
    }

    /// How many subscriptions a session of an app may have.
    pub(crate) fn subscriptions_max(&self, app: AppId) -> usize {
        let quota = self.subscription_quotas.load().get(&app).map(|quota| *quota as usize);
        quota
            .unwrap_or(self.session_config.subscriptions_max)
            .min(self.subscriptions_kept.load(Ordering::Relaxed))
    }

    pub(crate) fn set_subscription_quotas(&self, quotas: Vec<(AppId, u32)>) {
        self.subscription_quotas.store(Arc::new(quotas.into_iter().collect()));
    }

    pub(crate) fn drops_denied(&self, app: AppId) -> bool {
        self.dropping_apps.load().contains(&app)
    }

    /// Returns whether they have changed.
    pub(crate) fn set_dropping_apps(&self, apps: Vec<AppId>) -> bool {
        let apps = Arc::new(HashSet::from_iter(apps));
        self.dropping_apps.swap(apps.clone()) != apps
    }

    pub(crate) fn set_choices(&self, choices: Choices) {
        let has_filters = choices.by_app.iter().any(|(_, choice)| !choice.filters.is_empty());
        self.choices.store(Arc::new(choices));
        self.has_filters.store(has_filters, Ordering::Relaxed);
    }

    /// Whether its app wants this message as an event.
    #[inline]
    pub(crate) fn is_event(&self, message: &Message) -> bool {
        self.has_filters.load(Ordering::Relaxed)
            && self
                .choices
                .load()
                .of(message.app)
                .is_some_and(|it| filter::matches_any(&message.topic, &it.filters))
    }

    pub(crate) fn wants_connections(&self, app: AppId) -> bool {
        self.choices.load().of(app).is_some_and(|choice| choice.connections)
    }

    pub(crate) fn set_level(&self, level: Level) {
        self.subscriptions_kept.store(subscriptions_per_session_max(level), Ordering::Relaxed);
    }

    pub(crate) fn shards(&self) -> usize {
        self.interests.len()
    }

    /// What a shard has subscribers for.
    pub(crate) fn interest(&self, shard: u16) -> &Arc<Interest> {
        &self.interests[usize::from(shard)]
    }

    /// What a shard has counted; told by itself.
    pub(crate) fn set_stats(&self, shard: u16, stats: &Stats) {
        self.stats[usize::from(shard)].store(stats);
    }

    /// What all shards have counted.
    pub(crate) fn stats(&self) -> Stats {
        let mut sum = Stats::default();
        self.stats.iter().for_each(|shard| sum += shard.load());
        sum
    }

    /// Terminals with CONNACK on each shard.
    pub(crate) fn connected_by_shard(&self) -> Vec<u64> {
        self.stats.iter().map(|shard| shard.load().connected).collect()
    }

    /// All with the same weight.
    pub(crate) fn set_peers(&self, peers: Vec<(Kind, String)>) {
        self.peers
            .set(peers.into_iter().map(|(kind, address)| Destination { kind, address, weight: 1 }).collect());
    }

    /// Takes a place for a connection; `false`: all are taken.
    pub(crate) fn enter(&self) -> bool {
        let before = self.connections.fetch_add(1, Ordering::Relaxed);
        let room = before < self.limits.connections_max;
        if !room {
            self.leave();
        }
        room
    }

    /// Whether a connection could take a place now. Each that is on its way through its handshakes has a file, too.
    pub(crate) fn has_room(&self) -> bool {
        self.connections() + self.limiter.handshakes() < self.limits.connections_max && !self.is_draining()
    }

    pub(crate) fn leave(&self) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn set_bound(&self, bound: usize) {
        self.bound.store(bound, Ordering::Relaxed);
    }

    pub(crate) fn bound(&self) -> usize {
        self.bound.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Kind;

    #[test]
    fn connections_within_their_handshakes_take_places() {
        let limits = Limits { connections_max: 2, ..Limits::default() };
        let shared = EdgeShared::new(NodeId(1), false, Arc::default(), limits, 1);
        assert!(shared.enter() && shared.has_room());
        let handshake = shared.limiter.begin_handshake(Kind::Tls, EdgeMs(0)).expect("a handshake");
        assert!(!shared.has_room());
        drop(handshake);
        assert!(shared.has_room());
    }

    #[test]
    fn counters_of_all_shards_are_summed() {
        let shared = EdgeShared::new(NodeId(1), false, Arc::default(), Limits::default(), 2);
        shared.set_stats(0, &Stats { connected: 1, bytes_sent: 10, connects: 5, ..Stats::default() });
        shared.set_stats(1, &Stats { connected: 2, bytes_sent: 20, connects: 6, ..Stats::default() });
        let stats = shared.stats();
        assert_eq!((stats.connected, stats.bytes_sent, stats.connects), (3, 30, 11));
    }
}
