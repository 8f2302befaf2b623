//! Connects the links' relays of QoS 0 messages to the leader's routes and to the queues of the other links.

use std::{collections::BTreeMap, sync::Arc};

use cluster_proto::link::{Order, Transient};
use parking_lot::{Mutex, RwLock};

use crate::{
    leader::{LinkId, Routes},
    queues::Outlet,
};

/// Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relays {
    /// Empty while this node does not lead.
    routes: Arc<Mutex<Routes>>,
    outlets: Arc<RwLock<BTreeMap<LinkId, Outlet>>>,
}

/// Keeps a link's outlet listed until it is dropped.
pub(crate) struct Listed(Relays, LinkId);

impl Relays {
    pub(crate) fn set_routes(&self, routes: Routes) {
        *self.routes.lock() = routes;
    }

    pub(crate) fn routes(&self) -> Routes {
        self.routes.lock().clone()
    }

    pub(crate) fn list(&self, link: LinkId, outlet: Outlet) -> Listed {
        self.outlets.write().insert(link, outlet);
        Listed(self.clone(), link)
    }

    /// Queues a message for an edge, or drops and counts it.
    pub(crate) fn send(&self, link: LinkId, transient: Transient, order: Order) {
        if !self.outlets.read().get(&link).is_some_and(|outlet| outlet.try_send(transient, order)) {
            metrics::counter!("carillon_link_transient_dropped_total").increment(1);
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.0.outlets.write().remove(&self.1);
    }
}
