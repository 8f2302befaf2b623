//! The commands for wake settings, for the sender, and for the inbox.

use serde::{Deserialize, Serialize};

use super::{Address, InboxAccess, Mark, Registrant, Service, ServiceRow, WakePause};
use crate::{AppId, PushId, TerminalNo, TerminalSet};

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
        /// Who asks.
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
