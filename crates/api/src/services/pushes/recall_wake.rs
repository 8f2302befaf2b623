//! Wakes the phones that may show a recalled push, so that they ask their inbox and remove the notification.
//!
//! The wakes belong to a push of their own, which gives them the usual rates, retries and status.

use cluster_grpc::admin;
use cluster_proto::{AppId, Qos, wake::RECALL_TYPE};
use tables::Refusal;
use tonic::Status;

use super::traced::CallTrace;
use crate::{
    auth::Caller,
    reason::Reason,
    services::{Services, validate::wrong},
    status,
};

const TOPIC: &str = "notifications/recall";
/// A phone that is offline for longer learns of the recall with its next wake.
const TTL_MS: u64 = 24 * 3_600_000;

impl Services {
    /// Refuses a recall that is to wake, before it has any effect, if the app or the cluster cannot wake for it.
    pub(in crate::services) fn check_recall_wake(&self, app: AppId, wakes: bool) -> Result<(), Status> {
        if wakes && !self.tables.has_wake_service(app) {
            let why =
                "the app has no push service: set one with `carillon wake set`, or recall without waking";
            return Err(wrong(Reason::WakeServiceNotFound, "wake", why));
        }
        if wakes && !self.tables.are_addresses_indexed() {
            return Err(status::refusal(&Refusal::AddressesNotIndexed));
        }
        Ok(())
    }

    /// Returns the id of the new push. `holders` is an audience, and `newest` the id of the last recalled push.
    pub(in crate::services) async fn wake_for_recall(
        &self,
        caller: &Caller,
        app: String,
        holders: &str,
        newest: u64,
    ) -> Result<u64, Status> {
        // A browser must show something for every wake, and a native app cannot ask.
        let audience = format!("({holders}) and address:fcm,apns and not address:native");
        let key = xxhash_rust::xxh3::xxh3_64(audience.as_bytes());
        let request = admin::PushRequest {
            app,
            audience: Some(admin::Audience { of: Some(admin::audience::Of::Expression(audience)) }),
            topic: TOPIC.to_owned(),
            properties: Some(admin::Properties {
                content_type: Some(RECALL_TYPE.to_owned()),
                ..Default::default()
            }),
            ttl_ms: TTL_MS.min(self.ttl_max.get().as_millis() as u64),
            // Neither quiet hours nor an opt-out should keep a wrong notification on the screen.
            priority: admin::Priority::Urgent.into(),
            ignore_opt_out: true,
            idempotency_key: format!("recall-{newest}-{key:016x}"),
            wake: Some(Box::new(admin::WakeOptions {
                form: admin::WakeForm::Plain.into(),
                ..Default::default()
            })),
            ..Default::default()
        };
        let trace = CallTrace::of(&tonic::metadata::MetadataMap::new());
        let pushed = self.push_one(caller, &trace, request, Qos::AtLeastOnce).await;
        pushed
            .map(|it| it.push)
            .map_err(|failed| status::after("the recall is done, but nobody is woken", &failed))
    }
}
