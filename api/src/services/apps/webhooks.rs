//! `Apps/SetWebhook`, `GetWebhook`, `RemoveWebhook`.

use cluster_proto::{AppId, DropReason, State, admin, audit::Act, command::Webhook};
use raft_store::{
    CommandBody,
    receipts::{PageLimits, ReceiptKind},
    tables::WebhookRecord,
};
use tonic::Status;

use crate::{
    auth::Caller,
    reason::Reason,
    receipts,
    services::{Services, validate::wrong},
    webhook::Secret,
};

const STATES: &str = "accepted, delivered, sent, expired, cancelled, collapsed, dropped, displayed, opened";

impl Services {
    pub(super) async fn put_webhook(
        &self,
        caller: &Caller,
        (app, name): (AppId, &str),
        request: admin::SetWebhookRequest,
    ) -> Result<admin::SetWebhookResponse, Status> {
        self.webhooks.check_url(&request.url).map_err(|why| wrong(Reason::FieldInvalid, "url", why))?;
        let kinds = kinds(&request.states)?;
        self.linearize().await?;
        let from = match request.cursor.as_str() {
            "" => None,
            text => Some(self.cursor(app, text)?),
        };
        let stays = self.tables.webhook(app).is_some() && !request.new_secret;
        let (secret, shown) = match request.secret.as_str() {
            "" if stays => (Vec::new(), String::new()),
            "" => {
                let secret = Secret::generate();
                let text = secret.text();
                (secret.0, text)
            }
            text => {
                let secret = Secret::parse(text);
                (secret.map_err(|why| wrong(Reason::FieldInvalid, "secret", why))?.0, String::new())
            }
        };
        let kept = if secret.is_empty() { "same" } else { "new" };
        let act = caller.act("webhook.set", name, format_args!("{}, {kept} secret", site(&request.url)));
        let webhook = Webhook { url: request.url, secret: secret.into(), expand: request.expand, kinds };
        let body = CommandBody::SetWebhook { app, webhook, from };
        self.commit_as(act, body).await?;
        let old_secret_until_ms =
            self.tables.webhook(app).map_or(0, |record| self.old_secret_until_ms(&record));
        Ok(admin::SetWebhookResponse { secret: shown, old_secret_until_ms })
    }

    pub(super) async fn show_webhook(&self, app: AppId, name: &str) -> Result<admin::Webhook, Status> {
        self.linearize().await?;
        let record = self.tables.webhook(app).ok_or_else(|| no_webhook(name))?;
        let state = self.webhooks.state_of(app).filter(|state| state.generation == record.generation);
        // What was taken may not be committed yet.
        let place = state.as_ref().map_or(record.place, |state| state.place);
        let first =
            receipts::page(&self.tables, place, PageLimits { rows: 1, bytes: 1 }).rows.into_iter().next();
        let now_ms = self.gate.now_ms();
        let mut states: Vec<_> =
            record.webhook.kinds.iter().map(|code| ReceiptKind::from_code(*code).names().0).collect();
        states.dedup();
        Ok(admin::Webhook {
            app: name.to_owned(),
            old_secret_until_ms: self.old_secret_until_ms(&record),
            url: record.webhook.url,
            expand: record.webhook.expand,
            states,
            cursor: record.place.to_string(),
            lag_ms: first.map_or(0, |row| now_ms.saturating_sub(row.at_ms).max(1)),
            last_error: state.as_ref().map(|state| state.last_error.clone()).unwrap_or_default(),
            failures: state.as_ref().map_or(0, |state| state.failures),
            next_attempt_ms: state.as_ref().map_or(0, |state| state.next_attempt_ms),
            gone: record.is_gone,
            set_at_ms: self.tables.true_ms(record.set_at_ms),
        })
    }

    fn old_secret_until_ms(&self, record: &WebhookRecord) -> u64 {
        let until_ms = record.old_secrets.first().map_or(0, |newest| newest.until_ms);
        if until_ms > self.gate.now_ms() { until_ms } else { 0 }
    }

    /// Says whether there was one.
    pub(super) async fn drop_webhook(&self, act: Act, app: AppId) -> Result<bool, Status> {
        self.linearize().await?;
        let was_set = self.tables.webhook(app).is_some();
        self.commit_as(act, CommandBody::RemoveWebhook { app }).await?;
        Ok(was_set)
    }
}

/// Scheme, host and port: any other part of a URL may be a secret.
fn site(url: &str) -> String {
    let url: http::Uri = url.parse().unwrap_or_default();
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", url.scheme_str().unwrap_or_default(), url.host().unwrap_or_default())
}

fn no_webhook(app: &str) -> Status {
    Reason::WebhookNotFound.status(format!("app {app:?} has no webhook: `carillon webhook set URL` sets one"))
}

/// The codes of the states named.
fn kinds(states: &[String]) -> Result<Vec<u8>, Status> {
    let mut kinds = Vec::new();
    for name in states {
        let named = ReceiptKind::named(name);
        if named.is_empty() {
            let why = format!("there is no {name:?}; there are {STATES}");
            return Err(wrong(Reason::FieldInvalid, "states", why));
        }
        kinds.extend(named.into_iter().map(ReceiptKind::code));
    }
    // A node of the first release has no name for later reasons, which `dropped` means anyway.
    kinds.retain(|code| !matches!(State::from_code(*code), Some(State::Dropped(reason)) if reason > DropReason::TerminalDeleted));
    kinds.sort_unstable();
    kinds.dedup();
    Ok(kinds)
}
