//! The push services of an app, and the addresses and inboxes of its terminals.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Level, TerminalNo, login::Secret};

/// A kind of push service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Service {
    /// RFC 8030, which includes UnifiedPush.
    WebPush,
    /// Firebase Cloud Messaging.
    Fcm,
    /// The Apple Push Notification service.
    Apns,
    /// The operator's own receiver, which passes wakes on to other vendors. Needs [`Level::V0_4`].
    Webhook,
}

impl Service {
    /// All services, in stored order.
    pub const ALL: [Self; 4] = [Self::WebPush, Self::Fcm, Self::Apns, Self::Webhook];

    /// Returns the name used in the API, the CLI and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::WebPush => "webpush",
            Self::Fcm => "fcm",
            Self::Apns => "apns",
            Self::Webhook => "webhook",
        }
    }

    /// Returns the level that introduced the service.
    pub fn since(self) -> Level {
        if self == Self::Webhook { Level::V0_4 } else { Level::V0_3 }
    }
}

/// An app's account at a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceRow {
    /// The kind of service.
    pub service: Service,
    /// The details that are safe to show, by name: the subject and public key, the project, or the team and topic.
    pub details: Vec<(String, String)>,
    /// The keys, in the format of the crate `wake`. Apply does not read them.
    pub credentials: Secret,
}

impl ServiceRow {
    /// Returns one of the details.
    pub fn detail(&self, name: &str) -> Option<&str> {
        self.details.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// Returns the channels of a webhook, each with the wakes that it takes in a second.
    pub fn channels(&self) -> impl Iterator<Item = (&str, u32)> {
        let all = self.detail("channels").unwrap_or_default().split(' ');
        all.filter_map(|text| text.split_once('=').and_then(|(name, rate)| Some((name, rate.parse().ok()?))))
    }
}

/// An app's wake settings. Once written, the row stays until the app is removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakeAppRow {
    /// Each account, with a version that is different each time it is set.
    pub services: Vec<(ServiceRow, u64)>,
    /// The web origins that may call the inbox.
    pub origins: Vec<String>,
    /// The ids of the signing keys that an operator has retired since this row exists.
    pub retired_keys: Vec<String>,
    /// The pauses that a new leader must continue.
    pub pauses: Vec<WakePause>,
}

/// A time in which a service or Web Push host gets no requests from an app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakePause {
    /// The kind of service.
    pub service: Service,
    /// The sender's name for the service or host.
    pub destination: String,
    /// When the pause ends, in log time.
    pub until_ms: u64,
}

impl WakeAppRow {
    /// Returns the account at a service, and its version.
    pub fn service(&self, service: Service) -> Option<&(ServiceRow, u64)> {
        self.services.iter().find(|(row, _)| row.service == service)
    }

    /// Returns the version of the account that can wake a target.
    pub fn version_for(&self, target: &Target) -> Option<u64> {
        let (row, version) = self.service(target.service())?;
        let has_channel = |channel| row.channels().any(|(name, _)| name == channel);
        target.channel().is_none_or(|(channel, _)| has_channel(channel)).then_some(*version)
    }

    /// Returns the version of the account at a service.
    pub fn version(&self, service: Service) -> Option<u64> {
        self.service(service).map(|(_, version)| *version)
    }
}

/// The name by which a service knows a terminal. It is confidential, so `Debug` shows only the service.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The endpoint URL of a push subscription.
    WebPush(String),
    /// An FCM registration token.
    FcmToken(String),
    /// A Firebase installation id.
    FcmInstallation(String),
    /// An APNs device token, in lower-case hexadecimal.
    Apns(String),
    /// Like [`Self::Apns`], in the development environment.
    ApnsSandbox(String),
    /// One of the other names, of an app that has no Carillon library. Needs [`Level::V0_4`].
    Native(NativeApp, Box<Self>),
    /// A channel of the app's webhook, a colon, and the vendor's token. Needs [`Level::V0_4`].
    Webhook(String),
    /// One of the other names, of an app that has no permission to show notifications. Needs [`Level::V0_4`].
    Muted(Box<Self>),
}

/// The component that shows the notifications of an app that has no Carillon library.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NativeApp {
    /// The operating system, Firebase's SDK, or the site's own service worker.
    Platform,
    /// OneSignal's SDK.
    OneSignal,
}

/// A set of addresses that an audience can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AddressKind {
    /// All addresses.
    Any,
    /// The addresses of apps that have no Carillon library.
    Native,
    /// The addresses at one service.
    At(Service),
    /// The addresses of apps that have no permission to show notifications.
    Muted,
}

impl AddressKind {
    /// Returns all kinds.
    pub fn all() -> impl Iterator<Item = Self> {
        [Self::Any, Self::Native, Self::Muted].into_iter().chain(Service::ALL.map(Self::At))
    }

    /// Returns the name that follows `address:` in an audience.
    pub fn name(self) -> &'static str {
        match self {
            Self::Any => "any",
            Self::Native => "native",
            Self::Muted => "muted",
            Self::At(service) => service.name(),
        }
    }

    /// Returns the kind with this name, or a text that lists the names.
    pub fn parse(name: &str) -> Result<Self, String> {
        Self::all().find(|kind| kind.name() == name).ok_or_else(|| {
            format!("expected one of {}", Self::all().map(Self::name).collect::<Vec<_>>().join(", "))
        })
    }
}

impl Target {
    /// Returns the service that knows this name.
    pub fn service(&self) -> Service {
        match self {
            Self::WebPush(_) => Service::WebPush,
            Self::FcmToken(_) | Self::FcmInstallation(_) => Service::Fcm,
            Self::Apns(_) | Self::ApnsSandbox(_) => Service::Apns,
            Self::Webhook(_) => Service::Webhook,
            Self::Native(_, target) | Self::Muted(target) => target.service(),
        }
    }

    /// Returns the URL or token.
    pub fn as_str(&self) -> &str {
        match self {
            Self::WebPush(text) | Self::FcmToken(text) | Self::FcmInstallation(text) => text,
            Self::Apns(text) | Self::ApnsSandbox(text) | Self::Webhook(text) => text,
            Self::Native(_, target) | Self::Muted(target) => target.as_str(),
        }
    }

    /// Returns what shows the notifications, if the app has no Carillon library.
    pub fn native(&self) -> Option<NativeApp> {
        if let Self::Native(app, _) = self { Some(*app) } else { None }
    }

    /// Returns whether the app has no permission to show notifications.
    pub fn is_muted(&self) -> bool {
        matches!(self, Self::Muted(_))
    }

    /// Returns the name without the information that it is native or muted.
    pub fn bare(&self) -> &Self {
        if let Self::Native(_, target) | Self::Muted(target) = self { target } else { self }
    }

    /// Returns the channel and the token of a webhook's address.
    pub fn channel(&self) -> Option<(&str, &str)> {
        if let Self::Webhook(text) = self.bare() { text.split_once(':') } else { None }
    }

    /// Returns the level that the target needs.
    pub fn since(&self) -> Level {
        if matches!(self, Self::Native(..) | Self::Muted(_)) { Level::V0_4 } else { self.service().since() }
    }
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Target({})", self.service().name())
    }
}

/// The values for which a text is encrypted (RFC 8291).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalKey {
    /// An uncompressed P-256 point.
    pub p256dh: Vec<u8>,
    /// The authentication secret of 16 bytes.
    pub auth: Secret,
}

/// Where a terminal is woken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// The terminal's name at its service.
    pub target: Target,
    /// Always present for Web Push.
    pub key: Option<TerminalKey>,
}

impl Address {
    /// Returns whether the app has no Carillon library.
    pub fn is_native(&self) -> bool {
        self.target.native().is_some()
    }

    /// Marks a parsed address as native, if `app` is given.
    #[must_use]
    pub fn of_native(self, app: Option<NativeApp>) -> Self {
        match app {
            Some(app) => Self { target: Target::Native(app, Box::new(self.target)), ..self },
            None => self,
        }
    }

    /// Marks a parsed address as muted.
    #[must_use]
    pub fn muted(self) -> Self {
        Self { target: Target::Muted(Box::new(self.target)), ..self }
    }
}

/// A terminal's stored address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressRow {
    /// The address as registered.
    pub address: Address,
    /// Different for every registration, so that a late failure cannot remove a newer address.
    pub version: u64,
    /// When the address was registered, in milliseconds since the Unix epoch.
    pub set_at_ms: u64,
    /// The authority under which the address was registered.
    pub authority: WakeAuthority,
    /// The version of the account for which the service rejected this address. Setting either again ends the suspension.
    pub suspended_for: Option<u64>,
    /// The wait after the last failure, which applies to all pushes.
    pub back_off: Option<BackOff>,
}

/// A time in which an address gets no wakes. That of a newer account is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackOff {
    /// The version of the account that has to wait.
    pub account: u64,
    /// When the wait ends, in log time.
    pub until_ms: u64,
}

/// Lets one command void many addresses and inbox secrets without rewriting them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakeAuthority {
    /// The app's revocation time at registration. A later revocation voids the registration.
    pub app_revoked_until: u64,
    /// The key that signed the registrant's credential or token. Retiring it voids the registration.
    pub signed_by: Option<String>,
}

/// The secret that authorises a terminal's inbox. It outlives a dead address, so the terminal can register another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboxRow {
    /// The SHA-256 of the secret.
    pub secret_hash: [u8; 32],
    /// The authority under which the secret was issued.
    pub authority: WakeAuthority,
}

/// The secret that a caller of the inbox has presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboxAccess {
    /// The terminal that the secret names.
    pub no: TerminalNo,
    /// The SHA-256 of the secret.
    pub secret_hash: [u8; 32],
}

/// The party that changes an address. Apply checks it again, because a revocation may precede the command in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Registrant {
    /// A back-end, which the API has authorised.
    BackEnd,
    /// The terminal, with a credential issued at this time, in seconds since the Unix epoch.
    Credential(u64),
    /// The terminal, with the inbox secret that has this hash.
    Inbox([u8; 32]),
}
