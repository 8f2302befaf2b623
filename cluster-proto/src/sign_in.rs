//! The commands and rows with which users sign in and out of terminals. All need [`Level::V0_3`](crate::Level::V0_3).

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use crate::{AppId, PushId, TerminalId, TerminalNo, TerminalSet, profile::ProfileChange};

/// The most pushes that wait for one user's next device. Apply depends on this.
pub const WAITING_PER_USER_MAX: usize = 100;

/// A command about who is signed in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SignInChange {
    /// Returns `Applied::SignedIn`.
    In(Box<SignIn>),
    /// Returns `Applied::SignedOut`, or `Applied::Done` if the user has already left.
    Out(SignOut),
    /// Dates another credential, and returns `Applied::SignedIn`. It is a command and not a query, so that a concurrent
    /// sign-out either refuses it or revokes its credential.
    Renew {
        /// The app of the terminal.
        app: AppId,
        /// The terminal.
        terminal: TerminalId,
        /// The user who must be signed in.
        user: String,
    },
    /// Sets what a change of alias does in an app.
    SetAliasChange {
        /// The app to change.
        app: AppId,
        /// Whether the previous user is signed out.
        logs_out: bool,
    },
}

/// Gives a terminal to a user, and signs out any other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    /// The app of the terminal.
    pub app: AppId,
    /// The terminal, which is registered if necessary.
    pub terminal: TerminalId,
    /// The new alias; not empty.
    pub user: String,
    /// The user's tags, which replace those with the same keys.
    pub tags: Vec<(String, String)>,
    /// Applied after the previous user has left.
    pub profile: ProfileChange,
    /// The caller's time at its first attempt, which reveals a delayed call.
    pub requested_at_ms: Option<u64>,
}

/// Removes everything of a user from a terminal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignOut {
    /// The app of the terminal.
    pub app: AppId,
    /// The terminal.
    pub terminal: TerminalId,
    /// If set, another user stays signed in.
    pub user: Option<String>,
    /// As in [`SignIn::requested_at_ms`].
    pub requested_at_ms: Option<u64>,
}

/// The pushes that the leader has handed out to terminals whose users are about to change, or whose sessions are
/// about to end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandedPushes {
    /// The terminals that this describes.
    pub terminals: TerminalSet,
    /// The list begins after this id. Below level 9, an earlier leader may have handed out any push up to it without a record.
    pub after: PushId,
    /// The list is complete up to this id. Any later push may have been handed out.
    pub upto: PushId,
    /// The terminals that may have each push, sorted by the id under which it was dispatched.
    pub pushes: Vec<(PushId, TerminalSet)>,
}

impl HandedPushes {
    /// Says that these terminals may have any push.
    pub fn unknown(terminals: TerminalSet) -> Self {
        Self { terminals, after: PushId(0), upto: PushId(0), pushes: Vec::new() }
    }

    /// Returns the part of the list that describes `terminals`, if there is any.
    pub fn part_for(&self, terminals: &TerminalSet) -> Option<Self> {
        let terminals = &self.terminals & terminals;
        if terminals.is_empty() {
            return None;
        }
        let parts = self.pushes.iter().map(|(id, holders)| (*id, holders & &terminals));
        let pushes = parts.filter(|(_, holders)| !holders.is_empty()).collect();
        Some(Self { terminals, after: self.after, upto: self.upto, pushes })
    }

    /// Returns whether one of the terminals may have the push that is dispatched as `id`.
    pub fn may_have(&self, no: TerminalNo, id: PushId) -> bool {
        id <= self.after
            || id > self.upto
            || self
                .pushes
                .binary_search_by_key(&id, |(id, _)| *id)
                .is_ok_and(|at| self.pushes[at].1.contains(no))
    }

    /// Returns those of `terminals` that may have the push that is dispatched as `id`. That includes the terminals that
    /// this list does not describe.
    pub fn may_have_among(&self, terminals: &RoaringBitmap, id: PushId) -> RoaringBitmap {
        if id <= self.after || id > self.upto {
            return terminals.clone();
        }
        let mut may_have = terminals - &*self.terminals.bitmap();
        if let Ok(at) = self.pushes.binary_search_by_key(&id, |(id, _)| *id) {
            may_have |= terminals & &*self.pushes[at].1.bitmap();
        }
        may_have
    }
}

/// The stored state of a terminal's sign-ins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInRow {
    /// The sorted keys of the tags that leave with the current user.
    pub tag_keys: Vec<String>,
    /// The date of the last credential since the last sign-out, in seconds since the Unix epoch.
    pub issued_at: Option<u64>,
    /// The latest [`SignIn::requested_at_ms`] that took effect.
    pub requested_at_ms: Option<u64>,
    /// The terminal has had no user since a sign-out.
    pub is_signed_out: bool,
    /// Set while the terminal's last revocation is a sign-out: the date of its last other revocation, or 0.
    pub device_revoked_until: Option<u64>,
}
