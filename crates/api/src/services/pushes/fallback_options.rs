//! Validates the fallback options of a push, and refuses pushes that cannot have a fallback.

use std::ops::RangeInclusive;

use cluster_grpc::admin;
use cluster_proto::{
    Qos,
    command::AcceptPush,
    fallback::{FallbackOptions, Proof, Reached},
    receipts::Feed,
};
use tonic::Status;

use crate::{
    reason::Reason,
    services::{Services, validate::wrong},
};

const AFTER_MS: RangeInclusive<u64> = 1_000..=30 * 86_400_000;

pub(super) fn read(
    asked: &admin::FallbackOptions,
    request: &admin::PushRequest,
) -> Result<FallbackOptions, Status> {
    if !AFTER_MS.contains(&asked.after_ms) {
        return Err(wrong(Reason::FieldInvalid, "fallback.after_ms", "must be from 1 second to 30 days"));
    }
    if asked.unless_opened
        && request.wake.as_ref().is_some_and(|wake| wake.form() == admin::WakeForm::Declarative)
    {
        let why =
            "browsers do not report that a declarative notification was opened: choose another wake form";
        return Err(wrong(Reason::FieldsConflict, "fallback.unless_opened", why));
    }
    let proof = match (asked.unless_displayed, asked.unless_opened) {
        (false, false) => Proof::Delivered,
        (true, false) => Proof::Displayed,
        (false, true) => Proof::Opened,
        (true, true) => {
            let why = "unless_displayed and unless_opened are both set: give only one of them";
            return Err(wrong(Reason::FieldsConflict, "fallback.unless_displayed", why));
        }
    };
    let unless = Reached { proof, counts_native: !asked.include_native }.into();
    Ok(FallbackOptions { after_ms: asked.after_ms, unless })
}

pub(super) fn to_proto(options: FallbackOptions) -> admin::FallbackOptions {
    let Reached { proof, counts_native } = options.unless.reached();
    admin::FallbackOptions {
        after_ms: options.after_ms,
        unless_opened: proof == Proof::Opened,
        unless_displayed: proof == Proof::Displayed,
        include_native: !counts_native,
    }
}

impl Services {
    pub(super) async fn check_fallback(&self, push: &AcceptPush) -> Result<(), Status> {
        if push.message.qos == Qos::AtMostOnce {
            let why =
                "no terminal acknowledges a push with QoS 0, so all would be handed over: set qos to 1 or 2";
            return Err(wrong(Reason::FieldsConflict, "fallback", why));
        }
        if push.audience.mentions_topic() {
            let why =
                "the subscribers of a topic cannot be handed over: select terminals by id, alias or tag";
            return Err(wrong(Reason::FieldsConflict, "fallback", why));
        }
        let app = push.message.app;
        let has_webhook = || self.tables.webhook(app, Feed::Fallback).is_some_and(|webhook| !webhook.is_gone);
        if has_webhook() {
            return Ok(());
        }
        self.linearize().await?;
        // A retry gets its first response even if the webhook has been removed since.
        if has_webhook()
            || push.idempotency.as_ref().is_some_and(|call| self.tables.knows_key(app, &call.key))
        {
            return Ok(());
        }
        let why = "the app has no fallback webhook, or its receiver responded with 410: set one with \
                   `carillon webhook set --fallback URL`";
        Err(wrong(Reason::WebhookNotFound, "fallback", why))
    }
}
