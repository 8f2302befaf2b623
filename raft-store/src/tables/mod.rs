//! The tables: the replicated state, and apply, which alone changes it.
//!
//! - [`StateMachine`] applies committed entries, one slice after the other, on a thread of its own.
//! - [`Tables`] are read by everybody, at any time.
//!
//! *What is durable when.* Nothing is when [`StateMachine::apply`] returns: the tables have no write-ahead log, the
//! Raft log is theirs. [`StateMachine::flush`] makes everything applied before it durable, all families together
//! with the applied position; the log may be purged up to [`StateMachine::durable_position`], never further.
//!
//! *Order of positions:* durable ≤ applied ≤ committed; a restart continues at the durable one.
//!
//! *Digest.* A hash chain over entries: each link hashes the link before, the entry's changes sorted by key (for
//! sets the terminals added, not the whole set), and the position and counters after it. It does not depend on
//! how entries are grouped into slices, nor on what is cached (I8).

mod accept;
mod apply;
mod apps;
mod blocks;
mod broad;
mod cache;
mod collapse;
mod db;
mod digest;
mod error;
mod exchanges;
mod fronts;
mod groups;
mod key;
mod keys;
mod labels;
mod memory;
mod merge;
mod numbers;
mod owed;
mod owed_cache;
mod push;
mod query;
mod receipts;
mod recent;
mod records;
mod refusals;
mod release;
mod resolve;
mod retained;
mod runs;
mod seen;
mod sessions;
mod small;
mod subscriptions;
mod txn;
mod value;
mod wildcards;
mod wills;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::{Duration, Instant},
};

use cluster_proto::{AppId, Level, PushId, raft_rpc::ClusterId};

#[cfg(test)]
pub(crate) use self::value::with_stored;
use cluster_proto::{
    rows::{AppRow, Head, TimeRow},
    settings::ClusterSettings,
};

use self::{
    blocks::BlockSets,
    cache::BlockCache,
    db::{Db, Incoming, Read, Visit, read, visit_rows},
    groups::GroupIndex,
    keys::Key,
    memory::Memory,
    owed_cache::OwedCache,
    recent::RecentDigests,
    runs::Runs,
    txn::{Outcome, Txn},
    value::Stored as _,
};
pub use self::{
    collapse::ToCollapse,
    error::{OpenError, StoreError},
    records::{
        AppRecord, Contents, Counts, EntryPosition, OwedRow, Position, PushRecord, ReleasePhase,
        ReleaseRecord, RetainedPage, SessionRecord, Standing, TerminalRecord, WebhookRecord, Withdrawn,
    },
};
use crate::{Applied, CommandBatch, Effect};

/// Upper 8 bits of every push id: the only Raft group so far.
const GROUP: u8 = 0;
/// What may be set from outside.
#[derive(Clone, Debug)]
pub struct TablesOptions {
    /// Until the cluster has settings of its own, apply depends on these: they must be the same on every member.
    pub settings: ClusterSettings,
    /// Bytes of decoded sets of broad pushes kept in memory.
    pub cache_bytes: usize,
}

impl Default for TablesOptions {
    fn default() -> Self {
        Self { settings: ClusterSettings::default(), cache_bytes: 256 * 1024 * 1024 }
    }
}

/// What the members have agreed on, as of the last entry applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Agreed {
    pub(crate) level: Level,
    pub(crate) settings: ClusterSettings,
    pub(crate) time: TimeRow,
    pub(crate) id: Option<ClusterId>,
}

/// Opens the tables under `path`, creating them if there are none.
pub fn open(path: &Path, options: TablesOptions) -> Result<(Tables, StateMachine), OpenError> {
    open_db(Db::open_current(path)?, path, options)
}

/// Opens a checkpoint where it lies, to go on with it beside the tables in use.
pub(crate) fn open_checkpoint(directory: &Path, options: TablesOptions) -> Result<StateMachine, OpenError> {
    Ok(open_db(Db::open(directory)?, directory, options)?.1)
}

fn open_db(db: Db, path: &Path, options: TablesOptions) -> Result<(Tables, StateMachine), OpenError> {
    let view = View::new(db, &options)?;
    let memory = Memory::load(&view)?;
    let durable = view.position();
    let shared = Shared { view: RwLock::new(view), failure: Mutex::new(None), waits_since: Mutex::new(None) };
    let tables = Tables { shared: Arc::new(shared) };
    let machine = StateMachine {
        tables: tables.clone(),
        path: path.to_path_buf(),
        options,
        memory,
        durable: Arc::new(Mutex::new(durable)),
    };
    Ok((tables, machine))
}

/// Reads of the committed tables. Cheap to clone; a read waits at most for one batch to be written.
#[derive(Clone, Debug)]
pub struct Tables {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Written only to commit a slice, or to replace the database.
    view: RwLock<View>,
    /// The first read that failed.
    failure: Mutex<Option<StoreError>>,
    /// Since when apply has waited for the disk.
    waits_since: Mutex<Option<Instant>>,
}

/// The committed tables at one position.
#[derive(Debug)]
struct View {
    db: Arc<Db>,
    head: Head,
    agreed: Agreed,
    digests: RecentDigests,
    cache: Mutex<BlockCache>,
    owed: Mutex<OwedCache>,
    runs: Mutex<Runs>,
    groups: GroupIndex,
    /// Every terminal that connects is one of an app.
    apps: BTreeMap<AppId, AppRow>,
}

/// Applies entries. One owner; everything else reads through [`Tables`].
#[derive(Debug)]
pub struct StateMachine {
    tables: Tables,
    path: PathBuf,
    options: TablesOptions,
    memory: Memory,
    durable: Arc<Mutex<EntryPosition>>,
}

impl StateMachine {
    /// Applies entries in order, as one atomic write. `None` instead of commands: an entry of Raft's own.
    /// `membership` replaces what is kept. On error nothing of the slice is applied, but memory may be ahead of
    /// the tables: the process must end.
    pub fn apply(
        &mut self,
        entries: Vec<(EntryPosition, Option<CommandBatch>)>,
        membership: Option<Vec<u8>>,
        effects: &mut Vec<Effect>,
    ) -> Result<Vec<Vec<Applied>>, StoreError> {
        let shared = self.tables.shared.clone();
        let view = shared.read();
        let (head, mut results) = (view.head.clone(), Vec::with_capacity(entries.len()));
        let mut digests = Vec::with_capacity(entries.len());
        let mut txn =
            Txn::new(&view.db, (&view.cache, &view.owed), &mut self.memory, view.agreed, head, effects);
        for (position, batch) in entries {
            results.push(apply::entry(&mut txn, position, batch)?);
            digests.push(txn.head.digest);
        }
        if let Some(membership) = membership {
            txn.put_membership(membership);
        }
        let outcome = txn.finish()?;
        let db = view.db.clone();
        drop(view);
        shared.wait_for_room(&db)?;
        shared.commit(outcome, digests)?;
        Ok(results)
    }

    /// The last entry applied.
    pub fn applied_position(&self) -> EntryPosition {
        self.tables.shared.read().position()
    }

    /// The membership last applied.
    pub fn membership(&self) -> Result<Option<Vec<u8>>, StoreError> {
        self.tables.shared.read().db.get(&keys::membership())
    }

    /// Makes everything applied before the call durable. May run while others read and apply.
    pub fn flush(&self) -> Result<EntryPosition, StoreError> {
        self.flusher().flush()
    }

    /// To flush from another thread.
    pub fn flusher(&self) -> Flusher {
        Flusher { tables: self.tables.clone(), durable: self.durable.clone() }
    }

    /// The log is not needed for anything up to here.
    pub fn durable_position(&self) -> EntryPosition {
        *lock(&self.durable)
    }

    /// Writes the tables as they are now into `directory`, which must not exist, as files that never change:
    /// hard links where the file system is the same.
    pub fn checkpoint(&self, directory: &Path) -> Result<Contents, StoreError> {
        let (db, position) = {
            let view = self.tables.shared.read();
            (view.db.clone(), view.applied())
        };
        db.checkpoint(directory)?;
        advance(&self.durable, EntryPosition { term: position.term, index: position.index });
        Ok(Contents { position, membership: db.get(&keys::membership())? })
    }

    /// Replaces all tables by the checkpoint in `directory`, which is moved; it must lie in the same file system.
    /// Existing [`Tables`] see the new contents. A crash leaves the old or the new tables, whole.
    pub fn replace_with(&mut self, directory: &Path) -> Result<Contents, OpenError> {
        let incoming = Incoming::new(&self.path, directory)?;
        // Read before it is in use: what this program cannot read changes nothing.
        let view = View::new(incoming.open()?, &self.options)?;
        let memory = Memory::load(&view)?;
        incoming.put_in_use()?;
        self.memory = memory;
        let contents = Contents { position: view.applied(), membership: view.db.get(&keys::membership())? };
        *lock(&self.durable) = view.position();
        let old = std::mem::replace(&mut *self.tables.shared.write(), view);
        let directory = old.db.directory.clone();
        drop(old);
        db::remove(&directory);
        Ok(contents)
    }
}

/// Makes applied entries durable; see [`StateMachine::flush`].
#[derive(Clone, Debug)]
pub struct Flusher {
    tables: Tables,
    durable: Arc<Mutex<EntryPosition>>,
}

impl Flusher {
    /// See [`StateMachine::flush`]. Answers how far the tables are durable now.
    pub fn flush(&self) -> Result<EntryPosition, StoreError> {
        let (db, applied) = {
            let view = self.tables.shared.read();
            (view.db.clone(), view.position())
        };
        db.flush()?;
        Ok(advance(&self.durable, applied))
    }

    /// See [`StateMachine::durable_position`].
    pub fn durable_position(&self) -> EntryPosition {
        *lock(&self.durable)
    }
}

impl Tables {
    /// How far the tables are.
    pub fn applied(&self) -> Position {
        self.shared.read().applied()
    }

    /// What the group does together; the version of the tables.
    pub fn level(&self) -> Level {
        self.shared.read().agreed.level
    }

    /// Whose tables these are; known from [`Level::SETTINGS`] on.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.shared.read().agreed.id
    }

    /// What apply goes by.
    pub fn settings(&self) -> ClusterSettings {
        self.shared.read().agreed.settings
    }

    /// How the time of the log stands to the true one.
    pub(crate) fn time(&self) -> TimeRow {
        self.shared.read().agreed.time
    }

    /// What a time of the log, which all records have, truly is: milliseconds since the epoch.
    pub fn true_ms(&self, log_ms: u64) -> u64 {
        self.time().true_ms(log_ms)
    }

    /// What a true time is in the log.
    pub fn log_ms(&self, true_ms: u64) -> u64 {
        self.time().log_ms(true_ms)
    }

    /// The digest after entry `index`, if that is one of the last.
    pub(crate) fn digest_at(&self, index: u64) -> Option<u128> {
        self.shared.read().digests.get(index)
    }

    /// From where on [`Self::digest_at`] knows.
    pub(crate) fn digests_begin(&self) -> u64 {
        self.shared.read().digests.first()
    }

    /// How long apply has been waiting for the disk to take what was applied before.
    pub(crate) fn waits_for_disk(&self) -> Option<Duration> {
        lock(&self.shared.waits_since).map(|since| since.elapsed())
    }

    /// The first failed read, if any failed: answers since then may be incomplete, and the process should end.
    pub fn failure(&self) -> Option<StoreError> {
        lock(&self.shared.failure).clone()
    }
}

impl Shared {
    fn read(&self) -> RwLockReadGuard<'_, View> {
        self.view.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, View> {
        self.view.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Before the lock is taken: readers must not wait for the disk, and heartbeats are among them.
    fn wait_for_room(&self, db: &Db) -> Result<(), StoreError> {
        *lock(&self.waits_since) = Some(Instant::now());
        let waited = db.wait_for_room();
        *lock(&self.waits_since) = None;
        waited
    }

    /// Readers see the whole slice or nothing of it: database, head, groups and cache change under one lock.
    fn commit(&self, outcome: Outcome, digests: Vec<u128>) -> Result<(), StoreError> {
        let mut view = self.write();
        view.db.write(outcome.batch)?;
        outcome.queued.into_iter().for_each(|key| lock(&view.db.fronts).written(key));
        lock(&view.runs).changed(outcome.blocks.keys().chain(&outcome.outdated));
        view.digests.extend(digests);
        lock(&view.owed).forget(&outcome.owed);
        (view.head, view.agreed) = (outcome.head, outcome.agreed);
        outcome.group_changes.into_iter().for_each(|change| view.groups.follow(change));
        for app in outcome.apps {
            match read(&*view, &keys::app(app))? {
                Some(row) => view.apps.insert(app, row),
                None => view.apps.remove(&app),
            };
        }
        let mut cache = lock(&view.cache);
        for (push, block) in outcome.outdated {
            cache.take(push, block);
        }
        for ((push, block), sets) in outcome.blocks {
            cache.insert(push, block, sets);
        }
        Ok(())
    }
}

impl View {
    fn new(db: Db, options: &TablesOptions) -> Result<Self, OpenError> {
        let mut view = Self {
            db: Arc::new(db),
            head: Head::default(),
            agreed: Agreed {
                level: Level::FIRST,
                settings: options.settings,
                time: TimeRow::default(),
                id: None,
            },
            digests: RecentDigests::new(0, 0),
            cache: Mutex::new(BlockCache::new(options.cache_bytes)),
            owed: Mutex::default(),
            runs: Mutex::default(),
            groups: GroupIndex::default(),
            apps: BTreeMap::new(),
        };
        view.agreed.level = view.stored_level()?;
        if let Some(settings) = read(&view, &keys::settings())? {
            view.agreed.settings = settings;
        }
        view.agreed.id = read(&view, &keys::cluster_id())?;
        view.agreed.time = read(&view, &keys::time())?.unwrap_or_default();
        match read(&view, &keys::head())? {
            Some(head) => view.head = head,
            None => view.create()?,
        }
        view.digests = RecentDigests::new(view.head.index, view.head.digest);
        view.groups = GroupIndex::load(&view)?;
        view.apps = apps::all(&view)?.into_iter().collect();
        Ok(view)
    }

    fn stored_level(&self) -> Result<Level, OpenError> {
        let Some(found) = read::<u32>(self, &keys::format())? else { return Ok(Level::FIRST) };
        let path = self.db.directory.clone();
        Level::known(found).ok_or(match found > Level::NEWEST.number() {
            true => OpenError::NewerVersion { path, found, known: Level::NEWEST },
            false => OpenError::OlderVersion { path, found, known: Level::FIRST },
        })
    }

    /// The tables before the first entry: the same on every member, whatever its release.
    fn create(&mut self) -> Result<(), StoreError> {
        let mut batch = rocksdb::WriteBatch::default();
        let meta = self.db.family(keys::Family::Meta)?;
        batch.put_cf(meta, keys::format(), Level::FIRST.number().encode());
        self.head = apply::create_default_app(&mut |key, bytes| batch.put_cf(meta, key, bytes));
        batch.put_cf(meta, keys::head(), self.head.encode());
        self.db.write(batch)
    }

    fn applied(&self) -> Position {
        let Head { term, index, digest, at_ms, last_push, .. } = self.head;
        Position { term, index, digest, at_ms, last_push: PushId::new(GROUP, last_push) }
    }

    fn position(&self) -> EntryPosition {
        EntryPosition { term: self.head.term, index: self.head.index }
    }
}

impl Read for View {
    fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, StoreError> {
        self.db.get(key)
    }

    fn scan(&self, from: &[u8], end: Key, visit: Visit<'_>) -> Result<(), StoreError> {
        visit_rows(self.db.iterator(from, end)?, visit)
    }

    fn block(&self, push: PushId, block: u16) -> Result<Arc<BlockSets>, StoreError> {
        if let Some(sets) = lock(&self.cache).get(push, block) {
            return Ok(sets);
        }
        // Read while the caller holds the view, so nothing newer can be in the cache by now.
        let sets = Arc::new(BlockSets::load(self.db.set_rows(push, block)?)?);
        lock(&self.cache).insert(push, block, sets.clone());
        Ok(sets)
    }
}

fn advance(durable: &Mutex<EntryPosition>, to: EntryPosition) -> EntryPosition {
    let mut durable = lock(durable);
    *durable = (*durable).max(to);
    *durable
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_go_on_while_apply_waits_for_the_disk() {
        let directory = tempfile::tempdir().expect("temp");
        let (tables, mut machine) = open(directory.path(), TablesOptions::default()).expect("new");
        machine.flush().expect("flush");
        let db = tables.shared.read().db.clone();
        db.stall(true);
        let applying = std::thread::spawn(move || {
            let entry = (EntryPosition { term: 1, index: 1 }, None);
            machine.apply(vec![entry], None, &mut Vec::new()).expect("apply");
        });
        while tables.waits_for_disk().is_none() {
            std::thread::yield_now();
        }
        assert_eq!(tables.applied().index, 0);
        assert!(!applying.is_finished());
        db.stall(false);
        applying.join().expect("applied");
        assert_eq!((tables.applied().index, tables.waits_for_disk()), (1, None));
    }

    #[test]
    fn tables_of_another_version_are_refused_and_say_what_to_do() {
        let newer = format!("reads up to {}", Level::NEWEST);
        for (found, advice) in [(1, "start with an empty data directory"), (9, newer.as_str())] {
            let directory = tempfile::tempdir().expect("temp");
            drop(open(directory.path(), TablesOptions::default()).expect("new"));
            let db = Db::open_current(directory.path()).expect("open");
            let mut batch = rocksdb::WriteBatch::default();
            batch.put_cf(db.family(keys::Family::Meta).expect("family"), keys::format(), u32::encode(&found));
            db.write(batch).and_then(|()| db.flush()).expect("write");
            drop(db);
            let error = open(directory.path(), TablesOptions::default()).expect_err("refused");
            assert!(error.to_string().contains(advice), "{error}");
        }
    }
}
