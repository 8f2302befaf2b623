//! Lists the calls that turn one configuration into another, in an order in which access is never wider in between than
//! before or after:
//!
//! 1. Removals of bridges, webhooks, wake services and apps.
//! 2. Cluster settings, except those that admit more terminals.
//! 3. Apps. A new app is created together with its ACL rules.
//! 4. All login steps and ACL rules, in one atomic change.
//! 5. The remaining cluster settings.
//! 6. Fallback settings, webhooks, events, wake services and bridges.

use api::{NEW_SECRET, STORED_SECRET, needs_new_bridge};
use cluster_grpc::admin::{self, AppConfiguration, Configuration, set_wake_service_request::Account};
use cluster_proto::sending::TOTALS_RETENTION_DEFAULT_MS;
use cluster_proto::{receipts::Feed, wake::Service};

use super::{
    call::{AppCall, Call, account, find_app, find_bridge, webhook},
    settings,
};

const FEEDS: [Feed; 3] = [Feed::Receipts, Feed::Events, Feed::Fallback];

/// A change of the configuration.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub old: &'a Configuration,
    /// As the server has checked it. Marks say which secrets differ.
    pub new: &'a Configuration,
    /// The same as the file gives it, with the secrets.
    pub wanted: &'a Configuration,
}

impl Change<'_> {
    /// Returns `None` if no order is safe: see [`settings::in_between`].
    pub(super) fn calls(self) -> Option<Vec<Call>> {
        let logins = self.logins();
        let [before, after] = [self.old, self.new].map(|it| it.settings.clone().unwrap_or_default());
        let between =
            if logins.is_some() { settings::in_between(self.old, self.new)? } else { after.clone() };
        let [first, last] = [(&before, &between), (&between, &after)].map(|(old, new)| {
            Some(settings::change(old, new))
                .filter(|it| *it != admin::ClusterSettings::default())
                .map(Call::Settings)
        });

        let mut calls = self.removals();
        calls.extend(first);
        calls.extend(self.new.apps.iter().filter_map(|new| {
            Some(Call::App(new.name.clone(), app_settings(find_app(self.old, &new.name), new)?))
        }));
        calls.extend(logins);
        calls.extend(last);
        let empty = AppConfiguration::default();
        for new in &self.new.apps {
            let [old, wanted] = [self.old, self.wanted].map(|it| find_app(it, &new.name).unwrap_or(&empty));
            calls.extend(
                app_parts(old, new, wanted).into_iter().map(|call| Call::App(new.name.clone(), call)),
            );
        }
        calls.extend(self.bridges());
        Some(calls)
    }

    fn removals(self) -> Vec<Call> {
        let is_kept = |old: &admin::Bridge| {
            find_bridge(self.new, &old.name).is_some_and(|new| !needs_new_bridge(old, new))
        };
        let bridges = self.old.bridges.iter().filter(|old| !is_kept(old));
        let mut calls: Vec<_> = bridges.map(|old| Call::RemoveBridge(old.name.clone())).collect();
        for old in &self.old.apps {
            let of_app = |call| Call::App(old.name.clone(), call);
            let Some(new) = find_app(self.new, &old.name) else {
                calls.push(of_app(AppCall::Delete));
                continue;
            };
            let feeds = FEEDS
                .into_iter()
                .filter(|feed| webhook(old, *feed).is_some() && webhook(new, *feed).is_none());
            calls.extend(feeds.map(|feed| of_app(AppCall::Webhook(feed, None))));
            let services = Service::ALL
                .into_iter()
                .filter(|it| account(old, *it).is_some() && account(new, *it).is_none());
            calls.extend(services.map(|service| of_app(AppCall::Wake(service, None))));
        }
        calls
    }

    fn logins(self) -> Option<Call> {
        let changed = self
            .new
            .apps
            .iter()
            .filter(|new| find_app(self.old, &new.name).is_some_and(|old| old.rules != new.rules));
        let rules: Vec<_> = changed
            .map(|app| admin::TopicRules { app: app.name.clone(), rules: app.rules.clone() })
            .collect();
        (self.old.logins != self.new.logins || !rules.is_empty())
            .then(|| Call::Logins(admin::ReplaceLoginsRequest { logins: self.wanted.logins.clone(), rules }))
    }

    /// Updates precede additions, as the server's check assumes.
    fn bridges(self) -> Vec<Call> {
        let (mut updates, mut additions) = (Vec::new(), Vec::new());
        for new in &self.new.bridges {
            let Some(wanted) = find_bridge(self.wanted, &new.name).cloned() else { continue };
            match find_bridge(self.old, &new.name) {
                Some(old) if old == new => {}
                Some(old) if !needs_new_bridge(old, new) => {
                    let given = |secret: String| Some(secret).filter(|secret| secret != STORED_SECRET);
                    updates.push(Call::UpdateBridge(admin::UpdateBridgeRequest {
                        name: wanted.name,
                        url: Some(wanted.url),
                        user: Some(wanted.user),
                        password: given(wanted.password),
                        trust: Some(wanted.trust),
                        identity: given(wanted.identity),
                        allow_clear: wanted.allow_clear,
                    }));
                }
                _ => additions.push(Call::AddBridge(wanted)),
            }
        }
        updates.extend(additions);
        updates
    }
}

fn app_settings(old: Option<&AppConfiguration>, app: &AppConfiguration) -> Option<AppCall> {
    let new = app.settings.clone().unwrap_or_default();
    let Some(old) = old else {
        return Some(AppCall::Create(admin::CreateAppRequest {
            name: String::new(),
            quotas: new.quotas,
            unknown_ids: new.unknown_ids,
            denied_publish: new.denied_publish,
            alias_change: new.alias_change,
            when_full: new.when_full,
            default_wake: new.default_wake,
            default_time_zone: new.default_time_zone,
            quiet_hours: new.quiet_hours,
            sending: new.sending,
            rules: app.rules.clone(),
        }));
    };
    let old = old.settings.clone().unwrap_or_default();
    let (was, is) = (old.quotas.unwrap_or_default(), new.quotas.unwrap_or_default());
    let (had, has) = (old.sending.clone().unwrap_or_default(), new.sending.clone().unwrap_or_default());
    let word = |old: i32, new: i32, default: i32| {
        changed(old, new).map_or(0, |new| if new == 0 { default } else { new })
    };
    (old != new).then(|| {
        AppCall::Update(admin::UpdateAppRequest {
            name: String::new(),
            quotas: Some(admin::Quotas {
                terminals: set_or_reset(was.terminals, is.terminals),
                connections: set_or_reset(was.connections, is.connections),
                pushes_per_s: set_or_reset(was.pushes_per_s, is.pushes_per_s),
                pushes_burst: set_or_reset(was.pushes_burst, is.pushes_burst),
                stored_bytes: set_or_reset(was.stored_bytes, is.stored_bytes),
                subscriptions: set_or_reset(was.subscriptions, is.subscriptions),
            }),
            unknown_ids: word(old.unknown_ids, new.unknown_ids, 0),
            alias_change: word(old.alias_change, new.alias_change, 0),
            denied_publish: word(
                old.denied_publish,
                new.denied_publish,
                admin::DeniedPublish::Disconnect.into(),
            ),
            when_full: word(old.when_full, new.when_full, admin::WhenFull::Drop.into()),
            default_wake: word(old.default_wake, new.default_wake, admin::DefaultWake::Off.into()),
            default_time_zone: set_or_reset(old.default_time_zone, new.default_time_zone),
            quiet_hours: set_or_reset(old.quiet_hours, new.quiet_hours),
            sending: Some(admin::SendingRules {
                categories: set_or_reset(had.categories, has.categories),
                require_category: set_or_reset(had.require_category, has.require_category),
                caps: set_or_reset(had.caps, has.caps),
                fallback_per: word(had.fallback_per, has.fallback_per, admin::FallbackPer::Terminal.into()),
                totals_retention_ms: changed(had.totals_retention_ms, has.totals_retention_ms)
                    .map(|ms| ms.unwrap_or(TOTALS_RETENTION_DEFAULT_MS)),
            }),
        })
    })
}

fn changed<T: PartialEq>(old: T, new: T) -> Option<T> {
    (old != new).then_some(new)
}

/// In an update, an absent field keeps its value, and 0 or empty text returns to the default.
fn set_or_reset<T: PartialEq + Default>(old: Option<T>, new: Option<T>) -> Option<T> {
    changed(old, new).map(Option::unwrap_or_default)
}

/// A budget is set before its webhook. A webhook moves before further events are recorded, so that its old receiver gets
/// none of them.
fn app_parts(old: &AppConfiguration, new: &AppConfiguration, wanted: &AppConfiguration) -> Vec<AppCall> {
    let mut calls = Vec::new();
    let budget = changed(old.fallback_budget, new.fallback_budget);
    let wait = changed(old.fallback_outage_wait_ms, new.fallback_outage_wait_ms);
    if budget.is_some() || wait.is_some() {
        calls.push(AppCall::Fallback(admin::UpdateFallbackRequest {
            app: String::new(),
            budget: budget.flatten(),
            remove_budget: budget == Some(None),
            outage_wait_ms: wait.flatten(),
            reset_outage_wait: wait == Some(None),
        }));
    }
    for feed in FEEDS {
        if let Some(Some(request)) = changed(webhook(old, feed), webhook(new, feed)) {
            let mut request = request.clone();
            unmark(&mut request.secret, webhook(wanted, feed).map(|it| &it.secret));
            calls.push(AppCall::Webhook(feed, Some(request)));
        }
    }
    calls.extend(changed(&old.events, &new.events).map(|it| AppCall::Events(it.clone().unwrap_or_default())));
    calls.extend(changed(&old.wake_origins, &new.wake_origins).map(|it| AppCall::Origins(it.clone())));
    for service in Service::ALL {
        if let Some(Some(mut request)) = changed(account(old, service), account(new, service)) {
            match &mut request {
                Account::Webpush(it) => {
                    unmark(&mut it.private_key, wanted.webpush.as_ref().map(|it| &it.private_key))
                }
                Account::Fcm(it) => {
                    unmark(&mut it.service_account, wanted.fcm.as_ref().map(|it| &it.service_account))
                }
                Account::Apns(it) => {
                    unmark(&mut it.private_key, wanted.apns.as_ref().map(|it| &it.private_key));
                    unmark(
                        &mut it.sandbox_private_key,
                        wanted.apns.as_ref().map(|it| &it.sandbox_private_key),
                    );
                }
                Account::Webhook(it) => {
                    unmark(&mut it.secret, wanted.wake_webhook.as_ref().map(|it| &it.secret))
                }
            }
            calls.push(AppCall::Wake(service, Some(request)));
        }
    }
    calls
}

/// Replaces a mark with the file's secret if that is new, and otherwise with nothing, which keeps the stored secret.
fn unmark(mark: &mut String, wanted: Option<&String>) {
    *mark =
        wanted.filter(|secret| *mark == NEW_SECRET && *secret != STORED_SECRET).cloned().unwrap_or_default();
}
