//! Rows of retained messages.

use serde::{Deserialize, Serialize};

use crate::{AppId, PushId};

/// A retained message without the message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedRow {
    pub id: PushId,
    /// [`super::Head::commands`] when it was kept by a push; 0: by none, so that it is older than any subscription.
    pub kept_at: u64,
    /// What it counts against the app's bytes.
    pub size: u64,
    pub expires_at_ms: Option<u64>,
}

/// Where a retained message lies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedTopic {
    pub app: AppId,
    pub topic: String,
}

/// How much an app retains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedCount {
    pub messages: u64,
    pub bytes: u64,
}
