//! The receipt stream of an app: what became of every terminal of every push, entry by entry.
//!
//! A *delta* says: in this entry these terminals went to this state. Deltas are sets, so a consumer unites them, and
//! seeing one twice changes nothing; who was sent a push and acknowledged late is in both sets, and delivered wins.
//! A *cursor* is a place in the stream; see [`StreamCursor`].

use cluster_proto::PushId;
pub use cluster_proto::receipts::{Feed, NoCursor, ReceiptKind, StreamCursor};

/// One delta.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptDelta {
    /// Of which push.
    pub push: PushId,
    /// What it says.
    pub kind: ReceiptKind,
    /// Of how many terminals.
    pub len: u64,
    /// Their numbers: a Roaring bitmap in its portable format. Empty if the kind has none.
    pub set: Vec<u8>,
}

/// Deltas with one place in the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptRow {
    /// The log index of their entry; of a coalesced one, the position it was read at.
    pub index: u64,
    /// The time of that, milliseconds since the epoch.
    pub at_ms: u64,
    /// Not what happened in one entry, but how the push stood then.
    pub is_coalesced: bool,
    /// Before it.
    pub place: StreamCursor,
    /// After it.
    pub next: StreamCursor,
    /// By push and kind.
    pub deltas: Vec<ReceiptDelta>,
}

/// A page of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptPage {
    /// In order.
    pub rows: Vec<ReceiptRow>,
    /// Goes on after them.
    pub next: StreamCursor,
    /// Everything before this log index has been removed; 0: nothing was.
    pub began_at: u64,
    /// There is nothing after it now.
    pub is_end: bool,
}

impl ReceiptPage {
    /// Nothing, going on at `next`.
    pub fn empty(next: StreamCursor) -> Self {
        Self { rows: Vec::new(), next, began_at: 0, is_end: true }
    }
}

/// The most of one page.
#[derive(Clone, Copy, Debug)]
pub struct PageLimits {
    /// Rows.
    pub rows: usize,
    /// Bytes, unless the first row alone has more; no row has more than half a MiB.
    pub bytes: usize,
}
