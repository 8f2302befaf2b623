//! The fallback options of a push, and the commands for fallbacks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::app::Webhook;
use crate::AppId;

/// What a terminal must have done by the deadline to not be handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unless {
    /// It acknowledged the push, or reported it as displayed or opened.
    Delivered,
    /// It reported the push as opened.
    Opened,
}

/// The fallback options of a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FallbackOptions {
    /// The time from the release to a terminal until its deadline.
    pub after_ms: u64,
    /// What counts as reached.
    pub unless: Unless,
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
}
