//! A mock, an account at one of its services, and a device.

use std::{fs, io, net::Ipv4Addr, sync::Arc};

use cluster_proto::{
    AppId, Message, MessageProperties, PushId, PushKind, Qos,
    wake::{AddressRow, Form, NOTIFICATION_TYPE, NativeApp, Overrides, WakeOptions},
};
use serde_json::json;
use wake::{Account, ApnsKey, Client, Credentials, Envelope, Options, Response, Verdict, address};
use wake_mocks::{Device, Kind, Mock, Received, Settings};

pub(crate) const APP: AppId = AppId(1);
pub(crate) const SERVICES: [Kind; 4] = [Kind::WebPush, Kind::UnifiedPush, Kind::Fcm, Kind::Apns];

pub(crate) struct Fixture {
    pub(crate) mock: Mock,
    pub(crate) account: Account,
    pub(crate) device: Device,
    pub(crate) to: AddressRow,
    pub(crate) envelope: Envelope,
    pub(crate) options: WakeOptions,
    pub(crate) overrides: Overrides,
    /// The sender's clock.
    pub(crate) now_ms: u64,
}

impl Fixture {
    pub(crate) fn new(kind: Kind) -> Self {
        Self::with(kind, Settings::default())
    }

    pub(crate) fn with(kind: Kind, settings: Settings) -> Self {
        let mock = Mock::with(settings);
        let account = account(&client(options(&mock)), credentials(&mock, kind));
        let (device, now_ms) = (mock.device(kind), mock.now_ms());
        let envelope = Envelope {
            id: PushId(7),
            wave: PushId(7),
            time_ms: now_ms,
            expires_at_ms: now_ms + 60_000,
            urgent: false,
            collapse_key: None,
            message: notification("a private text"),
        };
        let options = WakeOptions { form: Form::Sealed, grace_ms: 0, placeholder: "New message".into() };
        Self {
            to: row(&device),
            mock,
            account,
            device,
            envelope,
            options,
            overrides: Overrides::default(),
            now_ms,
        }
    }

    /// Returns a device without a library, and a notification with every member.
    pub(crate) fn native(kind: Kind, app: NativeApp) -> Self {
        let mut f = Self::new(kind);
        f.to.address = f.to.address.of_native(Some(app));
        let notification = json!({
            "title": "Shipped", "body": "Monday", "link": "https://shop.test/7", "image": "https://shop.test/7.png",
            "data": { "order": "7" }, "badge": 3, "sound": "bell.caf", "channel": "orders", "thread": "parcels",
            "interruption": "time-sensitive", "actions": [{ "id": "track", "title": "Track", "link": "shop://track" }],
        });
        f.envelope.message = message(NOTIFICATION_TYPE, notification.to_string());
        f
    }

    pub(crate) async fn send_to(&self, to: &AddressRow) -> Response {
        let content = wake::Content::new(self.envelope.clone(), self.options.clone())
            .with(self.overrides.clone(), None);
        let response = self.account.send(to, &content, self.now_ms).await;
        assert!(!response.text.contains(self.device.token()), "{response:?}");
        response
    }

    pub(crate) async fn send(&self) -> Response {
        self.send_to(&self.to).await
    }

    /// Sends a wake that must be accepted without breaking a rule.
    pub(crate) async fn deliver(&self) -> Received {
        let response = self.send().await;
        assert_eq!(self.mock.violations(), [""; 0]);
        assert_eq!(response.verdict, Verdict::Accepted, "{:?}: {response:?}", self.device.kind());
        self.device.received().pop().unwrap()
    }
}

pub(crate) fn options(mock: &Mock) -> Options {
    Options {
        allow_networks: vec![wake_mocks::NETWORK.parse().unwrap()],
        ca: Some(mock.ca_file().into()),
        key_file: None,
        collapse_visible: false,
        fcm_url: Some(mock.fcm_url()),
        apns_url: Some(mock.apns_url()),
    }
}

/// Returns a client that resolves only the mock's names.
pub(crate) fn client(options: Options) -> Client {
    let resolver = |host: &str| match host {
        "localhost" | "127.0.0.1" | "push.mock.test" | "other.test" => Ok(vec![Ipv4Addr::LOCALHOST.into()]),
        _ => Err(io::ErrorKind::NotFound.into()),
    };
    Client::with_resolver(options, Arc::new(resolver)).unwrap()
}

pub(crate) fn account(client: &Client, credentials: Credentials) -> Account {
    client.account(APP, &client.service_row(APP, credentials, None).unwrap()).unwrap()
}

pub(crate) fn vapid(private_key: Option<&[u8]>) -> Credentials {
    Credentials::WebPush { subject: wake_mocks::SUBJECT.into(), private_key: private_key.map(Vec::from) }
}

pub(crate) fn credentials(mock: &Mock, kind: Kind) -> Credentials {
    match kind {
        Kind::WebPush | Kind::UnifiedPush => vapid(None),
        Kind::Fcm | Kind::FcmInstallation => {
            Credentials::Fcm { service_account: fs::read(mock.service_account_file()).unwrap() }
        }
        Kind::Apns | Kind::ApnsSandbox => Credentials::Apns {
            key: apns_key(mock),
            sandbox: None,
            team_id: wake_mocks::APNS_TEAM_ID.into(),
            topic: wake_mocks::APNS_TOPIC.into(),
        },
    }
}

pub(crate) fn apns_key(mock: &Mock) -> ApnsKey {
    ApnsKey { id: wake_mocks::APNS_KEY_ID.into(), file: fs::read(mock.apns_key_file()).unwrap() }
}

pub(crate) fn row(device: &Device) -> AddressRow {
    let key = address::key(&device.p256dh(), &device.auth()).ok();
    let address = match device.kind() {
        Kind::WebPush | Kind::UnifiedPush => address::web_push(device.subscription().as_bytes()),
        kind @ (Kind::Fcm | Kind::FcmInstallation) => address::fcm(device.token(), kind != Kind::Fcm, key),
        kind @ (Kind::Apns | Kind::ApnsSandbox) => address::apns(device.token(), kind != Kind::Apns, key),
    };
    AddressRow {
        address: address.unwrap(),
        version: 1,
        set_at_ms: 0,
        authority: Default::default(),
        back_off: None,
        suspended_for: None,
    }
}

pub(crate) fn notification(body: &str) -> Arc<Message> {
    message(
        NOTIFICATION_TYPE,
        json!({ "title": "Hi", "body": body, "link": "https://shop.test/#a" }).to_string(),
    )
}

pub(crate) fn message(content_type: &str, payload: String) -> Arc<Message> {
    Arc::new(Message {
        app: APP,
        kind: PushKind::Identity,
        topic: "news".into(),
        qos: Qos::AtLeastOnce,
        payload: payload.into(),
        properties: MessageProperties { content_type: Some(content_type.into()), ..Default::default() },
        retain: false,
        tells_expiry: false,
        publisher: None,
    })
}

/// The receiver's keys in section 5 of RFC 8291.
pub(crate) mod rfc {
    pub(crate) const PRIVATE: &str = "q1dXpw3UpT5VOmu_cf_v6ih07Aems3njxI-JWgLcM94";
    pub(crate) const PUBLIC: &str =
        "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcxaOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4";
    pub(crate) const AUTH: &str = "BTBZMqHH6r4Tts7J_aSIgg";
}
