//! Counts the rows that a thread reads and writes, so that debug builds can fail when a log entry or a turn of the
//! leader exceeds its budget. Other builds count nothing.

use std::cell::Cell;

use cluster_proto::limits::PAYLOAD_LEN_MAX;

/// Reading a value counts as one row, plus one row per `BYTES_PER_ROW` bytes.
const BYTES_PER_ROW: usize = 1024;

thread_local! {
    static ROWS: Cell<u64> = const { Cell::new(0) };
}

/// Counts the rows that the current thread has read and written since the meter was started.
#[derive(Clone, Copy, Debug)]
pub struct Meter(u64);

impl Meter {
    pub fn start() -> Self {
        Self(total())
    }

    /// Returns the count, which is 0 unless debug assertions are on.
    pub fn rows(self) -> u64 {
        total() - self.0
    }
}

fn total() -> u64 {
    if cfg!(debug_assertions) { ROWS.get() } else { 0 }
}

/// Counts one row whose value has `len` bytes. At most `PAYLOAD_LEN_MAX` bytes count, because a larger message must be
/// read whole however small the budget is.
#[inline]
pub(super) fn count(len: usize) {
    if cfg!(debug_assertions) {
        ROWS.set(ROWS.get() + 1 + (len.min(PAYLOAD_LEN_MAX) / BYTES_PER_ROW) as u64);
    }
}
