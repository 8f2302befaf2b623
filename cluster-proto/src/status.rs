//! The delivery states of one push for one terminal.
//!
//! ```text
//!                  ┌─► Delivered   the terminal acknowledged
//!                  │       ▲ a late acknowledgement may still arrive
//!  Pending ────────┼─► Sent        may have been written, and no acknowledgement is expected
//!  (owed; may be   ├─► Expired     the time to live ended before the push was handed out
//!   in flight)     ├─► Cancelled   recalled before the push was handed out
//!                  ├─► Collapsed   replaced by a newer push with the same collapse key
//!                  └─► Dropped     with a reason
//! ```
//!
//! Every state except `Pending` is final, with one exception: `Sent` may become `Delivered`.

use serde::{Deserialize, Serialize};

use crate::Assignment;

/// The delivery state of one push for one terminal. Each terminal of an audience is in exactly one state, so the states
/// always add up to the audience (the conservation law).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum State {
    /// The push is owed to the terminal, and may be in flight.
    Pending,
    /// The terminal acknowledged the push.
    Delivered,
    /// The terminal may have the push, and no acknowledgement is expected.
    Sent,
    /// The time to live ended before the push was handed out.
    Expired,
    /// The push was recalled before it was handed out.
    Cancelled,
    /// The push was replaced by a newer one with the same collapse key.
    Collapsed,
    /// The push will not be delivered, for this reason.
    Dropped(DropReason),
}

/// Why a push will not be delivered to a terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum DropReason {
    /// The session that a topic push was owed to has ended.
    SessionGone,
    /// The push has QoS 0 or is now-or-never, and the terminal was offline.
    Offline,
    /// The terminal responded with an error reason code (MQTT 5), or its permissions deny the subscription.
    Refused,
    /// The packet exceeds the terminal's Maximum Packet Size.
    TooLarge,
    /// The terminal was already owed the maximum number of pushes.
    OverQuota,
    /// The terminal was deleted.
    TerminalDeleted,
    /// The user that the push was meant for logged out.
    LoggedOut,
    /// The terminal, or its alias, is on the opt-out list.
    OptedOut,
    /// The terminal had left the audience by the time of its wave.
    LeftAudience,
    /// Another device of the same user was [enough](crate::enough).
    OtherDevice,
    /// The terminal's user had reached a [cap](crate::sending::Cap) of the push's category.
    Capped,
    /// The terminal's user is in the [variant](crate::variant) that gets nothing.
    HeldOut,
}

impl DropReason {
    /// All reasons, in stored order.
    pub const ALL: [Self; 12] = [
        Self::SessionGone,
        Self::Offline,
        Self::Refused,
        Self::TooLarge,
        Self::OverQuota,
        Self::TerminalDeleted,
        Self::LoggedOut,
        Self::OptedOut,
        Self::LeftAudience,
        Self::OtherDevice,
        Self::Capped,
        Self::HeldOut,
    ];

    /// Returns the name used in the CLI, metrics and docs.
    pub fn name(self) -> &'static str {
        match self {
            Self::SessionGone => "session-gone",
            Self::Offline => "offline",
            Self::Refused => "refused",
            Self::TooLarge => "too-large",
            Self::OverQuota => "over-quota",
            Self::TerminalDeleted => "terminal-deleted",
            Self::LoggedOut => "logged-out",
            Self::OptedOut => "opted-out",
            Self::LeftAudience => "left-audience",
            Self::OtherDevice => "other-device",
            Self::Capped => "capped",
            Self::HeldOut => "held-out",
        }
    }
}

impl State {
    /// All states in stored order, with `Dropped` once per reason.
    pub const ALL: [Self; 18] = [
        Self::Pending,
        Self::Delivered,
        Self::Sent,
        Self::Expired,
        Self::Cancelled,
        Self::Collapsed,
        Self::Dropped(DropReason::SessionGone),
        Self::Dropped(DropReason::Offline),
        Self::Dropped(DropReason::Refused),
        Self::Dropped(DropReason::TooLarge),
        Self::Dropped(DropReason::OverQuota),
        Self::Dropped(DropReason::TerminalDeleted),
        Self::Dropped(DropReason::LoggedOut),
        Self::Dropped(DropReason::OptedOut),
        Self::Dropped(DropReason::LeftAudience),
        Self::Dropped(DropReason::OtherDevice),
        Self::Dropped(DropReason::Capped),
        Self::Dropped(DropReason::HeldOut),
    ];

    /// Returns the byte that represents this state in the tables. A code never changes its meaning.
    pub fn code(self) -> u8 {
        match self {
            Self::Pending => 0,
            Self::Delivered => 1,
            Self::Sent => 2,
            Self::Expired => 3,
            Self::Cancelled => 4,
            Self::Collapsed => 5,
            Self::Dropped(DropReason::SessionGone) => 16,
            Self::Dropped(DropReason::Offline) => 17,
            Self::Dropped(DropReason::Refused) => 18,
            Self::Dropped(DropReason::TooLarge) => 19,
            Self::Dropped(DropReason::OverQuota) => 20,
            Self::Dropped(DropReason::TerminalDeleted) => 21,
            Self::Dropped(DropReason::LoggedOut) => 22,
            Self::Dropped(DropReason::OptedOut) => 23,
            Self::Dropped(DropReason::LeftAudience) => 24,
            Self::Dropped(DropReason::OtherDevice) => 25,
            Self::Dropped(DropReason::Capped) => 26,
            Self::Dropped(DropReason::HeldOut) => 27,
        }
    }

    /// Returns the state with this code, or `None` for a code that this version does not know.
    pub fn from_code(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.code() == code)
    }

    /// Returns the name used in the CLI, metrics and docs. It is `dropped` for every drop reason.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Delivered => "delivered",
            Self::Sent => "sent",
            Self::Expired => "expired",
            Self::Cancelled => "cancelled",
            Self::Collapsed => "collapsed",
            Self::Dropped(_) => "dropped",
        }
    }

    /// Returns whether the state may change from `self` to `next` (I4).
    pub fn may_become(self, next: Self) -> bool {
        match (self, next) {
            (Self::Pending, next) => next != Self::Pending,
            (Self::Sent, Self::Delivered) => true,
            _ => false,
        }
    }
}

/// A receipt that the application on a terminal sends for a push. These receipts are stored separately from the states,
/// and are outside the conservation law. Neither kind implies the other, and neither makes a push delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AppReceipt {
    /// The push was displayed to a user.
    Displayed,
    /// A user opened the push.
    Opened,
}

impl AppReceipt {
    /// All kinds, in stored order.
    pub const ALL: [Self; 2] = [Self::Displayed, Self::Opened];

    /// Returns the byte that represents this kind in the tables. It differs from every [`State::code`], and never
    /// changes its meaning.
    pub fn code(self) -> u8 {
        match self {
            Self::Displayed => 0xf0,
            Self::Opened => 0xf1,
        }
    }

    /// Returns the name used in topics, the CLI, metrics and docs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Displayed => "displayed",
            Self::Opened => "opened",
        }
    }
}

/// The outcome of a delivery, as an edge observed and reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// The terminal acknowledged the push. It is never reported otherwise (I2).
    Delivered,
    /// The push was written, and no acknowledgement is expected.
    Sent,
    /// The edge or the terminal refused the push.
    Dropped(DropReason),
    /// The leader withdrew the push before it was written. The final state depends on why it was withdrawn.
    NotWritten,
    /// [`Self::NotWritten`] for a share's push that came with this assignment. The leader logs it as that, or ignores it
    /// if the push has been assigned again. Needs [`crate::Level::V0_3`].
    Returned(Assignment),
    /// The push was written to a connection that has ended without acknowledging it. It stays pending, but can only end
    /// as delivered or sent. Needs [`crate::Level::V0_4`].
    Unacknowledged,
}

impl Outcome {
    /// Returns the outcome of a share's push that its member has not written.
    pub fn returned(assignment: Option<Assignment>) -> Self {
        assignment.map_or(Self::NotWritten, Self::Returned)
    }

    /// Returns this outcome as the log has it, and as a leader below level 8 understands it.
    #[must_use]
    pub fn without_assignment(self) -> Self {
        if matches!(self, Self::Returned(_)) { Self::NotWritten } else { self }
    }

    /// Returns the resulting state, or `None` if that depends on the push.
    #[inline]
    pub fn state(self) -> Option<State> {
        match self {
            Self::Delivered => Some(State::Delivered),
            Self::Sent => Some(State::Sent),
            Self::Dropped(reason) => Some(State::Dropped(reason)),
            Self::NotWritten | Self::Returned(_) | Self::Unacknowledged => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_has_its_own_code() {
        for state in State::ALL {
            assert_eq!(State::from_code(state.code()), Some(state));
        }
    }

    #[test]
    fn what_applications_report_is_no_state() {
        for what in AppReceipt::ALL {
            assert_eq!(State::from_code(what.code()), None);
        }
    }

    #[test]
    fn only_sent_to_delivered_follows_a_final_state() {
        for from in State::ALL.into_iter().filter(|s| *s != State::Pending) {
            for to in State::ALL {
                let allowed = from == State::Sent && to == State::Delivered;
                assert_eq!(from.may_become(to), allowed, "{from:?} -> {to:?}");
            }
        }
    }
}
