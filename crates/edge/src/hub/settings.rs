//! Applies the cluster's settings to the edge, and reports the node's own settings to the leader.
//!
//! On a new link, the settings arrive before Welcome and take effect with it. The keys and the login policy, which the
//! edge needs to admit terminals, arrive after Welcome. If the edge rejects the Welcome, for example that of a deposed
//! leader, the settings do not take effect.

use std::{mem, sync::Arc};

use cluster_proto::{
    link::EdgeControl,
    settings::{NodeSettings, SharedSettings},
};
use fabric_core::link::EdgeState;
use tokio::sync::watch;

use super::{context::Context, link::Link};
use crate::{Configuration, listener::Kind, messages::ToShard};

#[derive(Debug)]
pub(super) struct Settings {
    configuration: Option<Arc<dyn Configuration>>,
    own: Option<watch::Receiver<NodeSettings>>,
    listeners: Vec<Kind>,
    applied: Arc<SharedSettings>,
    /// The settings that arrived before the Welcome on this link.
    announced: SharedSettings,
    /// Whether the leader assumes that the edge accepts connections on its TLS listeners.
    is_tls_advertised: bool,
}

impl Settings {
    pub(super) fn new(configuration: Option<Arc<dyn Configuration>>, listeners: Vec<Kind>) -> Self {
        let own = configuration.as_ref().map(|configuration| configuration.own());
        let (applied, announced) = Default::default();
        Self { configuration, own, listeners, applied, announced, is_tls_advertised: true }
    }

    pub(super) fn link_opened(&mut self) {
        (self.announced, self.is_tls_advertised) = (SharedSettings::default(), true);
    }

    pub(super) fn received(&mut self, cx: &mut Context, link: &Link, shared: SharedSettings) {
        match link.machine.state() {
            EdgeState::Greeting => self.announced = shared,
            _ => self.apply(cx, link, shared),
        }
    }

    /// Applies the settings that arrived before Welcome. Must be called before the shards are asked for their
    /// reports for the resume.
    pub(super) fn welcomed(&mut self, cx: &mut Context, link: &Link) {
        let announced = mem::take(&mut self.announced);
        self.apply(cx, link, announced);
        self.own.iter_mut().for_each(watch::Receiver::mark_changed);
        self.report(cx, link);
    }

    /// Sends the node's own settings once after each Welcome, and again when they have changed.
    pub(super) fn report(&mut self, cx: &mut Context, link: &Link) {
        if let Some(own) = self.own.as_mut().filter(|own| own.has_changed().unwrap_or(false))
            && link.is_welcome()
        {
            link.send_control(cx, EdgeControl::Settings(own.borrow_and_update().clone()));
        }
    }

    fn apply(&mut self, cx: &mut Context, link: &Link, shared: SharedSettings) {
        if let Some(configuration) = self.configuration.as_ref().filter(|_| *self.applied != shared) {
            self.applied = Arc::new(shared);
            cx.limits = Arc::new(configuration.apply(Arc::clone(&self.applied)));
            cx.shared.set_limits(Arc::clone(&cx.limits));
            cx.ports.push_all(|| ToShard::SettingsChanged);
        }
        let serves_tls = cx.shared.tls.is_none() || cx.shared.terminal_tls().is_some();
        if mem::replace(&mut self.is_tls_advertised, serves_tls) != serves_tls {
            let served = self.listeners.iter().map(|kind| (*kind, serves_tls || !kind.has_tls()));
            link.send_control(cx, EdgeControl::Served(served.collect()));
        }
    }
}
