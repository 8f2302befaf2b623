//! The transaction apply works in: an overlay over the committed tables. Apply reads its own writes; nothing
//! reaches the database before the whole slice of entries is done, and then as one batch sorted by key.
//!
//! Two layers: the changes of the current entry, and those of earlier entries of the same slice. When an entry
//! ends, its changes are hashed into the digest chain and folded into the slice. So the digest depends on entries
//! only, never on how many of them were applied together.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap, btree_map::Entry},
    ops::Bound,
    sync::{Arc, Mutex},
};

use cluster_proto::{
    AppId, AppReceipt, Level, Partition, PushId, State, TerminalSet,
    raft_rpc::ClusterId,
    rows::{FilterChunk, Head, KIND_AUDIENCE, KIND_QOS0, TimeRow, encode_set},
    settings::ClusterSettings,
};
use roaring::RoaringBitmap;
use rocksdb::WriteBatch;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use super::{
    blocks::{BlockSets, Reported, Settled},
    cache::{
        blocks::BlockCache,
        memory::Memory,
        owed::{Kept, OwedCache},
        shares::ShareChange,
    },
    db::{Db, Prefix, Read, Visit, prefix, read},
    error::StoreError,
    keys::{self, Family, Key},
    noted::{Noted, Tally},
    value::{self, Stored},
};
use crate::{effect::Effect, mutex::lock};

/// One of so many changes of a stored set writes the whole set instead of what it gains, so that a read has a bounded
/// number of parts to unite, however often a set changes before it is flushed. (A block that was not read for its changes
/// has at most as many as terminals were pending when it became sparse.) More often where assertions are on, so that
/// tests see both.
const WHOLE_SET_OF: u64 = if cfg!(debug_assertions) { 3 } else { 64 };

/// Rows of the database that are remembered, about; what is read beyond is read again.
const SEEN_ROWS_MAX: usize = 32 * 1024;

/// Longer rows are read again.
const SEEN_LEN_MAX: usize = 1024;

/// One slice of entries being applied.
pub(crate) struct Txn<'a> {
    db: &'a Db,
    cache: &'a Mutex<BlockCache>,
    owed: &'a Mutex<OwedCache>,
    /// Derived from the tables; never read by queries.
    pub(crate) memory: &'a mut Memory,
    /// Changed by commands of the slice itself.
    pub(crate) agreed: Agreed,
    pub(crate) effects: &'a mut Vec<Effect>,
    pub(crate) head: Head,
    /// For the index of shares, which changes with the commit.
    pub(crate) share_changes: Vec<ShareChange>,
    entry: BTreeMap<Key, Change>,
    slice: BTreeMap<Key, Change>,
    /// Rows as the database has them: commands of a slice ask for the same ones again and again, those of their app, their
    /// edge, and the terminal that connects, subscribes and leaves.
    seen: RefCell<HashMap<Key, Option<Vec<u8>>, foldhash::fast::RandomState>>,
    /// What became of terminals in the current entry, for the receipt streams.
    pub(crate) noted: Noted,
    /// Blocks of broad pushes as this slice left them; the cache keeps them after the commit.
    blocks: RefCell<BTreeMap<(PushId, u16), Arc<BlockSets>>>,
    /// What was settled in blocks that were not read for it: done again when one is.
    unread: RefCell<Unread>,
}

/// Who went to which state in blocks of pushes, in order.
type Unread = BTreeMap<(PushId, u16), Vec<(State, RoaringBitmap)>>;

/// What becomes of a key.
enum Change {
    /// `fresh`: the database does not have the key, so that deleting it again costs nothing.
    Put {
        bytes: Vec<u8>,
        fresh: bool,
    },
    Delete,
    /// Add to the stored set.
    Union(RoaringBitmap),
    /// An index chunk, decoded as long as its entry lasts. Empty: deleted.
    Set(RoaringBitmap),
    /// As above. Boxed, because it is rare and large.
    Filter(Box<FilterChunk>),
}

/// What a slice leaves to be committed.
pub(crate) struct Outcome {
    pub(super) batch: WriteBatch,
    pub(super) head: Head,
    pub(super) agreed: Agreed,
    pub(super) blocks: BTreeMap<(PushId, u16), Arc<BlockSets>>,
    /// Blocks that changed and are not among `blocks`: what a reader has put into the cache meanwhile is out of date.
    pub(super) outdated: Vec<(PushId, u16)>,
    pub(super) share_changes: Vec<ShareChange>,
    /// Apps whose rows changed.
    pub(super) apps: Vec<AppId>,
    /// Prefixes of the rows that changed of what terminals and blocks are owed.
    pub(super) owed: Vec<Prefix>,
    /// Of each queue that got rows, the first of them.
    pub(super) queued: Vec<Key>,
    pub(super) tally: Tally,
}

impl<'a> Txn<'a> {
    pub(crate) fn new(
        db: &'a Db,
        (cache, owed): (&'a Mutex<BlockCache>, &'a Mutex<OwedCache>),
        memory: &'a mut Memory,
        agreed: Agreed,
        head: Head,
        effects: &'a mut Vec<Effect>,
    ) -> Self {
        let (share_changes, entry, slice, seen, noted, blocks, unread) = Default::default();
        Self {
            db,
            cache,
            owed,
            memory,
            agreed,
            effects,
            head,
            share_changes,
            entry,
            slice,
            seen,
            noted,
            blocks,
            unread,
        }
    }

    /// What apply does differently than the version before stands behind this: tables of a lower level are treated as that
    /// version treats them.
    pub(crate) fn level(&self) -> Level {
        self.agreed.level
    }

    /// Of the cluster.
    pub(crate) fn settings(&self) -> ClusterSettings {
        self.agreed.settings
    }

    /// The time of the entry, by that of the log: what all rows have.
    pub(crate) fn now_ms(&self) -> u64 {
        self.head.at_ms
    }

    /// The true time of the entry: what days, schedules and credentials go by.
    pub(crate) fn true_ms(&self) -> u64 {
        self.agreed.time.true_ms(self.head.at_ms)
    }

    /// The id that a counter of [`Head`] stands for.
    pub(crate) fn push_id(&self, counter: u64) -> PushId {
        PushId::new(self.agreed.partition, counter)
    }

    /// The id of a new push or wave.
    pub(crate) fn take_push_id(&mut self) -> PushId {
        self.head.last_push += 1;
        self.push_id(self.head.last_push)
    }

    pub(crate) fn read<T: Stored>(&self, key: &Key) -> Result<Option<T>, StoreError> {
        read(self, key)
    }

    /// Which rows of what terminals are owed, in ascending order, are there. Those of one terminal lie beside each other,
    /// and one search finds them.
    pub(crate) fn has_owed(&self, keys: &[Key]) -> Result<Vec<bool>, StoreError> {
        let mut found = Vec::with_capacity(keys.len());
        let mut rows = self.db.owed_steps()?;
        for of_one in keys.chunk_by(|one, other| prefix(one) == prefix(other)) {
            let kept = of_one.first().and_then(|key| lock(self.owed).get(key));
            if let Some(Kept::Rows(kept)) = kept {
                found.extend(kept.have(of_one));
                continue;
            }
            for key in of_one {
                found.push(rows.get(key)?.is_some());
            }
        }
        for (key, found) in keys.iter().zip(&mut found) {
            if let Some(change) = self.entry.get(key).or_else(|| self.slice.get(key)) {
                *found = !matches!(change, Change::Delete);
            }
        }
        Ok(found)
    }

    pub(crate) fn put<T: Stored>(&mut self, key: Key, value: &T) {
        let bytes = value.encode();
        match self.entry.entry(key) {
            Entry::Occupied(mut place) => {
                let fresh = matches!(place.get(), Change::Put { fresh: true, .. });
                place.insert(Change::Put { bytes, fresh });
            }
            Entry::Vacant(place) => drop(place.insert(Change::Put { bytes, fresh: false })),
        }
    }

    /// As [`Self::insert`], of bytes that are encoded already.
    pub(crate) fn insert_bytes(&mut self, key: Key, bytes: Vec<u8>) {
        self.entry.insert(key, Change::Put { bytes, fresh: true });
    }

    /// Like `put` of a key that certainly does not exist.
    pub(crate) fn insert<T: Stored>(&mut self, key: Key, value: &T) {
        // What was deleted before it may still be in the database.
        let is_gone = |change: &Change| matches!(change, Change::Delete | Change::Set(_) | Change::Filter(_));
        let was_gone = self.slice.get(&key).is_some_and(is_gone);
        let bytes = value.encode();
        match self.entry.entry(key) {
            Entry::Occupied(mut place) => {
                let fresh = !was_gone && !is_gone(place.get());
                place.insert(Change::Put { bytes, fresh });
            }
            Entry::Vacant(place) => drop(place.insert(Change::Put { bytes, fresh: !was_gone })),
        }
    }

    pub(crate) fn delete(&mut self, key: Key) {
        self.entry.insert(key, Change::Delete);
    }

    /// As [`Self::delete`] of each; cheaper for many in ascending order.
    pub(crate) fn delete_all(&mut self, keys: impl Iterator<Item = Key>) {
        let mut gone: BTreeMap<_, _> = keys.map(|key| (key, Change::Delete)).collect();
        if gone.len() > self.entry.len() {
            // Builds a map anew, which costs less than so many insertions.
            self.entry.append(&mut gone);
        } else {
            self.entry.extend(gone);
        }
    }

    /// An index chunk to change; written when the entry ends.
    pub(crate) fn set_mut(&mut self, key: Key) -> Result<&mut RoaringBitmap, StoreError> {
        if !matches!(self.entry.get(&key), Some(Change::Set(_))) {
            let set = self.get(&key)?.map(|bytes| value::decode_set(&key, &bytes)).transpose()?;
            self.entry.insert(key.clone(), Change::Set(set.unwrap_or_default()));
        }
        match self.entry.get_mut(&key) {
            Some(Change::Set(set)) => Ok(set),
            _ => Err(StoreError::damaged("set", &key)),
        }
    }

    /// As [`Self::set_mut`], of the filter index.
    pub(crate) fn filter_mut(&mut self, key: Key) -> Result<&mut FilterChunk, StoreError> {
        if !matches!(self.entry.get(&key), Some(Change::Filter(_))) {
            let chunk = self.get(&key)?.map(|bytes| value::decode_filter(&key, &bytes)).transpose()?;
            self.entry.insert(key.clone(), Change::Filter(Box::new(chunk.unwrap_or_default())));
        }
        match self.entry.get_mut(&key) {
            Some(Change::Filter(chunk)) => Ok(chunk),
            _ => Err(StoreError::damaged("filter", &key)),
        }
    }

    /// Writes the audience of one block of a new broad push.
    pub(crate) fn insert_block(
        &mut self,
        push: PushId,
        block: u16,
        mut audience: RoaringBitmap,
        mut qos0: RoaringBitmap,
    ) {
        let bytes = encode_set(&mut audience);
        self.entry.insert(keys::set(push, block, KIND_AUDIENCE), Change::Put { bytes, fresh: true });
        if !qos0.is_empty() {
            let bytes = encode_set(&mut qos0);
            self.entry.insert(keys::set(push, block, KIND_QOS0), Change::Put { bytes, fresh: true });
        }
        self.blocks.get_mut().insert((push, block), Arc::new(BlockSets::new(audience, qos0)));
    }

    /// Settles terminals of one block; says what changed.
    pub(crate) fn settle_block(
        &mut self,
        push: PushId,
        block: u16,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<Settled, StoreError> {
        let blocks = self.blocks.get_mut();
        let sets = match blocks.entry((push, block)) {
            Entry::Occupied(entry) => entry.into_mut(),
            // Taken, so that changing it copies nothing; the commit gives it back.
            Entry::Vacant(entry) => {
                let cached = lock(self.cache).take(push, block);
                let unread = self.unread.get_mut().remove(&(push, block));
                entry.insert(read_block(self.db, (push, block), cached, unread)?)
            }
        };
        if sets.pending.is_disjoint(terminals) && !State::Sent.may_become(state) {
            return Ok(Settled::default());
        }
        let settled = Arc::make_mut(sets).settle(terminals, state);
        if !settled.from_pending.is_empty() || !settled.from_sent.is_empty() {
            let key = keys::set(push, block, state.code());
            self.add_to_set(key.clone(), &settled.from_pending);
            self.add_to_set(key, &settled.from_sent);
        }
        Ok(settled)
    }

    /// Whether the sets of a block can be had without reading them.
    pub(crate) fn has_in_memory(&self, push: PushId, block: u16) -> bool {
        self.has_read(push, block) || lock(self.cache).contains(push, block)
    }

    /// Whether this slice has the sets of a block in hand.
    pub(crate) fn has_read(&self, push: PushId, block: u16) -> bool {
        self.blocks.borrow().contains_key(&(push, block))
    }

    /// As [`Self::settle_block`] of terminals that are known to be pending, in a block that was not read, and is not for this.
    pub(crate) fn settle_unread(
        &mut self,
        push: PushId,
        block: u16,
        terminals: &RoaringBitmap,
        state: State,
    ) {
        debug_assert!(!self.has_read(push, block), "the sets in hand would not know of it");
        self.add_to_set(keys::set(push, block, state.code()), terminals);
        self.unread.get_mut().entry((push, block)).or_default().push((state, terminals.clone()));
    }

    /// Records what applications on terminals of one block report.
    pub(crate) fn report_block(
        &mut self,
        push: PushId,
        block: u16,
        terminals: &RoaringBitmap,
        what: AppReceipt,
    ) -> Result<Reported, StoreError> {
        let known = self.block(push, block)?;
        let is_new = !(terminals & &known.audience).is_subset(known.reported(what));
        drop(known);
        let Some(sets) = self.blocks.get_mut().get_mut(&(push, block)) else {
            return Ok(Reported::default());
        };
        if !is_new {
            return Ok(Reported { known: sets.audience.intersection_len(terminals), ..Reported::default() });
        }
        let reported = Arc::make_mut(sets).report(terminals, what);
        self.add_to_set(keys::set(push, block, what.code()), &reported.gained);
        Ok(reported)
    }

    fn add_to_set(&mut self, key: Key, gained: &RoaringBitmap) {
        match self.entry.entry(key).or_insert(Change::Union(RoaringBitmap::new())) {
            Change::Union(operand) => *operand |= gained,
            change => *change = Change::Union(gained.clone()),
        }
    }

    /// Whoever moves terminals to a state says so here: the receipt stream of the app tells it.
    pub(crate) fn note(&mut self, app: AppId, push: PushId, kind: u8, gained: TerminalSet) {
        self.noted.gained(app, push, kind, gained);
    }

    /// A push is accepted and kept.
    pub(crate) fn note_accepted(&mut self, app: AppId, push: PushId, audience_len: u64) {
        self.noted.accepted(app, push, audience_len);
    }

    /// Ends an entry: chains its changes into the digest. Independent of slices, and of how the database stores it.
    pub(crate) fn finish_entry(&mut self) {
        if self.seen.get_mut().len() >= SEEN_ROWS_MAX {
            self.seen.get_mut().clear();
        }
        let mut hash = Xxh3::new();
        hash.update(&self.head.digest.to_be_bytes());
        let mut entry = std::mem::take(&mut self.entry);
        for (key, change) in &mut entry {
            change.settle_down();
            change.hash(key, &mut hash);
        }
        if self.slice.is_empty() {
            self.slice = entry;
        } else {
            entry.into_iter().for_each(|(key, change)| self.fold(key, change));
        }
        // The counters, with the digest before this entry.
        hash.update(&self.head.encode());
        self.head.digest = hash.digest128();
    }

    pub(crate) fn put_membership(&mut self, membership: Vec<u8>) {
        self.slice.insert(keys::membership(), Change::Put { bytes: membership, fresh: false });
    }

    pub(crate) fn finish(mut self) -> Result<Outcome, StoreError> {
        self.slice.insert(keys::head(), Change::Put { bytes: self.head.encode(), fresh: false });
        let apps = self.slice.range(keys::apps()..keys::prefix_end(&keys::apps()));
        let apps = apps.filter_map(|(key, _)| keys::app_of(key)).collect();
        let (mut batch, mut owed) = (WriteBatch::default(), Vec::new());
        let (mut queued, withdrawns) = (Vec::<Key>::new(), keys::withdrawns());
        for (key, change) in self.slice {
            if let Some(queue) = keys::queue_of(&key) {
                if matches!(change, Change::Put { .. }) {
                    queued.extend(
                        queued.last().is_none_or(|last| !last.starts_with(queue)).then(|| key.clone()),
                    );
                } else if queue == &withdrawns[..] && self.db.get(&key)?.is_none() {
                    // Most are settled by the entry that withdraws them; a mark of each would lie behind the few that wait.
                    continue;
                }
            }
            if Family::of(&key) == Family::Owed && owed.last() != Some(&prefix(&key)) {
                owed.push(prefix(&key));
            }
            let family = self.db.family(Family::of(&key))?;
            match change {
                Change::Put { bytes, .. } => batch.put_cf(family, key, bytes),
                Change::Union(mut set) => match whole_set(&self.blocks, &key, self.head.index) {
                    Some(mut whole) => batch.put_cf(family, key, encode_set(&mut whole)),
                    None => batch.merge_cf(family, key, encode_set(&mut set)),
                },
                Change::Delete | Change::Set(_) | Change::Filter(_) => batch.delete_cf(family, key),
            }
        }
        let (head, agreed, share_changes) = (self.head, self.agreed, self.share_changes);
        let outdated = self.unread.into_inner().into_keys().collect();
        let blocks = self.blocks.into_inner();
        Ok(Outcome {
            batch,
            head,
            agreed,
            blocks,
            outdated,
            share_changes,
            apps,
            owed,
            queued,
            tally: self.noted.tally,
        })
    }

    /// A row as the database has it, which no change of this slice touches before its end.
    fn stored(&self, key: &Key) -> Result<Option<Vec<u8>>, StoreError> {
        let mut seen = self.seen.borrow_mut();
        if let Some(value) = seen.get(key) {
            return Ok(value.clone());
        }
        let value = self.db.get(key)?;
        if seen.len() < SEEN_ROWS_MAX && value.as_ref().is_none_or(|value| value.len() <= SEEN_LEN_MAX) {
            seen.insert(key.clone(), value.clone());
        }
        Ok(value)
    }

    /// Adds a change of the entry to those of the slice.
    fn fold(&mut self, key: Key, change: Change) {
        let mut place = match self.slice.entry(key) {
            Entry::Occupied(place) => place,
            Entry::Vacant(place) => {
                place.insert(change);
                return;
            }
        };
        match (place.get_mut(), change) {
            // What the database never had is gone without a trace.
            (Change::Put { fresh: true, .. }, Change::Delete) => drop(place.remove()),
            (Change::Put { fresh: true, bytes }, Change::Put { bytes: newer, .. }) => *bytes = newer,
            (Change::Union(set), Change::Union(gained)) => *set |= gained,
            (before, change) => *before = change,
        }
    }
}

/// A block as the transaction left it: as it is committed, in memory or not, and what was settled without reading it.
fn read_block(
    db: &Db,
    (push, block): (PushId, u16),
    cached: Option<Arc<BlockSets>>,
    unread: Option<Vec<(State, RoaringBitmap)>>,
) -> Result<Arc<BlockSets>, StoreError> {
    let mut sets = match cached {
        Some(sets) => sets,
        None => Arc::new(BlockSets::load(db.set_rows(push, block)?)?),
    };
    for (state, terminals) in unread.into_iter().flatten() {
        Arc::make_mut(&mut sets).settle(&terminals, state);
    }
    Ok(sets)
}

/// The whole set of a key whose turn it is, by chance. Both ways leave the same set, and the digest knows of neither.
fn whole_set(
    blocks: &RefCell<BTreeMap<(PushId, u16), Arc<BlockSets>>>,
    key: &[u8],
    index: u64,
) -> Option<RoaringBitmap> {
    if !xxh3_64_with_seed(key, index).is_multiple_of(WHOLE_SET_OF) {
        return None;
    }
    let (push, block, kind) = keys::set_of(key)?;
    blocks.borrow().get(&(push, block))?.stored(kind)
}

impl Change {
    /// Turns a decoded chunk into what is written.
    fn settle_down(&mut self) {
        let bytes = match self {
            Self::Set(set) if !set.is_empty() => encode_set(set),
            Self::Filter(chunk) if !chunk.any.is_empty() => chunk.encode(),
            Self::Set(_) | Self::Filter(_) => return *self = Self::Delete,
            Self::Put { .. } | Self::Delete | Self::Union(_) => return,
        };
        *self = Self::Put { bytes, fresh: false };
    }

    fn hash(&mut self, key: &[u8], hash: &mut Xxh3) {
        hash.update(&(key.len() as u32).to_be_bytes());
        hash.update(key);
        let mut value = |tag: u8, bytes: &[u8]| {
            hash.update(&[tag]);
            hash.update(&(bytes.len() as u32).to_be_bytes());
            hash.update(bytes);
        };
        match self {
            Self::Put { bytes, .. } => value(1, bytes),
            Self::Union(set) => value(2, &encode_set(set)),
            Self::Delete | Self::Set(_) | Self::Filter(_) => value(0, &[]),
        }
    }

    /// The value a reader sees; `None` where it is gone. Unions are read through [`Read::block`] only.
    fn bytes(&self) -> Option<Vec<u8>> {
        match self {
            Self::Put { bytes, .. } => Some(bytes.clone()),
            Self::Delete => None,
            Self::Union(set) => Some(encode_set(&mut set.clone())),
            Self::Set(set) => (!set.is_empty()).then(|| encode_set(&mut set.clone())),
            Self::Filter(chunk) => (!chunk.any.is_empty()).then(|| chunk.clone().encode()),
        }
    }
}

impl Read for Txn<'_> {
    fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, StoreError> {
        match self.entry.get(key).or_else(|| self.slice.get(key)) {
            Some(change) => Ok(change.bytes()),
            None => self.stored(key),
        }
    }

    fn scan(&self, from: &[u8], end: Key, visit: Visit<'_>) -> Result<(), StoreError> {
        let range = (Bound::Included(Key::from(from)), Bound::Excluded(end.clone()));
        let mut entry = self.entry.range::<Key, _>(range.clone()).peekable();
        let mut slice = self.slice.range::<Key, _>(range).peekable();
        let mut stored = self.db.iterator(from, end)?;
        loop {
            let keys =
                [entry.peek().map(|(key, _)| &key[..]), slice.peek().map(|(key, _)| &key[..]), stored.key()];
            let Some(key) = keys.into_iter().flatten().min() else { return Ok(stored.status()?) };
            // The newest layer that has the key decides; all that have it move on.
            let in_layer = keys.map(|k| k == Some(key));
            let key = Key::from(key);
            let change = if in_layer[0] { entry.peek() } else { slice.peek().filter(|_| in_layer[1]) };
            let go_on = match change {
                Some((_, change)) => change.bytes().map_or(Ok(true), |bytes| visit(&key, &bytes))?,
                None => visit(&key, stored.value().unwrap_or_default())?,
            };
            if !go_on {
                return Ok(());
            }
            if in_layer[0] {
                entry.next();
            }
            if in_layer[1] {
                slice.next();
            }
            if in_layer[2] {
                stored.next();
            }
        }
    }

    fn block(&self, push: PushId, block: u16) -> Result<Arc<BlockSets>, StoreError> {
        if let Some(sets) = self.blocks.borrow().get(&(push, block)) {
            return Ok(sets.clone());
        }
        let cached = lock(self.cache).get(push, block);
        let unread = self.unread.borrow_mut().remove(&(push, block));
        let sets = read_block(self.db, (push, block), cached, unread)?;
        self.blocks.borrow_mut().insert((push, block), sets.clone());
        Ok(sets)
    }
}

/// What the members have agreed on, as of the last entry applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Agreed {
    /// From the start: no command changes it.
    pub(crate) partition: Partition,
    pub(crate) level: Level,
    pub(crate) settings: ClusterSettings,
    pub(crate) time: TimeRow,
    pub(crate) id: Option<ClusterId>,
    /// Only if the cluster is an heir.
    pub(crate) origin: Option<ClusterId>,
}
