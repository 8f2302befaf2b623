//! The state that the hub and the shards share. The hub writes most of it. Shards write their own counters and Bloom
//! filters, the counts of connections and redirects, and the budget for large messages. Reads take no lock, except in
//! parts that have their own, such as the connection limiter and the logins.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use arc_swap::{ArcSwap, Guard};
use cluster_proto::{AppId, NodeId, TerminalId, drain::Destination, link::Stats};
use net::{
    live_trace::LiveTraces,
    tls::{Terminals, TlsSlot},
    tokens::Keyring,
};

use crate::{
    Limits, connection_limiter::ConnectionLimiter, interest::Interest, large_budget::LargeBudget,
    listener::Kind, logins::Logins, peers::Peers, proxies::Proxies, shared_link::SharedLink,
};

#[derive(Debug)]
pub(crate) struct EdgeShared {
    pub(crate) node: NodeId,
    pub(crate) anonymous: bool,
    pub(crate) keyring: Arc<Keyring>,
    /// The hub and the shards cache a copy, so that they need not load this for each packet.
    limits: ArcSwap<Limits>,
    pub(crate) connections_max: usize,
    pub(crate) tls: Option<Arc<TlsSlot>>,
    pub(crate) limiter: Arc<ConnectionLimiter>,
    pub(crate) large_budget: LargeBudget,
    pub(crate) live_traces: LiveTraces,
    pub(crate) logins: Arc<Logins>,
    /// The terminal ids of all bridges, which no client may use.
    pub(crate) bridge_ids: ArcSwap<Vec<(AppId, TerminalId)>>,
    /// The state of the link over which the keys, apps and logins arrive, for authentication and the HTTP inbox. The
    /// hub and the shards otherwise reach it through their `Linked`.
    pub(crate) link: Arc<SharedLink>,
    draining: AtomicBool,
    /// Whether the edge refuses each CONNECT with a redirect to another edge.
    refusing: AtomicBool,
    /// App ids by name. The MQTT user name selects the app.
    apps: ArcSwap<HashMap<String, AppId>>,
    /// Indexed by shard. Each shard writes only its own entry.
    interests: Vec<Arc<Interest>>,
    /// Indexed by shard. Each shard writes only its own entry.
    stats: Vec<ShardStats>,
    pub(crate) peers: Peers,
    pub(crate) proxies: Proxies,
    /// The ACME certificate and challenges that the leader last sent.
    pub(crate) public_tls: tokio::sync::watch::Sender<cluster_proto::acme::PublicTls>,
    connections: AtomicUsize,
    bound: AtomicUsize,
    /// Whether so many publishes wait for their commits that further ones should be collected into larger bundles.
    pub(crate) has_many_publishes: AtomicBool,
    /// Whether so many publishes wait for their commits that publishers must be slowed down, before any is refused.
    pub(crate) is_lane_full: AtomicBool,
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

impl EdgeShared {
    pub(crate) fn new(
        node: NodeId,
        anonymous: bool,
        keyring: Arc<Keyring>,
        limits: Limits,
        shards: usize,
    ) -> Self {
        Self {
            node,
            anonymous,
            keyring,
            limiter: ConnectionLimiter::new(limits.limiter),
            connections_max: limits.connections_max,
            limits: ArcSwap::from_pointee(limits),
            tls: None,
            large_budget: LargeBudget::default(),
            live_traces: LiveTraces::default(),
            logins: Arc::default(),
            bridge_ids: ArcSwap::default(),
            public_tls: Default::default(),
            link: Arc::default(),
            draining: AtomicBool::new(false),
            refusing: AtomicBool::new(false),
            apps: ArcSwap::default(),
            interests: (0..shards).map(|_| Arc::default()).collect(),
            stats: (0..shards).map(|_| ShardStats::default()).collect(),
            peers: Peers::default(),
            proxies: Proxies::default(),
            connections: AtomicUsize::new(0),
            bound: AtomicUsize::new(0),
            has_many_publishes: AtomicBool::new(false),
            is_lane_full: AtomicBool::new(false),
        }
    }

    pub(crate) fn limits(&self) -> Guard<Arc<Limits>> {
        self.limits.load()
    }

    pub(crate) fn set_limits(&self, limits: Arc<Limits>) {
        self.limiter.set_limits(limits.limiter);
        self.limits.store(limits);
    }

    /// Returns the current TLS configuration for terminals, or `None` if the edge does not serve TLS.
    pub(crate) fn terminal_tls(&self) -> Option<Arc<Terminals>> {
        self.tls.as_ref()?.terminals()
    }

    /// Returns whether the client certificate rules have changed since a handshake. `rules_no` is `None` without TLS.
    pub(crate) fn is_handshake_outdated(&self, rules_no: Option<u32>) -> bool {
        rules_no.is_some() && rules_no != self.terminal_tls().map(|tls| tls.rules_no())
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

    pub(crate) fn shards(&self) -> usize {
        self.interests.len()
    }

    /// Returns a shard's Bloom filter of subscribed topics.
    pub(crate) fn interest(&self, shard: u16) -> &Arc<Interest> {
        &self.interests[usize::from(shard)]
    }

    /// Stores a shard's counters. Only that shard may call this.
    pub(crate) fn set_stats(&self, shard: u16, stats: &Stats) {
        self.stats[usize::from(shard)].store(stats);
    }

    pub(crate) fn stats(&self) -> Stats {
        let mut sum = Stats::default();
        self.stats.iter().for_each(|shard| sum += shard.load());
        sum
    }

    /// Returns the number of terminals that have received CONNACK, for each shard.
    pub(crate) fn connected_by_shard(&self) -> Vec<u64> {
        self.stats.iter().map(|shard| shard.load().connected).collect()
    }

    /// Sets the redirect destinations, all with the same weight.
    pub(crate) fn set_peers(&self, peers: Vec<(Kind, String)>) {
        self.peers
            .set(peers.into_iter().map(|(kind, address)| Destination { kind, address, weight: 1 }).collect());
    }

    /// Counts a new connection. Returns `false`, without counting it, if the edge is full.
    pub(crate) fn enter(&self) -> bool {
        let before = self.connections.fetch_add(1, Ordering::Relaxed);
        let room = before < self.connections_max;
        if !room {
            self.leave();
        }
        room
    }

    /// Returns whether a new connection may be accepted. Handshakes count too, because each holds a file descriptor.
    pub(crate) fn has_room(&self) -> bool {
        self.connections() + self.limiter.handshakes() < self.connections_max && !self.is_draining()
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
    use cluster_proto::EdgeMs;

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
