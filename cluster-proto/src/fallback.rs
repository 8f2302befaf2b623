//! Handing the terminals that a push has not reached by its deadline to a webhook. Everything here needs
//! [`crate::Level::V0_3`], and budgets, pauses, holds and the wait after an outage need [`crate::Level::V0_4`].
//!
//! Handing over changes no delivery state: a pending terminal can still receive the push.

use serde::{Deserialize, Serialize};

pub use crate::command::fallback::{FallbackBudget, FallbackChange, FallbackOptions, Proof, Reached, Unless};
use crate::{PushId, TerminalNo, TerminalSet, receipts::StreamCursor, rows::Slice};

/// The most terminals that one [`FallbackChange::Admit`] examines. Apply depends on this.
pub const ADMITTED_MAX: usize = 100;
/// The longest wait after an outage that an app may choose. Apply depends on this.
pub const OUTAGE_WAIT_MAX_MS: u64 = 15 * 60_000;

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

/// An app's fallback settings, and the state that decides which of its items may be posted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GateRow {
    /// `None` if the items are not limited.
    pub budget: Option<FallbackBudget>,
    /// How long deadlines wait after an outage. `None` derives that from each push.
    pub outage_wait_ms: Option<u64>,
    /// When the posts were paused, in log time.
    pub paused_at_ms: Option<u64>,
    /// When the budget's last period began, in log time.
    pub period_began_ms: u64,
    /// The items of that period.
    pub used: u64,
    /// The items before this position are charged to the budget.
    pub admitted: Option<StreamCursor>,
    /// The start and the end of the items that were discarded last. Nothing before that end is posted.
    pub discarded: Option<(StreamCursor, StreamCursor)>,
    /// How many waiting items were discarded.
    pub discarded_items: u64,
    /// How many held fallbacks were discarded.
    pub discarded_pushes: u64,
}

impl GateRow {
    /// Moves a position past the discarded items, which end before a batch.
    pub fn skip_discarded(&self, place: StreamCursor) -> StreamCursor {
        self.discarded.map(|(_, end)| end).filter(|end| end.index() > place.index()).unwrap_or(place)
    }

    /// Returns when the budget's current period ends, if one has begun.
    pub fn period_ends_ms(&self, now_ms: u64) -> Option<u64> {
        let ends_ms = self.period_began_ms.saturating_add(self.budget?.period_ms);
        (self.used > 0 && now_ms < ends_ms).then_some(ends_ms)
    }

    /// Returns the items of the current period.
    pub fn used_at(&self, now_ms: u64) -> u64 {
        self.period_ends_ms(now_ms).map_or(0, |_| self.used)
    }

    /// Returns how many more items the budget allows now, or `None` without a budget.
    pub fn room(&self, now_ms: u64) -> Option<u64> {
        self.budget.map(|budget| budget.items.saturating_sub(self.used_at(now_ms)))
    }
}

/// The terminals of one block that have lost their connections with an edge at about the same time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LostTerminalsRow {
    /// The last of these losses, in log time.
    pub at_ms: u64,
    /// The terminals.
    pub terminals: TerminalSet,
}

/// Some of the users that a push with a fallback per user names. An erased user's name is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedUsers(pub Vec<String>);
