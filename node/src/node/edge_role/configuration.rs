//! Derives the edge's limits and its rules for client certificates from the settings that the leader sends.
//!
//! This does not use the tables of a control role on the same node: they are empty or behind while that role catches up,
//! and the edge already serves terminals then.

use std::sync::Arc;

use cluster_proto::settings::{NodeSettings, SharedSettings};
use edge::{Configuration, Limits};
use health::{Check, Kind};
use net::tls::{Clients, TlsSlot};
use parking_lot::Mutex;
use telemetry::{Condition, Health};
use tokio::sync::watch;

use super::{clients, guard, limits};
use crate::{
    config::Config,
    node::{Base, egress::Egress, settings::Settings},
};

/// The rules for client certificates, or why the TLS listeners are not served.
type Rules = Result<Option<Clients>, String>;

#[derive(Debug)]
pub(super) struct EdgeConfiguration {
    own: Config,
    settings: Settings,
    egress: Arc<Egress>,
    connections_max: usize,
    tls: Option<GuardedTls>,
}

#[derive(Debug)]
struct GuardedTls {
    slot: Arc<TlsSlot>,
    rules: Mutex<Rules>,
    health: Health,
    check: Check,
}

impl EdgeConfiguration {
    pub(super) fn new(base: &Base, tls: Option<Arc<TlsSlot>>, connections_max: usize) -> Self {
        let tls = tls.map(|slot| GuardedTls {
            slot,
            rules: Mutex::new(Ok(clients(&base.config.mqtt))),
            health: base.health.clone(),
            check: Check::new(Kind::Guard, ""),
        });
        Self {
            own: base.config.clone(),
            settings: base.settings.clone(),
            egress: base.egress.clone(),
            connections_max,
            tls,
        }
    }
}

impl Configuration for EdgeConfiguration {
    fn apply(&self, shared: Arc<SharedSettings>) -> Limits {
        let (config, problems) = self.own.with_shared(&shared);
        self.settings.received(Arc::clone(&shared));
        self.egress.apply(&config.egress);
        if let Some(tls) = &self.tls {
            tls.follow(guard::check(&config, &problems, &shared).map(|()| clients(&config.mqtt)));
        }
        limits(&config, self.connections_max)
    }

    fn own(&self) -> watch::Receiver<NodeSettings> {
        self.settings.report()
    }
}

impl GuardedTls {
    fn follow(&self, wanted: Rules) {
        let mut rules = self.rules.lock();
        if *rules == wanted {
            return;
        }
        *rules = wanted.and_then(|clients| match self.slot.set_clients(clients.clone()) {
            Ok(()) => Ok(clients),
            Err(error) => {
                Err(format!("the cluster's rules for client certificates cannot be used: {error:#}"))
            }
        });
        match &*rules {
            Ok(clients) => {
                let required = clients.as_ref().is_some_and(|clients| clients.required);
                tracing::info!(required, "serving the TLS listeners with new rules for client certificates");
                self.check.ok();
                self.health.met(Condition::Guard);
            }
            Err(why) => {
                self.slot.refuse_terminals();
                let why = format!("the TLS listeners are not served, because {why}");
                tracing::error!("{why}; {}", Kind::Guard.advice());
                self.check.failed(&why);
                self.health.unmet(Condition::Guard, why);
            }
        }
    }
}
