//! The commands for events.

use serde::{Deserialize, Serialize};

use super::{AcceptPush, Webhook};
use crate::{
    AppId, TerminalId,
    event::{Choice, Witnessed},
    receipts::StreamCursor,
};

/// The commands for [events](crate::event).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EventChange {
    /// Replaces an app's selection of events.
    Choose(AppId, Choice),
    /// Records an event that the command's origin edge observed.
    Record(TerminalId, Witnessed),
    /// Accepts a terminal's PUBLISH like [`super::CommandBody::AcceptPush`], and records it as an event unless it is a
    /// duplicate.
    Publish(TerminalId, Box<AcceptPush>),
    /// Records disconnect events for the connections of lost edges.
    EndLost {
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Like [`super::CommandBody::PurgeReceipts`], for event streams.
    Purge {
        /// Events older than this time, in milliseconds of log time, are removed.
        before_ms: u64,
        /// The maximum number of bytes of events that an app keeps.
        bytes_max: u64,
        /// Limits the work done in one log entry.
        limit: u32,
    },
    /// Like [`super::CommandBody::SetWebhook`], for the event webhook.
    SetWebhook(AppId, Webhook, Option<StreamCursor>),
    /// Like [`super::CommandBody::RemoveWebhook`], for the event webhook.
    RemoveWebhook(AppId),
}
