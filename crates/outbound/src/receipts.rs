//! Reads an app's receipt stream from the tables, and splits it into messages of bounded size. On request, terminal
//! numbers are replaced by ids. The API and webhooks both use this reader.

use std::collections::VecDeque;

use cluster_proto::{PushId, State, TerminalNo, wake::Mark};
use roaring::RoaringBitmap;
use tables::{
    Tables,
    receipts::{PageLimits, ReceiptDelta, ReceiptKind, ReceiptPage, ReceiptRow, StreamCursor},
};
use wake::notification::Notification;

/// Names in one message.
const IDS_MAX: usize = 1_000;
/// Read from the tables at once.
const PAGE: PageLimits = PageLimits { rows: 256, bytes: 512 * 1024 };

/// One message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiptBatch {
    /// After it.
    pub next: StreamCursor,
    pub index: u64,
    pub at_ms: u64,
    pub is_coalesced: bool,
    pub began_at: u64,
    /// At least one.
    pub deltas: Vec<BatchDelta>,
}

/// What it says of one push and state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchDelta {
    pub push: u64,
    pub state: String,
    /// For a click, the button's id.
    pub reason: String,
    /// How many terminals.
    pub terminals: u64,
    pub set: Vec<u8>,
    pub ids: Vec<String>,
}

/// The tables could not be read: the node goes down.
#[derive(Clone, Copy, Debug)]
pub struct GoingDown;

/// Reads a stream from a place on. Holds one page, and one message.
#[expect(missing_debug_implementations, reason = "the iterator of a bitmap has none")]
pub struct Reader {
    tables: Tables,
    expand: bool,
    /// Codes of the kinds to tell; none: all.
    kinds: Vec<u8>,
    /// After everything that was told or left out.
    place: StreamCursor,
    rows: VecDeque<ReceiptRow>,
    /// After the rows.
    upto: StreamCursor,
    began_at: u64,
    naming: Option<Naming>,
}

/// A row whose terminals are being named.
struct Naming {
    row: ReceiptRow,
    /// Of [`Naming::row`], the one being named.
    delta: usize,
    rest: Option<roaring::bitmap::IntoIter>,
    told: u64,
}

impl Reader {
    pub fn new(tables: Tables, place: StreamCursor, expand: bool, kinds: Vec<u8>) -> Self {
        let rows = VecDeque::new();
        Self { tables, expand, kinds, place, rows, upto: place, began_at: 0, naming: None }
    }

    pub fn place(&self) -> StreamCursor {
        self.place
    }

    /// The next message; `None` where there is nothing now.
    pub async fn next(&mut self) -> Result<Option<ReceiptBatch>, GoingDown> {
        loop {
            if let Some(told) = self.name() {
                self.place = told.next;
                return Ok(Some(told));
            }
            if let Some(mut row) = self.rows.pop_front() {
                if !row.deltas.iter().any(|delta| is_wanted(&self.kinds, delta)) {
                    self.place = row.next;
                } else if self.expand {
                    self.naming = Some(Naming { row, delta: 0, rest: None, told: 0 });
                } else {
                    row.deltas.retain(|delta| is_wanted(&self.kinds, delta));
                    self.place = row.next;
                    return Ok(Some(self.whole(row)));
                }
                continue;
            }
            // Rows that are left out count as told.
            self.place = self.upto;
            let tables = self.tables.clone();
            let from = self.place;
            let page = tokio::task::spawn_blocking(move || page(&tables, from, PAGE));
            let page = page.await.map_err(|_| GoingDown)?;
            (self.rows, self.upto, self.began_at) = (page.rows.into(), page.next, page.began_at);
            if self.rows.is_empty() && page.is_end {
                self.place = self.upto;
                return Ok(None);
            }
        }
    }

    fn whole(&self, row: ReceiptRow) -> ReceiptBatch {
        let deltas = row.deltas.into_iter().map(|delta| {
            let len = delta.len;
            let set = delta.set.clone();
            BatchDelta { set, ..batch_delta(&self.tables, &delta, len) }
        });
        ReceiptBatch {
            next: row.next,
            index: row.index,
            at_ms: row.at_ms,
            is_coalesced: row.is_coalesced,
            began_at: self.began_at,
            deltas: deltas.collect(),
        }
    }

    /// The next names of the row, if one is being told.
    fn name(&mut self) -> Option<ReceiptBatch> {
        let naming = self.naming.as_mut()?;
        let mut deltas = Vec::new();
        let mut room = IDS_MAX;
        let skip = naming.row.place.skip();
        while let Some(delta) = naming.row.deltas.get(naming.delta).filter(|_| room > 0) {
            if !is_wanted(&self.kinds, delta) {
                // Counted, so that a place means the same whatever is wanted.
                naming.told += if delta.kind.has_set() { delta.len } else { 0 };
                naming.delta += 1;
                continue;
            }
            if !delta.kind.has_set() {
                if naming.told >= skip {
                    deltas.push(batch_delta(&self.tables, delta, delta.len));
                }
                naming.delta += 1;
                continue;
            }
            // The tables have checked it.
            let rest = naming.rest.get_or_insert_with(|| {
                RoaringBitmap::deserialize_from(&delta.set[..]).unwrap_or_default().into_iter()
            });
            let mut ids = Vec::new();
            let mut is_done = true;
            for no in rest {
                naming.told += 1;
                if naming.told > skip {
                    ids.push(named(&self.tables, TerminalNo(no), naming.row.at_ms));
                    room -= 1;
                }
                if room == 0 {
                    is_done = false;
                    break;
                }
            }
            if !ids.is_empty() {
                deltas.push(BatchDelta {
                    ids: ids.clone(),
                    ..batch_delta(&self.tables, delta, ids.len() as u64)
                });
            }
            if is_done {
                (naming.delta, naming.rest) = (naming.delta + 1, None);
            }
        }
        let row = &naming.row;
        let is_done = naming.delta >= row.deltas.len();
        let next = if is_done { row.next } else { row.place.skipping(naming.told) };
        let index = row.index;
        let at_ms = row.at_ms;
        let is_coalesced = row.is_coalesced;
        if is_done {
            self.naming = None;
        }
        if deltas.is_empty() {
            // All of it was told before.
            self.place = next;
            return None;
        }
        Some(ReceiptBatch { next, index, at_ms, is_coalesced, began_at: self.began_at, deltas })
    }
}

/// Whether a delta is among the kinds to tell; none: all are. That something is missing is told whatever is asked for.
fn is_wanted(kinds: &[u8], delta: &ReceiptDelta) -> bool {
    // Who asked for `dropped` or `unwakeable` means the reasons of later releases too.
    let is_meant = |code: &u8| match (ReceiptKind::from_code(*code), delta.kind) {
        (ReceiptKind::State(State::Dropped(_)), ReceiptKind::State(State::Dropped(_)))
        | (ReceiptKind::Marked(Mark::Unwakeable(_)), ReceiptKind::Marked(Mark::Unwakeable(_))) => true,
        (wanted, kind) => wanted == kind,
    };
    kinds.is_empty() || delta.kind == ReceiptKind::Purged || kinds.iter().any(is_meant)
}

fn batch_delta(tables: &Tables, delta: &ReceiptDelta, terminals: u64) -> BatchDelta {
    let (state, reason) = delta.kind.names();
    let button = delta.kind.button().and_then(|at| buttons(tables, delta.push).into_iter().nth(at.into()));
    let reason = button.unwrap_or_else(|| reason.unwrap_or_default().to_owned());
    BatchDelta { push: delta.push.0, state, reason, terminals, set: Vec::new(), ids: Vec::new() }
}

/// Returns the ids of a stored push's buttons, which are the same in every language.
pub fn buttons(tables: &Tables, push: PushId) -> Vec<String> {
    let notification = tables.push(push).and_then(|record| Notification::of(&record.message));
    notification.into_iter().flat_map(|it| it.actions).map(|action| action.id).collect()
}

/// A page of a stream, with true times. Takes time with its limits.
pub fn page(tables: &Tables, from: StreamCursor, limits: PageLimits) -> ReceiptPage {
    let mut page = tables.receipts(from, limits);
    page.rows.iter_mut().for_each(|row| row.at_ms = tables.true_ms(row.at_ms));
    page
}

/// The id that a number had at a true time; `#NUMBER` where it has none any more, or is a temporary number that was
/// reassigned.
fn named(tables: &Tables, no: TerminalNo, at_ms: u64) -> String {
    match tables.terminal_by_no(no) {
        Some(record) if no.is_registered() || record.registered_at_ms <= tables.log_ms(at_ms) => {
            record.id.into()
        }
        _ => format!("#{no}"),
    }
}
