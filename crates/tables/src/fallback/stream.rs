//! The stream of the terminals that an app's pushes have handed over.
//!
//! It stores only sets of numbers. Ids and aliases are looked up when it is read, which is also when receipts, recalls,
//! opt-outs, logouts and deletions since the deadline take effect. A batch is purged with its push, and a push is
//! kept until the webhook has accepted all its batches.

use cluster_proto::{
    AppId, PushId, State, TerminalId, TerminalNo, TerminalSet,
    fallback::{DeadlineRow, FallbackRow, HandOverRow},
    receipts::{Feed, ReceiptKind, StreamCursor},
    rows::SkippedItems,
};
use roaring::RoaringBitmap;

use super::selection::Selection;
use crate::{
    Tables,
    push::{deadlines, recalls, sets::PushSets, wake_sets::WakeSet},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

/// A batch keeps its push for at most this long, because the oldest push delays the reuse of temporary numbers in all
/// apps. Apply depends on this.
const WAIT_MAX_MS: u64 = 30 * 86_400_000;

/// One terminal that a push has handed over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandOver {
    /// The push's own id.
    pub push: PushId,
    /// The terminal's number.
    pub no: TerminalNo,
    /// The terminal's id.
    pub terminal: TerminalId,
    /// The terminal's alias.
    pub alias: Option<String>,
    /// The terminal's state when it was handed over.
    pub state: State,
    /// When it was handed over, in log time.
    pub at_ms: u64,
    /// The position after this item.
    pub end: StreamCursor,
}

/// A page of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandOverPage {
    /// May be empty before the end of the stream.
    pub items: Vec<HandOver>,
    /// Where the next page begins. At the end of the stream, this is where the page began.
    pub next: StreamCursor,
}

impl Tables {
    /// Returns those of the next `limit` handed-over terminals that may still be contacted.
    pub fn hand_overs(&self, from: StreamCursor, limit: usize) -> HandOverPage {
        let page = self.ask_snapshot(|tables| page(tables, from, limit).map(Some));
        page.unwrap_or(HandOverPage { items: Vec::new(), next: from })
    }

    /// Returns when the next terminal was handed over, in log time.
    pub fn next_hand_over_ms(&self, from: StreamCursor) -> Option<u64> {
        self.ask(|view| next_batch(view, from)).map(|(_, batch)| batch.at_ms)
    }
}

/// Returns the first batch from a position on, and the position in it.
fn next_batch(
    tables: &impl Read,
    from: StreamCursor,
) -> Result<Option<(StreamCursor, HandOverRow)>, StoreError> {
    let app = from.app();
    let mut found = None;
    tables.scan(&keys::hand_over(app, from.index()), keys::hand_over(app, u64::MAX), &mut |key, bytes| {
        let number = keys::batch_of(key).ok_or_else(|| StoreError::damaged("batch key", key))?;
        let place = if number == from.index() { from } else { StreamCursor::fallback(app, number) };
        found = Some((place, HandOverRow::decode(key, bytes)?));
        Ok(false)
    })?;
    Ok(found)
}

fn page(tables: &impl Read, from: StreamCursor, limit: usize) -> Result<HandOverPage, StoreError> {
    let mut page = HandOverPage { items: Vec::new(), next: from };
    let mut left = limit;
    while left > 0
        && let Some((place, batch)) = next_batch(tables, page.next)?
    {
        left -= read_batch(tables, place, &batch, left, &mut page)?.max(1);
    }
    Ok(page)
}

/// Examines up to `limit` terminals for a page, and returns how many they were.
fn read_batch(
    tables: &impl Read,
    place: StreamCursor,
    batch: &HandOverRow,
    limit: usize,
    page: &mut HandOverPage,
) -> Result<usize, StoreError> {
    let batch_end = StreamCursor::fallback(place.app(), place.index() + 1);
    page.next = batch_end;
    let Some((push, row)) =
        PushSets::open_whole(tables, batch.push)?.zip(read(tables, &keys::fallback(batch.push))?)
    else {
        return Ok(0);
    };
    let selection = Selection { push: &push, row, selected_at: batch.selected_at };
    if selection.has_ended(tables)? {
        return Ok(0);
    }
    let all = union(&batch.by_state).into_bitmap();
    let after = |no: u32| if all.max() == Some(no) { batch_end } else { place.skipping(u64::from(no) + 1) };
    let terminals: RoaringBitmap = all.range(place.skip() as u32..).take(limit).collect();
    page.next = terminals.max().map_or(batch_end, after);
    let examined = terminals.len() as usize;
    for (no, terminal) in selection.to_post(tables, &terminals)? {
        let state = batch
            .by_state
            .iter()
            .find(|(_, set)| set.contains(no))
            .and_then(|(code, _)| State::from_code(*code));
        page.items.extend(state.map(|state| HandOver {
            push: push.id,
            no,
            terminal: terminal.id,
            alias: terminal.attributes.alias,
            state,
            at_ms: batch.at_ms,
            end: after(no.0),
        }));
    }
    Ok(examined)
}

pub(super) fn union(by_state: &[(u8, TerminalSet)]) -> TerminalSet {
    by_state.iter().fold(TerminalSet::new(), |all, (_, set)| all | set)
}

/// Marks terminals as handed over, and adds them to the stream. The caller writes `row`.
pub(super) fn append(
    txn: &mut Txn<'_>,
    app: AppId,
    deadline: &DeadlineRow,
    row: &mut FallbackRow,
    by_state: Vec<(u8, TerminalSet)>,
) -> Result<(), StoreError> {
    let DeadlineRow { push, selected_at, .. } = *deadline;
    let all = union(&by_state);
    if all.is_empty() {
        return Ok(());
    }
    let number = txn.read::<u64>(&keys::next_hand_over(app))?.unwrap_or(0);
    let previous = row.last_batch.replace(number);
    txn.put(keys::next_hand_over(app), &(number + 1));
    txn.put(
        keys::hand_over(app, number),
        &HandOverRow { push, at_ms: txn.now_ms(), selected_at, by_state, previous },
    );
    row.handed_over += all.len();
    WakeSet::HandedOver.add(txn, push, &all.bitmap())?;
    txn.note(app, push, ReceiptKind::HandedOver.code(), all);
    Ok(())
}

/// Returns whether a push that is not recalled has an open deadline, or a batch that still waits for the webhook.
pub(crate) fn needs(txn: &Txn<'_>, push: PushId) -> Result<bool, StoreError> {
    let Some(row) = deadlines::row(txn, push)? else { return Ok(false) };
    let Some(push) = PushSets::open_whole(txn, push)? else { return Ok(false) };
    if recalls::is_recalled(txn, &push)? {
        return Ok(false);
    }
    let waits = |batch: HandOverRow| txn.now_ms() < batch.at_ms + WAIT_MAX_MS;
    Ok(row.open_deadlines > 0 || last_unposted(txn, push.row.app, &row)?.is_some_and(waits))
}

/// Returns a push's newest batch, if the webhook has yet to accept it.
fn last_unposted(txn: &Txn<'_>, app: AppId, row: &FallbackRow) -> Result<Option<HandOverRow>, StoreError> {
    match txn.read::<StreamCursor>(&keys::webhook_place(app, Feed::Fallback))?.zip(row.last_batch) {
        Some((place, last)) if place.index() <= last => txn.read(&keys::hand_over(app, last)),
        _ => Ok(None),
    }
}

/// Removes the rows of a purged push, and returns about how many there were.
pub(crate) fn forget(txn: &mut Txn<'_>, push: &PushSets) -> Result<u64, StoreError> {
    let Some(row) = deadlines::row(txn, push.id)? else { return Ok(0) };
    if row.open_deadlines > 0 {
        deadlines::unindex(txn, push);
    }
    if last_unposted(txn, push.row.app, &row)?.is_some() && !recalls::is_recalled(txn, push)? {
        let key = keys::webhook_skipped(push.row.app, Feed::Fallback);
        let count = txn.read::<SkippedItems>(&key)?.unwrap_or_default().count + 1;
        txn.put(key, &SkippedItems { count, last_at_ms: txn.now_ms(), last: format!("push {}", push.id) });
    }
    let mut all = txn.keys(&keys::wake_sets(push.id), usize::MAX)?;
    all.push(keys::fallback(push.id));
    let mut next = row.last_batch;
    while let Some(number) = next {
        let key = keys::hand_over(push.row.app, number);
        next = txn.read::<HandOverRow>(&key)?.and_then(|batch| batch.previous);
        all.push(key);
    }
    let count = all.len() as u64;
    all.into_iter().for_each(|key| txn.delete(key));
    Ok(count)
}
