//! The state of one link that the hub writes and the shards read without locks: its lease, its level, and the settings
//! of the apps that its leader serves.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering},
    },
};

use arc_swap::ArcSwap;
use cluster_proto::{
    AppId, EdgeMs, Feature, Level, Message,
    event::Choices,
    limits::{mqtt_packet_len_max, subscriptions_per_session_max},
};
use fabric_core::subscriptions::filter;

#[derive(Debug)]
pub(crate) struct SharedLink {
    lease_until_ms: AtomicU64,
    forwards_transient: AtomicBool,
    /// The number of the cluster's level.
    level: AtomicU32,
    /// The largest packet that the level allows.
    packet_len_max: AtomicU32,
    /// The maximum number of subscriptions per session that the level allows.
    subscriptions_kept: AtomicUsize,
    /// The maximum number of subscriptions per session, for the apps that set a quota.
    subscription_quotas: ArcSwap<HashMap<AppId, u32>>,
    /// The apps that drop a denied PUBLISH and keep its connection.
    dropping_apps: ArcSwap<HashSet<AppId>>,
    /// The events that apps want.
    choices: ArcSwap<Choices>,
    /// Whether any entry of `choices` has topic filters. Reading this is cheaper than loading `choices`.
    has_filters: AtomicBool,
}

impl Default for SharedLink {
    fn default() -> Self {
        Self {
            lease_until_ms: AtomicU64::new(0),
            forwards_transient: AtomicBool::new(false),
            level: AtomicU32::new(Level::V0_1.number()),
            packet_len_max: AtomicU32::new(mqtt_packet_len_max(Level::V0_1) as u32),
            subscriptions_kept: AtomicUsize::new(subscriptions_per_session_max(Level::V0_1)),
            subscription_quotas: ArcSwap::default(),
            dropping_apps: ArcSwap::default(),
            choices: ArcSwap::default(),
            has_filters: AtomicBool::new(false),
        }
    }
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

    /// Returns whether the cluster is known to have this feature.
    #[inline]
    pub(crate) fn cluster_has(&self, feature: Feature) -> bool {
        self.level.load(Ordering::Relaxed) >= feature.level().number()
    }

    /// Returns the largest packet that the cluster's level allows.
    #[inline]
    pub(crate) fn packet_len_max(&self) -> u32 {
        self.packet_len_max.load(Ordering::Relaxed)
    }

    pub(crate) fn set_level(&self, level: Level) {
        self.level.store(level.number(), Ordering::Relaxed);
        self.packet_len_max.store(mqtt_packet_len_max(level) as u32, Ordering::Relaxed);
        self.subscriptions_kept.store(subscriptions_per_session_max(level), Ordering::Relaxed);
    }

    /// Returns how many subscriptions a session of an app may have; `default` applies to apps without a quota.
    pub(crate) fn subscriptions_max(&self, app: AppId, default: usize) -> usize {
        let quota = self.subscription_quotas.load().get(&app).map(|quota| *quota as usize);
        quota.unwrap_or(default).min(self.subscriptions_kept.load(Ordering::Relaxed))
    }

    pub(crate) fn set_subscription_quotas(&self, quotas: Vec<(AppId, u32)>) {
        self.subscription_quotas.store(Arc::new(quotas.into_iter().collect()));
    }

    pub(crate) fn drops_denied(&self, app: AppId) -> bool {
        self.dropping_apps.load().contains(&app)
    }

    /// Returns whether the set has changed.
    pub(crate) fn set_dropping_apps(&self, apps: Vec<AppId>) -> bool {
        let apps = Arc::new(HashSet::from_iter(apps));
        self.dropping_apps.swap(apps.clone()) != apps
    }

    pub(crate) fn set_choices(&self, choices: Choices) {
        let has_filters = choices.by_app.iter().any(|(_, choice)| !choice.filters.is_empty());
        self.choices.store(Arc::new(choices));
        self.has_filters.store(has_filters, Ordering::Relaxed);
    }

    /// Returns whether the message's app wants it as an event.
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
}
