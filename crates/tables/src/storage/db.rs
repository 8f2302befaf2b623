//! The RocksDB database that stores the tables, and its directories.
//!
//! ```text
//! <path>/current        names the directory in use; replaced by rename
//! <path>/tables-<n>/    a database
//! <path>/incoming…      left by a crash; removed at open
//! ```
//!
//! Writes bypass RocksDB's write-ahead log, so they are durable only after a flush. All families are flushed
//! atomically, so that after a crash they are all at the same log position.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster_proto::PushId;
use parking_lot::Mutex;
use rocksdb::{
    ColumnFamily, DB, DBPinnableSlice, DBRawIterator, ErrorKind, FlushOptions, ReadOptions, WriteBatch,
    WriteOptions, checkpoint::Checkpoint,
};

use super::{
    blocks::BlockSets,
    bundle::{Bundle, StoredPush, end_of_bundles},
    error::{OpenError, StoreError},
    keys::{self, Family, Key},
    meter,
    options::{self, OWED_PREFIX_LEN},
    scan_start::ScanStarts,
    value::Stored,
};

const MARKER: &str = "current";

const PREFIX: &str = "tables-";

/// How many rows `Steps::get` steps over to reach a key before it seeks instead.
const ROWS_PASSED_MAX: usize = 12;

/// How many consecutive deleted rows and tombstones a lookup with [`Db::brief_owed_steps`] skips before it gives up.
const DELETED_PASSED_MAX: u64 = 256;

pub(crate) struct Db {
    pub(super) rocks: DB,
    pub(crate) directory: PathBuf,
    /// For each queue (see `keys::queue_of`), where scans may start, so that they skip the tombstones at its front.
    /// Scans and commits both update this. The view's lock keeps a scan from overlapping a commit.
    pub(super) scan_starts: Mutex<ScanStarts>,
}

impl Db {
    /// Opens the current database under `path`, or creates the first one.
    pub(crate) fn open_current(path: &Path) -> Result<Self, OpenError> {
        let io = |error| OpenError::Io { path: path.to_path_buf(), error };
        fs::create_dir_all(path).map_err(io)?;
        let current = match read_marker(path).map_err(io)? {
            Some(name) => name,
            None => {
                // No database was ever in use. Any existing files were left by a crash during the first open.
                let first = format!("{PREFIX}1");
                write_marker(path, &first).map_err(io)?;
                first
            }
        };
        let db = Self::open(&path.join(&current))?;
        remove_others(path, &current).map_err(io)?;
        // DURABILITY: the Raft log is purged up to what this database has flushed, so its directory must survive a
        // crash.
        sync_directory(path).map_err(io)?;
        Ok(db)
    }

    pub(crate) fn open(directory: &Path) -> Result<Self, OpenError> {
        let rocks = DB::open_cf_descriptors(&options::database(), directory, options::families()?).map_err(
            |error| {
                // RocksDB has no error code for a database that is in use, but its message names the lock file.
                if error.as_ref().contains("/LOCK") {
                    OpenError::InUse(directory.to_path_buf())
                } else {
                    OpenError::Store(error.into())
                }
            },
        )?;
        Ok(Self { rocks, directory: directory.to_path_buf(), scan_starts: Mutex::default() })
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.rocks.get_cf(self.family(Family::of(key))?, key)?)
    }

    /// Like [`Self::get`], without copying a cached value.
    pub(super) fn get_pinned(&self, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, StoreError> {
        Ok(self.rocks.get_pinned_cf(self.family(Family::of(key))?, key)?)
    }

    /// Returns for each key whether its row exists. The keys must belong to one family.
    pub(super) fn has_each(&self, keys: &[Key]) -> Result<Vec<bool>, StoreError> {
        let Some(first) = keys.first() else { return Ok(Vec::new()) };
        let rows = self.rocks.batched_multi_get_cf(self.family(Family::of(first))?, keys, false);
        rows.into_iter().map(|row| row.map(|row| row.is_some()).map_err(StoreError::from)).collect()
    }

    /// Returns an iterator at the first key in `from..end`. The range must lie within one family.
    pub(super) fn iterator(&self, from: &[u8], end: Key) -> Result<DBRawIterator<'_>, StoreError> {
        let front = keys::queue_of(from).and_then(|_| self.scan_starts.lock().of(from, &end));
        let options = range_options(from, end.clone());
        let mut iterator = self.rocks.raw_iterator_cf_opt(self.family(Family::of(from))?, options);
        iterator.seek(front.as_deref().unwrap_or(from));
        if front.is_some() {
            iterator.status()?;
            self.scan_starts.lock().advance(from, iterator.key().map_or(end, Key::from));
        }
        Ok(iterator)
    }

    /// Returns a cursor for ascending lookups in `from..end`.
    pub(crate) fn steps(&self, from: &Key, end: Key) -> Result<Steps<'_>, StoreError> {
        let options = range_options(from, end);
        let rows = self.rocks.raw_iterator_cf_opt(self.family(Family::of(from))?, options);
        Ok(Steps { rows, at: None, is_by_prefix: false })
    }

    /// Returns a cursor for ascending lookups of owed rows. Each requested key or range must belong to one terminal or
    /// block: a seek reads only the files that may have its prefix, and stops at the end of the prefix.
    pub(crate) fn owed_steps(&self) -> Result<Steps<'_>, StoreError> {
        self.owed_steps_with(ReadOptions::default())
    }

    /// Like [`Self::owed_steps`], but a lookup [gives up](Steps::has_given_up) if it has to skip many deleted rows.
    pub(crate) fn brief_owed_steps(&self) -> Result<Steps<'_>, StoreError> {
        let mut options = ReadOptions::default();
        options.set_max_skippable_internal_keys(DELETED_PASSED_MAX);
        self.owed_steps_with(options)
    }

    fn owed_steps_with(&self, mut options: ReadOptions) -> Result<Steps<'_>, StoreError> {
        // Stop at the end of the prefix. Otherwise a seek would skip the tombstones of later prefixes to find a row.
        options.set_prefix_same_as_start(true);
        let rows = self.rocks.raw_iterator_cf_opt(self.family(Family::Owed)?, options);
        Ok(Steps { rows, at: None, is_by_prefix: true })
    }

    /// Returns an iterator over the sets of one block of a broad push.
    pub(super) fn set_rows(&self, push: PushId, block: u16) -> Result<DBRawIterator<'_>, StoreError> {
        let prefix = keys::set_block(push, block);
        self.iterator(&prefix, keys::prefix_end(&prefix))
    }

    pub(crate) fn family(&self, family: Family) -> Result<&ColumnFamily, StoreError> {
        let missing = || StoreError::Rocks(format!("column family {} is missing", family.name()));
        self.rocks.cf_handle(family.name()).ok_or_else(missing)
    }

    /// Writes a batch atomically. It is not durable until the next flush.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), StoreError> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        Ok(self.rocks.write_opt(batch, &options)?)
    }

    /// Blocks until RocksDB accepts writes. When its memtables are full, it stalls writes until a flush finishes, which
    /// can take long on a slow disk. An empty write stalls like any other.
    pub(crate) fn wait_for_room(&self) -> Result<(), StoreError> {
        self.write(WriteBatch::default())
    }

    /// Makes RocksDB stall all writes, or accept them again.
    #[cfg(test)]
    pub(crate) fn stall(&self, stall: bool) {
        let files = if stall { "1" } else { "1000" };
        let options = [
            ("level0_file_num_compaction_trigger", "1000"),
            ("level0_slowdown_writes_trigger", files),
            ("level0_stop_writes_trigger", files),
        ];
        let meta = self.family(Family::Meta).expect("meta");
        self.rocks.set_options_cf(meta, &options).expect("set options");
    }

    /// Flushes all families. When this returns, everything written before the call is durable.
    pub(crate) fn flush(&self) -> Result<(), StoreError> {
        let families =
            Family::ALL.into_iter().map(|family| self.family(family)).collect::<Result<Vec<_>, _>>()?;
        Ok(self.rocks.flush_cfs_opt(&families, &FlushOptions::default())?)
    }

    /// Returns the size of a family's files in bytes.
    pub(super) fn disk_usage(&self, family: Family) -> Result<u64, StoreError> {
        let mut sum = 0;
        for files in ["rocksdb.live-sst-files-size", "rocksdb.live-blob-file-size"] {
            sum += self.rocks.property_int_value_cf(self.family(family)?, files)?.unwrap_or_default();
        }
        Ok(sum)
    }

    pub(super) fn compact(&self) -> Result<(), StoreError> {
        for family in Family::ALL {
            self.rocks.compact_range_cf(self.family(family)?, None::<&[u8]>, None::<&[u8]>);
        }
        Ok(())
    }

    /// Flushes, and then copies the database to `directory`, which must not exist. Uses hard links where possible.
    pub(crate) fn checkpoint(&self, directory: &Path) -> Result<(), StoreError> {
        Ok(Checkpoint::new(&self.rocks)?.create_checkpoint(directory)?)
    }

    pub(super) fn snapshot(&self) -> Snapshot<'_> {
        Snapshot { db: self, rocks: self.rocks.snapshot(), last_read: Mutex::default() }
    }
}

/// A cursor for looking up keys and ranges in ascending order. If few rows lie between them, one seek serves several
/// lookups.
pub(crate) struct Steps<'a> {
    rows: DBRawIterator<'a>,
    /// The prefix of the last seek.
    at: Option<Prefix>,
    /// Whether the iterator is in prefix mode, where rows are ordered only within one prefix.
    is_by_prefix: bool,
}

pub(crate) type Prefix = [u8; OWED_PREFIX_LEN];

impl Steps<'_> {
    pub(crate) fn get(&mut self, key: &Key) -> Result<Option<&[u8]>, StoreError> {
        meter::count(0);
        let mut passed = 0;
        while passed < ROWS_PASSED_MAX && self.is_before(key) {
            self.rows.next();
            passed += 1;
        }
        self.go_to(key);
        self.rows.status()?;
        Ok(self.rows.item().filter(|(at, _)| *at == &key[..]).map(|(_, value)| value))
    }

    /// Returns whether any key has this prefix.
    pub(crate) fn has(&mut self, prefix: &Key) -> Result<bool, StoreError> {
        meter::count(0);
        self.go_to(prefix);
        self.rows.status()?;
        Ok(self.rows.key().is_some_and(|at| at.starts_with(prefix)))
    }

    /// Returns whether the last lookup failed only because it found too many deleted rows.
    pub(crate) fn has_given_up(&self) -> bool {
        self.rows.status().is_err_and(|error| error.kind() == ErrorKind::Incomplete)
    }

    fn go_to(&mut self, from: &[u8]) {
        if !self.is_placed(from) || self.is_before(from) {
            self.rows.seek(from);
            self.at = Some(prefix(from));
        }
    }

    /// Returns whether the iterator's position is valid for a lookup of `from`, so that it can step instead of seek.
    fn is_placed(&self, from: &[u8]) -> bool {
        self.at.is_some_and(|at| !self.is_by_prefix || at == prefix(from))
    }

    fn is_before(&self, key: &[u8]) -> bool {
        self.is_placed(key) && self.rows.key().is_some_and(|at| at < key)
    }

    /// Visits `from..end`, like [`Read::scan`].
    pub(crate) fn visit(&mut self, from: &[u8], end: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        self.go_to(from);
        while let Some((key, value)) = self.rows.item().filter(|(key, _)| *key < end) {
            meter::count(value.len());
            if !visit(key, value)? {
                return Ok(());
            }
            self.rows.next();
        }
        Ok(self.rows.status()?)
    }
}

/// Returns the prefix of an owed key. A shorter key is padded with zeros.
pub(super) fn prefix(key: &[u8]) -> Prefix {
    std::array::from_fn(|at| key.get(at).copied().unwrap_or_default())
}

/// The database as it was at one moment. Later writes do not change it.
pub(crate) struct Snapshot<'a> {
    db: &'a Db,
    rocks: rocksdb::Snapshot<'a>,
    /// The bundle that was read last, which saves decoding a bundle once for each of its pushes.
    last_read: Mutex<Option<Arc<Bundle>>>,
}

impl Snapshot<'_> {
    fn iterator(&self, from: &[u8], end: Key) -> Result<DBRawIterator<'_>, StoreError> {
        let options = range_options(from, end);
        let mut iterator = self.rocks.raw_iterator_cf_opt(self.db.family(Family::of(from))?, options);
        iterator.seek(from);
        Ok(iterator)
    }

    /// Like [`Read::scan`], but in descending order.
    pub(crate) fn scan_back(&self, from: &[u8], end: Key, visit: Visit<'_>) -> Result<(), StoreError> {
        let mut options = ReadOptions::default();
        options.set_total_order_seek(true);
        options.set_iterate_range(from.to_vec()..end.into_vec());
        let mut rows = self.rocks.raw_iterator_cf_opt(self.db.family(Family::of(from))?, options);
        rows.seek_to_last();
        while let Some((key, value)) = rows.item() {
            if !visit(key, value)? {
                return Ok(());
            }
            rows.prev();
        }
        Ok(rows.status()?)
    }

    /// Visits every row in key order, family by family.
    pub(crate) fn for_each(&self, mut visit: impl FnMut(&[u8], &[u8])) -> Result<(), StoreError> {
        for family in Family::ALL {
            let mut options = ReadOptions::default();
            options.set_total_order_seek(true);
            let mut rows = self.rocks.raw_iterator_cf_opt(self.db.family(family)?, options);
            rows.seek_to_first();
            while let Some((key, value)) = rows.item() {
                visit(key, value);
                rows.next();
            }
            rows.status()?;
        }
        Ok(())
    }
}

impl Snapshot<'_> {
    /// Like [`Self::for_each`], but stops when `visit` fails, and does not fill RocksDB's cache, which queries need.
    pub(crate) fn try_for_each<E: From<StoreError>>(
        &self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        for family in Family::ALL {
            let mut options = ReadOptions::default();
            options.set_total_order_seek(true);
            options.fill_cache(false);
            let mut rows = self.rocks.raw_iterator_cf_opt(self.db.family(family)?, options);
            rows.seek_to_first();
            while let Some((key, value)) = rows.item() {
                visit(key, value)?;
                rows.next();
            }
            rows.status().map_err(StoreError::from)?;
        }
        Ok(())
    }
}

impl Read for Snapshot<'_> {
    fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.rocks.get_cf(self.db.family(Family::of(key))?, key)?)
    }

    fn scan(&self, from: &[u8], end: Key, visit: Visit<'_>) -> Result<(), StoreError> {
        visit_rows(self.iterator(from, end)?, visit)
    }

    fn block(&self, push: PushId, block: u16) -> Result<Arc<BlockSets>, StoreError> {
        let prefix = keys::set_block(push, block);
        BlockSets::load(self.iterator(&prefix, keys::prefix_end(&prefix))?).map(Arc::new)
    }

    fn find_push(&self, id: PushId) -> Result<Option<StoredPush>, StoreError> {
        if let Some(bundle) = self.last_read.lock().clone().filter(|bundle| bundle.covers(id)) {
            return Ok(Some(StoredPush::Bundle(bundle)));
        }
        let key = keys::push(id);
        let found = match self.get(&key)? {
            Some(bytes) => Some(StoredPush::decode(&key, &bytes)?),
            None => first_if_bundle(&self.iterator(&key, end_of_bundles(id))?, id)?,
        };
        if let Some(StoredPush::Bundle(bundle)) = &found {
            *self.last_read.lock() = Some(bundle.clone());
        }
        Ok(found)
    }
}

impl std::fmt::Debug for Db {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Db").field("directory", &self.directory).finish_non_exhaustive()
    }
}

/// A checkpoint that is being installed as the current database.
///
/// A crash leaves either the old or the new database current and complete, because the marker file is replaced by
/// rename only after the new directory is durable. Dropping an `Incoming` that was not put in use removes its
/// directory.
pub(crate) struct Incoming<'a> {
    path: &'a Path,
    name: String,
    is_in_use: bool,
}

impl<'a> Incoming<'a> {
    /// Moves the checkpoint in `directory` under `path`, and fsyncs it.
    pub(crate) fn new(path: &'a Path, directory: &Path) -> Result<Self, OpenError> {
        let io = |error| OpenError::Io { path: path.to_path_buf(), error };
        let incoming = Self { path, name: next_name(path).map_err(io)?, is_in_use: false };
        fs::rename(directory, incoming.directory()).map_err(io)?;
        sync_files(&incoming.directory()).and_then(|()| sync_directory(path)).map_err(io)?;
        Ok(incoming)
    }

    pub(crate) fn open(&self) -> Result<Db, OpenError> {
        Db::open(&self.directory())
    }

    pub(crate) fn put_in_use(mut self) -> Result<(), OpenError> {
        let io = |error| OpenError::Io { path: self.path.to_path_buf(), error };
        // From here on the directory must not be removed: even if writing the marker fails, the marker may name it.
        self.is_in_use = true;
        write_marker(self.path, &self.name).map_err(io)
    }

    fn directory(&self) -> PathBuf {
        self.path.join(&self.name)
    }
}

impl Drop for Incoming<'_> {
    fn drop(&mut self) {
        if !self.is_in_use {
            remove(&self.directory());
        }
    }
}

/// Removes the directory of a database that is no longer needed. A failure is only logged.
pub(crate) fn remove(directory: &Path) {
    // Anything that remains is removed at the next open.
    if let Err(error) = fs::remove_dir_all(directory) {
        tracing::warn!(
            target: "raft_store::tables::storage::db",
            directory = %directory.display(), %error, "cannot remove a directory of unused tables; the next start removes it"
        );
    }
}

/// Returns the options for reading `from..end`. For owed rows within one prefix, they let RocksDB skip the files
/// that lack the prefix.
fn range_options(from: &[u8], end: Key) -> ReadOptions {
    let is_in = |prefix: &[u8]| !end.is_empty() && end <= keys::prefix_end(prefix);
    let one_prefix = from.get(..OWED_PREFIX_LEN).is_some_and(is_in);
    let mut options = ReadOptions::default();
    options.set_total_order_seek(!one_prefix);
    options.set_iterate_upper_bound(end.into_vec());
    options
}

fn read_marker(path: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(path.join(MARKER)) {
        Ok(name) => Ok(Some(name.trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Replaces the marker file atomically. The marker is durable when this returns.
fn write_marker(path: &Path, name: &str) -> io::Result<()> {
    let draft = path.join("incoming-marker");
    let mut file = fs::File::create(&draft)?;
    file.write_all(name.as_bytes())?;
    file.sync_all()?;
    fs::rename(&draft, path.join(MARKER))?;
    sync_directory(path)
}

/// Returns a directory name with a higher number than every database under `path`, including the current one.
fn next_name(path: &Path) -> io::Result<String> {
    let mut last = 0;
    for entry in fs::read_dir(path)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.parse::<u64>().ok());
        last = last.max(number.unwrap_or(0));
    }
    Ok(format!("{PREFIX}{}", last + 1))
}

fn remove_others(path: &Path, current: &str) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name();
        let ours = name.to_str().is_some_and(|name| name.starts_with(PREFIX) || name.starts_with("incoming"));
        if !ours || name.to_str() == Some(current) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn sync_files(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        fs::File::open(entry?.path())?.sync_all()?;
    }
    sync_directory(directory)
}

fn sync_directory(directory: &Path) -> io::Result<()> {
    fs::File::open(directory)?.sync_all()
}

/// The reads that committed tables, snapshots and transactions all offer.
pub(crate) trait Read {
    fn get(&self, key: &Key) -> Result<Option<Vec<u8>>, StoreError>;

    /// Calls `look` with the value of a key. Unlike `get`, this may avoid copying the value.
    fn with_value<T>(&self, key: &Key, look: impl FnOnce(&[u8]) -> T) -> Result<Option<T>, StoreError> {
        Ok(self.get(key)?.map(|bytes| look(&bytes)))
    }

    /// Visits `from..end` in key order until `visit` returns `false`.
    fn scan(&self, from: &[u8], end: Key, visit: Visit<'_>) -> Result<(), StoreError>;

    /// Returns the sets of one block of a broad push.
    fn block(&self, push: PushId, block: u16) -> Result<Arc<BlockSets>, StoreError>;

    /// Returns the row of a push, or else the bundle whose range contains its id.
    fn find_push(&self, id: PushId) -> Result<Option<StoredPush>, StoreError>;

    /// Visits all rows with a prefix in key order until `visit` returns `false`.
    fn scan_prefix(&self, prefix: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        self.scan(prefix, keys::prefix_end(prefix), visit)
    }

    /// Returns the first `limit` keys with a prefix.
    fn keys(&self, prefix: &[u8], limit: usize) -> Result<Vec<Key>, StoreError> {
        let mut found = Vec::new();
        if limit > 0 {
            self.scan_prefix(prefix, &mut |key, _| {
                found.push(Key::from(key));
                Ok(found.len() < limit)
            })?;
        }
        Ok(found)
    }
}

/// Finds by binary search the lowest number in `low..high` whose key sorts after every row that satisfies
/// `is_early`. Returns `high` if there is none.
///
/// `key_of` must map higher numbers to later keys, and all rows that satisfy `is_early` must precede the
/// others. A number need not have a row.
pub(crate) fn first_not_early(
    tables: &impl Read,
    (mut low, mut high): (u64, u64),
    key_of: impl Fn(u64) -> Key,
    is_early: impl Fn(&[u8], &[u8]) -> Result<bool, StoreError>,
) -> Result<u64, StoreError> {
    while low < high {
        let middle = low.midpoint(high);
        let mut early = false;
        tables.scan(&key_of(middle), key_of(high), &mut |key, bytes| {
            early = is_early(key, bytes)?;
            Ok(false)
        })?;
        (low, high) = if early { (middle + 1, high) } else { (low, middle) };
    }
    Ok(high)
}

/// Returns the bundle whose range contains `id`. The caller must have checked that no row has the key of
/// `id`.
pub(super) fn bundle_after(db: &Db, id: PushId) -> Result<Option<StoredPush>, StoreError> {
    first_if_bundle(&db.iterator(&keys::push(id), end_of_bundles(id))?, id)
}

fn first_if_bundle(rows: &DBRawIterator<'_>, id: PushId) -> Result<Option<StoredPush>, StoreError> {
    rows.status()?;
    let bundle = rows.item().map(|(key, bytes)| Bundle::decode(key, bytes)).transpose()?.flatten();
    Ok(bundle.filter(|bundle| bundle.covers(id)).map(|bundle| StoredPush::Bundle(Arc::new(bundle))))
}

/// Visits the remaining rows of an iterator, like [`Read::scan`].
pub(super) fn visit_rows(mut rows: DBRawIterator<'_>, visit: Visit<'_>) -> Result<(), StoreError> {
    while let Some((key, value)) = rows.item() {
        meter::count(value.len());
        if !visit(key, value)? {
            return Ok(());
        }
        rows.next();
    }
    Ok(rows.status()?)
}

/// A callback that receives a key and a value, and returns whether the scan continues.
pub(crate) type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<bool, StoreError>;

pub(crate) fn read<T: Stored>(tables: &impl Read, key: &Key) -> Result<Option<T>, StoreError> {
    tables.with_value(key, |bytes| T::decode(key, bytes))?.transpose()
}
