//! The commands for wake settings, for the sender, and for the inbox.

use serde::{Deserialize, Serialize};

use super::{Address, InboxAccess, Mark, Registrant, Service, ServiceRow, Unwakeable, WakePause};
use crate::{AppId, Level, PushId, TerminalNo, TerminalSet};

/// A change to wake settings, addresses or results.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum WakeChange {
    /// Sets or replaces an app's account at a service.
    SetService(AppId, ServiceRow),
    /// Removes an account. Addresses are kept.
    RemoveService(AppId, Service),
    /// Replaces the origins that may call an app's inboxes.
    SetOrigins(AppId, Vec<String>),
    /// Sets or removes the address of a registered terminal. Another terminal of the app that has the address loses it.
    SetAddress {
        /// The terminal's app.
        app: AppId,
        /// The terminal.
        no: TerminalNo,
        /// The party that requests the change.
        by: Registrant,
        /// The id of the key that signed the registrant's credential or token, if it has one.
        signed_by: Option<String>,
        /// `None` removes the address and the inbox secret.
        address: Option<Box<Address>>,
        /// The hash of a new inbox secret; `None` keeps the current one.
        secret_hash: Option<[u8; 32]>,
    },
    /// Precedes every attempt to wake. Returns `Applied::Claimed` with the terminals that may still be woken.
    Claim {
        /// The push or wave.
        job: PushId,
        /// The terminals whose wake contains the message. They can no longer end as cancelled or expired.
        with_message: TerminalSet,
        /// The terminals that get only a signal.
        with_signal: TerminalSet,
    },
    /// Records results for a push or wave.
    Record(PushId, Vec<AttemptResult>),
    /// Removes those of these jobs that have nobody left to wake.
    Finish(AppId, Vec<PushId>),
    /// Precedes the inbox's response. Returns `Applied::Fetched` with those of the pushes that may be returned.
    Fetch(InboxAccess, Vec<PushId>),
    /// Records what a terminal reports to its inbox. Returns `Applied::Reported`.
    Report(InboxAccess, InboxReport),
    /// Replaces the stored pauses of an app's sender.
    SetPauses(AppId, Vec<WakePause>),
    /// Records the language or time zone that a terminal reports to its inbox.
    SetProfile(InboxAccess, crate::profile::ProfileChange),
    /// Sets whether an app's notifications wake if their requests do not say. Only the API reads this.
    SetDefault(AppId, bool),
    /// Like [`Self::Report`], with the buttons by which pushes were opened.
    ReportClicks(InboxAccess, InboxReport, Vec<Click>),
    /// Records that the vendor behind a webhook's channel has delivered these wakes. Returns `Applied::Reported`.
    Confirm(AppId, Vec<(PushId, TerminalNo)>),
}

impl WakeChange {
    pub(crate) fn since(&self) -> Level {
        let since = match self {
            Self::SetAddress { address, .. } => address.as_ref().map(|it| it.target.since()),
            Self::SetDefault(..) | Self::ReportClicks(..) | Self::Confirm(..) => Some(Level::V0_4),
            Self::SetService(_, ServiceRow { service, .. }) | Self::RemoveService(_, service) => {
                Some(service.since())
            }
            Self::SetPauses(_, pauses) => pauses.iter().map(|pause| pause.service.since()).max(),
            Self::Record(_, results) => results.iter().map(AttemptResult::since).max(),
            Self::SetOrigins(..) | Self::Claim { .. } | Self::Finish(..) => None,
            Self::Fetch(..) | Self::Report(..) | Self::SetProfile(..) => None,
        };
        since.unwrap_or(Level::V0_3)
    }
}

/// A push that was opened by one of its buttons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Click {
    /// The push.
    pub push: PushId,
    /// The button's position in the notification, from 0 and below [`Self::BUTTONS_MAX`].
    pub button: u8,
}

impl Click {
    /// The most buttons of a notification. Android shows three.
    pub const BUTTONS_MAX: u8 = 3;

    /// Splits the way in which terminals write a click, `PUSH/POSITION` with positions from 1. Returns the rest of the
    /// text, and the button if there is one.
    pub fn split(text: &str) -> (&str, Option<u8>) {
        match text.as_bytes() {
            [.., b'/', digit] if (b'1'..b'1' + Self::BUTTONS_MAX).contains(digit) => {
                (&text[..text.len() - 2], Some(digit - b'1'))
            }
            _ => (text, None),
        }
    }
}

/// The versions that an attempt used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The terminal.
    pub no: TerminalNo,
    /// The version of its address.
    pub address: u64,
    /// The version of the app's account.
    pub account: u64,
}

/// One part of [`WakeChange::Record`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum AttemptResult {
    /// Marks the terminals that have no mark yet.
    Marked(Mark, TerminalSet),
    /// The message certainly did not leave with the last claim of these terminals.
    Unclaimed(TerminalSet),
    /// Removes a dead address, and records an event.
    Gone(Attempt),
    /// Suspends an address.
    Rejected(Attempt),
    /// Makes an address wait until this log time.
    BackOff(Attempt, u64),
    /// Records which service accepted the wakes of these terminals.
    AcceptedBy(Service, TerminalSet),
    /// Settles these terminals as sent, because a service accepted the wake for their native address.
    SentNatively(TerminalSet),
}

impl AttemptResult {
    fn since(&self) -> Level {
        match self {
            Self::SentNatively(_) | Self::Marked(Mark::Unwakeable(Unwakeable::OverQuota), _) => Level::V0_4,
            Self::AcceptedBy(service, _) => service.since(),
            Self::Marked(..) | Self::Unclaimed(_) | Self::Gone(_) | Self::Rejected(_) | Self::BackOff(..) => {
                Level::V0_3
            }
        }
    }
}

/// The pushes that a terminal reports on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InboxReport {
    /// Counts like a PUBACK.
    pub delivered: Vec<PushId>,
    /// See [`crate::AppReceipt::Displayed`].
    pub displayed: Vec<PushId>,
    /// See [`crate::AppReceipt::Opened`].
    pub opened: Vec<PushId>,
}
