//! Reports the health of bridges, webhooks and push services.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{AppId, bridge::BridgeState};
use control::BridgePlace;
use health::{Checks, Kind};
use outbound::webhook::oldest_ms;
use tables::receipts::Feed;

use crate::services::Services;

type AppNames = BTreeMap<AppId, String>;

/// How long a bridge's loss is reported.
const LOSS_REPORTED_MS: u64 = 24 * 3_600_000;

const WEBHOOKS: [(Feed, Kind); 3] = [
    (Feed::Receipts, Kind::ReceiptWebhook),
    (Feed::Events, Kind::EventWebhook),
    (Feed::Fallback, Kind::FallbackWebhook),
];

impl Services {
    /// The leader reports bridges, because only it knows of a bridge that no edge runs.
    pub(super) fn review_bridges(&self, checks: &mut Checks, apps: &AppNames, places: &[BridgePlace]) {
        for bridge in self.tables.bridges().unwrap_or_default() {
            let Some(app) = apps.get(&bridge.app) else { continue };
            let check = checks.get(Kind::Bridge, app, &bridge.name);
            let place = places.iter().find(|place| place.terminal == bridge.terminal);
            match place.and_then(|place| Some((place.edge, place.state.as_ref()?))) {
                Some((edge, BridgeState { trouble: Some(why), .. })) => {
                    check.failed(format_args!("not connected on edge {edge}: {why}"));
                }
                Some(_) => check.ok(),
                None => check.failed("not running on any edge"),
            }
        }
    }

    pub(super) fn review_bridge_losses(&self, checks: &mut Checks, apps: &AppNames) {
        let now_ms = self.authorizer.now_ms();
        for bridge in self.tables.bridges().unwrap_or_default() {
            let Some(app) = apps.get(&bridge.app) else { continue };
            let mut recent = Vec::new();
            for (loss, lost) in self.tables.bridge_record(&bridge.terminal).losses {
                let ago_ms = now_ms.saturating_sub(lost.last_at_ms);
                if ago_ms < LOSS_REPORTED_MS {
                    let minutes = ago_ms / 60_000;
                    recent.push(format!("{}: {}, last {minutes} min ago", loss.description(), lost.count));
                }
            }
            if !recent.is_empty() {
                checks.get(Kind::BridgeLoss, app, &bridge.name).failed_for(Duration::ZERO, recent.join("; "));
            }
        }
    }

    pub(super) fn review_webhooks(&self, checks: &mut Checks, apps: &AppNames) {
        for (feed, kind) in WEBHOOKS {
            for name in self.tables.gone_webhooks(feed).iter().filter_map(|(app, _)| apps.get(app)) {
                checks.get(kind, name, "").problem("stopped, because the receiver responded with 410 Gone");
            }
            for (app, generation) in self.tables.webhooks(feed) {
                let Some(name) = apps.get(&app) else { continue };
                let check = checks.get(kind, name, "");
                let state = self.webhooks.state_of((app, feed));
                match state.filter(|state| state.generation == generation && state.failures > 0) {
                    None => check.ok(),
                    // People wait for fallbacks, so their delay counts. Other streams may be replaying old items.
                    Some(state) if feed == Feed::Fallback => {
                        let lag_ms = oldest_ms(&self.tables, state.place)
                            .map_or(0, |at_ms| self.group().now_ms().saturating_sub(at_ms));
                        check.failed_for(Duration::from_millis(lag_ms), state.last_error);
                    }
                    Some(state) => check.failed(state.last_error),
                }
            }
        }
    }

    /// Followers check the keys too, because each needs them as soon as it leads.
    pub(super) fn review_wakes(&self, checks: &mut Checks, apps: &AppNames, sends: bool) {
        for app in self.tables.waking_apps() {
            let Some(name) = apps.get(&app) else { continue };
            for (row, version) in self.tables.wake_settings(app).services {
                let service = row.service.name();
                if let Err(invalid) = self.wakes.account(app, &row, version) {
                    checks
                        .get(Kind::WakeKey, name, service)
                        .failed(format_args!("cannot be read: {invalid}"));
                } else if sends {
                    if let count @ 1.. = self.wakes.forbidden(app, row.service) {
                        let why = format!(
                            "wakes to endpoints in private networks were not sent (address-forbidden): {count}"
                        );
                        checks.get(Kind::WakeForbidden, name, service).failed(why);
                    }
                    let check = checks.get(Kind::WakeService, name, service);
                    let recent = self.wakes.health(app, row.service);
                    match recent.failures {
                        0 => check.ok(),
                        count => {
                            check.failed(format_args!("wakes fail ({count} in a row): {}", recent.last_error))
                        }
                    }
                }
            }
        }
    }
}
