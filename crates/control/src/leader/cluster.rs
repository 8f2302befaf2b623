//! Keeps edges informed about the cluster: responds to their heartbeats, and sends them the cluster's level and
//! settings, the addresses to which they can redirect terminals, and the counters summed over all edges.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{
    Feature, LeaderMs, Level, NodeId,
    acme::PublicTls,
    link::{LeaderControl, ListenerKind, Stats},
    settings::{SharedSettings, publish_lifetime_ms},
};
use tables::Tables;

use super::{
    context::Context,
    edges::{Edge, Edges},
    event::LinkId,
    output::Output,
    quotas::AppQuotas,
};

/// The leader responds to heartbeats only for this long after a quorum has last confirmed it, so that an isolated
/// leader soon stops renewing the edges' leases.
pub(super) const CONFIRMED_WITHIN_MS: u64 = raft_store::LED_WITHIN.as_millis() as u64;

#[derive(Debug)]
pub(super) struct Cluster {
    /// The level and the setting `publish-ttl`, as last read from the tables.
    agreed: (Level, u64),
    settings: Arc<SharedSettings>,
    /// The public certificate and ACME challenges for edges to serve, if the tables hold any ACME state.
    public_tls: Option<PublicTls>,
    /// The monotonic time at which a quorum last confirmed this leader.
    confirmed_ms: Option<u64>,
    /// The redirect addresses that were last sent to each edge.
    peers: BTreeMap<NodeId, Vec<(ListenerKind, String)>>,
    stats: BTreeMap<NodeId, Stats>,
    /// The counts from the tables: replicated sessions and retained messages.
    stored: Stats,
    /// The cluster's totals, as of the last tick.
    sum: Stats,
    /// Whether `sum` has once had the counters of every edge.
    is_sum_complete: bool,
}

impl Cluster {
    pub(super) fn new(tables: &Tables) -> Self {
        Self {
            agreed: (tables.level(), tables.publish_ttl_ms()),
            settings: tables.shared_settings(),
            public_tls: public_tls(tables),
            confirmed_ms: None,
            peers: BTreeMap::new(),
            stats: BTreeMap::new(),
            stored: Stats::default(),
            sum: Stats::default(),
            is_sum_complete: false,
        }
    }

    /// Returns the time to live of a PUBLISH without expiry, in milliseconds.
    pub(super) fn publish_ttl(&self, cx: &Context) -> u64 {
        publish_lifetime_ms(self.agreed.1, cx.term.settings.ttl_max_ms)
    }

    /// Sends the level, quotas and public certificate on an edge's new link, and forgets which redirect addresses the
    /// edge was sent.
    pub(super) fn edge_welcomed(
        &mut self,
        cx: &mut Context,
        edges: &Edges,
        quotas: &mut AppQuotas,
        node: NodeId,
    ) {
        self.peers.remove(&node);
        self.tell_level(cx, edges, quotas, node);
        self.send_public_tls(&mut cx.out, edges.get(node));
    }

    pub(super) fn edge_ended(&mut self, node: NodeId) {
        self.peers.remove(&node);
        self.stats.remove(&node);
    }

    /// Reads the level, settings and public certificate from the tables, and sends the changes to the edges.
    pub(super) fn follow_agreement(&mut self, cx: &mut Context, edges: &Edges, quotas: &mut AppQuotas) {
        let (level, _) = std::mem::replace(&mut self.agreed, (cx.tables.level(), cx.tables.publish_ttl_ms()));
        if level != self.agreed.0 {
            edges.iter().for_each(|(node, _)| self.tell_level(cx, edges, quotas, node));
        }
        // Compare pointers, not values. If the settings went from A to B and back to A, an edge that linked
        // in between still has B.
        let before = std::mem::replace(&mut self.settings, cx.tables.shared_settings());
        if !Arc::ptr_eq(&before, &self.settings) {
            for (link, _) in edges.welcome_links() {
                cx.out.control(link, LeaderControl::Settings(SharedSettings::clone(&self.settings)));
            }
        }
        let public_tls = public_tls(&cx.tables);
        if public_tls != self.public_tls {
            self.public_tls = public_tls;
            self.send_public_tls(
                &mut cx.out,
                edges.iter().map(|(_, edge)| edge).filter(|edge| !edge.is_starting()),
            );
        }
    }

    fn send_public_tls<'a>(&self, out: &mut Output, edges: impl IntoIterator<Item = &'a Edge>) {
        let Some(public_tls) = &self.public_tls else { return };
        for link in edges.into_iter().filter_map(|edge| edge.link) {
            out.control(link, LeaderControl::PublicTls(Box::new(public_tls.clone())));
        }
    }

    fn tell_level(&self, cx: &mut Context, edges: &Edges, quotas: &mut AppQuotas, node: NodeId) {
        let edge = edges.get(node).filter(|edge| edge.supports(Feature::AnnouncedLevel));
        let Some(link) = edge.and_then(|edge| edge.link) else { return };
        cx.out.control(link, LeaderControl::Level(self.agreed.0));
        let frame = quotas.follow_subscriptions(cx, edges);
        cx.out.control(link, frame);
        if self.agreed.0.has(Feature::DeniedPublish)
            && edge.is_some_and(|edge| edge.supports(Feature::DeniedPublish))
        {
            let frame = quotas.follow_dropping(cx, edges);
            cx.out.control(link, frame);
        }
    }

    /// Sends each live edge the addresses to which it can redirect terminals, if they have changed.
    pub(super) fn tell_peers(&mut self, out: &mut Output, edges: &Edges) {
        let takes_terminals = |edge: &Edge| edge.takes_terminals() && !edge.addresses.mqtt.is_empty();
        // Older edges neither report nor understand listener kinds. They are sent each edge's MQTT address, which is
        // nearly always for TCP.
        let first = |edge: &Edge| (ListenerKind::Tcp, edge.addresses.mqtt.clone());
        let all: Vec<(NodeId, _, Vec<_>)> = edges
            .iter()
            .filter(|(_, edge)| takes_terminals(edge))
            .map(|(node, edge)| (node, first(edge), edge.redirect_listeners()))
            .collect();
        for (node, edge) in edges.iter() {
            let Some(link) = edge.live_link() else { continue };
            let others = all.iter().filter(|(other, ..)| *other != node);
            let knows_kinds = edge.supports(Feature::Drains);
            let peers: Vec<_> = match knows_kinds {
                true => others.flat_map(|(.., listeners)| listeners.iter().cloned()).collect(),
                false => others.map(|(_, first, _)| first.clone()).collect(),
            };
            let last_sent = self.peers.entry(node).or_default();
            if *last_sent != peers {
                last_sent.clone_from(&peers);
                let frame = match knows_kinds {
                    true => LeaderControl::PeerListeners(peers),
                    false => LeaderControl::Peers(peers.into_iter().map(|(_, address)| address).collect()),
                };
                out.control(link, frame);
            }
        }
    }

    pub(super) fn confirmed(&mut self, at_ms: u64) {
        self.confirmed_ms = self.confirmed_ms.max(Some(at_ms));
    }

    /// Records an edge's counters, and acknowledges its heartbeat if a quorum has confirmed this leader recently.
    pub(super) fn heartbeat(
        &mut self,
        cx: &mut Context,
        edges: &Edges,
        (node, link): (NodeId, LinkId),
        nonce: u64,
        stats: Stats,
    ) {
        self.stats.insert(node, stats);
        // Count the replicated sessions here, and not on a timer, to keep the count close to those of connections.
        self.stored.sessions = cx.tables.sessions_len();
        if self.confirmed_ms.is_some_and(|at_ms| cx.now.mono_ms.saturating_sub(at_ms) < CONFIRMED_WITHIN_MS) {
            let waits = !self.is_sum_complete
                && edges.get(node).is_some_and(|edge| edge.supports(Feature::KnownTotals));
            let (now_ms, cluster) = (LeaderMs(cx.now.log_ms), if waits { Stats::UNKNOWN } else { self.sum });
            cx.out.control(link, LeaderControl::HeartbeatAck { nonce, now_ms, cluster });
        }
    }

    /// Adds the counters of all edges to the counts from the tables.
    pub(super) fn sum_stats(&mut self, edges: &Edges) {
        let mut is_complete = !self.stats.is_empty();
        self.sum = self.stored;
        for (node, edge) in edges.iter() {
            match self.stats.get(&node) {
                Some(stats) if edge.link.is_some() => self.sum += *stats,
                // The clients may have moved to other edges. The traffic stays in the sum, because it would look like
                // new load when the edge returns.
                Some(stats) => self.sum += Stats { connected: 0, subscriptions: 0, sessions: 0, ..*stats },
                None => is_complete = false,
            }
        }
        self.is_sum_complete |= is_complete;
    }

    /// Counts the retained messages of all apps, for `$SYS`.
    pub(super) fn count_retained(&mut self, tables: &Tables) {
        self.stored.retained = tables.apps().iter().map(|(app, _)| tables.retained_len(*app)).sum();
    }
}

fn public_tls(tables: &Tables) -> Option<PublicTls> {
    Some(tables.acme()?.for_edges())
}
