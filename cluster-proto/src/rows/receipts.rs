//! Rows of receipt streams and webhooks.

use serde::{Deserialize, Serialize};

use crate::{
    PushId,
    command::{OldSecret, Webhook},
};

/// Which receipt deltas an app keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReceiptCount {
    /// The place, log index and part, right after the last one removed; (0, 0): none was.
    pub begin: (u64, u32),
    /// The time of the oldest one kept.
    pub first_at_ms: u64,
    pub rows: u64,
    /// Keys and values.
    pub bytes: u64,
    /// The last push, by id, that was purged: it cannot be told as it stands. 0: none was.
    pub purged: PushId,
}

/// Where the receipts of an app are posted to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhookRow {
    pub webhook: Webhook,
    /// Never the same for two settings.
    pub generation: u64,
    pub set_at_ms: u64,
    /// It answered so.
    pub is_gone: bool,
}

/// What a webhook had before its secret, and signs with still; the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldSecrets {
    pub secrets: Vec<OldSecret>,
}

/// The items that a webhook has skipped because its receiver refused them as too large.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedItems {
    pub count: u64,
    pub last_at_ms: u64,
    /// Describes the last one.
    pub last: String,
}
