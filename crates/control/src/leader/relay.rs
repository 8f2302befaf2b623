//! Tracks each edge's topic filters, because some subscriptions are known only to their edge. Also relays the QoS 0
//! messages that need the leader: those from the log, those for shares, and those that must not overtake a message for
//! a share. `routes` relays all others.

use std::collections::BTreeSet;

use cluster_proto::{
    AppId, Feature, NodeId,
    encoded::EncodedMessage,
    link::{Deliver, FilterDelta, FilterUse, LeaderControl, Order, Transient},
};
use fabric_core::link::EdgeFilters;
use tables::effect::RelayedMessage;

use super::{
    context::Context,
    edges::Edges,
    event::{Action, LinkId},
    roster::Roster,
    routes::Routes,
    shares::Shares,
};

/// The most filters of lost links that one tick removes.
const SWEPT_PER_TICK: usize = 8 * 1024;

#[derive(Debug, Default)]
pub(super) struct Relay {
    routes: Routes,
    /// The edges that were told to forward QoS 0 messages.
    forwarding: BTreeSet<NodeId>,
    /// Whether any edge may have a best-effort filter. If not, `has_best_effort_subscribers` need not lock `routes`.
    may_have_best_effort: bool,
}

impl Relay {
    pub(super) fn routes(&self) -> Routes {
        self.routes.clone()
    }

    pub(super) fn update(&mut self, cx: &mut Context, edges: &Edges, node: NodeId, delta: FilterDelta) {
        self.change_filters(|filters| filters.update(node, delta));
        self.tell_who_forwards(cx, edges);
    }

    /// Registers an edge's new link, which starts without filters and without forwarding.
    pub(super) fn edge_welcomed(&mut self, node: NodeId, link: LinkId) {
        self.edge_ended(node);
        self.routes.0.write().links.insert(node, link);
    }

    pub(super) fn edge_unlinked(&mut self, node: NodeId) {
        let mut routes = self.routes.0.write();
        routes.filters.forget(node);
        routes.links.remove(&node);
    }

    pub(super) fn edge_ended(&mut self, node: NodeId) {
        self.edge_unlinked(node);
        self.forwarding.remove(&node);
    }

    pub(super) fn tick(&mut self, cx: &mut Context, edges: &Edges) {
        self.change_filters(|filters| filters.sweep(SWEPT_PER_TICK));
        self.tell_who_forwards(cx, edges);
    }

    fn change_filters(&mut self, change: impl FnOnce(&mut EdgeFilters)) {
        let mut routes = self.routes.0.write();
        change(&mut routes.filters);
        self.may_have_best_effort = routes.filters.may_have_any(FilterUse::BestEffort);
    }

    /// Returns the edges that have best-effort subscribers of a topic. Such subscribers are in no audience.
    pub(super) fn best_effort_edges(&self, app: AppId, topic: &str) -> impl Iterator<Item = NodeId> {
        self.routes.0.read().filters.matching(app, topic, FilterUse::BestEffort).into_iter()
    }

    /// Returns whether an edge for which `is_meant` is true has best-effort subscribers of the message's topic. Parses
    /// the topic only if necessary.
    pub(super) fn has_best_effort_subscribers(
        &self,
        message: EncodedMessage<'_>,
        is_meant: impl FnMut(NodeId) -> bool,
    ) -> bool {
        if !self.may_have_best_effort {
            return false;
        }
        let app = message.app();
        let may_have = self.routes.0.read().filters.may_have(app, FilterUse::BestEffort);
        may_have && self.best_effort_edges(app, message.topic()).any(is_meant)
    }

    /// Notifies each live edge when it must start or stop forwarding QoS 0 messages. It must forward while other edges
    /// have subscribers, or while there are shares, whose members the leader chooses.
    pub(super) fn tell_who_forwards(&mut self, cx: &mut Context, edges: &Edges) {
        let has_shares = cx.tables.has_shares();
        let routes = self.routes.0.read();
        for (node, edge) in edges.iter() {
            let Some(link) = edge.live_link() else { continue };
            let forward = has_shares || routes.filters.any_other_edge(node);
            let is_news = if forward { self.forwarding.insert(node) } else { self.forwarding.remove(&node) };
            if is_news {
                cx.out.control(link, LeaderControl::ForwardTransient(forward));
            }
        }
    }

    /// Relays a QoS 0 message to every other edge with a subscriber, and to one member of each matching share. The
    /// message is neither acknowledged nor stored.
    pub(super) fn relay(
        &self,
        cx: &mut Context,
        roster: &Roster,
        shares: &mut Shares,
        from: LinkId,
        transient: &Transient,
        order: Order,
    ) {
        if roster.edges.on(from).is_none() {
            return;
        }
        for link in self.routes.0.read().targets(transient) {
            cx.out.push(Action::Transient(link, transient.clone(), order));
        }
        shares.relay(cx, roster, transient, order);
    }

    /// Relays a QoS 0 message from the log to every live edge with a subscriber, including the edge that it came from,
    /// and to each matching share. It may be a retained value, which subscribers must not miss. So edges of level 8 and
    /// higher get it on the deliver stream, where a full queue closes the link instead of silently dropping it.
    pub(super) fn relay_logged(
        &self,
        cx: &mut Context,
        roster: &Roster,
        shares: &mut Shares,
        relayed: &RelayedMessage,
        order: Order,
    ) {
        let RelayedMessage { ref message, expires_at_ms, .. } = *relayed;
        let body = match cluster_proto::codec::encode_value(message) {
            Ok(body) => body.into(),
            Err(error) => {
                return tracing::warn!("cannot relay a QoS 0 message, because encoding it failed: {error}");
            }
        };
        let ttl_ms = expires_at_ms.map(|at_ms| at_ms.saturating_sub(cx.now.log_ms));
        let origin = cx.term.leader;
        let app = message.app;
        let topic = message.topic.clone();
        let transient = Transient { origin, app, topic, ttl_ms, members: None, body };
        for node in self.routes.0.read().filters.matching(app, &transient.topic, FilterUse::Any) {
            let Some(edge) = roster.edges.get(node) else { continue };
            let Some(link) = edge.live_link() else { continue };
            cx.out.push(match edge.supports(Feature::MessageOrder) {
                true => Action::Deliver(link, Deliver::Transient(order, transient.clone())),
                false => Action::Transient(link, transient.clone(), order),
            });
        }
        shares.relay(cx, roster, &transient, order);
    }
}
