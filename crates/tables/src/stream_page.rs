//! The types of an app's receipt stream, which reports the outcome of every push for every terminal, log entry by log
//! entry.
//!
//! A *delta* is the set of terminals that one entry moved to one state. A consumer takes the union of the sets, so
//! receiving a delta twice changes nothing. A terminal that acknowledges a push late appears as both sent and
//! delivered, and delivered takes precedence. A *cursor* is a position in the stream; see [`StreamCursor`].

use cluster_proto::PushId;
pub use cluster_proto::receipts::{Feed, NoCursor, ReceiptKind, StreamCursor};

/// What happened to one push (`kind`), and for which of its terminals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptDelta {
    pub push: PushId,
    pub kind: ReceiptKind,
    pub len: u64,
    /// The terminals' numbers, as a Roaring bitmap in its portable format. Empty if the kind has no set.
    pub set: Vec<u8>,
}

/// The deltas at one position of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptRow {
    /// The log index of the deltas' entry. For a coalesced row, the index at which it was read.
    pub index: u64,
    /// The log time at `index`, in milliseconds.
    pub at_ms: u64,
    /// Whether the row replaces deltas that are no longer stored. A push's sets at `index` may take several such rows.
    pub is_coalesced: bool,
    /// The cursor before this row.
    pub place: StreamCursor,
    /// The cursor after this row.
    pub next: StreamCursor,
    /// The deltas, by push and kind.
    pub deltas: Vec<ReceiptDelta>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptPage {
    pub rows: Vec<ReceiptRow>,
    /// The cursor at which the next page begins.
    pub next: StreamCursor,
    /// The log index from which all deltas are still stored; 0 if none was ever removed.
    pub began_at: u64,
    /// If `true`, the stream currently ends with this page. Always `false` for a coalesced page.
    pub is_end: bool,
}

impl ReceiptPage {
    pub fn empty(next: StreamCursor) -> Self {
        Self { rows: Vec::new(), next, began_at: 0, is_end: true }
    }
}

/// The maximum size of one page.
#[derive(Clone, Copy, Debug)]
pub struct PageLimits {
    pub rows: usize,
    /// The limit in bytes, which a page may exceed by one row. No stored row has much more than 512 KiB.
    pub bytes: usize,
}
