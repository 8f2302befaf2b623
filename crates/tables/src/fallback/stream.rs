//! The stream of the terminals and users that an app's pushes have handed over. Each is one *item* for the webhook.
//!
//! The stream stores only *batches*, which are sets of terminal numbers. Ids and aliases are looked up when the stream
//! is read. Receipts, recalls, opt-outs, logouts and deletions since the deadline also take effect then. A batch is
//! purged with its push, and an unposted batch delays that purge (see `blocks_purge`).
//!
//! If the app has a budget of items per period, items can be read only after a log entry has charged them to the
//! budget. So a new leader that posts an item again neither exceeds the budget nor charges the item twice.

use cluster_proto::{
    AppId, Feature, PushId, State, TerminalId, TerminalNo, TerminalSet,
    fallback::{ADMITTED_MAX, DeadlineRow, FallbackRow, HandOverRow},
    profile::Profile,
    receipts::{Feed, ReceiptKind, StreamCursor},
    rows::SkippedItems,
};
use roaring::RoaringBitmap;

use super::{
    candidates::union,
    gate,
    selection::{Selection, is_called_off},
    users::{self, Addressee},
};
use crate::{
    Applied, Tables,
    push::{deadlines, sets::PushSets, wake_sets::WakeSet},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

/// The longest time for which an unposted batch or a held fallback keeps its push from being purged. It is limited
/// because an old push delays the reuse of temporary numbers in all apps. Apply depends on this.
const WAIT_MAX_MS: u64 = 30 * 86_400_000;

/// One terminal or user that a push has handed over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandOver {
    pub push: PushId,
    pub no: TerminalNo,
    /// The terminal's id, or `None` for a user who is handed over without a device.
    pub terminal: Option<TerminalId>,
    pub alias: Option<String>,
    /// The user's profile. Set only if the push's fallback is per user and the item has an alias.
    pub user_profile: Option<Profile>,
    /// The terminal's state when it was handed over, or `Dropped(Offline)` for a user who was handed over by name.
    pub state: State,
    /// When it was handed over, in log time.
    pub at_ms: u64,
    /// The position after this item.
    pub end: StreamCursor,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandOverPage {
    /// The items. May be empty even before the end of the stream.
    pub items: Vec<HandOver>,
    /// Where the next page begins. If there was nothing to read, this is where this page began.
    pub next: StreamCursor,
}

impl Tables {
    /// Returns those of the next `limit` handed-over terminals that may still be contacted. The page ends before an
    /// item that waits because of a pause or a budget.
    pub fn hand_overs(&self, from: StreamCursor, limit: usize) -> HandOverPage {
        let page = self.query_snapshot(|tables| open_page(tables, from, limit).map(Some));
        page.unwrap_or(HandOverPage { items: Vec::new(), next: from })
    }

    /// Returns the number that an app's next batch will have.
    pub fn hand_overs_end(&self, app: AppId) -> u64 {
        self.query(|view| read(view, &keys::next_hand_over(app))).unwrap_or(0)
    }

    /// Returns when the first batch at or after `from` was handed over, in log time.
    pub fn next_hand_over_ms(&self, from: StreamCursor) -> Option<u64> {
        let next = self.query(|view| next_batch(view, gate::of(view, from.app())?.skip_discarded(from)));
        next.map(|(_, batch)| batch.at_ms)
    }

    /// If the item at `from` waits to be charged by [`cluster_proto::fallback::FallbackChange::Admit`],
    /// returns how many more items the app's budget allows. Call this only if [`Self::hand_overs`] does not
    /// advance from `from`.
    pub fn room_for_hand_overs(&self, from: StreamCursor, now_ms: u64) -> Option<u64> {
        let gate = self.fallback_gate(from.app());
        let is_open = gate.paused_at_ms.is_none() && !self.is_holding_fallbacks();
        gate.room(now_ms).filter(|_| is_open && self.next_hand_over_ms(from).is_some())
    }
}

fn open_page(tables: &impl Read, from: StreamCursor, limit: usize) -> Result<HandOverPage, StoreError> {
    let gate = gate::of(tables, from.app())?;
    let from = gate.skip_discarded(from);
    if gate.paused_at_ms.is_some() || gate::is_holding(tables)? {
        return Ok(HandOverPage { items: Vec::new(), next: from });
    }
    let mut page = page(tables, from, limit)?;
    if gate.budget.is_some() {
        let admitted = gate::rank(gate::later(from, gate.admitted));
        let len = page.items.partition_point(|item| gate::rank(item.end) <= admitted);
        shorten(&mut page, from, len);
    }
    Ok(page)
}

fn shorten(page: &mut HandOverPage, from: StreamCursor, len: usize) {
    if page.items.len() > len {
        page.items.truncate(len);
        page.next = page.items.last().map_or(from, |item| item.end);
    }
}

/// Applies [`cluster_proto::fallback::FallbackChange::Admit`].
pub(super) fn admit(txn: &mut Txn<'_>, from: StreamCursor) -> Result<Applied, StoreError> {
    let (before, now_ms) = (gate::of(txn, from.app())?, txn.now_ms());
    let Some(room) = before.room(now_ms).filter(|room| *room > 0) else { return Ok(Applied::Done) };
    let from = gate::later(before.skip_discarded(from), before.admitted);
    let mut page = page(txn, from, ADMITTED_MAX)?;
    shorten(&mut page, from, room.min(ADMITTED_MAX as u64) as usize);
    gate::change(txn, from.app(), |gate| {
        if gate.period_ends_ms(now_ms).is_none() {
            (gate.period_began_ms, gate.used) = (now_ms, 0);
        }
        gate.used += page.items.len() as u64;
        gate.admitted = Some(page.next);
    })
}

/// Returns the first batch at or after `from`, and the position at which to start reading it.
pub(super) fn next_batch(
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

/// Adds the items of up to `limit` terminals to `page`, and returns the number of terminals examined.
fn read_batch(
    tables: &impl Read,
    place: StreamCursor,
    batch: &HandOverRow,
    limit: usize,
    page: &mut HandOverPage,
) -> Result<usize, StoreError> {
    let batch_end = StreamCursor::fallback(place.app(), place.index() + 1);
    page.next = batch_end;
    let Some((push, row)) = open(tables, batch.push)? else { return Ok(0) };
    let selection = Selection { push: &push, row, selected_at: batch.selected_at };
    let all = union(&batch.by_state).into_bitmap();
    let after = |no: u32| if all.max() == Some(no) { batch_end } else { place.skipping(u64::from(no) + 1) };
    let terminals: RoaringBitmap = all.range(place.skip() as u32..).take(limit).collect();
    page.next = terminals.max().map_or(batch_end, after);
    let examined = terminals.len() as usize;
    let is_per_user = super::names::count(tables, push.id)?.is_some();
    for Addressee { no, terminal, alias } in users::to_post(tables, &selection, &terminals)? {
        let device = terminal.as_ref().map(|_| no);
        let user = alias.as_deref().filter(|_| is_per_user);
        let user_profile = user
            .map(|alias| crate::terminal::records::profile_of(tables, push.row.app, alias, device))
            .transpose()?;
        let state = batch
            .by_state
            .iter()
            .find(|(_, set)| set.contains(no))
            .and_then(|(code, _)| State::from_code(*code));
        page.items.extend(state.map(|state| HandOver {
            push: push.id,
            no,
            terminal: terminal.map(|row| row.id),
            alias,
            user_profile,
            state,
            at_ms: batch.at_ms,
            end: after(no.0),
        }));
    }
    Ok(examined)
}

/// Returns a push and its fallback, unless the fallback has [ended](Selection::has_ended).
pub(super) fn open(tables: &impl Read, push: PushId) -> Result<Option<(PushSets, FallbackRow)>, StoreError> {
    let Some((push, row)) = PushSets::open_by_own_id(tables, push)?.zip(read(tables, &keys::fallback(push))?)
    else {
        return Ok(None);
    };
    let has_ended = Selection { push: &push, row, selected_at: 0 }.has_ended(tables)?;
    Ok((!has_ended).then_some((push, row)))
}

/// Returns the terminals of a batch at or after `place`.
pub(super) fn rest(batch: &HandOverRow, place: StreamCursor) -> RoaringBitmap {
    let mut all = union(&batch.by_state).into_bitmap();
    all.remove_range(..place.skip() as u32);
    all
}

/// Marks terminals as handed over, and adds them to the stream as one batch. The caller must store `row`.
pub(super) fn append(
    txn: &mut Txn<'_>,
    app: AppId,
    deadline: &DeadlineRow,
    row: &mut FallbackRow,
    by_state: Vec<(u8, TerminalSet)>,
) -> Result<(), StoreError> {
    let DeadlineRow { push, selected_at, .. } = *deadline;
    let mut all = union(&by_state);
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
    // The terminals of a deadline that was reopened after a restore are already marked, and must not count twice.
    if deadline.is_listed && txn.has(Feature::FallbackControl) {
        let named = super::names::split_off(&mut all.bitmap().into_owned());
        row.handed_over += named.difference_len(&WakeSet::HandedOverNames.among(txn, push, &named)?);
        WakeSet::HandedOverNames.add(txn, push, &named)?;
        all -= &named.into();
        let marked = TerminalSet::from(WakeSet::HandedOver.among(txn, push, &all.bitmap())?);
        all -= &marked;
    }
    if !all.is_empty() {
        row.handed_over += all.len();
        WakeSet::HandedOver.add(txn, push, &all.bitmap())?;
        txn.note(app, push, ReceiptKind::HandedOver.code(), all);
    }
    Ok(())
}

/// Returns whether a push must not be purged yet, because its fallback has an open deadline or an unposted
/// batch. Returns `false` if the push is recalled or its fallback was discarded. A batch or a held fallback
/// keeps the push for at most `WAIT_MAX_MS`.
pub(crate) fn blocks_purge(txn: &Txn<'_>, push: PushId) -> Result<bool, StoreError> {
    let Some(row) = deadlines::row(txn, push)? else { return Ok(false) };
    let Some(push) = PushSets::open_by_own_id(txn, push)? else { return Ok(false) };
    let held_at_ms = txn.read::<u64>(&keys::held_fallback(push.row.app, push.id))?;
    if is_called_off(txn, &push)? || held_at_ms.is_some_and(|at_ms| at_ms + WAIT_MAX_MS <= txn.now_ms()) {
        return Ok(false);
    }
    let waits = |batch: HandOverRow| txn.now_ms() < batch.at_ms + WAIT_MAX_MS;
    Ok(row.open_deadlines > 0 || last_unposted(txn, push.row.app, &row)?.is_some_and(waits))
}

/// Returns a push's newest batch, unless it is known to be posted or discarded, or the app has no webhook.
pub(super) fn last_unposted(
    txn: &Txn<'_>,
    app: AppId,
    row: &FallbackRow,
) -> Result<Option<HandOverRow>, StoreError> {
    match gate::committed(txn, app)?.zip(row.last_batch) {
        Some((place, last)) if place.index() <= last => txn.read(&keys::hand_over(app, last)),
        _ => Ok(None),
    }
}

/// Removes the fallback rows of a purged push, and returns about how many there were.
pub(crate) fn forget(txn: &mut Txn<'_>, push: &PushSets) -> Result<u64, StoreError> {
    let Some(row) = deadlines::row(txn, push.id)? else { return Ok(0) };
    if row.open_deadlines > 0 {
        deadlines::unindex(txn, push);
    }
    let held = keys::held_fallback(push.row.app, push.id);
    let is_held = row.open_deadlines > 0 && txn.get(&held)?.is_some();
    if (is_held || last_unposted(txn, push.row.app, &row)?.is_some()) && !is_called_off(txn, push)? {
        let key = keys::webhook_skipped(push.row.app, Feed::Fallback);
        let count = txn.read::<SkippedItems>(&key)?.unwrap_or_default().count + 1;
        txn.put(key, &SkippedItems { count, last_at_ms: txn.now_ms(), last: format!("push {}", push.id) });
    }
    let mut all = txn.keys(&keys::wake_sets(push.id), usize::MAX)?;
    all.push(keys::fallback(push.id));
    if txn.has(Feature::FallbackControl) {
        all.extend([held, keys::discarded_fallback(push.id)]);
        if txn.agreed.has_rules {
            all.extend(super::names::stored_keys(txn, push)?);
        }
        for key in txn.keys(&keys::held_deadlines(push.id), usize::MAX)? {
            if let Some(deadline) = txn.read::<DeadlineRow>(&key)? {
                deadlines::forget(txn, &deadline);
            }
            all.push(key);
        }
    }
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
