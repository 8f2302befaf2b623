//! Builds the timeline of one push: how many terminals reached each state, and when. Each call scans a bounded part of
//! the app's receipt stream.

use cluster_proto::{
    PushId, State,
    fallback::FallbackRow,
    receipts::{At, ReceiptKind, StreamCursor},
    wake::{Click, WakePushRow},
};

use super::deltas;
use crate::{
    Tables,
    push::{sets::PushSets, wake_sets::WakeSet},
    storage::{
        db::{Read, first_not_early, read},
        error::StoreError,
        keys,
    },
};

/// One call stops after reading this many bytes of the stream. Each row counts as its size plus `ROW_LEN_MORE`.
const READ_LEN_MAX: usize = 16 * 1024 * 1024;
const ROW_LEN_MORE: usize = 128;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timeline {
    /// The log time, kind and number of terminals of each delta, oldest first.
    pub gained: Vec<(u64, ReceiptKind, u64)>,
    /// Where to continue. Its `skip` is the number of receipts that were returned so far, not counting those of the
    /// state `sent`.
    pub next: StreamCursor,
    /// Whether more of the stream can be read right away.
    pub has_more: bool,
    /// Whether the push's first receipts may have been purged.
    pub has_missed: bool,
}

impl Tables {
    /// Returns a page of a push's timeline, from `from` or else from the push's acceptance. Does not delay commits.
    pub fn timeline(&self, push: PushId, from: Option<StreamCursor>) -> Option<Timeline> {
        // Compute `end` before taking the snapshot, so that the snapshot has every row below `end`. The next call reads
        // the later rows.
        let end = self.applied().index + 1;
        self.or_record_failure(self.scan_all(|tables| {
            PushSets::open(tables, push)?.map(|sets| read_page(tables, &sets, from, end)).transpose()
        }))
    }
}

fn read_page(
    tables: &impl Read,
    sets: &PushSets,
    from: Option<StreamCursor>,
    end: u64,
) -> Result<Timeline, StoreError> {
    let app = sets.row.app;
    let counts = sets.counts();
    let kept = deltas::count(tables, sets.row.app)?;
    let has_missed = kept.begin != (0, 0) && (kept.rows == 0 || kept.first_at_ms > sets.row.accepted_at_ms);
    let ((index, part), mut found) = match from {
        Some(from @ StreamCursor { at: At::Deltas { index, part }, .. }) => {
            ((index, part).max(kept.begin), from.skip())
        }
        _ => {
            let is_early =
                |key: &[u8], bytes: &[u8]| Ok(deltas::time_of(key, bytes)? < sets.row.accepted_at_ms);
            let first_of = |index| keys::receipts(app, index, 0);
            ((first_not_early(tables, (kept.begin.0, end), first_of, is_early)?, 0), 0)
        }
    };
    // Unless receipts were purged, the scan stops once it has found as many as the push's counts imply. `sent` receipts
    // cannot be counted like that, because a late acknowledgement lowers the count of sent terminals. If that count is
    // not 0, the scan also continues to the time when the push settled, because no `sent` receipt comes later.
    let (marks, sent) = (count_marks(tables, sets.id)?, counts.of(State::Sent));
    let all =
        counts.audience - counts.of(State::Pending) - sent + counts.reported.iter().sum::<u64>() + marks;
    let is_over = |found, at_ms| {
        let is_past = sets.row.settled_at_ms.is_some_and(|settled_ms| at_ms > settled_ms);
        if has_missed {
            is_past && counts.reported == [0; 2] && marks == 0
        } else {
            found >= all && (sent == 0 || is_past)
        }
    };
    let mut gained = Vec::new();
    let mut len = 0;
    let mut stopped_at = None;
    if index < end {
        tables.scan(&keys::receipts(app, index, part), keys::receipts(app, end, 0), &mut |key, bytes| {
            if len >= READ_LEN_MAX {
                stopped_at = keys::receipts_place_of(key);
                return Ok(false);
            }
            len += bytes.len() + ROW_LEN_MORE;
            let (at_ms, deltas) = deltas::decode_of(key, bytes, Some(sets.id))?;
            for delta in deltas.into_iter().filter(|delta| delta.kind.has_set()) {
                if delta.kind != ReceiptKind::State(State::Sent) {
                    found += delta.len;
                }
                gained.push((at_ms, delta.kind, delta.len));
            }
            Ok(!is_over(found, at_ms))
        })?;
    }
    let (index, part) = stopped_at.unwrap_or((end, 0));
    let next = StreamCursor::deltas(app, index, part).skipping(found);
    Ok(Timeline { gained, next, has_more: stopped_at.is_some(), has_missed })
}

/// Returns how many wake outcomes, clicks and fallback hand-overs are recorded for a push. Each of them is also a
/// receipt, except the hand-over of a user without a terminal.
fn count_marks(tables: &impl Read, push: PushId) -> Result<u64, StoreError> {
    let wakes = read::<WakePushRow>(tables, &keys::wake_push(push))?.unwrap_or_default().counts;
    let handed_over = read::<FallbackRow>(tables, &keys::fallback(push))?.map_or(0, |row| row.handed_over);
    let clicks = (0..Click::BUTTONS_MAX).map(|button| Ok(WakeSet::Clicked(button).all(tables, push)?.len()));
    Ok(wakes.iter().map(|(_, count)| count).sum::<u64>()
        + clicks.sum::<Result<u64, StoreError>>()?
        + handed_over)
}
