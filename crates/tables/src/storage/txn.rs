//! The transaction in which apply works: an overlay over the committed tables.
//!
//! Apply reads its own writes. One transaction applies one or more log entries. Nothing reaches the database
//! until all of them are done, and then the changes are written as one batch, sorted by key.
//!
//! At the end of each entry, its changes are hashed into the digest chain. The digest therefore depends only on the
//! entries, and never on how they were grouped into transactions.

mod agreed;
mod bundles;
mod opt_outs;
mod sets;
mod timers;
mod unstored;

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use cluster_proto::{
    AppId, Feature, Level, PushId, TerminalNo, TerminalSet,
    rows::{FilterChunk, Head, encode_set},
    settings::ClusterSettings,
};
use parking_lot::Mutex;
use roaring::RoaringBitmap;
use rocksdb::WriteBatch;
use xxhash_rust::xxh3::Xxh3;

pub(crate) use self::{agreed::Agreed, unstored::Unstored};
use self::{
    bundles::Bundles,
    sets::{Unread, read_block, whole_set},
};
use super::{
    blocks::BlockSets,
    budget::Budget,
    bundle::StoredPush,
    cache::{
        blocks::BlockCache,
        memory::Memory,
        owed::{CachedPrefix, OwedCache},
        rows::RowCache,
        shares::ShareChange,
    },
    changes::{Change, Changes},
    db::{Db, Prefix, Read, Steps, Visit, prefix, read},
    error::StoreError,
    keys::{self, Family, Key},
    meter,
    noted::{ReceiptChanges, Tally},
    value::{self, Stored, Value},
    young::{Young, YoungChanges},
};
use crate::effect::Effect;

/// For sizing a write batch: the bytes of one row's type, family and lengths.
const BATCH_ROW_ROOM: usize = 12;
/// For sizing a write batch: the bytes of a typical merge operand.
const UNION_ROOM: usize = 64;

/// Buffers and cached rows that successive transactions reuse. A workspace is valid for one database only.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    changes: Changes,
    stored: RefCell<RowCache>,
    scratch: Vec<u8>,
}

pub(crate) struct Txn<'a> {
    db: &'a Db,
    cache: &'a Mutex<BlockCache>,
    owed: &'a Mutex<OwedCache>,
    /// Apply's caches, which are derived from the tables.
    pub(crate) memory: &'a mut Memory,
    /// Cluster-wide state, including the changes that this transaction has made to it.
    pub(crate) agreed: Agreed,
    pub(crate) effects: &'a mut Vec<Effect>,
    pub(crate) head: Head,
    /// What the current entry may still spend on work that it can defer.
    pub(crate) budget: Budget,
    /// The shares that were added or removed. The view's index of shares is updated with them at commit.
    pub(crate) share_changes: Vec<ShareChange>,
    work: &'a mut Workspace,
    /// What the current entry adds to the receipt streams, and the transaction's counts for metrics.
    pub(crate) noted: ReceiptChanges,
    /// The terminals whose previous users are signed out when the current command ends.
    pub(crate) users_left: Vec<(AppId, TerminalNo)>,
    /// The leader's list of the pushes that may be in flight to the current command's terminals or shares, if the
    /// command carries one.
    pub(crate) handed: Option<Box<cluster_proto::sign_in::HandedPushes>>,
    /// The late audience of a push as the leader has resolved it, if the current command carries one.
    pub(crate) resolved: Option<Box<cluster_proto::command::ResolvedLate>>,
    /// The pushes that were waiting for a user to get a device (`keys::waiting_for_device`), for the users who got one
    /// in the current command. Apply tries to release these pushes when the command ends.
    pub(crate) users_found: Vec<PushId>,
    /// The app and first push id of the last `keys::span` row that this transaction has found or written. Further
    /// pushes in that span skip the lookup.
    pub(crate) last_span: Option<(AppId, PushId)>,
    /// The blocks of broad pushes that this transaction has read or created, with its changes. They enter the block
    /// cache at commit.
    blocks: RefCell<BTreeMap<(PushId, u16), Arc<BlockSets>>>,
    /// The changes that `settle_unread` has made to blocks without loading them. They are replayed if the
    /// transaction loads such a block later.
    unread: RefCell<Unread>,
    /// The blocks whose audience this transaction has stored.
    new_blocks: Vec<(PushId, u16)>,
    bundles: Bundles<'a>,
    /// The current entry's changes to [`keys::owed_count`] rows. Each is written once, however many pushes change it.
    owed_counts: BTreeMap<TerminalNo, Option<u32>>,
    /// A cursor over the committed owed rows. Opening one costs several times as much as a seek.
    owed_rows: Option<Steps<'a>>,
}

/// The result of a transaction, ready to be committed.
pub(crate) struct Outcome {
    pub(super) batch: WriteBatch,
    pub(super) head: Head,
    pub(super) agreed: Agreed,
    pub(super) blocks: BTreeMap<(PushId, u16), Arc<BlockSets>>,
    /// Blocks that changed but are not in `blocks`. Any cached copy of them is outdated, and must be evicted.
    pub(super) outdated: Vec<(PushId, u16)>,
    pub(super) new_blocks: Vec<(PushId, u16)>,
    pub(super) share_changes: Vec<ShareChange>,
    pub(super) apps: Vec<AppId>,
    /// The apps whose [`keys::app_has_quiet_hours`] row changed, each with whether that row exists now.
    pub(super) quiet_flags: Vec<(AppId, bool)>,
    /// Terminals whose profiles changed. Empty until the cluster has had quiet hours.
    pub(super) profiles: Vec<TerminalNo>,
    /// Whether the profile defaults of any app changed. Always `false` until the cluster has had quiet hours.
    pub(super) changes_profile_defaults: bool,
    pub(super) changes_login_counts: bool,
    pub(super) changes_settings: bool,
    /// The prefixes of the owed rows that changed.
    pub(super) owed: Vec<Prefix>,
    /// The lowest key that was written in each queue (see `keys::queue_of`).
    pub(super) queued: Vec<Key>,
    pub(super) tally: Tally,
    pub(super) young: YoungChanges,
}

impl<'a> Txn<'a> {
    pub(crate) fn new(
        db: &'a Db,
        (cache, owed, young): (&'a Mutex<BlockCache>, &'a Mutex<OwedCache>, &'a Young),
        (memory, work): (&'a mut Memory, &'a mut Workspace),
        agreed: Agreed,
        head: Head,
        effects: &'a mut Vec<Effect>,
    ) -> Self {
        // A transaction that failed may have left changes behind.
        work.changes.clear();
        Self {
            bundles: Bundles::new(young, PushId::new(agreed.partition, head.last_push)),
            db,
            cache,
            owed,
            memory,
            agreed,
            effects,
            head,
            budget: Budget::UNLIMITED,
            share_changes: Vec::new(),
            work,
            noted: ReceiptChanges::default(),
            users_left: Vec::new(),
            handed: None,
            resolved: None,
            users_found: Vec::new(),
            last_span: None,
            blocks: RefCell::default(),
            unread: RefCell::default(),
            new_blocks: Vec::new(),
            owed_counts: BTreeMap::new(),
            owed_rows: None,
        }
    }

    pub(crate) fn level(&self) -> Level {
        self.agreed.level
    }

    /// Returns whether the cluster's level has this feature. Every change in apply's behaviour must be behind
    /// such a check, so that old and new versions compute the same tables.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.agreed.level.has(feature)
    }

    pub(crate) fn settings(&self) -> ClusterSettings {
        self.agreed.settings
    }

    /// Returns the entry's log time.
    pub(crate) fn now_ms(&self) -> u64 {
        self.head.at_ms
    }

    /// Returns the entry's true (wall-clock) time, which calendar days, schedules and credentials use.
    pub(crate) fn true_ms(&self) -> u64 {
        self.agreed.time.true_ms(self.head.at_ms)
    }

    /// Converts a future true time, in seconds, to log time. A time in the past gives the current log time.
    pub(crate) fn future_log_ms(&self, true_s: u64) -> u64 {
        self.now_ms().saturating_add(true_s.saturating_mul(1_000).saturating_sub(self.true_ms()))
    }

    /// Converts a push counter, such as `last_push` of [`Head`], to a push id of this partition.
    pub(crate) fn push_id(&self, counter: u64) -> PushId {
        PushId::new(self.agreed.partition, counter)
    }

    /// Assigns the next push id.
    pub(crate) fn take_push_id(&mut self) -> PushId {
        self.head.last_push += 1;
        self.push_id(self.head.last_push)
    }

    /// Runs `work`, and charges the budget for the rows that it changes, except those that this entry changed before.
    pub(crate) fn charged<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.work.changes.touched_len();
        let result = work(self);
        self.budget.charge(self.work.changes.touched_len() - before);
        result
    }

    pub(crate) fn read<T: Stored>(&self, key: &Key) -> Result<Option<T>, StoreError> {
        read(self, key)
    }

    /// Returns for each owed key whether its row exists. The keys must be in ascending order. The rows of a terminal
    /// are adjacent, so their lookups can share a seek.
    pub(crate) fn has_owed(&self, keys: &[Key]) -> Result<Vec<bool>, StoreError> {
        let mut found = Vec::with_capacity(keys.len());
        let mut rows = self.db.owed_steps()?;
        for of_one in keys.chunk_by(|one, other| prefix(one) == prefix(other)) {
            let kept = of_one.first().and_then(|key| self.owed.lock().get(key));
            if let Some(CachedPrefix::Rows(kept)) = kept {
                found.extend(kept.has_each(of_one));
                continue;
            }
            for key in of_one {
                found.push(rows.get(key)?.is_some());
            }
        }
        for (key, found) in keys.iter().zip(&mut found) {
            if let Some(change) = self.work.changes.get(key) {
                *found = !matches!(change, Change::Delete);
            }
        }
        Ok(found)
    }

    pub(crate) fn put<T: Stored>(&mut self, key: Key, value: &T) {
        let value = self.encode(value);
        *self.work.changes.touch(key, false) = Change::Put(value);
    }

    /// Like `put`, for a value that is already encoded.
    pub(crate) fn put_bytes(&mut self, key: Key, bytes: Vec<u8>) {
        *self.work.changes.touch(key, false) = Change::Put(bytes.into());
    }

    /// Like `put`, for a key that certainly does not exist. If the key did exist, deleting it in the same transaction
    /// would leave the stored row behind.
    pub(crate) fn insert<T: Stored>(&mut self, key: Key, value: &T) {
        let value = self.encode(value);
        self.insert_bytes(key, value);
    }

    /// Like [`Self::insert`], for a value that is already encoded.
    pub(crate) fn insert_bytes(&mut self, key: Key, bytes: impl Into<Value>) {
        debug_assert!(
            self.work.changes.get(&key).is_some() || !matches!(self.db.get(&key), Ok(Some(_))),
            "{key:?} exists, and would stay if it were deleted"
        );
        *self.work.changes.touch(key, true) = Change::Put(bytes.into());
    }

    fn encode<T: Stored>(&mut self, value: &T) -> Value {
        self.work.scratch = value.encode_in(std::mem::take(&mut self.work.scratch));
        Value::from(&self.work.scratch[..])
    }

    pub(crate) fn delete(&mut self, key: Key) {
        *self.work.changes.touch(key, false) = Change::Delete;
    }

    /// Returns the set under `key` for changing, or an empty set if there is no row. The set is encoded
    /// when the entry ends, and its row is deleted if it is empty then.
    pub(crate) fn set_mut(&mut self, key: Key) -> Result<&mut RoaringBitmap, StoreError> {
        if !matches!(self.work.changes.get(&key), Some(Change::Set(_))) {
            let set = self.with_value(&key, |bytes| value::decode_set(&key, bytes))?.transpose()?;
            *self.work.changes.touch(key.clone(), false) = Change::Set(set.unwrap_or_default());
        }
        match self.work.changes.touch(key.clone(), false) {
            Change::Set(set) => Ok(set),
            _ => Err(StoreError::damaged("set", &key)),
        }
    }

    /// Like [`Self::set_mut`], but returns `None` and writes nothing if the row does not exist.
    pub(crate) fn existing_set_mut(&mut self, key: Key) -> Result<Option<&mut RoaringBitmap>, StoreError> {
        let exists = matches!(self.work.changes.get(&key), Some(Change::Set(_)))
            || self.with_value(&key, |_| ())?.is_some();
        exists.then(|| self.set_mut(key)).transpose()
    }

    /// Like [`Self::set_mut`], for a filter's subscribers in one block.
    pub(crate) fn filter_mut(&mut self, key: Key) -> Result<&mut FilterChunk, StoreError> {
        if !matches!(self.work.changes.get(&key), Some(Change::Filter(_))) {
            let chunk = self.with_value(&key, |bytes| value::decode_filter(&key, bytes))?.transpose()?;
            *self.work.changes.touch(key.clone(), false) =
                Change::Filter(Box::new(chunk.unwrap_or_default()));
        }
        match self.work.changes.touch(key.clone(), false) {
            Change::Filter(chunk) => Ok(chunk),
            _ => Err(StoreError::damaged("filter", &key)),
        }
    }

    pub(crate) fn stored_owed_count(&self, no: TerminalNo) -> Result<Option<u32>, StoreError> {
        self.owed_counts.get(&no).map_or_else(|| self.read(&keys::owed_count(no)), |count| Ok(*count))
    }

    /// Stores a terminal's count of owed small pushes. `None` deletes the row.
    pub(crate) fn store_owed_count(&mut self, no: TerminalNo, count: Option<u32>) {
        self.owed_counts.insert(no, count);
    }

    fn write_owed_counts(&mut self) {
        while let Some((no, count)) = self.owed_counts.pop_first() {
            match count {
                Some(count) => self.put(keys::owed_count(no), &count),
                None => self.delete(keys::owed_count(no)),
            }
        }
    }

    /// Records terminals for the app's receipt stream. Must be called whenever terminals move to a new state.
    pub(crate) fn note(&mut self, app: AppId, push: PushId, kind: u8, gained: TerminalSet) {
        self.noted.gained(app, push, kind, gained);
    }

    /// Records for the app's receipt stream that a push was accepted and stored.
    pub(crate) fn note_accepted(&mut self, app: AppId, push: PushId, audience_len: u64) {
        self.noted.accepted(app, push, audience_len);
    }

    /// Ends an entry, and chains its changes into the digest. The digest depends neither on how entries are grouped
    /// into transactions nor on how the database stores the changes.
    pub(crate) fn finish_entry(&mut self) {
        self.write_bundles();
        self.file_due();
        self.write_owed_counts();
        let mut hash = Xxh3::new();
        hash.update(&self.head.digest.to_be_bytes());
        self.work.changes.end_entry(&mut hash);
        // The head holds the counters, and still has the digest from before this entry.
        hash.update(&self.head.encode());
        self.head.digest = hash.digest128();
    }

    /// Stores the Raft membership. Call this after the last entry, because the membership must not enter a digest.
    pub(crate) fn put_membership(&mut self, membership: Vec<u8>) {
        *self.work.changes.touch(keys::membership(), false) = Change::Put(membership.into());
    }

    pub(crate) fn finish(mut self) -> Result<Outcome, StoreError> {
        self.write_owed_counts();
        self.put(keys::head(), &self.head.clone());
        let changes_login_counts = self.work.changes.get(&keys::login_counts()).is_some();
        let changes_settings = self.work.changes.get(&keys::shared_settings()).is_some();
        let rows = self.work.changes.net();
        let withdrawns = keys::withdrawns();
        let mut batch = WriteBatch::with_capacity_bytes(rows.iter().map(room_for).sum());
        let mut apps = Vec::new();
        let mut quiet_flags = Vec::new();
        let mut profiles = Vec::new();
        let mut changes_profile_defaults = false;
        let mut owed = Vec::new();
        let mut queued = Vec::<Key>::new();
        for of_tag in rows.chunk_by(|one, other| one.0.first() == other.0.first()) {
            let Some(&(first, _)) = of_tag.first() else { continue };
            let family = self.db.family(Family::of(first))?;
            if first.starts_with(&keys::apps()) {
                apps.extend(of_tag.iter().filter_map(|(key, _)| keys::app_of(key)));
            } else if Family::of(first) == Family::Owed {
                owed.extend(of_tag.iter().map(|(key, _)| prefix(key)));
                owed.dedup();
            } else if keys::may_be_opt_out_index(first) {
                of_tag.iter().for_each(|(key, _)| self.memory.opt_outs.forget(key));
            } else if self.agreed.has_quiet_hours && first.starts_with(&keys::has_quiet_hours()) {
                quiet_flags.extend(of_tag.iter().filter_map(|&(key, change)| {
                    let app = keys::app_of(key).filter(|app| *key == keys::app_has_quiet_hours(*app))?;
                    Some((app, matches!(change, Change::Put(_))))
                }));
            }
            if self.agreed.has_quiet_hours && first.first() == keys::profile(TerminalNo(0)).first() {
                profiles.extend(
                    of_tag
                        .iter()
                        .filter_map(|&(key, _)| keys::no_of(key).filter(|no| *key == keys::profile(*no))),
                );
                let defaults = keys::all_profile_defaults();
                changes_profile_defaults |= of_tag.iter().any(|(key, _)| key.starts_with(&defaults));
            }
            for &(key, change) in of_tag {
                match change {
                    Change::Put(value) => {
                        let is_first = |queue| queued.last().is_none_or(|last| !last.starts_with(queue));
                        if keys::queue_of(key).is_some_and(is_first) {
                            queued.push(key.clone());
                        }
                        self.work.stored.borrow_mut().set(key, Some(value));
                        batch.put_cf(family, key, value);
                    }
                    Change::Union { earlier, .. } => match whole_set(&self.blocks, key, self.head.index) {
                        Some(mut whole) => batch.put_cf(family, key, encode_set(&mut whole)),
                        None => batch.merge_cf(family, key, encode_set(&mut earlier.clone())),
                    },
                    // Write no tombstone for a `keys::withdrawn` row that the database never had. Most such
                    // rows are created and deleted in one entry, and scans for the few that remain would have
                    // to skip the tombstones.
                    _ if key.starts_with(&withdrawns) && self.db.get(key)?.is_none() => {}
                    Change::Delete | Change::Set(_) | Change::Filter(_) => {
                        self.work.stored.borrow_mut().set(key, None);
                        batch.delete_cf(family, key);
                    }
                }
            }
        }
        self.work.changes.clear();
        let head = self.head;
        let agreed = self.agreed;
        let share_changes = self.share_changes;
        let tally = self.noted.tally;
        let blocks = self.blocks.into_inner();
        let outdated = self.unread.into_inner().into_keys().collect();
        let young = self.bundles.into_changes();
        Ok(Outcome {
            batch,
            head,
            agreed,
            blocks,
            outdated,
            new_blocks: self.new_blocks,
            share_changes,
            apps,
            quiet_flags,
            profiles,
            changes_profile_defaults,
            changes_login_counts,
            changes_settings,
            owed,
            queued,
            tally,
            young,
        })
    }

    /// Calls `look` with the committed value of a row. `look` must not read the tables, because the row cache may be
    /// borrowed.
    fn show_stored<T>(&self, key: &Key, look: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, StoreError> {
        if !keys::is_worth_caching(key) {
            return Ok(self.db.get_pinned(key)?.map(|bytes| look(&bytes)));
        }
        if let Some(known) = self.work.stored.borrow().recent(key) {
            debug_assert_eq!(
                known.as_deref(),
                self.db.get(key)?.as_deref(),
                "the cache is wrong about {key:?}"
            );
            return Ok(known.as_deref().map(look));
        }
        Ok(self.load(key)?.as_deref().map(look))
    }

    /// Returns the committed value of a row for which `RowCache::recent` found nothing, and updates the row cache.
    fn load(&self, key: &Key) -> Result<Option<Value>, StoreError> {
        let mut cache = self.work.stored.borrow_mut();
        if let Some(known) = cache.promote(key) {
            debug_assert_eq!(
                known.as_deref(),
                self.db.get(key)?.as_deref(),
                "the cache is wrong about {key:?}"
            );
            return Ok(known);
        }
        let value = self.db.get(key)?;
        cache.set(key, value.as_deref());
        Ok(value.map(Value::from_vec))
    }
}

fn room_for((key, change): &(&Key, &Change)) -> usize {
    let value = match change {
        Change::Put(value) => value.len(),
        Change::Union { .. } => UNION_ROOM,
        _ => 0,
    };
    BATCH_ROW_ROOM + key.len() + value
}

impl Read for Txn<'_> {
    fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, StoreError> {
        self.with_value(key, <[u8]>::to_vec)
    }

    fn with_value<T>(&self, key: &Key, look: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, StoreError> {
        let mut len = 0;
        let look = |bytes: &[u8]| {
            len = bytes.len();
            look(bytes)
        };
        let shown = match self.work.changes.get(key) {
            Some(change) => Ok(change.with_value(look)),
            None => self.show_stored(key, look),
        };
        meter::count(len);
        shown
    }

    fn scan(&self, from: &[u8], end: Key, visit: Visit<'_>) -> Result<(), StoreError> {
        let changes = self.work.changes.in_order(Family::of(from));
        let mut changed = changes.range(Key::from(from), end.clone()).peekable();
        let mut stored = self.db.iterator(from, end)?;
        // Count the seek as one row. Rows that this transaction has deleted are not counted, because RocksDB hides
        // committed deletions, and the count should not depend on when commits happen.
        meter::count(0);
        let mut visit = |key: &[u8], bytes: &[u8]| {
            meter::count(bytes.len());
            visit(key, bytes)
        };
        loop {
            // A change takes precedence over the stored row with the same key.
            let change = changed.next_if(|(key, _)| stored.key().is_none_or(|other| key[..] <= *other));
            let (go_on, is_stored) = match (change, stored.item()) {
                (Some((key, change)), row) => {
                    let go_on = change.with_value(|bytes| visit(key, bytes)).unwrap_or(Ok(true))?;
                    (go_on, row.is_some_and(|(other, _)| key[..] == *other))
                }
                (None, Some((key, value))) => (visit(key, value)?, true),
                (None, None) => return Ok(stored.status()?),
            };
            if !go_on {
                return Ok(());
            }
            if is_stored {
                stored.next();
            }
        }
    }

    fn block(&self, push: PushId, block: u16) -> Result<Arc<BlockSets>, StoreError> {
        meter::count(0);
        if let Some(sets) = self.blocks.borrow().get(&(push, block)) {
            return Ok(sets.clone());
        }
        let cached = self.cache.lock().get(push, block);
        let unread = self.unread.borrow_mut().remove(&(push, block));
        let sets = read_block(self.db, (push, block), cached, unread)?;
        self.blocks.borrow_mut().insert((push, block), sets.clone());
        Ok(sets)
    }

    fn find_push(&self, id: PushId) -> Result<Option<StoredPush>, StoreError> {
        meter::count(0);
        self.find_push_or_bundle(id)
    }
}
