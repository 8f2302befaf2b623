//! Reads accounts at push services from requests, and describes them without their keys.

use cluster_grpc::admin::{self, set_wake_service_request::Account};
use cluster_proto::{
    AppId, Feature,
    wake::{Service, ServiceRow},
};
use outbound::webhook::Secret;
use tonic::Status;
use wake::{ApnsKey, Credentials};

use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, validate},
};

const ACCOUNT_LEN_MAX: usize = 64 * 1024;
/// The cluster adopts this setting, without its value, from any control node that has it.
const KEY_FILE: &str = "wake.key_file";

pub(in crate::services) fn credentials(account: Option<Account>) -> Result<(Service, Credentials), Status> {
    let Some(account) = account else {
        return Err(validate::wrong(
            Reason::FieldMissing,
            "account",
            "give one of webpush, fcm, apns and webhook",
        ));
    };
    if account.encoded_len() > ACCOUNT_LEN_MAX {
        return Err(validate::too_much("account", account.encoded_len(), ACCOUNT_LEN_MAX, "bytes"));
    }
    Ok(match account {
        Account::Webpush(admin::WebPushAccount { subject, private_key }) => {
            let private_key = Some(private_key.into_bytes()).filter(|key| !key.is_empty());
            (Service::WebPush, Credentials::WebPush { subject, private_key })
        }
        Account::Fcm(account) => {
            (Service::Fcm, Credentials::Fcm { service_account: account.service_account.into() })
        }
        Account::Apns(account) => {
            let admin::ApnsAccount {
                private_key,
                key_id,
                team_id,
                topic,
                sandbox_key_id,
                sandbox_private_key,
            } = account;
            let key = ApnsKey { id: key_id, file: private_key.into() };
            let sandbox = Some(ApnsKey { id: sandbox_key_id, file: sandbox_private_key.into() });
            let sandbox = sandbox.filter(|key| !key.id.is_empty() || !key.file.is_empty());
            (Service::Apns, Credentials::Apns { key, sandbox, team_id, topic })
        }
        Account::Webhook(admin::WebhookAccount { url, secret, channels }) => {
            let secret = (!secret.is_empty()).then(|| Secret::parse(&secret)).transpose();
            let secret = secret.map_err(|why| validate::wrong(Reason::FieldInvalid, "secret", why))?;
            (
                Service::Webhook,
                Credentials::Webhook { url, secret: secret.map(|it| it.0).unwrap_or_default(), channels },
            )
        }
    })
}

pub(super) fn not_found(service: Service) -> Status {
    let name = service.name();
    Reason::WakeServiceNotFound
        .status(format!("the app has no {name} account: `carillon wake set {name}` sets one"))
}

impl Services {
    /// Returns an error if this node would store a key unencrypted, although the cluster encrypts keys.
    pub(in crate::services) async fn refuse_unencrypted(&self) -> Result<(), Status> {
        if self.wakes.client().encrypts() {
            return Ok(());
        }
        let has_encrypted = self.read_long(|tables| {
            let mut rows =
                tables.waking_apps().into_iter().flat_map(|app| tables.wake_settings(app).services);
            rows.any(|(row, _)| wake::is_encrypted(&row))
        });
        let (evidence, to_stop) = if has_encrypted.await? {
            ("the cluster has encrypted keys", "remove the services whose keys are encrypted")
        } else if self.tables.shared_settings().get(KEY_FILE).is_some_and(|value| !value.is_empty()) {
            (
                "other or former control nodes have one",
                "remove the setting from all nodes, and run `carillon cluster settings --reset wake.key_file`",
            )
        } else {
            return Ok(());
        };
        Err(Reason::WakeKeyFileMissing.status(format!(
            "the leader, node {}, has no {KEY_FILE} and would store the key unencrypted, but {evidence}: set \
             {KEY_FILE} on every control node; to stop encrypting instead, {to_stop}",
            self.group().own().0
        )))
    }

    /// Refuses credentials that this caller may not set, or that lead to a receiver that is not allowed.
    pub(super) fn check_credentials(&self, caller: &Caller, credentials: &Credentials) -> Result<(), Status> {
        if let Credentials::Webhook { url, .. } = credentials {
            self.webhooks
                .check_url(url)
                .map_err(|why| validate::wrong(Reason::FieldInvalid, "webhook.url", why))?;
        }
        // The nodes' identity may give access to the Firebase projects of other apps.
        if credentials.uses_node_identity() {
            caller.everywhere()?;
        }
        let is_new = credentials.uses_node_identity()
            || matches!(credentials, Credentials::Apns { sandbox: Some(_), .. });
        if is_new {
            self.require(Feature::NativeWakes)?;
        }
        Ok(())
    }

    /// Returns the pauses that have not ended, with their true times.
    pub(in crate::services) fn wake_pauses(&self, app: AppId, service: Service) -> Vec<admin::WakePause> {
        let pauses = self.tables.wake_settings(app).pauses.into_iter();
        pauses
            .filter(|pause| pause.service == service && pause.until_ms > self.group().now_ms())
            .map(|pause| admin::WakePause {
                destination: pause.destination,
                until_ms: self.tables.true_ms(pause.until_ms),
            })
            .collect()
    }

    pub(super) fn describe_wake_settings(&self, app: AppId, name: &str) -> admin::WakeSettings {
        let settings = self.tables.wake_settings(app);
        let services = settings
            .services
            .into_iter()
            .map(|(row, version)| self.describe_account(app, name, row, version));
        admin::WakeSettings {
            services: services.collect(),
            origins: settings.origins,
            paused: self.are_wakes_paused(),
        }
    }

    pub(in crate::services) fn are_wakes_paused(&self) -> bool {
        self.tables.is_outbound_paused() || self.tables.is_delivery_paused()
    }

    fn describe_account(&self, app: AppId, name: &str, row: ServiceRow, version: u64) -> admin::WakeService {
        let health = self.wakes.health(app, row.service);
        // Unreadable keys are reported before the first wake needs them.
        let (failures, last_error) = match self.wakes.account(app, &row, version) {
            Ok(_) => (health.failures, health.last_error),
            Err(invalid) => (health.failures.max(1), invalid.to_string()),
        };
        admin::WakeService {
            app: name.to_owned(),
            service: row.service.name().to_owned(),
            forbidden: self.wakes.forbidden(app, row.service),
            pauses: self.wake_pauses(app, row.service),
            encrypted: Some(wake::is_encrypted(&row)),
            details: row.details.into_iter().collect(),
            failures,
            last_error,
        }
    }
}
