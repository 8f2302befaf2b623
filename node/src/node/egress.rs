//! Keeps this process's route for outbound HTTP equal to the settings that are in effect.

use std::sync::Arc;

use net::{
    Live,
    egress::{self, Credentials},
    tls::Reload,
};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::config::{self, Config};

/// Takes the cluster's settings from the tables and from the edge's link. A node with both roles needs both, because its
/// edge serves terminals while its tables still catch up.
#[derive(Debug)]
pub(super) struct Egress(Mutex<State>);

#[derive(Debug)]
struct State {
    settings: config::Egress,
    credentials: Option<Credentials>,
    /// The node's own configuration sets `egress.proxy`, or the node has the cluster's settings.
    is_known: bool,
}

impl Egress {
    /// Call it before anything connects. Until the node knows whether to use a proxy, it calls no other machine.
    pub(super) fn start(own: &Config) -> anyhow::Result<Arc<Self>> {
        let this = Self(Mutex::new(State {
            settings: own.egress.clone(),
            credentials: own.egress.credentials()?,
            is_known: own.origin_of("egress.proxy").is_some(),
        }));
        this.update(|_| {});
        Ok(Arc::new(this))
    }

    /// Follows the settings of a control node.
    pub(super) fn follow(self: Arc<Self>, mut settings: Live<config::Egress>) -> JoinHandle<()> {
        let mut applied = settings.get();
        self.apply(&applied);
        tokio::spawn(health::task("egress_route", async move {
            loop {
                applied = settings.changed_from(&applied).await;
                self.apply(&applied);
            }
        }))
    }

    /// Uses settings that include those of the cluster.
    pub(super) fn apply(&self, settings: &config::Egress) {
        self.update(|state| (state.settings, state.is_known) = (settings.clone(), true));
    }

    /// Records that the edge has linked. If the leader has sent no settings until then, the cluster has none.
    pub(super) fn linked(&self) {
        self.update(|state| state.is_known = true);
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.0.lock();
        change(&mut state);
        if state.is_known {
            egress::set(state.settings.route(state.credentials.clone()));
        } else {
            egress::hold();
        }
    }
}

impl Reload for Egress {
    fn listener(&self) -> &'static str {
        "egress"
    }

    fn reload(&self) -> anyhow::Result<()> {
        let settings = self.0.lock().settings.clone();
        let credentials = settings.credentials()?;
        self.update(|state| state.credentials = credentials);
        Ok(())
    }
}
