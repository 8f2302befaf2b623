//! Handing the terminals that a push has not reached by its deadline to a webhook. Everything here needs
//! [`crate::Level::V0_3`].
//!
//! Handing over changes no delivery state: a pending terminal can still receive the push.

use serde::{Deserialize, Serialize};

pub use crate::command::fallback::{FallbackChange, FallbackOptions, Unless};
use crate::{PushId, TerminalNo, TerminalSet, rows::Slice};

/// Exists for a push that has a fallback.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FallbackRow {
    /// The push's options.
    pub options: FallbackOptions,
    /// Whether terminals on the opt-out list are handed over too.
    pub ignores_opt_out: bool,
    /// The count of commands at acceptance; `None` if each wave evaluates the audience again.
    pub selected_at: Option<u64>,
    /// How many deadlines the push has had: one for each wave, and those that quiet hours have added.
    pub deadlines: u32,
    /// How many of them are not processed yet.
    pub open_deadlines: u32,
    /// How many terminals were handed over.
    pub handed_over: u64,
    /// The number of the push's newest [`HandOverRow`].
    pub last_batch: Option<u64>,
}

/// The deadline of a push, or of one of its waves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadlineRow {
    /// The push.
    pub push: PushId,
    /// Distinguishes the deadlines of one push.
    pub ordinal: u32,
    /// The part of the audience that has this deadline.
    pub slice: Slice,
    /// Whether a row of its own lists its terminals, instead of `slice`.
    pub is_listed: bool,
    /// Whether this is the deadline of the terminals that are in no wave, because they were over their quota.
    pub is_for_over_quota: bool,
    /// The terminals below this number are processed.
    pub next: TerminalNo,
    /// The count of commands when the terminals were selected. A terminal whose user has left since is not handed over.
    pub selected_at: u64,
}

/// A batch of terminals that were handed over. An app's batches are numbered in the order in which they are posted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HandOverRow {
    /// The push.
    pub push: PushId,
    /// When the terminals were handed over, in log time.
    pub at_ms: u64,
    /// As in [`DeadlineRow`].
    pub selected_at: u64,
    /// The terminals, by the [`crate::State::code`] that they had then.
    pub by_state: Vec<(u8, TerminalSet)>,
    /// The number of the push's previous batch.
    pub previous: Option<u64>,
}
