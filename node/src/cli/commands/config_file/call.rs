//! One call of the API that `apply` makes, and the condition under which it is made.

use cluster_grpc::admin::{self, AppConfiguration, Configuration, set_wake_service_request::Account};
use cluster_proto::{receipts::Feed, wake::Service};

use super::{path::KeyPath, settings};
use crate::cli::{
    Failure,
    client::{Client, revision::Revision, rpc},
};

/// How often a call is retried because others keep changing settings of the same kind.
const ATTEMPTS_MAX: usize = 20;

/// A call with its request, which may contain secrets.
#[derive(Clone)]
pub(super) enum Call {
    Settings(admin::ClusterSettings),
    Logins(admin::ReplaceLoginsRequest),
    AddBridge(admin::Bridge),
    UpdateBridge(admin::UpdateBridgeRequest),
    RemoveBridge(String),
    /// A call for the app with this name.
    App(String, AppCall),
}

/// The name of the app is added to the request when it is sent.
#[derive(Clone)]
pub(super) enum AppCall {
    Create(admin::CreateAppRequest),
    Update(admin::UpdateAppRequest),
    Delete,
    Events(admin::EventChoice),
    Origins(Vec<String>),
    Fallback(admin::UpdateFallbackRequest),
    /// `None` removes the webhook.
    Webhook(Feed, Option<admin::SetWebhookRequest>),
    /// `None` removes the account.
    Wake(Service, Option<Account>),
}

pub(super) fn find_app<'a>(configuration: &'a Configuration, name: &str) -> Option<&'a AppConfiguration> {
    let at = configuration.apps.binary_search_by(|app| app.name.as_str().cmp(name)).ok()?;
    configuration.apps.get(at)
}

pub(super) fn find_bridge<'a>(configuration: &'a Configuration, name: &str) -> Option<&'a admin::Bridge> {
    configuration.bridges.iter().find(|bridge| bridge.name == name)
}

pub(super) fn webhook(app: &AppConfiguration, feed: Feed) -> Option<&admin::SetWebhookRequest> {
    match feed {
        Feed::Receipts => app.receipts_webhook.as_ref(),
        Feed::Events => app.events_webhook.as_ref(),
        Feed::Fallback => app.fallback_webhook.as_ref(),
    }
}

pub(super) fn account(app: &AppConfiguration, service: Service) -> Option<Account> {
    match service {
        Service::WebPush => app.webpush.clone().map(Account::Webpush),
        Service::Fcm => app.fcm.clone().map(Account::Fcm),
        Service::Apns => app.apns.clone().map(Account::Apns),
        Service::Webhook => app.wake_webhook.clone().map(Account::Webhook),
    }
}

/// Returns the whole configuration, or `only` one app.
pub(super) async fn fetch(client: &mut Client, only: &str) -> Result<(Configuration, Revision), Failure> {
    let request = admin::GetConfigurationRequest { app: only.to_owned() };
    client.read_with_revision(request, rpc!(configurations.get)).await
}

impl Call {
    /// Says what the call does, such as `remove bridges.old`.
    pub(super) fn title(&self) -> String {
        let bridge = |name: &str| KeyPath::of(&["bridges", name]);
        match self {
            Self::Settings(_) => "change settings".to_owned(),
            Self::Logins(_) => "change login steps and ACL rules".to_owned(),
            Self::AddBridge(request) => format!("add {}", bridge(&request.name)),
            Self::UpdateBridge(request) => format!("change {}", bridge(&request.name)),
            Self::RemoveBridge(name) => format!("remove {}", bridge(name)),
            Self::App(name, call) => call.title(&KeyPath::of(&["apps", name])),
        }
    }

    /// Makes the call, unless what it changes is no longer as in `planned_from`.
    ///
    /// A revision covers one kind of settings in all apps, and each call of the plan outdates it. So every call reads
    /// its subject again, and depends on the revision of that read.
    pub(super) async fn make(
        &self,
        planned_from: &Configuration,
        client: &mut Client,
    ) -> Result<(), Failure> {
        let only = if let Self::App(name, _) = self { name.as_str() } else { "" };
        for _ in 0..ATTEMPTS_MAX {
            let (now, revision) = fetch(client, only).await?;
            if !self.is_still_right(planned_from, &now) {
                let why = "somebody else has changed this since the comparison: review the new `carillon config diff`";
                return Err(Failure::Refused(why.to_owned()));
            }
            if self.clone().send(client, &revision).await? {
                return Ok(());
            }
        }
        Err(Failure::Refused(
            "others keep changing settings of this kind: wait until they have finished".to_owned(),
        ))
    }

    pub(super) fn is_still_right(&self, then: &Configuration, now: &Configuration) -> bool {
        match self {
            Self::Settings(request) => {
                let [then, now] = [then, now].map(|it| it.settings.clone().unwrap_or_default());
                !overlap(request, &settings::change(&then, &now))
            }
            Self::Logins(request) => {
                // The steps of a deleted app have gone with it.
                let steps = then
                    .logins
                    .iter()
                    .filter(|step| step.app.is_empty() || find_app(now, &step.app).is_some());
                let has_same_rules = |of: &admin::TopicRules| {
                    find_app(then, &of.app).map(|app| &app.rules)
                        == find_app(now, &of.app).map(|app| &app.rules)
                };
                steps.eq(&now.logins) && request.rules.iter().all(has_same_rules)
            }
            Self::AddBridge(request) => find_bridge(now, &request.name).is_none(),
            Self::UpdateBridge(admin::UpdateBridgeRequest { name, .. }) | Self::RemoveBridge(name) => {
                find_bridge(then, name) == find_bridge(now, name)
            }
            Self::App(name, call) => match find_app(now, name) {
                Some(now) => {
                    call.is_still_right(find_app(then, name).unwrap_or(&AppConfiguration::default()), now)
                }
                None => matches!(call, AppCall::Create(_)),
            },
        }
    }

    async fn send(self, client: &mut Client, at: &Revision) -> Result<bool, Failure> {
        match self {
            Self::Settings(request) => {
                client.change_if_unchanged(at, request, rpc!(cluster.update_settings)).await
            }
            Self::Logins(request) => client.change_if_unchanged(at, request, rpc!(logins.replace)).await,
            Self::AddBridge(request) => client.change_if_unchanged(at, request, rpc!(bridges.add)).await,
            Self::UpdateBridge(request) => {
                client.change_if_unchanged(at, request, rpc!(bridges.update)).await
            }
            Self::RemoveBridge(name) => {
                client
                    .change_if_unchanged(at, admin::RemoveBridgeRequest { name }, rpc!(bridges.remove))
                    .await
            }
            Self::App(name, call) => Box::pin(call.send(name, client, at)).await,
        }
    }
}

/// Returns whether two changes of the cluster settings name a common setting.
fn overlap(one: &admin::ClusterSettings, other: &admin::ClusterSettings) -> bool {
    let own = |it: &admin::ClusterSettings| {
        let strict_apps = it.strict_apps.map(u64::from);
        [
            it.owed_per_terminal_max,
            it.ttl_default_ms,
            it.publish_ttl_ms,
            it.retained_max,
            it.retained_bytes_max,
            strict_apps,
        ]
    };
    own(one).into_iter().zip(own(other)).any(|(one, other)| one.and(other).is_some())
        || one
            .values
            .keys()
            .chain(&one.reset)
            .any(|key| other.values.contains_key(key) || other.reset.contains(key))
}

impl AppCall {
    fn title(&self, app: &KeyPath) -> String {
        let verb = |is_set: bool| if is_set { "set" } else { "remove" };
        match self {
            Self::Create(_) => format!("add {app}"),
            Self::Update(_) => format!("change {app}"),
            Self::Delete => format!("remove {app}"),
            Self::Events(_) => format!("set {app}.events"),
            Self::Fallback(_) => format!("set {app}.fallback"),
            Self::Origins(_) => format!("set {app}.wake.origins"),
            Self::Webhook(feed, request) => format!("{} {app}.webhooks.{feed}", verb(request.is_some())),
            Self::Wake(service, account) => {
                format!("{} {app}.wake.{}", verb(account.is_some()), service.name())
            }
        }
    }

    fn is_still_right(&self, then: &AppConfiguration, now: &AppConfiguration) -> bool {
        match self {
            Self::Create(_) => false,
            Self::Update(_) => then.settings == now.settings,
            Self::Delete => then == now,
            Self::Events(_) => then.events == now.events,
            Self::Fallback(_) => {
                (then.fallback_budget, then.fallback_outage_wait_ms)
                    == (now.fallback_budget, now.fallback_outage_wait_ms)
            }
            Self::Origins(_) => then.wake_origins == now.wake_origins,
            Self::Webhook(feed, _) => webhook(then, *feed) == webhook(now, *feed),
            Self::Wake(service, _) => account(then, *service) == account(now, *service),
        }
    }

    async fn send(self, app: String, client: &mut Client, at: &Revision) -> Result<bool, Failure> {
        macro_rules! send {
            ($service:ident . $method:ident, $request:expr) => {
                client.change_if_unchanged(at, $request, rpc!($service.$method)).await
            };
        }
        match self {
            Self::Create(request) => send!(apps.create, admin::CreateAppRequest { name: app, ..request }),
            Self::Update(request) => send!(apps.update, admin::UpdateAppRequest { name: app, ..request }),
            Self::Delete => send!(apps.delete, admin::DeleteAppRequest { name: app.clone(), confirm: app }),
            Self::Events(request) => send!(events.choose, admin::EventChoice { app, ..request }),
            Self::Fallback(request) => {
                send!(fallbacks.update, admin::UpdateFallbackRequest { app, ..request })
            }
            Self::Origins(origins) => send!(wakes.set_origins, admin::SetWakeOriginsRequest { app, origins }),
            Self::Webhook(feed, Some(request)) => {
                let request = admin::SetWebhookRequest { app, ..request };
                match feed {
                    Feed::Receipts => send!(apps.set_webhook, request),
                    Feed::Events => send!(events.set_webhook, request),
                    Feed::Fallback => send!(fallbacks.set_webhook, request),
                }
            }
            Self::Webhook(Feed::Receipts, None) => send!(apps.remove_webhook, admin::WebhookRequest { app }),
            Self::Webhook(Feed::Events, None) => send!(events.remove_webhook, admin::WebhookRequest { app }),
            Self::Webhook(Feed::Fallback, None) => {
                send!(fallbacks.remove_webhook, admin::WebhookRequest { app })
            }
            Self::Wake(service, None) => {
                let service = service.name().to_owned();
                send!(wakes.remove_service, admin::RemoveWakeServiceRequest { app, service })
            }
            Self::Wake(_, account) => send!(wakes.set_service, admin::SetWakeServiceRequest { app, account }),
        }
    }
}
