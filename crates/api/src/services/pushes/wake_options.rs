//! Validates the wake options of a push, and refuses pushes that cannot wake.

use std::sync::Arc;

use cluster_grpc::admin;
use cluster_proto::{
    Message, PushId, Qos,
    command::{AcceptOption, AcceptPush, Translation},
    wake::{Form, WakeOptions},
};
use tonic::Status;
use wake::Envelope;

use crate::{
    reason::Reason,
    services::{
        Services,
        validate::{too_much, wrong},
    },
};

const GRACE_DEFAULT_MS: u64 = 5_000;
pub(crate) const GRACE_MAX_MS: u64 = 3_600_000;
const PLACEHOLDER_DEFAULT: &str = "New notification";
pub(crate) const PLACEHOLDER_LEN_MAX: usize = 128;

pub(super) fn read(asked: &admin::WakeOptions, request: &admin::PushRequest) -> Result<WakeOptions, Status> {
    if request.now_or_never {
        let why = "a now-or-never push (now_or_never, --ttl 0s) is dropped for offline terminals: give it a time to live";
        return Err(wrong(Reason::FieldsConflict, "wake", why));
    }
    let form = match admin::WakeForm::try_from(asked.form) {
        Ok(admin::WakeForm::Sealed) => Form::Sealed,
        Ok(admin::WakeForm::Signal) => Form::Signal,
        Ok(admin::WakeForm::Plain) => Form::Plain,
        Ok(admin::WakeForm::Declarative) => Form::Declarative,
        Err(_) => {
            return Err(wrong(
                Reason::FieldInvalid,
                "wake.form",
                "must be SEALED, SIGNAL, PLAIN or DECLARATIVE",
            ));
        }
    };
    // A wake is useless once the push has expired or its terminal is handed over.
    let limits = [request.ttl_ms, request.fallback.as_ref().map_or(0, |fallback| fallback.after_ms)];
    let limit_ms = limits.into_iter().filter(|ms| *ms > 0).min().unwrap_or(u64::MAX);
    let grace_ms = asked.grace_ms.unwrap_or(GRACE_DEFAULT_MS.min(limit_ms / 2));
    if grace_ms >= limit_ms {
        let why =
            "must be shorter than ttl_ms and fallback.after_ms, or connected terminals are woken too late";
        return Err(wrong(Reason::FieldsConflict, "wake.grace_ms", why));
    }
    if grace_ms > GRACE_MAX_MS {
        return Err(wrong(Reason::FieldInvalid, "wake.grace_ms", "must be at most one hour"));
    }
    if asked.placeholder.len() > PLACEHOLDER_LEN_MAX {
        return Err(too_much("wake.placeholder", asked.placeholder.len(), PLACEHOLDER_LEN_MAX, "bytes"));
    }
    let placeholder =
        if asked.placeholder.trim().is_empty() { PLACEHOLDER_DEFAULT } else { &asked.placeholder };
    Ok(WakeOptions { form, grace_ms, placeholder: placeholder.to_owned() })
}

impl Services {
    pub(super) async fn check_wake(&self, push: &AcceptPush, options: &WakeOptions) -> Result<(), Status> {
        check_message(push, options)?;
        let app = push.message.app;
        let has_service = || !self.tables.wake_settings(app).services.is_empty();
        if has_service() {
            return Ok(());
        }
        self.linearize().await?;
        // A retry gets its first response even if the service has been removed since.
        if has_service()
            || push.idempotency.as_ref().is_some_and(|call| self.tables.knows_key(app, &call.key))
        {
            return Ok(());
        }
        let why = "the app has no push service: set one with `carillon wake set`, or push without waking";
        Err(wrong(Reason::WakeServiceNotFound, "wake", why))
    }
}

fn check_message(push: &AcceptPush, options: &WakeOptions) -> Result<(), Status> {
    if push.message.qos == Qos::AtMostOnce {
        let why = "a push with QoS 0 is dropped for offline terminals: set qos to 1 or 2";
        return Err(wrong(Reason::FieldsConflict, "wake", why));
    }
    // Edges apply the ACL rules to subscribers, and a wake would bypass them.
    if push.audience.mentions_topic() {
        let why = "the subscribers of a topic cannot be woken: select terminals by id, alias or tag";
        return Err(wrong(Reason::FieldsConflict, "wake", why));
    }
    check_size("wake", push, push.message.clone(), options)
}

/// Checks that every translation fits into a wake, if the push wakes.
pub(super) fn check_texts(
    push: &AcceptPush,
    texts: &[Translation],
    options: &[AcceptOption],
) -> Result<(), Status> {
    let wake = options
        .iter()
        .find_map(|option| if let AcceptOption::Wake(wake) = option { Some(wake) } else { None });
    let Some(wake) = wake else { return Ok(()) };
    texts.iter().try_for_each(|Translation { language, payload }| {
        let message = Message { payload: payload.clone(), ..push.message.clone() };
        check_size(&format!("texts.{language}"), push, message, wake)
    })
}

fn check_size(field: &str, push: &AcceptPush, message: Message, options: &WakeOptions) -> Result<(), Status> {
    // `check_size` assumes the longest ids and times.
    let envelope = Envelope {
        id: PushId(0),
        wave: PushId(0),
        time_ms: 0,
        expires_at_ms: 0,
        urgent: push.options.urgent,
        collapse_key: push.options.collapse_key.clone(),
        message: Arc::new(message),
    };
    envelope.check_size(options).map_err(|invalid| wrong(Reason::WakeTooLarge, field, invalid.why))
}
