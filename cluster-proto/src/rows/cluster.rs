//! The rows that describe the whole cluster: the applied position, log time, and the edges.

use serde::{Deserialize, Serialize};

use crate::{
    Incarnation, PushId,
    link::{BundleResults, Lane},
};

/// The applied position, and the counters from which ids are assigned. It is written with every batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The term of the last applied entry.
    pub term: u64,
    /// The index of the last applied entry.
    pub index: u64,
    /// A hash chain over every entry up to here.
    pub digest: u128,
    /// The log time that apply has reached.
    pub at_ms: u64,
    /// The counter for push ids.
    pub last_push: u64,
    /// All pushes below this counter value have been purged.
    pub oldest_push: u64,
    /// The counter for session ids.
    pub last_session: u64,
    /// The counter for the numbers of registered terminals.
    pub last_registered: u32,
    /// How many numbers were ever taken from the temporary range.
    #[serde(rename = "lent")]
    pub temporary: u32,
    /// The counter for app ids.
    pub last_app: u32,
    /// The counter for signing keys.
    pub signing_keys: u32,
    /// The number of applied commands. It orders subscriptions against retained messages, even within one entry.
    pub commands: u64,
    /// The number of applied exchange steps, which orders their rows.
    pub steps: u64,
    /// The current number of sessions.
    pub sessions: u64,
    /// The number of retained messages ever stored.
    pub last_retained: u64,
}

/// The offset between log time, which rows use, and true time. If the row is missing, the offset is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimeRow {
    /// How many milliseconds log time is ahead of true time; negative if it is behind.
    pub ahead_ms: i64,
    /// Set while schedules are being moved after a change of the offset: the `(due time, push)` to continue at.
    pub next: Option<(u64, PushId)>,
}

impl TimeRow {
    /// Converts a log time to true time.
    #[inline]
    pub fn true_ms(self, log_ms: u64) -> u64 {
        log_ms.saturating_add_signed(self.ahead_ms.saturating_neg())
    }

    /// Converts a true time to log time.
    #[inline]
    pub fn log_ms(self, true_ms: u64) -> u64 {
        true_ms.saturating_add_signed(self.ahead_ms)
    }
}

/// The latest incarnation of an edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeRow {
    /// The incarnation's number.
    pub incarnation: Incarnation,
    /// Whether the incarnation has ended.
    pub ended: bool,
    /// The last applied sequence number of each lane, in the order of [`LANES`].
    pub seqs: [u64; 3],
}

/// The lanes in stored order.
pub const LANES: [Lane; 3] = [Lane::Session, Lane::Publish, Lane::Receipts];

/// The most recent sequence numbers of a lane whose commands were refused.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedRow {
    /// The sequence numbers, ascending.
    pub seqs: Vec<u64>,
}

/// Which messages were refused in the most recent bundles of an edge that had a refusal. Needs [`crate::Level::V0_3`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedInBundles {
    /// The sequence numbers, ascending, each with a bit for every refused message.
    pub bundles: Vec<(u64, u64)>,
}

/// The progress of an edge's next bundle, while only some of its [parts](crate::command::BundlePart) are applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleProgress {
    /// So many messages are accepted or refused.
    pub decided: u8,
    /// Which of those are refused, and why.
    pub refused: BundleResults,
}

/// The refusals among 1,024 consecutive numbers of a lane, in ascending order. A command that is no bundle counts as a
/// bundle's first message. Needs [`crate::Level::V0_4`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusalsRow(pub Vec<(u64, BundleResults)>);

/// A bit for each of 2,048 consecutive terminal numbers, set while the terminal counts as connected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectedRow(pub [u64; 32]);

impl ConnectedRow {
    /// The number of terminals in one row.
    pub const LEN: u32 = 8 * size_of::<Self>() as u32;
}
