//! Enforces the quotas of apps on connections and pushes per second, and sends the subscription quotas to edges.

use std::collections::BTreeMap;

use cluster_proto::{AppId, Level, command::Quotas, link::LeaderControl};
use fabric_core::{
    link::Presence,
    token_bucket::{Rate, TokenBucket},
};

use super::{context::Context, edges::Edges};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Charge {
    Push,
    Event,
}

/// Of the apps that have any.
#[derive(Debug, Default)]
pub(super) struct AppQuotas {
    quotas: BTreeMap<AppId, Quotas>,
    rates: BTreeMap<(AppId, Charge), TokenBucket>,
    /// As edges were told last.
    subscriptions: Vec<(AppId, u32)>,
    /// The apps that drop denied publishes, as edges were told last.
    dropping: Vec<AppId>,
}

impl AppQuotas {
    pub(super) fn new(quotas: BTreeMap<AppId, Quotas>) -> Self {
        Self { quotas, ..Self::default() }
    }

    /// Charges a push to its app, or says for how many milliseconds it must wait. A new leader begins with full buckets.
    pub(super) fn admit(&mut self, app: AppId, now_ms: u64) -> Result<(), u64> {
        self.charge(app, Charge::Push, now_ms)
    }

    /// The same of a message with QoS 0 that is an event. At the same rate, but apart: telemetry must not starve pushes.
    pub(super) fn admit_event(&mut self, app: AppId, now_ms: u64) -> Result<(), u64> {
        self.charge(app, Charge::Event, now_ms)
    }

    fn charge(&mut self, app: AppId, what: Charge, now_ms: u64) -> Result<(), u64> {
        let Some(quotas) = self.quotas.get(&app) else { return Ok(()) };
        let burst = if quotas.pushes_burst == 0 { quotas.pushes_per_s } else { quotas.pushes_burst };
        let Some(rate) = Rate::new(quotas.pushes_per_s, burst) else { return Ok(()) };
        let bucket = self.rates.entry((app, what)).or_insert_with(|| TokenBucket::full(rate, now_ms));
        match bucket.wait_ms(rate, now_ms) {
            0 => {
                bucket.take(rate, now_ms, 1);
                Ok(())
            }
            wait_ms => Err(wait_ms),
        }
    }

    /// Whether one more connection is more than the app may have; one that takes over another is not asked about. While
    /// edges have not told a new leader whom they hold, those are not counted.
    pub(super) fn is_full(&self, presence: &Presence, app: AppId) -> bool {
        let most = self.quotas.get(&app).map_or(0, |quotas| quotas.connections);
        most > 0 && presence.connected(app) >= most
    }

    /// Quotas may have changed.
    pub(super) fn follow(&mut self, cx: &mut Context, edges: &Edges) {
        self.quotas = cx.tables.quotas();
        self.rates.retain(|(app, _), _| self.quotas.get(app).is_some_and(|quotas| quotas.pushes_per_s > 0));
        self.follow_subscriptions(cx, edges);
        self.follow_dropping(cx, edges);
    }

    /// Tells the edges if other apps drop denied publishes than before. Returns the frame that lists these apps.
    pub(super) fn follow_dropping(&mut self, cx: &mut Context, edges: &Edges) -> LeaderControl {
        let apps = cx.tables.dropping_apps();
        let frame = LeaderControl::DroppingApps(apps.clone());
        if apps != self.dropping {
            self.dropping = apps;
            let told = edges.iter().filter(|(_, edge)| edge.speaks(Level::V0_3) && !edge.is_starting());
            told.filter_map(|(_, edge)| edge.link).for_each(|link| cx.out.control(link, frame.clone()));
        }
        frame
    }

    /// Edges hold sessions to these quotas, filter by filter. Returns what they are.
    pub(super) fn follow_subscriptions(&mut self, cx: &mut Context, edges: &Edges) -> LeaderControl {
        let quotas = cx.tables.subscription_quotas();
        let frame = LeaderControl::SubscriptionQuotas(quotas.clone());
        if quotas != self.subscriptions {
            self.subscriptions = quotas;
            let told = edges.iter().filter(|(_, edge)| edge.speaks(Level::V0_2) && !edge.is_starting());
            told.filter_map(|(_, edge)| edge.link).for_each(|link| cx.out.control(link, frame.clone()));
        }
        frame
    }
}
