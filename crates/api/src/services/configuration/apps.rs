//! Describes and checks the configuration of one app.

use cluster_grpc::admin::{self, set_wake_service_request::Account};
use cluster_proto::{
    AppId, Feature,
    event::{Choice, Choices},
    login::{Logins, TopicRule},
    profile::ProfileDefaults,
    sending::SendingRules,
    wake::{Service, ServiceRow},
};
use outbound::webhook::{Secret, check_receiver};
use tables::{Refusal, receipts::Feed};
use tonic::Status;

use super::faults::Faults;
use crate::{
    reason::Reason,
    services::{
        Services, apps, events, fallbacks, logins, profile,
        secret_marks::{STORED_SECRET, mark, none_stored},
        sending,
        validate::{self, wrong},
        wakes::{accounts, origins},
        webhooks,
    },
    status,
};

/// Returns `None` if the app has just been deleted.
pub(super) fn describe(
    services: &Services,
    app: AppId,
    name: String,
    logins: &Logins,
    choices: &Choices,
) -> Option<admin::AppConfiguration> {
    let stored = services.stored_app(app, name).ok()?;
    let settings = admin::UpdateAppRequest {
        name: String::new(),
        quotas: stored.quotas,
        unknown_ids: stored.unknown_ids,
        denied_publish: stored.denied_publish,
        when_full: stored.when_full,
        default_wake: stored.default_wake,
        sending: stored.sending,
        alias_change: stored.alias_change,
        default_time_zone: Some(stored.default_time_zone),
        quiet_hours: Some(stored.quiet_hours),
    };
    let webhook = |feed| {
        let stored = services.tables.webhook(app, feed)?.webhook;
        Some(describe_webhook(stored.url, stored.expand, &stored.kinds, true))
    };
    let (wake, gate) = (services.tables.wake_settings(app), services.tables.fallback_gate(app));
    let mut described = admin::AppConfiguration {
        name: stored.name,
        settings: Some(without_defaults(settings)),
        rules: logins::texts(logins.rules_of(app)),
        events: choices.of(app).cloned().and_then(describe_choice),
        receipts_webhook: webhook(Feed::Receipts),
        events_webhook: webhook(Feed::Events),
        fallback_webhook: webhook(Feed::Fallback),
        wake_origins: wake.origins,
        fallback_budget: gate
            .budget
            .map(|it| admin::FallbackBudget { items: it.items, period_ms: it.period_ms }),
        fallback_outage_wait_ms: gate.outage_wait_ms,
        ..Default::default()
    };
    for (row, _) in &wake.services {
        put_account(&mut described, describe_account(services, app, row, true));
    }
    Some(described)
}

/// `unknown_ids` and `alias_change` stay, because their defaults depend on the cluster.
fn without_defaults(settings: admin::UpdateAppRequest) -> admin::UpdateAppRequest {
    let quotas = settings.quotas.unwrap_or_default();
    let limit = |quota: Option<u64>| quota.filter(|quota| *quota > 0);
    let unless = |number: i32, default: i32| if number == default { 0 } else { number };
    admin::UpdateAppRequest {
        name: String::new(),
        quotas: Some(admin::Quotas {
            terminals: limit(quotas.terminals),
            connections: limit(quotas.connections),
            pushes_per_s: limit(quotas.pushes_per_s),
            pushes_burst: limit(quotas.pushes_burst),
            stored_bytes: limit(quotas.stored_bytes),
            subscriptions: quotas.subscriptions.filter(|quota| *quota > 0),
        }),
        unknown_ids: settings.unknown_ids,
        denied_publish: unless(settings.denied_publish, admin::DeniedPublish::Disconnect.into()),
        when_full: unless(settings.when_full, admin::WhenFull::Drop.into()),
        default_wake: unless(settings.default_wake, admin::DefaultWake::Off.into()),
        sending: Some(sending::without_defaults(settings.sending.unwrap_or_default())),
        alias_change: settings.alias_change,
        default_time_zone: settings
            .default_time_zone
            .filter(|zone| *zone != ProfileDefaults::default().time_zone),
        quiet_hours: settings.quiet_hours.filter(|hours| !hours.is_empty()),
    }
}

fn describe_choice(choice: Choice) -> Option<admin::EventChoice> {
    let has_any = choice != Choice::default();
    has_any.then(|| admin::EventChoice {
        app: String::new(),
        connections: choice.connections,
        topics: choice.filters,
    })
}

fn describe_webhook(url: String, expand: bool, kinds: &[u8], is_stored: bool) -> admin::SetWebhookRequest {
    let states = webhooks::state_names(kinds);
    admin::SetWebhookRequest { url, secret: mark(is_stored), expand, states, ..Default::default() }
}

fn describe_account(services: &Services, app: AppId, row: &ServiceRow, is_stored: bool) -> Account {
    let detail = |name| row.detail(name).unwrap_or_default().to_owned();
    let secret = mark(is_stored);
    match row.service {
        Service::WebPush => {
            Account::Webpush(admin::WebPushAccount { subject: detail("subject"), private_key: secret })
        }
        Service::Fcm => Account::Fcm(admin::FcmAccount { service_account: secret }),
        Service::Apns => Account::Apns(admin::ApnsAccount {
            sandbox_private_key: row.detail("sandbox_key_id").map(|_| secret.clone()).unwrap_or_default(),
            sandbox_key_id: detail("sandbox_key_id"),
            private_key: secret,
            key_id: detail("key_id"),
            team_id: detail("team_id"),
            topic: detail("topic"),
        }),
        Service::Webhook => {
            let account = services.wakes.client().account(app, row).ok();
            Account::Webhook(admin::WebhookAccount {
                url: account
                    .as_ref()
                    .and_then(|it| it.receiver())
                    .map(|it| it.url.clone())
                    .unwrap_or_default(),
                secret,
                channels: detail("channels").split(' ').map(str::to_owned).collect(),
            })
        }
    }
}

fn put_account(app: &mut admin::AppConfiguration, account: Account) {
    match account {
        Account::Webpush(account) => app.webpush = Some(account),
        Account::Fcm(account) => app.fcm = Some(account),
        Account::Apns(account) => app.apns = Some(account),
        Account::Webhook(account) => app.wake_webhook = Some(account),
    }
}

/// Checks one app after another, and keeps count of the room that all apps share.
pub(super) struct AppCheck<'a> {
    services: &'a Services,
    /// `webhook.allow_http` and `webhook.allow_hosts` after the change.
    webhook_limits: (bool, Vec<String>),
    /// Whether this node may store the key of a push service.
    may_store_keys: Result<(), Status>,
    stored: Logins,
    rules: Vec<(AppId, Vec<TopicRule>)>,
    choices: Choices,
}

impl<'a> AppCheck<'a> {
    pub(super) fn new(
        services: &'a Services,
        webhook_limits: (bool, Vec<String>),
        may_store_keys: Result<(), Status>,
    ) -> Self {
        let (stored, choices) = (services.tables.logins(), services.tables.event_choices());
        Self { services, webhook_limits, may_store_keys, stored, rules: Vec::new(), choices }
    }

    /// Returns the stored login configuration with the rules of the checked apps.
    pub(super) fn into_logins(self) -> Logins {
        Logins { rules: self.rules, ..self.stored }
    }

    /// For a new app, `app` is a number that no app has.
    pub(super) fn app(
        &mut self,
        app: AppId,
        asked: &admin::AppConfiguration,
        faults: &mut Faults,
    ) -> admin::AppConfiguration {
        let (name, tables) = (asked.name.as_str(), &self.services.tables);
        let table = ["apps", name];
        if !tables.has_app(app) {
            faults.take(&table, validate::new_app(name));
            if tables.is_app_being_removed(name) {
                faults.add(&table, &status::refusal(&Refusal::AppBeingRemoved));
            }
        }
        let mut webhook = |feed, key, asked: &Option<admin::SetWebhookRequest>| {
            faults.take(&["apps", name, "webhooks", key], self.webhook(app, feed, asked.as_ref()?))
        };
        let mut checked = admin::AppConfiguration {
            name: name.to_owned(),
            receipts_webhook: webhook(Feed::Receipts, "receipts", &asked.receipts_webhook),
            events_webhook: webhook(Feed::Events, "events", &asked.events_webhook),
            fallback_webhook: webhook(Feed::Fallback, "fallback", &asked.fallback_webhook),
            fallback_budget: asked.fallback_budget,
            fallback_outage_wait_ms: asked.fallback_outage_wait_ms,
            ..Default::default()
        };
        for (budget, outage_wait_ms) in [(asked.fallback_budget, None), (None, asked.fallback_outage_wait_ms)]
        {
            let update = admin::UpdateFallbackRequest { budget, outage_wait_ms, ..Default::default() };
            faults.take(&["apps", name, "fallback"], fallbacks::read_update(app, &update));
        }
        checked.settings = Some(self.settings(&table, asked.settings.clone().unwrap_or_default(), faults));
        checked.rules = self.rules(app, asked, faults);
        checked.events = self.events(app, asked, faults);
        checked.wake_origins =
            faults.take_list(&["apps", name, "wake"], &asked.wake_origins, origins::read).unwrap_or_default();
        let accounts = [
            (Service::WebPush, asked.webpush.clone().map(Account::Webpush)),
            (Service::Fcm, asked.fcm.clone().map(Account::Fcm)),
            (Service::Apns, asked.apns.clone().map(Account::Apns)),
            (Service::Webhook, asked.wake_webhook.clone().map(Account::Webhook)),
        ];
        for (service, account) in accounts {
            let Some(account) = account else { continue };
            let table = ["apps", name, "wake", service.name()];
            if let Some(account) = faults.take(&table, self.account(app, service, account)) {
                put_account(&mut checked, account);
            }
        }
        checked
    }

    fn settings(
        &self,
        table: &[&str],
        asked: admin::UpdateAppRequest,
        faults: &mut Faults,
    ) -> admin::UpdateAppRequest {
        faults.take(table, apps::subscriptions(asked.quotas));
        faults.take(table, apps::read_unknown_ids(asked.unknown_ids));
        faults.take(table, self.services.read_denied_publish(asked.denied_publish));
        faults.take(table, self.services.read_when_full(asked.when_full));
        faults.take(table, self.services.read_default_wake(asked.default_wake));
        faults.take(table, self.services.read_alias_change(asked.alias_change));
        let zone = faults.take(table, profile::defaults(asked.default_time_zone.as_deref(), None));
        let hours = faults.take(table, profile::defaults(None, asked.quiet_hours.as_deref()));
        let hours = hours.and_then(|change| change.quiet_hours.flatten()).filter(|hours| !hours.is_off());
        let change =
            faults.take(table, self.services.read_sending(asked.sending.as_ref())).unwrap_or_default();
        faults.take(table, self.services.check_sending(None, &change));
        without_defaults(admin::UpdateAppRequest {
            sending: Some(sending::describe(&SendingRules::default().changed(change))),
            default_time_zone: zone.and_then(|change| change.time_zone.flatten()),
            quiet_hours: Some(profile::text(hours)),
            ..asked
        })
    }

    fn rules(&mut self, app: AppId, asked: &admin::AppConfiguration, faults: &mut Faults) -> Vec<String> {
        let stored = self.stored.rules_of(app);
        let rules = if logins::texts(stored) == asked.rules {
            stored.to_vec()
        } else {
            let read = |rules: &[String]| logins::read_rules("rules", rules);
            faults.take_list(&["apps", &asked.name], &asked.rules, read).unwrap_or_default()
        };
        let texts = logins::texts(&rules);
        self.rules.extend((!rules.is_empty()).then_some((app, rules)));
        texts
    }

    fn events(
        &mut self,
        app: AppId,
        asked: &admin::AppConfiguration,
        faults: &mut Faults,
    ) -> Option<admin::EventChoice> {
        let table = ["apps", &asked.name, "events"];
        let admin::EventChoice { connections, topics, .. } = asked.events.clone().unwrap_or_default();
        let choice = Choice { connections, filters: topics };
        if choice != self.choices.of(app).cloned().unwrap_or_default() {
            faults.take_list(&table, &choice.filters, events::check_filters)?;
            let level = Feature::ConfigurationFiles.level();
            if !tables::set_choice(&mut self.choices, app, choice.clone(), level) {
                faults.add(&table, &status::refusal(&Refusal::ChoicesFull));
            }
        }
        describe_choice(choice)
    }

    fn webhook(
        &self,
        app: AppId,
        feed: Feed,
        asked: &admin::SetWebhookRequest,
    ) -> Result<admin::SetWebhookRequest, Status> {
        let stored = self.services.tables.webhook(app, feed).map(|record| record.webhook);
        let (allow_http, allow_hosts) = &self.webhook_limits;
        let receiver = check_receiver(&asked.url, *allow_http, allow_hosts)
            .map_err(|why| wrong(Reason::FieldInvalid, "url", why));
        if stored.as_ref().is_none_or(|stored| stored.url != asked.url) {
            receiver.clone()?;
        }
        webhooks::check_fields(asked, feed)?;
        let is_stored = match (asked.secret.as_str(), &stored) {
            ("" | STORED_SECRET, Some(_)) => true,
            ("" | STORED_SECRET, None) => {
                let why = "a new webhook needs a secret: provide whsec_ followed by the output of `openssl rand \
                           -base64 32`";
                return Err(wrong(Reason::FieldMissing, "secret", why));
            }
            (text, stored) => {
                let secret = Secret::parse(text).map_err(|why| wrong(Reason::FieldInvalid, "secret", why))?;
                stored.as_ref().is_some_and(|stored| stored.secret[..] == secret.0[..])
            }
        };
        let checked =
            describe_webhook(asked.url.clone(), asked.expand, &webhooks::kinds(&asked.states)?, is_stored);
        // A webhook that stays as it is may have a URL that is no longer allowed.
        if stored.is_none_or(|old| describe_webhook(old.url, old.expand, &old.kinds, true) != checked) {
            receiver?;
        }
        Ok(checked)
    }

    fn account(&self, app: AppId, service: Service, mut asked: Account) -> Result<Account, Status> {
        let settings = self.services.tables.wake_settings(app);
        let previous = settings.service(service).map(|(row, _)| row);
        let describe_account =
            |row: &ServiceRow, is_stored| describe_account(self.services, app, row, is_stored);
        if previous.is_some_and(|row| describe_account(row, true) == asked) {
            return Ok(asked);
        }
        let secrets = match &mut asked {
            Account::Webpush(account) => vec![("private_key", &mut account.private_key)],
            Account::Fcm(account) => vec![("service_account", &mut account.service_account)],
            Account::Apns(account) => {
                let sandbox = ("sandbox_private_key", &mut account.sandbox_private_key);
                let sandbox = (!account.sandbox_key_id.is_empty()).then_some(sandbox);
                [("private_key", &mut account.private_key)].into_iter().chain(sandbox).collect()
            }
            Account::Webhook(account) => {
                let (allow_http, allow_hosts) = &self.webhook_limits;
                check_receiver(&account.url, *allow_http, allow_hosts)
                    .map_err(|why| wrong(Reason::FieldInvalid, "url", why))?;
                vec![("secret", &mut account.secret)]
            }
        };
        for (field, secret) in secrets {
            // Only a Web Push key can be generated.
            if secret == STORED_SECRET || (secret.is_empty() && service != Service::WebPush) {
                previous.ok_or_else(|| none_stored(field))?;
                secret.clear();
            }
        }
        let (_, credentials) = accounts::credentials(Some(asked))?;
        let client = self.services.wakes.client();
        let row = client
            .service_row(app, credentials, previous)
            .map_err(|invalid| wrong(Reason::FieldInvalid, invalid.field, invalid.why))?;
        let checked =
            describe_account(&row, previous.is_some_and(|old| client.have_same_secret(app, old, &row)));
        if previous.is_none_or(|old| describe_account(old, true) != checked) {
            self.may_store_keys.clone()?;
        }
        Ok(checked)
    }
}
