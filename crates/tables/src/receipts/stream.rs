//! Reads the receipt stream of an app in pages.
//!
//! A page normally holds deltas. If the deltas at the cursor have been purged, the stream is *coalesced*: it first
//! sends the current sets of every push, and then continues with deltas. A coalesced cursor holds the next push and
//! block, the last push to send, and the log index at which the deltas continue. The sets come from the current tables,
//! so the deltas that follow may repeat terminals.
//!
//! If the reader asks for one item per terminal (`expand`), a cursor also counts the terminals of its row that have
//! been sent.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, AppReceipt, Partition, PushId, State,
    receipts::{At, ReceiptKind, StreamCursor},
    rows::{AppRow, AudienceRow, Head, ReceiptCount, Removal, set_body},
    wake::WakePushRow,
};
use roaring::RoaringBitmap;

use super::deltas::{self, BLOCKS_PER_DELTA};
use crate::{
    Tables,
    push::{broad, sets::PushSets, stored, wake_sets::WakeSet},
    receipts::{PageLimits, ReceiptDelta, ReceiptPage, ReceiptRow},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
    },
};

/// The most pushes that are examined for one coalesced page, including those of other apps.
const PUSHES_PER_PAGE: usize = 1_024;

impl Tables {
    /// Returns the cursor at the oldest stored row of an app's receipt stream.
    pub fn receipts_begin(&self, app: AppId) -> StreamCursor {
        self.query(|tables| begin(tables, app).map(Some)).unwrap_or_else(|| StreamCursor::deltas(app, 0, 0))
    }

    /// Returns the cursor after the last applied entry.
    pub fn receipts_end(&self, app: AppId) -> StreamCursor {
        StreamCursor::deltas(app, self.applied().index + 1, 0)
    }

    /// Returns a page of an app's receipt stream. If the deltas at the cursor were purged, the current state of every
    /// push is sent first.
    pub fn receipts(&self, from: StreamCursor, limits: PageLimits) -> ReceiptPage {
        let partition = self.partition();
        let page = self.query_snapshot(|tables| page(tables, partition, from, limits).map(Some));
        page.unwrap_or_else(|| ReceiptPage::empty(from))
    }
}

fn begin(tables: &impl Read, app: AppId) -> Result<StreamCursor, StoreError> {
    let (index, part) = deltas::count(tables, app)?.begin;
    Ok(StreamCursor::deltas(app, index, part))
}

/// Reads a page, and starts coalescing if the deltas at the cursor were purged.
fn page(
    tables: &impl Read,
    partition: Partition,
    from: StreamCursor,
    limits: PageLimits,
) -> Result<ReceiptPage, StoreError> {
    // Return nothing once the app's removal has run its first step. The removal settles pending pushes as dropped even
    // if they were written, so its receipts would be wrong.
    let removal = read::<AppRow>(tables, &keys::app(from.app()))?.and_then(|row| row.removal);
    if !matches!(removal, None | Some(Removal::Pending(PushId(0)))) {
        return Ok(ReceiptPage::empty(from));
    }
    let ReceiptCount { begin, .. } = deltas::count(tables, from.app())?;
    let began_at = if begin == (0, 0) { 0 } else { begin.0 + 1 };
    let page = match from.at {
        At::Deltas { index, part } if (index, part) >= begin => of_deltas(tables, from, limits)?,
        At::Deltas { .. } => {
            let head = head(tables)?;
            let [oldest, upto] = [head.oldest_push, head.last_push].map(|push| PushId::new(partition, push));
            let from = StreamCursor::coalescing(from.app(), head.index + 1, upto, oldest, 0);
            coalesced(tables, from, limits)?
        }
        At::Coalescing { .. } => coalesced(tables, from, limits)?,
        At::Events { .. } | At::Fallback { .. } => ReceiptPage::empty(from),
    };
    Ok(ReceiptPage { began_at, ..page })
}

fn head(tables: &impl Read) -> Result<Head, StoreError> {
    Ok(read(tables, &keys::head())?.unwrap_or_default())
}

fn of_deltas(tables: &impl Read, from: StreamCursor, limits: PageLimits) -> Result<ReceiptPage, StoreError> {
    let app = from.app();
    let mut page = ReceiptPage::empty(from);
    let mut len = 0;
    let At::Deltas { index, part } = from.at else { return Ok(page) };
    let end = keys::prefix_end(&keys::receipts_of(app));
    tables.scan(&keys::receipts(app, index, part), end, &mut |key, bytes| {
        if page.rows.len() >= limits.rows || (len > 0 && len + bytes.len() > limits.bytes) {
            page.is_end = false;
            return Ok(false);
        }
        len += bytes.len();
        let damaged = || StoreError::damaged("receipts key", key);
        let (index, part) = keys::receipts_place_of(key).ok_or_else(damaged)?;
        let (at_ms, deltas) = deltas::decode(key, bytes)?;
        let place = StreamCursor::deltas(app, index, part);
        // Keep `from`, which counts the terminals of its row that the reader already has.
        let place = if page.rows.is_empty() && place.at == from.at { from } else { place };
        let next = StreamCursor::deltas(app, index, part + 1);
        page.rows.push(ReceiptRow { index, at_ms, is_coalesced: false, place, next, deltas });
        page.next = next;
        Ok(true)
    })?;
    Ok(page)
}

fn coalesced(tables: &impl Read, from: StreamCursor, limits: PageLimits) -> Result<ReceiptPage, StoreError> {
    let app = from.app();
    let mut page = ReceiptPage { is_end: false, ..ReceiptPage::empty(from) };
    let At::Coalescing { then, upto, push, mut block } = from.at else { return Ok(page) };
    let (pushes, next) = next_pushes(tables, app, push, upto)?;
    let Head { index, at_ms, .. } = head(tables)?;
    let at = |push: PushId, block| StreamCursor::coalescing(app, then, upto, push, block);
    let row = |place: StreamCursor, next, deltas| {
        // Keep `from`, which counts the terminals of its row that the reader already has.
        let place = if place.at == from.at { from } else { place };
        ReceiptRow { index, at_ms, is_coalesced: true, place, next, deltas }
    };
    let mut len = 0;
    for sets in pushes {
        // The cursor's block applies only to the cursor's push.
        if sets.id != push {
            block = 0;
        }
        loop {
            if page.rows.len() >= limits.rows || len >= limits.bytes {
                page.next = at(sets.id, block);
                return Ok(page);
            }
            let (deltas, more) = current_sets(tables, &sets, block)?;
            len += deltas.iter().map(|delta| 32 + delta.set.len()).sum::<usize>();
            let next = more.map_or(at(PushId(sets.id.0 + 1), 0), |block| at(sets.id, block));
            page.rows.push(row(at(sets.id, block), next, deltas));
            match more {
                Some(next) => block = next,
                None => break,
            }
        }
    }
    page.next = at(next, 0);
    if next <= upto || page.rows.len() >= limits.rows {
        return Ok(page);
    }
    // The highest purged id is sent last, so that it covers the pushes that were purged while the sets were being sent.
    let purged = deltas::count(tables, app)?.purged.min(upto);
    let deltas = StreamCursor::deltas(app, then, 0);
    if purged > PushId(0) {
        let delta = ReceiptDelta { push: purged, kind: ReceiptKind::Purged, len: 0, set: Vec::new() };
        page.rows.push(row(page.next, deltas, vec![delta]));
    }
    page.next = deltas;
    Ok(page)
}

/// Examines up to [`PUSHES_PER_PAGE`] pushes in `first..=upto`. Returns those of the app, and the id at
/// which to continue.
fn next_pushes(
    tables: &impl Read,
    app: AppId,
    first: PushId,
    upto: PushId,
) -> Result<(Vec<PushSets>, PushId), StoreError> {
    let mut pushes = Vec::new();
    let mut looked_at = 0;
    let mut next = PushId(upto.0.saturating_add(1));
    stored::scan_for(tables, app, first..=upto, &mut |push| {
        let id = push.id;
        if push.row.app == app {
            pushes.push(push);
        }
        looked_at += 1;
        if looked_at >= PUSHES_PER_PAGE {
            next = PushId(id.0 + 1);
            return Ok(false);
        }
        Ok(true)
    })?;
    Ok((pushes, next))
}

/// Returns a push's current sets as deltas, for up to `BLOCKS_PER_DELTA` blocks from `block` on. Also returns
/// the block at which to continue, if more follow.
fn current_sets(
    tables: &impl Read,
    sets: &PushSets,
    block: u32,
) -> Result<(Vec<ReceiptDelta>, Option<u32>), StoreError> {
    let settled = || State::ALL.into_iter().filter(|state| *state != State::Pending);
    let mut by_state: BTreeMap<u8, RoaringBitmap> = BTreeMap::new();
    let mut more = None;
    let marks = read::<WakePushRow>(tables, &keys::wake_push(sets.id))?.unwrap_or_default().counts;
    let mut marks: Vec<_> = marks.into_iter().map(|(mark, _)| (mark.code(), WakeSet::Marked(mark))).collect();
    if tables.get(&keys::fallback(sets.id))?.is_some() {
        marks.push((ReceiptKind::HandedOver.code(), WakeSet::HandedOver));
    }
    if sets.count_reported(AppReceipt::Opened) > 0 {
        let buttons = 0..cluster_proto::wake::Click::BUTTONS_MAX;
        marks.extend(buttons.map(|button| (ReceiptKind::clicked(button).code(), WakeSet::Clicked(button))));
    }
    match &sets.row.audience {
        AudienceRow::Small(_) => {
            for state in settled() {
                by_state.insert(state.code(), sets.in_state(tables, state)?);
            }
            for what in AppReceipt::ALL {
                by_state.insert(what.code(), sets.reported(tables, what)?);
            }
            for (code, set) in marks {
                by_state.insert(code, set.all(tables, sets.id)?);
            }
        }
        AudienceRow::Broad(_) => {
            let mut blocks = broad::blocks(tables, sets.id)?;
            blocks.retain(|of| u32::from(*of) >= block);
            more = blocks.get(BLOCKS_PER_DELTA as usize).map(|next| u32::from(*next));
            blocks.truncate(BLOCKS_PER_DELTA as usize);
            for block in blocks {
                for (code, set) in &marks {
                    *by_state.entry(*code).or_default() |= set.block(tables, sets.id, block)?;
                }
                let block = tables.block(sets.id, block)?;
                for state in settled() {
                    *by_state.entry(state.code()).or_default() |= block.in_state(state);
                }
                for what in AppReceipt::ALL {
                    *by_state.entry(what.code()).or_default() |= block.reported(what);
                }
            }
        }
    }
    let mut deltas = Vec::new();
    if block == 0 {
        let kind = ReceiptKind::Accepted;
        let len = sets.row.audience_len;
        deltas.push(ReceiptDelta { push: sets.id, kind, len, set: Vec::new() });
    }
    for (code, mut set) in by_state.into_iter().filter(|(_, set)| !set.is_empty()) {
        let kind = ReceiptKind::from_code(code);
        let len = set.len();
        let set = set_body(&mut set);
        deltas.push(ReceiptDelta { push: sets.id, kind, len, set });
    }
    Ok((deltas, more))
}
