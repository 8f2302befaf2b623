//! `Wakes/Test`: sends one notification to a terminal's address, without a push.

use std::sync::Arc;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Message, MessageProperties, PushId, PushKind, Qos, TerminalId,
    audit::Act,
    wake::{Form, NOTIFICATION_TYPE, WakeOptions},
};
use tonic::Status;
use wake::Envelope;

use super::accounts;
use crate::{
    reason::Reason,
    services::{Services, pushes::notification},
};

const TITLE: &str = "Test notification";
const TTL_MS: u64 = 60_000;

impl Services {
    pub(super) async fn send_test_wake(
        &self,
        act: Act,
        app: AppId,
        id: &TerminalId,
    ) -> Result<admin::TestWakeResponse, Status> {
        let no = self.addressable(app, id).await?;
        if self.tables.is_outbound_paused() {
            let why = "outbound traffic is paused after a restore or recovery: see `carillon cluster resume`";
            return Err(Reason::OutboundPaused.status(why));
        }
        let Some((_, address)) = self.tables.wake_addresses(app, [no]).pop() else {
            let why = format!("terminal {id} has no wake address: set one with `carillon terminal address`");
            return Err(Reason::WakeAddressNotFound.status(why));
        };
        let service = address.address.target.service();
        let settings = self.tables.wake_settings(app);
        let (row, version) = settings.service(service).ok_or_else(|| accounts::not_found(service))?;
        self.wakes.follow_options();
        let account = self.wakes.account(app, row, *version);
        let account = account.map_err(|invalid| Reason::WakeKeysUnreadable.status(invalid.to_string()))?;
        self.record(act).await?;

        let now_ms = self.authorizer.now_ms();
        let options = WakeOptions { form: Form::Sealed, grace_ms: 0, placeholder: TITLE.to_owned() };
        let content = wake::Content::new(envelope(app, now_ms), options);
        let response = self.wakes.test(&self.tables, (app, account), (no, address), content).await;
        Ok(admin::TestWakeResponse {
            service: service.name().to_owned(),
            result: response.verdict.name().to_owned(),
            words: response.text,
        })
    }
}

/// No push has the id 0, so terminals can recognise a test.
fn envelope(app: AppId, now_ms: u64) -> Envelope {
    let content = admin::Notification { title: TITLE.to_owned(), ..Default::default() };
    let message = Message {
        app,
        kind: PushKind::Identity,
        topic: notification::TOPIC_DEFAULT.to_owned(),
        qos: Qos::AtLeastOnce,
        payload: notification::encode(content).into(),
        properties: MessageProperties {
            content_type: Some(NOTIFICATION_TYPE.to_owned()),
            ..Default::default()
        },
        publisher: None,
        retain: false,
        tells_expiry: true,
    };
    Envelope {
        id: PushId(0),
        wave: PushId(0),
        time_ms: now_ms,
        expires_at_ms: now_ms + TTL_MS,
        urgent: true,
        collapse_key: None,
        message: Arc::new(message),
    }
}
