//! A phone or browser: its address and keys, what it has received, and how its service responds.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use base64::prelude::*;
use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::crypto::{self, DeviceKey};

/// The kinds of address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A browser's subscription, over HTTP/2.
    WebPush,
    /// Web Push at a second port, which has only HTTP/1.1.
    UnifiedPush,
    /// An FCM registration token.
    Fcm,
    /// A Firebase installation id.
    FcmInstallation,
    /// An APNs device token.
    Apns,
    /// A token of APNs' sandbox.
    ApnsSandbox,
}

/// How the service responds to a valid request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Script {
    /// Accepts it.
    #[default]
    Accept,
    /// Says in the service's way that the device has just been unregistered.
    Gone,
    /// Responds with this status.
    Status(u16),
    /// Responds with a status and the service's error code, such as `BadDeviceToken`.
    Error(u16, &'static str),
    /// Responds with a status and this value of `Retry-After`.
    RetryAfter(u16, &'static str),
    /// Responds with 200 and this value of `X-WNS-Status`, as Microsoft's service does for a message that it drops.
    WnsStatus(&'static str),
    /// Waits for [`Device::release`], and then accepts.
    Hang,
    /// Accepts, but breaks the stream instead of responding.
    AcceptAndBreak,
    /// Accepts, and responds with a body of a megabyte.
    AcceptAndFlood,
    /// Resets the stream with REFUSED_STREAM.
    RefuseStream,
}

/// The states of a phone in which its service holds back some wakes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Gets all wakes.
    #[default]
    Awake,
    /// Android's Doze, which only high priority ends.
    Dozing,
    /// Like [`Self::Dozing`], with an app that shows nothing. FCM demotes it after seven days.
    DozingSilently,
    /// The user has closed the iOS app, which then gets only alerts.
    ForceQuit,
}

/// A wake that the service accepted.
#[derive(Clone, Debug, Default)]
pub struct Received {
    /// The envelope or signal that the app ends up with, after decryption.
    pub envelope: Value,
    /// The JSON body that the service could read. Null for Web Push.
    pub request: Value,
    /// The encrypted part, if any.
    pub sealed: Option<Vec<u8>>,
    /// The JSON of that part, or null.
    pub decrypted: Value,
    /// The request's headers.
    pub headers: BTreeMap<String, String>,
    /// When it arrived, by the mock's clock.
    pub at_ms: u64,
    /// Whether a real service would delay or drop it, because of its rate or the device's [`Condition`].
    pub is_throttled: bool,
    pub(crate) expires_at_ms: u64,
    pub(crate) collapse_key: Option<String>,
}

/// A handle to a device. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Device(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    kind: Kind,
    token: String,
    port: u16,
    key: DeviceKey,
    record: Mutex<Record>,
    attempts: watch::Sender<usize>,
    released: watch::Sender<bool>,
}

#[derive(Debug, Default)]
pub(crate) struct Record {
    pub(crate) accepted: Vec<Received>,
    pub(crate) vapid_key: Option<String>,
    /// When FCM's allowance of collapsible messages is full again.
    pub(crate) burst_refilled_at_ms: u64,
    pub(crate) condition: Condition,
    next: VecDeque<Script>,
    always: Script,
}

impl Received {
    /// Returns what an app without a Carillon library reads: the decrypted JSON, FCM's `data`, or the body for APNs.
    pub fn native(&self) -> &Value {
        match self.request.get("message") {
            Some(message) => &message["data"],
            None if self.request.is_null() => &self.decrypted,
            None => &self.request,
        }
    }
}

impl Device {
    pub(crate) fn new(kind: Kind, port: u16) -> Self {
        let start = if kind == Kind::Fcm { "app:APA91b" } else { "" };
        Self(Arc::new(Inner {
            kind,
            token: format!("{start}{}", crypto::random_hex()),
            port,
            key: DeviceKey::generate(),
            record: Mutex::default(),
            attempts: watch::Sender::new(0),
            released: watch::Sender::new(false),
        }))
    }

    /// Returns the kind of address.
    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Returns the token or installation id. For Web Push, it is the end of the endpoint.
    pub fn token(&self) -> &str {
        &self.0.token
    }

    /// Returns the Web Push endpoint, at `localhost`.
    pub fn endpoint(&self) -> String {
        format!("https://localhost:{}/push/{}", self.0.port, self.0.token)
    }

    /// Returns the public key, in base64url.
    pub fn p256dh(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(&self.0.key.public)
    }

    /// Returns the authentication secret, in base64url.
    pub fn auth(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(self.0.key.auth)
    }

    /// Returns the JSON of a `PushSubscription`.
    pub fn subscription(&self) -> String {
        let keys = json!({ "p256dh": self.p256dh(), "auth": self.auth() });
        json!({ "endpoint": self.endpoint(), "expirationTime": null, "keys": keys }).to_string()
    }

    /// Binds the subscription to a VAPID public key. Otherwise it is bound to the first key that is used.
    pub fn bind(&self, public_key: &str) {
        self.record().vapid_key = Some(public_key.to_owned());
    }

    /// Adds responses for the next requests, one each.
    pub fn script(&self, next: impl IntoIterator<Item = Script>) {
        self.record().next.extend(next);
    }

    /// Sets the response for when [`Self::script`] has none left.
    pub fn always(&self, script: Script) {
        self.record().always = script;
    }

    /// Sets the phone's condition.
    pub fn set_condition(&self, condition: Condition) {
        self.record().condition = condition;
    }

    /// Ends every [`Script::Hang`], now and later.
    pub fn release(&self) {
        self.0.released.send_replace(true);
    }

    /// Returns the number of valid requests so far, whatever their responses.
    pub fn attempts(&self) -> usize {
        *self.0.attempts.borrow()
    }

    /// Waits until [`Self::attempts`] reaches `count`.
    pub async fn attempted(&self, count: usize) {
        let _ = self.0.attempts.subscribe().wait_for(|attempts| *attempts >= count).await;
    }

    /// Returns all accepted wakes, oldest first. Panics if one cannot be decrypted.
    pub fn received(&self) -> Vec<Received> {
        // Decrypting only here keeps the mock cheap in benchmarks.
        let mut all = self.record().accepted.clone();
        for wake in &mut all {
            let Some(sealed) = &wake.sealed else { continue };
            let text = self.decrypt(sealed).expect("the wake is encrypted for this device");
            wake.decrypted = serde_json::from_slice(&text).unwrap_or_default();
            let is_declarative = wake.decrypted["web_push"] == 8030;
            wake.envelope =
                if is_declarative { &wake.decrypted["notification"]["data"] } else { &wake.decrypted }
                    .clone();
        }
        all
    }

    /// Returns what the service would still deliver if the device had been offline until `now_ms`.
    pub fn kept_while_offline(&self, now_ms: u64) -> Vec<Received> {
        let (wakes_max, keys_max) = match self.kind() {
            Kind::Apns | Kind::ApnsSandbox => (1, 1),
            Kind::Fcm | Kind::FcmInstallation => (usize::MAX, 4),
            Kind::WebPush | Kind::UnifiedPush => (usize::MAX, usize::MAX),
        };
        let (mut kept, mut keys) = (Vec::new(), Vec::new());
        for wake in self.received().into_iter().rev().take(wakes_max) {
            if wake.collapse_key.as_ref().is_none_or(|key| !keys.contains(key) && keys.len() < keys_max) {
                keys.extend(wake.collapse_key.clone());
                kept.push(wake);
            }
        }
        kept.into_iter().rev().filter(|wake| wake.expires_at_ms > now_ms).collect()
    }

    /// Decrypts an `aes128gcm` body.
    pub fn decrypt(&self, body: &[u8]) -> Option<Vec<u8>> {
        self.0.key.decrypt(body)
    }

    pub(crate) fn record(&self) -> MutexGuard<'_, Record> {
        self.0.record.lock()
    }

    /// Counts an attempt, and returns its script once it no longer hangs.
    pub(crate) async fn next_script(&self) -> Script {
        let next = self.record().next.pop_front();
        let script = next.unwrap_or_else(|| self.record().always);
        self.0.attempts.send_modify(|attempts| *attempts += 1);
        if script == Script::Hang {
            let _ = self.0.released.subscribe().wait_for(|released| *released).await;
        }
        script
    }
}
