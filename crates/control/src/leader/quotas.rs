//! Enforces the quotas of apps on connections and pushes per second, and sends the subscription quotas to edges.

use std::collections::BTreeMap;

use cluster_proto::{AppId, command::Quotas, link::LeaderControl};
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

#[derive(Debug, Default)]
pub(super) struct AppQuotas {
    quotas: BTreeMap<AppId, Quotas>,
    rates: BTreeMap<(AppId, Charge), TokenBucket>,
    subscriptions: Vec<(AppId, u32)>,
    /// The apps that drop denied publishes, as last sent to the edges.
    dropping: Vec<AppId>,
}

impl AppQuotas {
    pub(super) fn new(quotas: BTreeMap<AppId, Quotas>) -> Self {
        Self { quotas, ..Self::default() }
    }

    /// Charges a push to its app, or returns the milliseconds to wait. A new leader starts with full buckets.
    pub(super) fn admit(&mut self, app: AppId, now_ms: u64) -> Result<(), u64> {
        self.charge(app, Charge::Push, now_ms)
    }

    /// Charges a QoS 0 message that is recorded as an event. Its bucket is separate, so telemetry cannot starve pushes.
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

    /// Returns whether the app has reached its connection quota. A new leader does not count the connections of edges
    /// that have not resumed.
    pub(super) fn is_full(&self, presence: &Presence, app: AppId) -> bool {
        let most = self.quotas.get(&app).map_or(0, |quotas| quotas.connections);
        most > 0 && presence.connected(app) >= most
    }

    /// Reads the quotas from the tables, and sends the changes to the edges.
    pub(super) fn follow(&mut self, cx: &mut Context, edges: &Edges) {
        self.quotas = cx.tables.quotas();
        self.rates.retain(|(app, _), _| self.quotas.get(app).is_some_and(|quotas| quotas.pushes_per_s > 0));
        self.follow_subscriptions(cx, edges);
        self.follow_dropping(cx, edges);
    }

    /// Sends edges the list of apps that drop denied publishes, if changed. Returns the frame with that list.
    pub(super) fn follow_dropping(&mut self, cx: &mut Context, edges: &Edges) -> LeaderControl {
        let apps = cx.tables.dropping_apps();
        let frame = LeaderControl::DroppingApps(apps.clone());
        if apps != self.dropping {
            self.dropping = apps;
            let welcomed = edges.iter().filter(|(_, edge)| !edge.is_starting());
            welcomed.filter_map(|(_, edge)| edge.link).for_each(|link| cx.out.control(link, frame.clone()));
        }
        frame
    }

    /// Sends the edges each app's limit on subscriptions per session, if any has changed. Returns the frame with the
    /// limits.
    pub(super) fn follow_subscriptions(&mut self, cx: &mut Context, edges: &Edges) -> LeaderControl {
        let quotas = cx.tables.subscription_quotas();
        let frame = LeaderControl::SubscriptionQuotas(quotas.clone());
        if quotas != self.subscriptions {
            self.subscriptions = quotas;
            let welcomed = edges.iter().filter(|(_, edge)| !edge.is_starting());
            welcomed.filter_map(|(_, edge)| edge.link).for_each(|link| cx.out.control(link, frame.clone()));
        }
        frame
    }
}
