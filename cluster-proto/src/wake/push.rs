//! How a push wakes its terminals, and the results.

use serde::{Deserialize, Serialize};

use super::{Address, Service};
use crate::PushId;

/// The content type of a payload that is a notification.
pub const NOTIFICATION_TYPE: &str = "application/vnd.carillon.notification+json";
/// The content type of a push that only makes a terminal ask for its recalls.
pub const RECALL_TYPE: &str = "application/vnd.carillon.recall";

/// What a wake contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Form {
    /// The message, encrypted for the terminal.
    Sealed,
    /// Only the push's id. The terminal fetches the message from its inbox.
    Signal,
    /// The message, which FCM and APNs can read. Web Push is always encrypted.
    Plain,
    /// Like [`Self::Sealed`], as declarative Web Push where that fits.
    Declarative,
}

impl Form {
    /// Returns whether the message is encrypted at every service.
    pub fn is_sealed(self) -> bool {
        matches!(self, Self::Sealed | Self::Declarative)
    }

    /// Returns the form that an address gets. Without a key, a sealed message is left out, never sent readable.
    #[must_use]
    pub fn for_address(self, address: &Address) -> Self {
        if self.is_sealed() && address.key.is_none() { Self::Signal } else { self }
    }
}

/// The wake options of a push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakeOptions {
    /// What the wake contains.
    pub form: Form,
    /// How long a connected terminal has to acknowledge before it is woken.
    pub grace_ms: u64,
    /// The title to show if the message cannot be decrypted or fetched. The services can read it.
    pub placeholder: String,
}

/// JSON objects that are merged into the requests to some services. Apply does not read them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overrides(pub Vec<(Service, String)>);

impl Overrides {
    /// Returns the JSON for a service.
    pub fn of(&self, service: Service) -> Option<&str> {
        self.0.iter().find(|(other, _)| *other == service).map(|(_, json)| json.as_str())
    }
}

/// Why a terminal was not woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Unwakeable {
    /// The terminal has no address.
    NoAddress,
    /// The app has no account at the address's service.
    NoService,
    /// The service says that the address no longer exists.
    AddressGone,
    /// The service rejects the address for this account.
    AddressRejected,
    /// The address leads to a network that the node may not call.
    AddressForbidden,
    /// The service rejected this message.
    MessageRejected,
    /// Several attempts ended without a response.
    NoResponse,
    /// The terminal opted out after the push was released.
    OptedOut,
    /// The vendor behind a webhook's channel takes no more messages for now. Needs [`crate::Level::V0_4`].
    OverQuota,
}

impl Unwakeable {
    /// All reasons, in stored order.
    pub const ALL: [Self; 9] = [
        Self::NoAddress,
        Self::NoService,
        Self::AddressGone,
        Self::AddressRejected,
        Self::AddressForbidden,
        Self::MessageRejected,
        Self::NoResponse,
        Self::OptedOut,
        Self::OverQuota,
    ];

    /// Returns the name used in the API, the CLI and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoAddress => "no-address",
            Self::NoService => "no-service",
            Self::AddressGone => "address-gone",
            Self::AddressRejected => "address-rejected",
            Self::AddressForbidden => "address-forbidden",
            Self::MessageRejected => "message-rejected",
            Self::NoResponse => "no-response",
            Self::OptedOut => "opted-out",
            Self::OverQuota => "over-quota",
        }
    }
}

/// The result of waking a terminal for a push. A terminal gets at most one, and keeps it whatever its state becomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mark {
    /// The service accepted the wake.
    Woken,
    /// No further attempt is made.
    Unwakeable(Unwakeable),
}

impl Mark {
    /// Returns all marks, in stored order.
    pub fn all() -> impl Iterator<Item = Self> {
        [Self::Woken].into_iter().chain(Unwakeable::ALL.map(Self::Unwakeable))
    }

    /// Returns the byte that represents this mark in keys and receipt streams. No state or application receipt uses it.
    pub fn code(self) -> u8 {
        match self {
            Self::Woken => 0xd0,
            Self::Unwakeable(reason) => 0xd1 + reason as u8,
        }
    }

    /// Returns the mark with this code.
    pub fn from_code(code: u8) -> Option<Self> {
        Self::all().find(|mark| mark.code() == code)
    }

    /// Returns the mark's name in the API, and the reason if it has one.
    pub fn names(self) -> (&'static str, Option<&'static str>) {
        match self {
            Self::Woken => ("woken", None),
            Self::Unwakeable(reason) => ("unwakeable", Some(reason.name())),
        }
    }
}

/// Exists for a push that wakes, or that an inbox has returned.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakePushRow {
    /// `None` if the push wakes nobody.
    pub options: Option<WakeOptions>,
    /// How many terminals have each mark, in ascending order and without zeros.
    pub counts: Vec<(Mark, u64)>,
    /// Whether terminals on the opt-out list are woken too.
    pub ignores_opt_out: bool,
}

/// A released push or wave whose terminals may still have to be woken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRow {
    /// The id of the push or wave.
    pub id: PushId,
    /// Whether the push is urgent.
    pub urgent: bool,
    /// When connected terminals are woken too, in log time.
    pub grace_until_ms: u64,
}
