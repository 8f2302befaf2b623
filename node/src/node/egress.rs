//! Keeps this process's route for outbound HTTP equal to the settings that are in effect.

use std::sync::Arc;

use net::{
    Live,
    egress::{self, Credentials},
    tls::Reload,
};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::Settings;
use crate::config::{self, Config};

#[derive(Debug)]
pub(super) struct Egress {
    settings: Live<config::Egress>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    credentials: Option<Credentials>,
    /// The node's own configuration sets `egress.proxy`, or the node has the cluster's settings.
    is_known: bool,
}

impl Egress {
    /// Call it before anything connects. Until the node knows whether to use a proxy, it calls no other machine.
    pub(super) fn start(own: &Config, settings: &Settings) -> anyhow::Result<Arc<Self>> {
        let state = State {
            credentials: own.egress.credentials()?,
            is_known: own.origin_of("egress.proxy").is_some(),
        };
        let this = Self { settings: settings.live(|config| config.egress.clone()), state: Mutex::new(state) };
        this.update(|_| {});
        Ok(Arc::new(this))
    }

    /// Follows the settings, once `known` says that they include those of the cluster.
    pub(super) fn follow(
        self: Arc<Self>,
        known: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        tokio::spawn(health::task("egress_route", async move {
            known.await;
            let mut settings = self.settings.clone();
            loop {
                let applied = self.update(|state| state.is_known = true);
                settings.changed_from(&applied).await;
            }
        }))
    }

    /// Changes the state, sets the route, and returns the settings that it has used.
    fn update(&self, change: impl FnOnce(&mut State)) -> config::Egress {
        let mut state = self.state.lock();
        change(&mut state);
        let settings = self.settings.get();
        if state.is_known {
            egress::set(settings.route(state.credentials.clone()));
        } else {
            egress::hold();
        }
        settings
    }
}

impl Reload for Egress {
    fn listener(&self) -> &'static str {
        "egress"
    }

    fn reload(&self) -> anyhow::Result<()> {
        let credentials = self.settings.get().credentials()?;
        self.update(|state| state.credentials = credentials);
        Ok(())
    }
}
