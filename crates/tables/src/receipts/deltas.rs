//! Writes, decodes and purges the rows of receipt streams. Deltas are collected while an entry is applied, and written
//! when it ends.
//!
//! A row is a version byte, the entry's time (8 bytes), and a sequence of deltas. A delta is a push id (8 bytes), a
//! kind (1), a length (4), and a set in the portable Roaring format. For kind 0 (accepted), the audience's size (8
//! bytes) replaces the set. An entry usually writes one row per app, and a large row is split into parts.

use cluster_proto::{
    AppId, PushId, State, TerminalSet,
    receipts::ReceiptKind,
    rows::{ReceiptCount, set_body},
    totals::DayRow,
};
use roaring::RoaringBitmap;

use super::days;
use crate::{
    Applied, Tables,
    receipts::ReceiptDelta,
    storage::{
        db::{Read, read},
        error::StoreError,
        keys::{self, Key},
        noted::Note,
        txn::Txn,
        value::Stored as _,
    },
};

const ROW_VERSION: u8 = 1;

/// A row is closed once it has this many bytes, and a set that is larger than this is split. So no row is
/// much larger than twice this.
const PART_LEN_MAX: usize = 256 * 1024;

/// The number of blocks in each piece of a split set. Their containers take at most [`PART_LEN_MAX`] bytes.
pub(super) const BLOCKS_PER_DELTA: u32 = 32;

/// The encoded size in bytes of a set of four terminals in one block.
const FEW_BODY_LEN_MAX: usize = 24;

/// One command stops purging once it has deleted this many bytes, because it must read the rows that it deletes.
const PURGE_LEN_MAX: u64 = 8 * 1024 * 1024;

impl Tables {
    /// Returns whether any receipt stream has deltas from before `before_ms`, or more than `bytes_max` bytes.
    pub fn receipts_due(&self, before_ms: u64, bytes_max: u64) -> bool {
        self.query(|view| {
            let mut due = false;
            view.scan_prefix(&keys::receipt_counts(), &mut |key, bytes| {
                let count = ReceiptCount::decode(key, bytes)?;
                due = count.rows > 0 && (count.first_at_ms < before_ms || count.bytes > bytes_max);
                Ok(!due)
            })?;
            Ok(due)
        })
    }

    /// Returns the number of rows in all receipt streams, and their size in bytes.
    pub fn receipts_kept(&self) -> (u64, u64) {
        self.query(|view| {
            let mut kept = (0, 0);
            view.scan_prefix(&keys::receipt_counts(), &mut |key, bytes| {
                let count = ReceiptCount::decode(key, bytes)?;
                kept = (kept.0 + count.rows, kept.1 + count.bytes);
                Ok(true)
            })?;
            Ok(kept)
        })
    }
}

pub(crate) fn write(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    let mut part: Option<Part> = None;
    let mut buffer = [0; FEW_BODY_LEN_MAX];
    for ((app, push, kind), note) in txn.noted.take() {
        if let Some(done) = part.take_if(|part| part.app != app) {
            done.close(txn)?;
        }
        let part = part.get_or_insert_with(|| Part::new(app, txn.now_ms()));
        days::count(&mut part.counts, kind, &note);
        if kind == State::Delivered.code() {
            // A terminal that was in the state sent has been counted already.
            part.counts.sent -= txn.noted.take_late(push);
        }
        match note {
            Note::Accepted(len) => part.add(txn, push, kind, &len.to_be_bytes())?,
            Note::Gained(set) if let Some(body) = body_of_few(&set, &mut buffer) => {
                part.add(txn, push, kind, body)?
            }
            Note::Gained(set) if set.serialized_size() <= PART_LEN_MAX => {
                part.add(txn, push, kind, &set_body(&mut set.into_bitmap()))?;
            }
            Note::Gained(set) => {
                for mut some in split(&set.bitmap()) {
                    part.add(txn, push, kind, &set_body(&mut some))?;
                }
            }
        }
    }
    match part {
        Some(part) => part.close(txn),
        None => Ok(()),
    }
}

/// Returns the same bytes as [`set_body`] without building a bitmap, or `None` unless the set has one to four terminals
/// of one block.
#[inline]
fn body_of_few<'a>(set: &TerminalSet, body: &'a mut [u8; FEW_BODY_LEN_MAX]) -> Option<&'a [u8]> {
    let (head, values) = body.split_at_mut(16);
    let (mut block, mut count) = (None, 0_u8);
    for no in set.iter() {
        if *block.get_or_insert(no.block()) != no.block() {
            return None;
        }
        *values.as_chunks_mut().0.get_mut(usize::from(count))? = (no.0 as u16).to_le_bytes();
        count += 1;
    }
    let [block_0, block_1] = block?.to_le_bytes();
    // The Roaring format's cookie; one container; its key and its size minus one; its offset. Its values follow.
    head.copy_from_slice(&[0x3a, 0x30, 0, 0, 1, 0, 0, 0, block_0, block_1, count - 1, 0, 16, 0, 0, 0]);
    Some(&body[..16 + 2 * usize::from(count)])
}

struct Part {
    app: AppId,
    no: u32,
    bytes: Vec<u8>,
    counts: DayRow,
}

impl Part {
    fn new(app: AppId, at_ms: u64) -> Self {
        Self { app, no: 0, bytes: header(at_ms), counts: DayRow::default() }
    }

    fn add(&mut self, txn: &mut Txn<'_>, push: PushId, kind: u8, body: &[u8]) -> Result<(), StoreError> {
        if self.bytes.len() >= PART_LEN_MAX {
            let next = Self { no: self.no + 1, ..Self::new(self.app, txn.now_ms()) };
            std::mem::replace(self, next).close(txn)?;
        }
        encode_delta(&mut self.bytes, push, kind, body);
        Ok(())
    }

    fn close(self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        let count_key = keys::receipt_count(self.app);
        let mut count = txn.read::<ReceiptCount>(&count_key)?.unwrap_or_default();
        let key = keys::receipts(self.app, txn.head.index, self.no);
        if count.rows == 0 {
            count.first_at_ms = txn.now_ms();
        }
        count.rows += 1;
        count.bytes += row_len(&key, &self.bytes);
        txn.put(count_key, &count);
        txn.insert_bytes(key, self.bytes);
        days::add(txn, self.app, self.counts)
    }
}

fn header(at_ms: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(64);
    bytes.push(ROW_VERSION);
    bytes.extend(at_ms.to_be_bytes());
    bytes
}

fn encode_delta(bytes: &mut Vec<u8>, push: PushId, kind: u8, body: &[u8]) {
    let mut head = [kind; 13];
    head[..8].copy_from_slice(&push.0.to_be_bytes());
    head[9..].copy_from_slice(&(body.len() as u32).to_be_bytes());
    bytes.extend_from_slice(&head);
    bytes.extend_from_slice(body);
}

/// Returns the bytes that a row counts towards the size limit of its app's stream.
fn row_len(key: &[u8], bytes: &[u8]) -> u64 {
    (key.len() + bytes.len()) as u64
}

/// Splits a set into pieces that each span [`BLOCKS_PER_DELTA`] blocks.
fn split(set: &RoaringBitmap) -> impl Iterator<Item = RoaringBitmap> + '_ {
    let width = BLOCKS_PER_DELTA << 16;
    let mut from = set.min();
    std::iter::from_fn(move || {
        let first = from? / width * width;
        let last = first + (width - 1);
        let mut part = RoaringBitmap::new();
        part.insert_range(first..=last);
        part &= set;
        from = last.checked_add(1).and_then(|next| set.range(next..).next());
        Some(part)
    })
}

pub(super) fn time_of(key: &[u8], bytes: &[u8]) -> Result<u64, StoreError> {
    let time = bytes.strip_prefix(&[ROW_VERSION]).and_then(|rest| rest.first_chunk());
    time.map(|bytes| u64::from_be_bytes(*bytes)).ok_or_else(|| StoreError::damaged("receipts", key))
}

pub(super) fn decode(key: &[u8], bytes: &[u8]) -> Result<(u64, Vec<ReceiptDelta>), StoreError> {
    decode_of(key, bytes, None)
}

/// Returns a row's time and deltas. If `only` is set, decodes only the deltas of that push.
pub(super) fn decode_of(
    key: &[u8],
    bytes: &[u8],
    only: Option<PushId>,
) -> Result<(u64, Vec<ReceiptDelta>), StoreError> {
    let at_ms = time_of(key, bytes)?;
    let deltas = decode_deltas(&bytes[9..], only).ok_or_else(|| StoreError::damaged("receipts", key))?;
    Ok((at_ms, deltas))
}

fn decode_deltas(mut rest: &[u8], only: Option<PushId>) -> Option<Vec<ReceiptDelta>> {
    let mut deltas = Vec::new();
    while !rest.is_empty() {
        let (push, tail) = rest.split_first_chunk()?;
        let (kind, tail) = tail.split_first()?;
        let (len, tail) = tail.split_first_chunk()?;
        let (body, tail) = tail.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        rest = tail;
        let push = PushId(u64::from_be_bytes(*push));
        if only.is_some_and(|only| only != push) {
            continue;
        }
        let kind = ReceiptKind::from_code(*kind);
        let (len, set) = match kind {
            ReceiptKind::Accepted => (u64::from_be_bytes(body.try_into().ok()?), Vec::new()),
            _ => (RoaringBitmap::deserialize_from(body).ok()?.len(), body.to_vec()),
        };
        deltas.push(ReceiptDelta { push, kind, len, set });
    }
    Some(deltas)
}

pub(super) fn count(tables: &impl Read, app: AppId) -> Result<ReceiptCount, StoreError> {
    Ok(read(tables, &keys::receipt_count(app))?.unwrap_or_default())
}

/// Records that a push was purged, by raising the app's highest purged id. A reader that has missed deltas is
/// sent that id, which tells it that pushes up to there may be gone.
pub(crate) fn forget(txn: &mut Txn<'_>, app: AppId, push: PushId) -> Result<(), StoreError> {
    let count = count(txn, app)?;
    if push > count.purged {
        txn.put(keys::receipt_count(app), &ReceiptCount { purged: push, ..count });
    }
    Ok(())
}

/// Deletes each stream's oldest rows while the stream starts before `before_ms` or exceeds `bytes_max`. Deletes at most
/// `limit` rows in total, and stops once it has deleted `PURGE_LEN_MAX` bytes.
pub(crate) fn purge(
    txn: &mut Txn<'_>,
    before_ms: u64,
    bytes_max: u64,
    limit: u32,
) -> Result<Applied, StoreError> {
    let is_due =
        |count: &ReceiptCount| count.rows > 0 && (count.first_at_ms < before_ms || count.bytes > bytes_max);
    let mut due = Vec::new();
    txn.scan_prefix(&keys::receipt_counts(), &mut |key, bytes| {
        let count = ReceiptCount::decode(key, bytes)?;
        let app = keys::app_of(key).ok_or_else(|| StoreError::damaged("receipt count key", key))?;
        due.extend(is_due(&count).then_some((app, count)));
        Ok(true)
    })?;
    let mut rows_left = limit;
    let mut len_left = PURGE_LEN_MAX;
    for (app, mut count) in due {
        let mut removed = Vec::new();
        let mut first_at_ms = None;
        let begin = keys::receipts(app, count.begin.0, count.begin.1);
        txn.scan(&begin, keys::prefix_end(&keys::receipts_of(app)), &mut |key, bytes| {
            count.first_at_ms = time_of(key, bytes)?;
            if rows_left == 0 || len_left == 0 || !is_due(&count) {
                first_at_ms = Some(count.first_at_ms);
                return Ok(false);
            }
            let (index, part) =
                keys::receipts_place_of(key).ok_or_else(|| StoreError::damaged("receipts key", key))?;
            let len = row_len(key, bytes);
            (count.begin, count.rows) = ((index, part + 1), count.rows - 1);
            count.bytes = count.bytes.saturating_sub(len);
            (rows_left, len_left) = (rows_left - 1, len_left.saturating_sub(len));
            removed.push(Key::from(key));
            Ok(true)
        })?;
        match first_at_ms {
            Some(first_at_ms) => count.first_at_ms = first_at_ms,
            // The scan has reached the end, so the stream is empty, whatever the counters say.
            None => (count.first_at_ms, count.rows, count.bytes) = (0, 0, 0),
        }
        removed.into_iter().for_each(|key| txn.delete(key));
        txn.put(keys::receipt_count(app), &count);
    }
    Ok(Applied::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored rows must stay readable. A format change needs a new row version, not new expected bytes.
    #[test]
    fn stored_receipts_stay_as_they_are() {
        let mut bytes = header(258);
        encode_delta(&mut bytes, PushId(7), 0, &300u64.to_be_bytes());
        encode_delta(&mut bytes, PushId(7), 1, &set_body(&mut RoaringBitmap::from_iter([5])));
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "010000000000000102000000000000000700000000080000000000\
             00012c000000000000000701000000123a300000010000000000000010000000\
             0500"
        );
        let (at_ms, deltas) = decode(b"k", &bytes).expect("a row");
        assert_eq!(at_ms, 258);
        assert_eq!(deltas.iter().map(|delta| delta.len).collect::<Vec<_>>(), [300, 1]);
    }

    #[test]
    fn a_few_terminals_of_one_block_are_encoded_like_any_set() {
        let buffer = &mut [0; FEW_BODY_LEN_MAX];
        for nos in [&[0][..], &[65_535], &[u32::MAX], &[1, 256], &[0x0102_0304, 0x0102_0305, 0x0102_0405]] {
            let mut set: RoaringBitmap = nos.iter().collect();
            assert_eq!(body_of_few(&set.clone().into(), buffer).expect("few"), set_body(&mut set));
        }
        assert_eq!(body_of_few(&RoaringBitmap::from([1, 65_536]).into(), buffer), None);
        assert_eq!(body_of_few(&RoaringBitmap::from([1, 2, 3, 4, 5]).into(), buffer), None);
    }

    #[test]
    fn damaged_rows_are_errors() {
        let mut bytes = header(1);
        encode_delta(&mut bytes, PushId(7), 1, b"no bitmap");
        assert!(decode(b"k", &bytes).is_err());
        for len in 0..bytes.len() {
            // The header alone is a row without deltas.
            assert!(len == 9 || decode(b"k", &bytes[..len]).is_err(), "{len}");
        }
    }

    #[test]
    fn a_split_set_loses_nothing_and_its_parts_fit() {
        let mut set = RoaringBitmap::new();
        set.insert_range(5..9_000_000);
        set.insert(u32::MAX);
        let parts: Vec<_> = split(&set).collect();
        assert_eq!(parts.len(), 6);
        assert!(parts.iter().all(|part| part.serialized_size() <= PART_LEN_MAX + 1_024));
        assert_eq!(parts.into_iter().fold(RoaringBitmap::new(), |all, part| all | part), set);
    }
}
