//! The fallback options of a push, and the commands for fallbacks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::app::Webhook;
use crate::{AppId, Level, PushId, TerminalSet, receipts::StreamCursor};

/// What a terminal must have done by the deadline to not be handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unless {
    /// It acknowledged the push, or reported it as displayed or opened.
    Delivered,
    /// It reported the push as opened.
    Opened,
    /// Any other rule. Needs [`Level::V0_4`].
    Other(Reached),
}

/// When a terminal counts as reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reached {
    /// The least that a terminal must report.
    pub proof: Proof,
    /// Whether a service's acceptance is enough for a native address, which reports nothing.
    pub counts_native: bool,
}

/// What a terminal can report about a push. Each implies the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Proof {
    /// The terminal has the push.
    Delivered,
    /// The terminal has shown the push.
    Displayed,
    /// The user has opened the push.
    Opened,
}

impl Unless {
    /// Returns the rule, whatever its stored form.
    pub fn reached(self) -> Reached {
        match self {
            Self::Delivered => Reached { proof: Proof::Delivered, counts_native: true },
            Self::Opened => Reached { proof: Proof::Opened, counts_native: true },
            Self::Other(reached) => reached,
        }
    }
}

/// Chooses the form with the lowest level.
impl From<Reached> for Unless {
    fn from(reached: Reached) -> Self {
        [Self::Delivered, Self::Opened]
            .into_iter()
            .find(|it| it.reached() == reached)
            .unwrap_or(Self::Other(reached))
    }
}

/// The fallback options of a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FallbackOptions {
    /// The time from the release to a terminal until its deadline.
    pub after_ms: u64,
    /// What counts as reached.
    pub unless: Unless,
}

/// Limits the items that are posted to an app's fallback webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FallbackBudget {
    /// The most items in one period.
    pub items: u64,
    /// A period begins with the first item after the previous period has ended.
    pub period_ms: u64,
}

/// The commands for fallbacks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FallbackChange {
    /// Sets or replaces an app's fallback webhook. An empty secret keeps the previous one.
    SetWebhook(AppId, Webhook),
    /// Removes the webhook, and discards what it has not posted.
    RemoveWebhook(AppId),
    /// Processes the earliest deadlines. Safe to repeat.
    HandOver {
        /// Later deadlines wait, because edges may still hold receipts from before them. In log time.
        due_before_ms: u64,
        /// Limits the work done in one log entry: roughly the number of terminals examined.
        limit: u32,
        /// The minute of the day in the time zones of these deadlines' apps, because apply has no zone database. Empty
        /// in a cluster without quiet hours.
        local_minutes: BTreeMap<String, u16>,
    },
    /// Changes those of an app's settings that are given. An inner `None` restores the default.
    Update {
        /// The app.
        app: AppId,
        /// See [`crate::fallback::GateRow::budget`].
        budget: Option<Option<FallbackBudget>>,
        /// See [`crate::fallback::GateRow::outage_wait_ms`].
        outage_wait_ms: Option<Option<u64>>,
    },
    /// Pauses or resumes an app's posts.
    SetPaused(AppId, bool),
    /// Charges the next items after this position to their app's budget, as far as it allows, so that they may be posted.
    Admit(StreamCursor),
    /// Discards waiting items.
    Discard {
        /// The position of the first one.
        from: StreamCursor,
        /// The first batch that stays.
        end_batch: u64,
        /// How many items the proposer counted.
        items: u64,
    },
    /// Ends the hold on the fallbacks of those of these pushes that have one.
    DecideHeld {
        /// The app of the pushes.
        app: AppId,
        /// The pushes.
        pushes: Vec<PushId>,
        /// Whether their fallbacks continue. Otherwise they end.
        sends: bool,
    },
    /// Records that the cluster was without service until now.
    OutageEnded,
    /// Records that these terminals have lost their connections with their edge.
    EdgeLost(TerminalSet),
}

impl FallbackChange {
    pub(super) fn since(&self) -> Level {
        match self {
            Self::SetWebhook(..) | Self::RemoveWebhook(_) | Self::HandOver { .. } => Level::V0_3,
            Self::Update { .. } | Self::SetPaused(..) | Self::Admit(_) | Self::Discard { .. } => Level::V0_4,
            Self::DecideHeld { .. } | Self::OutageEnded | Self::EdgeLost(_) => Level::V0_4,
        }
    }
}
