//! Remembers where each *queue* starts. Here a queue is any key range whose rows are deleted from the front, such as
//! due work, a terminal's backlog, or the rows of a deleted app.
//!
//! RocksDB keeps a tombstone for every deleted row until a compaction, which may be long in coming. A scan must skip
//! all tombstones before the first row, and the leader scans the queues of due work five times a second. So scans start
//! at the remembered row instead.

use std::collections::BTreeMap;

use super::keys::{self, Key};

/// The most queues whose start is remembered. At this limit, all starts are forgotten.
const SCAN_STARTS_MAX: usize = 256 * 1024;

/// Maps a queue's prefix ([`keys::queue_of`]) to a key before which the queue has no committed row.
#[derive(Debug, Default)]
pub(crate) struct ScanStarts(BTreeMap<Key, Key>);

impl ScanStarts {
    /// Returns the key at which a scan of `from..end` may start instead of `from`. Returns `None` unless the range lies
    /// within one queue and `from` is not after that queue's remembered start.
    pub(crate) fn of(&self, from: &[u8], end: &Key) -> Option<Key> {
        let queue = Key::from(keys::queue_of(from)?);
        let front = self.0.get(&queue).unwrap_or(&queue);
        (from <= &front[..] && *end <= keys::prefix_end(&queue)).then(|| front.min(end).clone())
    }

    /// Records that the queue of `from` has no row before `first`. Call this only after a scan from the key that `of`
    /// returned.
    pub(crate) fn advance(&mut self, from: &[u8], first: Key) {
        let Some(queue) = keys::queue_of(from).map(Key::from) else { return };
        if self.0.len() >= SCAN_STARTS_MAX {
            self.0.clear();
        }
        if self.0.get(&queue).is_none_or(|front| *front < first) {
            self.0.insert(queue, first);
        }
    }

    /// Moves the start of `key`'s queue back to `key`, if `key` is earlier. Must be called when rows are committed.
    pub(super) fn written(&mut self, key: Key) {
        if let Some(front) = keys::queue_of(&key).and_then(|queue| self.0.get_mut(&Key::from(queue)))
            && key < *front
        {
            *front = key;
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::PushId;

    use super::*;

    #[test]
    fn a_scan_skips_the_range_found_empty_unless_a_row_was_written_there() {
        let (mut scan_starts, all, at) =
            (ScanStarts::default(), keys::expiries(), |ms| keys::expiry(ms, PushId(1)));
        assert_eq!(scan_starts.of(&all, &at(50)), Some(all.clone()));
        scan_starts.advance(&all, at(50));
        scan_starts.written(at(70));
        assert_eq!(scan_starts.of(&all, &at(90)), Some(at(50)));
        assert_eq!(scan_starts.of(&at(60), &at(90)), None, "it tells nothing of what is before it");
        scan_starts.advance(&all, at(40));
        assert_eq!(scan_starts.of(&all, &at(90)), Some(at(50)));
        scan_starts.written(at(20));
        assert_eq!(scan_starts.of(&all, &at(90)), Some(at(20)));
    }
}
