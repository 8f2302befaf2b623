//! Finds the oldest background work that is due in the tables, such as expiries and purges, for the leader to schedule.
//!
//! It also defines how many rows one step of such work may change, so that no single entry stalls apply.

use cluster_proto::{
    PushId, TerminalNo,
    event::EventCount,
    receipts::Feed,
    rows::{ReceiptCount, Sender},
};

use super::{
    Tables,
    storage::{
        db::Read,
        error::StoreError,
        keys::{self, Key},
        value::Stored as _,
    },
};

/// The approximate maximum number of rows that one step of background work may change. A step always handles at least
/// one item.
pub const ROWS_PER_STEP_MAX: u64 = 32 * 1024;
/// A purge step stops once it has done this many items. A push is one item, and a bundle is one or more, depending on
/// its rows. Below level 8, apply does not enforce this, so the leader asks for at most this many pushes.
pub const PURGED_PER_STEP_MAX: u32 = 16 * 1024;

/// A queue of background work, whose rows are ordered by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Queue {
    /// Pending pushes, by when they expire.
    Expiry,
    /// A sender's settled pushes, in the order in which they are purged.
    Settled(Sender),
    /// Pushes with a plan, by when their next wave is due.
    Release,
    /// Detached sessions, by when they end.
    Session,
    /// Delayed wills, by when they are published.
    Will,
    /// Retained messages, by when they expire.
    Retained,
    /// API tokens, by when they are forgotten.
    Token,
    Fallback,
}

impl Queue {
    pub(crate) fn prefix(self) -> Key {
        match self {
            Self::Expiry => keys::expiries(),
            Self::Settled(sender) => keys::retentions(sender),
            Self::Release => keys::releases_due(),
            Self::Session => keys::session_expiries(),
            Self::Will => keys::wills_due(),
            Self::Retained => keys::retained_expiries(),
            Self::Fallback => keys::deadlines(),
            Self::Token => Key::from(&keys::token_expiry(0, "")[..1]),
        }
    }
}

/// The oldest time and the largest size among the receipt streams, or the event streams, of all apps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamExtremes {
    pub oldest_ms: u64,
    pub largest_bytes: u64,
}

impl Tables {
    /// Returns the earliest time in a queue, if it is before `before_ms`.
    pub fn earliest(&self, queue: Queue, before_ms: u64) -> Option<u64> {
        // Without an upper bound, the scan would have to read the tombstones of all items that were removed before they
        // were due.
        self.query(|view| first_number(view, &queue.prefix(), keys::before_time(queue.prefix(), before_ms)))
    }

    #[cfg(feature = "testing")]
    pub fn is_due(&self, queue: Queue, now_ms: u64) -> bool {
        self.earliest(queue, now_ms.saturating_add(1)).is_some()
    }

    /// Finds the longest-waiting temporary number that can be freed, because all pushes that may contain it are purged.
    /// Returns the last of those pushes.
    pub fn numbers_due(&self) -> Option<PushId> {
        let first = self.query(|view| {
            let oldest = PushId::new(view.agreed.partition, view.head.oldest_push);
            first_number(view, &keys::temporary_waiting_all(), keys::temporary_waiting(oldest, TerminalNo(0)))
        });
        first.map(PushId)
    }

    /// Returns the time of the oldest row and the size of the largest stream among all apps' streams of `feed`. Returns
    /// `None` if all are empty, and for `Feed::Fallback`.
    pub fn stream_extremes(&self, feed: Feed) -> Option<StreamExtremes> {
        let counts = match feed {
            Feed::Receipts => keys::receipt_counts(),
            Feed::Events => keys::event_counts(),
            // The rows of fallback streams are purged with their pushes.
            Feed::Fallback => return None,
        };
        self.query(|view| {
            let mut streams = Vec::new();
            view.scan_prefix(&counts, &mut |key, bytes| {
                streams.extend(oldest_and_size(feed, key, bytes)?);
                Ok(true)
            })?;
            let oldest_ms = streams.iter().map(|(oldest_ms, _)| *oldest_ms).min();
            let largest_bytes = streams.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
            Ok(oldest_ms.map(|oldest_ms| StreamExtremes { oldest_ms, largest_bytes }))
        })
    }
}

/// Estimates how many rows change when a push to `audience_len` terminals is accepted, released or expired: one for
/// each of the first 1,024 terminals, and one per 1,024 terminals for the sets of their blocks.
pub fn rows_of_push(audience_len: u64) -> u64 {
    audience_len.clamp(1, 1_024) + audience_len / 1_024
}

/// Returns the number (a time or a push id) that follows the tag byte in the first key of `from..end`.
fn first_number(tables: &impl Read, from: &[u8], end: Key) -> Result<Option<u64>, StoreError> {
    let mut first = None;
    tables.scan(from, end, &mut |key, _| {
        first = keys::time_of(key);
        Ok(false)
    })?;
    Ok(first)
}

/// Decodes the counters of one stream, and returns the time of its oldest row and its size in bytes. Returns `None` if
/// the stream is empty.
fn oldest_and_size(feed: Feed, key: &[u8], bytes: &[u8]) -> Result<Option<(u64, u64)>, StoreError> {
    Ok(match feed {
        Feed::Fallback => None,
        Feed::Receipts => {
            let count = ReceiptCount::decode(key, bytes)?;
            (count.rows > 0).then_some((count.first_at_ms, count.bytes))
        }
        Feed::Events => {
            let count = EventCount::decode(key, bytes)?;
            (count.last > count.removed).then_some((count.first_at_ms, count.bytes))
        }
    })
}
