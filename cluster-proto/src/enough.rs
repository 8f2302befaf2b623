//! The option with which one device of a user settles a push for the user's other devices. Needs
//! [`crate::Level::V0_3`].

use serde::{Deserialize, Serialize};

use crate::{AppReceipt, PushId, State, TerminalSet};

/// What one device must do with a push, so that its user's other devices no longer need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enough {
    /// It acknowledges the push, or reports it as displayed or opened.
    Delivered,
    /// It reports the push as opened.
    Opened,
}

impl Enough {
    /// Returns whether a receipt is enough, given its [`State::code`] or [`AppReceipt::code`].
    pub fn is_met_by(self, code: u8) -> bool {
        let has_arrived = code == State::Delivered.code() || code == AppReceipt::Displayed.code();
        code == AppReceipt::Opened.code() || self == Self::Delivered && has_arrived
    }
}

/// A notice that some terminals should stop showing a push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DismissalRow {
    /// When the notice was queued, in log time.
    pub at_ms: u64,
    /// The terminals, by the id under which the push was dispatched to them.
    pub by_wave: Vec<(PushId, TerminalSet)>,
}
