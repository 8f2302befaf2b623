//! The inbox requests that an edge forwards to the leader, and their responses.

use serde::{Deserialize, Serialize};

use super::After;
use crate::{
    AppId, Message, PushId, TerminalId, TerminalNo,
    wake::{Address, Click, InboxAccess, InboxReport, Service},
};

/// The most push ids in one list of a request.
pub const INBOX_IDS_MAX: usize = 100;
/// The most requests of one edge that wait for the leader.
pub const INBOX_REQUESTS_MAX: usize = 256;

/// One HTTP request to the inbox.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InboxRequest {
    pub caller: InboxCaller,
    /// The `Origin` header. If present, it must be one of the origins that the terminal's app allows.
    pub origin: Option<String>,
    pub call: InboxCall,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InboxCaller {
    /// An inbox secret, which only the leader can check.
    Secret(InboxAccess),
    /// A credential whose signature and expiry the edge has checked. It allows only the calls that concern
    /// the terminal's wake address.
    Credential {
        /// The terminal's app.
        app: AppId,
        /// The terminal's id.
        terminal: TerminalId,
        /// The terminal's number.
        no: TerminalNo,
        /// When the credential was issued, in seconds since the Unix epoch.
        issued_at: u64,
        /// The id of the key that signed the credential.
        kid: String,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum InboxCall {
    /// Returns [`InboxReply::Page`].
    Fetch {
        /// The page starts after these pushes.
        after: After,
        /// The pushes to check for recalls.
        shown: Vec<PushId>,
    },
    /// Returns [`InboxReply::Reported`].
    Report(InboxReport),
    /// Returns [`InboxReply::Address`].
    GetAddress,
    /// Sets the address and, if given, the hash of a new inbox secret. Returns [`InboxReply::Done`].
    SetAddress(Address, Option<[u8; 32]>),
    /// Removes the address and the inbox secret. Returns [`InboxReply::Done`].
    RemoveAddress,
    /// Changes the language or time zone. Returns [`InboxReply::Done`].
    SetProfile(crate::profile::ProfileChange),
    /// Like [`Self::Report`], with the buttons by which pushes were opened. Needs [`crate::Level::V0_4`].
    ReportClicks(InboxReport, Vec<Click>),
}

/// The leader's response to an [`InboxRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum InboxReply {
    /// Some of the pushes that the terminal is owed.
    Page(InboxPage),
    /// The report is committed.
    Reported {
        /// How many of its ids name a push to this terminal.
        known: u64,
    },
    /// The data that a terminal needs to register an address.
    Address {
        /// The service of the terminal's address, if it has one.
        service: Option<Service>,
        /// The app's VAPID public key, if it has one.
        vapid_public_key: Option<String>,
    },
    /// The change is committed.
    Done,
    /// The request failed.
    Refused(InboxRefusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InboxRefusal {
    /// The secret or credential is not valid for this call, or the client certificate is revoked.
    Unauthorized,
    /// The terminal's app does not allow the request's `Origin`.
    Origin,
    /// The terminal's app does not use wakes, so the terminal gets no inbox secret. Also returned if the
    /// cluster's level is too low for the address's push service.
    NotEnabled,
    /// The terminal or its app has exceeded its rate.
    TooOften {
        /// How long the caller must wait.
        wait_ms: u64,
    },
    /// The cluster is below [`crate::Level::V0_3`].
    Level,
    /// A restore or recovery has paused delivery.
    Paused,
    /// The request cannot be served now, for example because there is no leader. A change may still be committed.
    Unavailable,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct InboxPage {
    /// The urgent pushes, and then the others, each in dispatch order.
    pub pushes: Vec<InboxPush>,
    /// The pushes in the request's `shown` list that the device must remove: each is recalled or dismissed, or a
    /// later push with its collapse key was dismissed.
    pub recalled: Vec<PushId>,
    /// If set, more pushes may be owed, even if this page is empty.
    pub next: Option<After>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InboxPush {
    /// The id by which terminals know the push, as in `PushMetadata::id`.
    pub id: PushId,
    /// The id under which the push is dispatched to this terminal.
    pub wave: PushId,
    /// When the push was released or accepted, as in [`super::PushMetadata::time_ms`].
    pub time_ms: u64,
    /// When the push expires, in milliseconds since the Unix epoch.
    pub expires_at_ms: u64,
    pub urgent: bool,
    pub collapse_key: Option<String>,
    pub message: Message,
}
