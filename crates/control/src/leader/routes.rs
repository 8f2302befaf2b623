//! Relays the QoS 0 messages of a link outside the leader's task, by routes that the leader keeps up to date.
//!
//! Only the leader can choose the member of a share, so a message for a share makes a detour through its
//! task. Until that message is relayed, later messages of its link and app make the detour too, so that they
//! cannot overtake it.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::{
    AppId, NodeId,
    link::{FilterUse, Order, Transient},
};
use fabric_core::link::EdgeFilters;
use parking_lot::RwLock;
use tables::Tables;

use super::event::{Detour, Event, LinkId};

/// The routes of one term. Clones share them, and only the leader changes them.
#[derive(Clone, Debug, Default)]
pub struct Routes(pub(super) Arc<RwLock<RouteTable>>);

#[derive(Debug, Default)]
pub(super) struct RouteTable {
    pub(super) filters: EdgeFilters,
    /// The link on which each edge was welcomed.
    pub(super) links: BTreeMap<NodeId, LinkId>,
}

impl RouteTable {
    /// Returns the links of the other edges that have a subscriber for a message.
    pub(super) fn targets(&self, transient: &Transient) -> impl Iterator<Item = LinkId> + use<'_> {
        let Transient { app, ref topic, origin, .. } = *transient;
        let edges = self.filters.matching(app, topic, FilterUse::Any);
        edges
            .into_iter()
            .filter(move |edge| *edge != origin)
            .filter_map(|edge| self.links.get(&edge).copied())
    }
}

/// Relays the QoS 0 messages of one link, in their order.
#[derive(Debug)]
pub struct LinkRelay {
    routes: Routes,
    tables: Tables,
    edge: NodeId,
    link: LinkId,
    /// The apps whose messages may still be on their way through the leader's task.
    detours: BTreeMap<AppId, Detour>,
}

impl LinkRelay {
    pub fn new(routes: Routes, tables: Tables, edge: NodeId, link: LinkId) -> Self {
        Self { routes, tables, edge, link, detours: BTreeMap::new() }
    }

    /// Calls `send` for each message and each link that must get it. Returns the events for the messages that make a
    /// detour, which the leader must get before the link's later publishes.
    ///
    /// The leader cannot change the routes meanwhile, so the batch must be short and `send` must not wait.
    pub fn relay(
        &mut self,
        batch: impl IntoIterator<Item = (Transient, Order)>,
        mut send: impl FnMut(LinkId, Transient, Order),
    ) -> Vec<Event> {
        self.detours.retain(|_, detour| detour.is_under_way());
        // A read of the tables may wait for a commit, so it is done before the routes are locked.
        let has_shares = self.tables.has_shares();
        let (mut direct, mut events) = (Vec::new(), Vec::new());
        for (mut transient, order) in batch {
            transient.members = None;
            let Transient { app, ref topic, .. } = transient;
            if self.detours.contains_key(&app)
                || (has_shares && !self.tables.shares_matching(app, topic).is_empty())
            {
                let detour = self.detours.entry(app).or_default().clone();
                events.push(Event::Transient(self.link, transient, order, detour));
            } else {
                direct.push((transient, order));
            }
        }
        let routes = self.routes.0.read();
        // Drop the messages of a closed or replaced link, because they could arrive after those of the edge's new link.
        if routes.links.get(&self.edge) == Some(&self.link) {
            for (transient, order) in direct {
                let mut targets = routes.targets(&transient);
                let Some(first) = targets.next() else { continue };
                targets.for_each(|link| send(link, transient.clone(), order));
                send(first, transient, order);
            }
        } else {
            metrics::counter!("carillon_link_transient_dropped_total").increment(direct.len() as u64);
        }
        events
    }
}
