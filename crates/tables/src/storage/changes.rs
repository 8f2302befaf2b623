//! The uncommitted changes of a transaction, by key. One transaction applies one or more log entries.
//!
//! Apply reads single keys far more often than ranges, so the changes are kept in a hash map. They are sorted only for
//! the digest at the end of an entry, for the write batch at the end of the transaction, and for a scan.

use std::{
    cell::{Ref, RefCell},
    collections::BTreeMap,
};

use cluster_proto::rows::{FilterChunk, encode_set};
use foldhash::fast::RandomState;
use indexmap::{IndexMap, map::Entry};
use roaring::RoaringBitmap;
use xxhash_rust::xxh3::Xxh3;

use super::{
    keys::{self, Family, Key},
    value::Value,
};

/// The largest capacity, in rows, that is kept allocated from one transaction to the next.
const KEPT_ROWS_MAX: usize = 128 * 1024;
/// How many bytes are buffered before they are hashed, because rows are short and the hash is fastest on long input.
const HASHED_AT_ONCE: usize = 4 * 1024;

#[derive(Debug)]
pub(super) enum Change {
    Put(Value),
    Delete,
    /// The terminals that are added to a stored set: `gained` by the current entry, `earlier` by previous ones.
    Union {
        gained: RoaringBitmap,
        earlier: RoaringBitmap,
    },
    /// The new value of a row that holds a set of terminals, kept decoded until the entry ends. An empty set deletes
    /// the row.
    Set(RoaringBitmap),
    /// The new value of a row of the filter index, kept decoded until the entry ends. A row without subscribers is
    /// deleted. Boxed, because it is rare and large.
    Filter(Box<FilterChunk>),
}

#[derive(Debug, Default)]
pub(super) struct Changes {
    rows: IndexMap<Key, Row, RandomState>,
    /// The rows that the current entry has changed.
    touched: Vec<Place>,
    /// The rows of the finished log entries, as one sorted run per entry. Each row is in the run of the entry that
    /// first changed it.
    runs: Vec<Place>,
    /// Sorted keys for each column family, built only for families that are scanned.
    ordered: [RefCell<Ordered>; Family::ALL.len()],
    unhashed: Vec<u8>,
}

#[derive(Debug)]
struct Row {
    change: Change,
    /// Whether the database is known to lack the key, so that deleting the row needs no tombstone.
    is_new: bool,
    is_touched: bool,
}

impl Row {
    /// Returns whether the row was created and deleted again by log entries that have finished. Such rows are left out
    /// of the sorted keys, so that scans do not have to skip them.
    fn is_gone(&self) -> bool {
        self.is_new && !self.is_touched && matches!(self.change, Change::Delete)
    }
}

/// The tag (first byte) of a key, and the index of its row in `Changes::rows`.
type Place = (u8, usize);

/// The sorted keys of one column family among the first `upto` of `Changes::rows`. It need not list rows that are gone
/// (`Row::is_gone`), or keys that fail `keys::may_be_scanned`.
#[derive(Debug, Default)]
struct Ordered {
    places: BTreeMap<Key, usize>,
    upto: usize,
}

/// The changes of one family in key order, for a scan.
pub(super) struct InOrder<'a> {
    changes: &'a Changes,
    ordered: Ref<'a, Ordered>,
}

impl Changes {
    pub(super) fn clear(&mut self) {
        if self.rows.capacity() > KEPT_ROWS_MAX {
            *self = Self::default();
        }
        self.rows.clear();
        self.touched.clear();
        self.runs.clear();
        self.ordered = Default::default();
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns how many rows the current entry has changed.
    pub(super) fn touched_len(&self) -> usize {
        self.touched.len()
    }

    pub(super) fn get(&self, key: &Key) -> Option<&Change> {
        self.rows.get(key).map(|row| &row.change)
    }

    /// Marks a key as changed by the current entry, and returns its change for the caller to overwrite.
    /// `is_absent` may be `true` only if the row certainly does not exist at this point.
    pub(super) fn touch(&mut self, key: Key, is_absent: bool) -> &mut Change {
        super::meter::count(0);
        let tag = tag_of(&key);
        let entry = self.rows.entry(key);
        let place = (tag, entry.index());
        let row = match entry {
            // Ignore `is_absent` here. A row that this transaction has deleted is absent, but the database
            // may still have it.
            Entry::Occupied(row) => {
                let ordered = self.ordered[Family::of(row.key()) as usize].get_mut();
                if row.index() < ordered.upto && row.get().is_gone() {
                    ordered.places.insert(row.key().clone(), row.index());
                }
                row.into_mut()
            }
            Entry::Vacant(row) => {
                row.insert(Row { change: Change::Delete, is_new: is_absent, is_touched: false })
            }
        };
        if !std::mem::replace(&mut row.is_touched, true) {
            self.touched.push(place);
        }
        &mut row.change
    }

    /// Hashes the changes of the current entry, in key order.
    pub(super) fn end_entry(&mut self, hash: &mut Xxh3) {
        sort(&self.rows, &mut self.touched);
        let first_added = self.runs.len();
        self.runs.extend(self.touched.iter().filter(|(_, place)| *place >= first_added));
        for (_, place) in self.touched.drain(..) {
            let Some((key, row)) = self.rows.get_index_mut(place) else { continue };
            row.is_touched = false;
            row.change.end_entry(key, &mut self.unhashed, hash);
            if row.is_gone() {
                self.ordered[Family::of(key) as usize].get_mut().places.remove(key);
            }
            if self.unhashed.len() >= HASHED_AT_ONCE {
                hash.update(&self.unhashed);
                self.unhashed.clear();
            }
        }
        hash.update(&self.unhashed);
        self.unhashed.clear();
        self.unhashed.shrink_to(2 * HASHED_AT_ONCE);
    }

    /// Returns the changes that must be written to the database, in key order.
    pub(super) fn net(&self) -> Vec<(&Key, &Change)> {
        let after_entries = self.touched.iter().filter(|(_, place)| *place >= self.runs.len());
        let mut places: Vec<Place> = self.runs.iter().chain(after_entries).copied().collect();
        // Each run is sorted already, so the stable sort only has to merge them.
        sort(&self.rows, &mut places);
        let rows = places.into_iter().filter_map(|(_, place)| self.rows.get_index(place));
        rows.filter(|(_, row)| !row.is_gone()).map(|(key, row)| (key, &row.change)).collect()
    }

    /// Returns the changes of a family in key order. Sorts only the rows that were added since the family's last scan.
    pub(super) fn in_order(&self, family: Family) -> InOrder<'_> {
        let ordered = &self.ordered[family as usize];
        // A scan may start inside another scan, which still borrows `ordered`. No row can have been added in
        // between, so the inner scan skips this mutable borrow.
        if ordered.borrow().upto < self.rows.len() {
            let Ordered { places, upto } = &mut *ordered.borrow_mut();
            let new = self.rows[*upto..].iter().zip(*upto..);
            let new = new.filter(|((key, row), _)| {
                Family::of(key) == family && keys::may_be_scanned(key) && !row.is_gone()
            });
            places.extend(new.map(|((key, _), place)| (key.clone(), place)));
            *upto = self.rows.len();
        }
        InOrder { changes: self, ordered: ordered.borrow() }
    }
}

impl InOrder<'_> {
    pub(super) fn range(&self, from: Key, end: Key) -> impl Iterator<Item = (&Key, &Change)> {
        debug_assert!(keys::may_be_scanned(&from), "the changes from {from:?} on are not sorted");
        let places = self.ordered.places.range(from..end);
        places.map(|(key, place)| (key, &self.changes.rows[*place].change))
    }
}

fn tag_of(key: &Key) -> u8 {
    key.first().copied().unwrap_or_default()
}

/// Sorts `places` by key. Grouping them by tag first makes this fast, because the rows of most tags are added in key
/// order, for example by push id.
fn sort(rows: &IndexMap<Key, Row, RandomState>, places: &mut [Place]) {
    places.sort_by_key(|(tag, _)| *tag);
    for of_tag in places.chunk_by_mut(|one, other| one.0 == other.0) {
        of_tag.sort_by_key(|(_, place)| rows.get_index(*place).map(|(key, _)| key));
    }
}

impl Change {
    /// Appends the change to `hashed`, the buffered input of `hash`. A long value skips the buffer. A `Set` or `Filter`
    /// becomes a `Put` or `Delete` first. Of a `Union`, only `gained` is hashed, and is then moved into `earlier`.
    fn end_entry(&mut self, key: &[u8], hashed: &mut Vec<u8>, hash: &mut Xxh3) {
        if matches!(self, Self::Set(_) | Self::Filter(_)) {
            *self = self.encode_chunk().map_or(Self::Delete, |bytes| Self::Put(bytes.into()));
        }
        let mut append = |kind: u8, value: &[u8]| {
            hashed.extend_from_slice(&(key.len() as u32).to_be_bytes());
            hashed.extend_from_slice(key);
            let [a, b, c, d] = (value.len() as u32).to_be_bytes();
            hashed.extend_from_slice(&[kind, a, b, c, d]);
            if value.len() < HASHED_AT_ONCE {
                return hashed.extend_from_slice(value);
            }
            hash.update(hashed);
            hashed.clear();
            hash.update(value);
        };
        match self {
            Self::Put(value) => append(1, value),
            Self::Union { gained, earlier } => {
                append(2, &encode_set(gained));
                *earlier |= std::mem::take(gained);
            }
            Self::Delete | Self::Set(_) | Self::Filter(_) => append(0, &[]),
        }
    }

    fn encode_chunk(&mut self) -> Option<Vec<u8>> {
        match self {
            Self::Set(set) if !set.is_empty() => Some(encode_set(set)),
            Self::Filter(chunk) if !chunk.any.is_empty() => Some(chunk.encode()),
            _ => None,
        }
    }

    /// Calls `look` with the value that a reader sees, or returns `None` if the row is deleted. For a union, that value
    /// has only the added terminals, so the sets of broad pushes must be read with `Read::block` instead.
    pub(super) fn with_value<T>(&self, look: impl FnOnce(&[u8]) -> T) -> Option<T> {
        match self {
            Self::Put(value) => Some(look(value)),
            Self::Delete => None,
            Self::Union { gained, earlier } => Some(look(&encode_set(&mut (gained | earlier)))),
            Self::Set(set) => (!set.is_empty()).then(|| look(&encode_set(&mut set.clone()))),
            Self::Filter(chunk) => (!chunk.any.is_empty()).then(|| look(&chunk.clone().encode())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(bytes: [u8; 2]) -> Key {
        Key::from(&bytes[..])
    }

    fn put(changes: &mut Changes, bytes: [u8; 2], is_absent: bool) {
        *changes.touch(key(bytes), is_absent) = Change::Put(bytes[..].into());
    }

    fn end_entry(changes: &mut Changes) -> u128 {
        let mut hash = Xxh3::new();
        changes.end_entry(&mut hash);
        hash.digest128()
    }

    #[test]
    fn a_deletion_is_written_only_if_the_database_may_have_the_row() {
        let mut changes = Changes::default();
        put(&mut changes, [0x30, 1], true);
        *changes.touch(key([0x30, 2]), false) = Change::Delete;
        put(&mut changes, [0x30, 2], true);
        end_entry(&mut changes);
        for last in [1, 2] {
            *changes.touch(key([0x30, last]), false) = Change::Delete;
        }
        end_entry(&mut changes);
        assert!(matches!(changes.net()[..], [(left, Change::Delete)] if *left == key([0x30, 2])));
    }

    #[test]
    fn the_rows_of_all_entries_and_later_rows_are_written_once_and_in_order() {
        let mut changes = Changes::default();
        for entry in [[[0x40, 1], [0x30, 7], [0x30, 3]], [[0x30, 5], [0x30, 3], [0x20, 9]]] {
            entry.iter().for_each(|key| put(&mut changes, *key, false));
            end_entry(&mut changes);
        }
        put(&mut changes, [0x30, 7], false);
        put(&mut changes, [0x30, 4], false);
        let written: Vec<Key> = changes.net().into_iter().map(|(key, _)| key.clone()).collect();
        assert_eq!(written, [[0x20, 9], [0x30, 3], [0x30, 4], [0x30, 5], [0x30, 7], [0x40, 1]].map(key));
    }

    #[test]
    fn the_hash_of_an_entry_depends_neither_on_the_order_of_its_changes_nor_on_entries_before_it() {
        let (mut one, mut other) = (Changes::default(), Changes::default());
        put(&mut other, [0x30, 2], true);
        put(&mut other, [0x58, 9], true);
        end_entry(&mut other);
        let keys = [[0x40, 1], [0x30, 2], [0x30, 1]];
        keys.iter().for_each(|key| put(&mut one, *key, false));
        keys.iter().rev().for_each(|key| put(&mut other, *key, false));
        assert_eq!(end_entry(&mut one), end_entry(&mut other));
    }

    #[test]
    fn a_scan_sees_the_changes_since_the_previous_scan_in_key_order() {
        let mut changes = Changes::default();
        let found = |changes: &Changes| -> Vec<u8> {
            let pushes = changes.in_order(Family::Pushes);
            pushes.range(key([0x30, 0]), key([0x31, 0])).map(|(key, _)| key[1]).collect()
        };
        put(&mut changes, [0x30, 5], true);
        put(&mut changes, [0x40, 1], true);
        assert_eq!(found(&changes), [5]);
        put(&mut changes, [0x30, 2], true);
        put(&mut changes, [0x32, 3], true);
        assert_eq!(found(&changes), [2, 5]);
        *changes.touch(key([0x30, 2]), false) = Change::Delete;
        end_entry(&mut changes);
        assert_eq!(found(&changes), [5], "what came and went is not passed over");
        put(&mut changes, [0x30, 2], true);
        assert_eq!(found(&changes), [2, 5]);
    }
}
