//! Implements `SetWebhook`, `GetWebhook` and `RemoveWebhook`, for receipts, events and fallbacks.

use cluster_grpc::admin;
use cluster_proto::{
    AppId, DropReason, Feature, State,
    command::{EventChange, Webhook},
    fallback::FallbackChange,
};
use outbound::webhook::{Secret, oldest_ms};
use raft_store::CommandBody;
use tables::{
    WebhookRecord,
    receipts::{Feed, ReceiptKind},
};
use tonic::{Request, Status};

use crate::{
    reason::Reason,
    services::{Services, validate::wrong},
};

const STATES: &str = "accepted, delivered, sent, expired, cancelled, collapsed, dropped, displayed, opened, clicked, woken, unwakeable, handed-over";

impl Services {
    pub(super) async fn put_webhook(
        &self,
        request: Request<admin::SetWebhookRequest>,
        feed: Feed,
    ) -> Result<admin::SetWebhookResponse, Status> {
        let caller = self.authorizer.allow(&request)?;
        let request = request.into_inner();
        let (app, name) = self.app_for(&caller, &request.app).await?;
        check_fields(&request, feed)?;
        self.webhooks.check_url(&request.url).map_err(|why| wrong(Reason::FieldInvalid, "url", why))?;
        let kinds = kinds(&request.states)?;
        self.linearize().await?;
        let is_mark = |code: &u8| {
            matches!(ReceiptKind::from_code(*code), ReceiptKind::Marked(_) | ReceiptKind::HandedOver)
        };
        if kinds.iter().any(is_mark) {
            self.require(Feature::Wakes)?;
        }
        if request.states.iter().any(|state| state == "clicked") {
            self.require(Feature::Clicks)?;
        }
        let from = match request.cursor.as_str() {
            "" => None,
            text => Some(self.cursor(app, feed, text)?),
        };
        let stays = self.tables.webhook(app, feed).is_some() && !request.new_secret;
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
        let act = caller.act(
            "webhook.set",
            name,
            format_args!("{}, {kept} secret{}", site(&request.url), of(feed)),
        );
        let webhook = Webhook { url: request.url, secret: secret.into(), expand: request.expand, kinds };
        let body = match feed {
            Feed::Receipts => CommandBody::SetWebhook { app, webhook, from },
            Feed::Events => CommandBody::Events(EventChange::SetWebhook(app, webhook, from)),
            Feed::Fallback => CommandBody::Fallback(FallbackChange::SetWebhook(app, webhook)),
        };
        self.commit_as(act, body).await?;
        tracing::info!(app = name, caller = caller.name, %feed, "set a webhook");
        let old_secret_until_ms =
            self.tables.webhook(app, feed).map_or(0, |record| self.old_secret_until_ms(&record));
        Ok(admin::SetWebhookResponse { secret: shown, old_secret_until_ms })
    }

    pub(super) async fn show_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
        feed: Feed,
    ) -> Result<admin::Webhook, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, name) = self.app_for(&caller, &request.get_ref().app).await?;
        self.linearize().await?;
        self.describe_webhook(app, name, feed).ok_or_else(|| no_webhook(name, feed))
    }

    pub(super) fn describe_webhook(&self, app: AppId, name: &str, feed: Feed) -> Option<admin::Webhook> {
        let record = self.tables.webhook(app, feed)?;
        let state = self.webhooks.state_of((app, feed)).filter(|state| state.generation == record.generation);
        // What was taken may not be committed yet.
        let place = state.as_ref().map_or(record.cursor, |state| state.place);
        let first_ms = oldest_ms(&self.tables, place).map(|at_ms| self.tables.true_ms(at_ms));
        let now_ms = self.authorizer.now_ms();
        let states = state_names(&record.webhook.kinds);
        Some(admin::Webhook {
            app: name.to_owned(),
            old_secret_until_ms: self.old_secret_until_ms(&record),
            url: record.webhook.url,
            expand: record.webhook.expand,
            states,
            cursor: record.cursor.to_string(),
            // What it fails to take may be purged meanwhile.
            lag_ms: first_ms.map_or(state.as_ref().map_or(0, |state| state.failures.min(1)), |at_ms| {
                now_ms.saturating_sub(at_ms).max(1)
            }),
            last_error: state.as_ref().map(|state| state.last_error.clone()).unwrap_or_default(),
            failures: state.as_ref().map_or(0, |state| state.failures),
            next_attempt_ms: state.as_ref().map_or(0, |state| state.next_attempt_ms),
            gone: record.is_gone,
            set_at_ms: self.tables.true_ms(record.set_at_ms),
            skipped: record.skipped.count,
            last_skipped: record.skipped.last,
            last_skipped_at_ms: match record.skipped.last_at_ms {
                0 => 0,
                at_ms => self.tables.true_ms(at_ms),
            },
        })
    }

    fn old_secret_until_ms(&self, record: &WebhookRecord) -> u64 {
        let until_ms = record.old_secrets.first().map_or(0, |newest| newest.until_ms);
        if until_ms > self.authorizer.now_ms() { until_ms } else { 0 }
    }

    pub(super) async fn drop_webhook(
        &self,
        request: Request<admin::WebhookRequest>,
        feed: Feed,
    ) -> Result<admin::RemoveWebhookResponse, Status> {
        let caller = self.authorizer.allow(&request)?;
        let (app, name) = self.app_for(&caller, &request.get_ref().app).await?;
        self.linearize().await?;
        let was_set = self.tables.webhook(app, feed).is_some();
        let body = match feed {
            Feed::Receipts => CommandBody::RemoveWebhook { app },
            Feed::Events => CommandBody::Events(EventChange::RemoveWebhook(app)),
            Feed::Fallback => CommandBody::Fallback(FallbackChange::RemoveWebhook(app)),
        };
        self.commit_as(caller.act("webhook.remove", name, of(feed).trim_start()), body).await?;
        tracing::info!(app = name, caller = caller.name, %feed, "removed a webhook");
        Ok(admin::RemoveWebhookResponse { was_set })
    }
}

/// Refuses the fields that a webhook of this feed cannot have.
pub(super) fn check_fields(request: &admin::SetWebhookRequest, feed: Feed) -> Result<(), Status> {
    if feed != Feed::Receipts && (request.expand || !request.states.is_empty()) {
        let field = if request.expand { "expand" } else { "states" };
        return Err(wrong(
            Reason::FieldInvalid,
            field,
            "this field applies only to the webhook for receipts: \
                 leave it out",
        ));
    }
    if feed == Feed::Fallback && !request.cursor.is_empty() {
        let why = "the fallback webhook always continues where it stopped: leave the cursor out";
        return Err(wrong(Reason::FieldInvalid, "cursor", why));
    }
    if request.new_secret && !request.secret.is_empty() {
        let why = "a generated secret is requested, but secret is also given: leave one out";
        return Err(wrong(Reason::FieldsConflict, "new_secret", why));
    }
    Ok(())
}

pub(super) fn state_names(kinds: &[u8]) -> Vec<String> {
    let mut states: Vec<_> = kinds.iter().map(|code| ReceiptKind::from_code(*code).names().0).collect();
    states.dedup();
    states
}

/// What tells the webhooks of an app apart in a sentence.
fn of(feed: Feed) -> &'static str {
    match feed {
        Feed::Receipts => "",
        Feed::Events => " for events",
        Feed::Fallback => " for fallbacks",
    }
}

/// Scheme, host and port: any other part of a URL may be a secret.
fn site(url: &str) -> String {
    let url: http::Uri = url.parse().unwrap_or_default();
    let port = url.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", url.scheme_str().unwrap_or_default(), url.host().unwrap_or_default())
}

fn no_webhook(app: &str, feed: Feed) -> Status {
    let what = of(feed);
    let flag = if feed == Feed::Receipts { String::new() } else { format!(" --{feed}") };
    Reason::WebhookNotFound
        .status(format!("app {app:?} has no webhook{what}: set one with `carillon webhook set{flag} URL`"))
}

/// The codes of the states named.
pub(super) fn kinds(states: &[String]) -> Result<Vec<u8>, Status> {
    let mut kinds = Vec::new();
    for name in states {
        let named = ReceiptKind::named(name);
        if named.is_empty() {
            let why = format!("there is no state {name:?}: use one of {STATES}");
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
