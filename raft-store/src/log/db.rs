//! The log's RocksDB database. One column family holds the entries, and `meta` holds the vote and other state.
//!
//! The keys of `meta` are stored names, and must not change:
//! - `vote` is Raft's current term and vote.
//! - `committed` is the commit index. It is written with the next fsync, so it may lag.
//! - `purged` is the last purged entry.
//! - `part` is the log trust (level 7). If it is absent, a log with a vote or an entry is trusted.
//! - `catch-up` (level 8) is ignored by older versions. It is therefore stored with the log trust that it belongs to,
//!   and is void if that has changed.
//! - `had` holds each member's high-water mark.
//!
//! A missing or unreadable record is an error, because returning fewer entries would silently stall replication.

use std::{fs, io, path::Path};

use cluster_proto::{
    codec::decode_value,
    raft_rpc::{HighWaterMark, LogTrust},
};
use rocksdb::{
    BlockBasedOptions, ColumnFamily, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode,
    ErrorKind, IteratorMode, Options, ReadOptions, WriteBatch, WriteOptions,
};
use serde::{Serialize, de::DeserializeOwned};
use tables::{BYTES_PER_SYNC, ROCKSDB_FILES};

use crate::{
    catch_up::CatchUp,
    log::{
        record,
        wal::{self, Cut},
    },
    type_config::{Entry, LogId, Vote},
};

const META: &str = "meta";
const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";
/// A [`LogTrust`]. Versions before level 7 neither write nor read this key.
const LOG_TRUST: &[u8] = b"part";
/// The high-water mark of each member. Versions before level 7 neither write nor read this key.
const HIGH_WATER_MARKS: &[u8] = b"had";
/// A [`CatchUp`], with the log trust that it was written for. Versions before level 8 change only the log trust.
const CATCH_UP: &[u8] = b"catch-up";

/// Small, so that RocksDB's write-ahead files are recycled early and a restart replays little.
const WRITE_BUFFER_LEN: usize = 32 * 1024 * 1024;
/// Several full buffers may wait for their flush before writes stall.
const WRITE_BUFFERS: i32 = 4;

/// The bytes reserved in a write batch for one entry's key and lengths.
const KEY_ROOM: usize = 16;
/// The bytes reserved in a write batch for all `meta` values.
const POINTERS_ROOM: usize = 256;

/// The open log database. All methods block, so they are called from the writer thread or from blocking tasks.
pub(crate) struct LogDb {
    db: DB,
}

/// The log's state other than its entries, as read from disk.
#[derive(Debug)]
pub(crate) struct LogMeta {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<LogId>,
    /// The last purged entry.
    pub(crate) purged: Option<LogId>,
    /// The index of the first entry, if there is one.
    pub(crate) first: Option<u64>,
    /// The last entry, or `purged` if the log has no later one.
    pub(crate) last: Option<LogId>,
    /// The log trust.
    pub(crate) trust: LogTrust,
    pub(crate) catch_up: CatchUp,
    /// See [`crate::log_trust::HighWaterMarks`].
    pub(crate) marks: Vec<HighWaterMark>,
}

/// The result of a read.
pub(crate) struct ReadEntries {
    pub(crate) entries: Vec<Entry>,
    /// The total size of the entries' records.
    pub(crate) bytes: usize,
    /// Whether the read stopped at the byte limit. If not, the range holds no further entries.
    pub(crate) limited: bool,
}

impl LogDb {
    /// Opens or creates the database, after discarding a torn last write. Fails with [`io::ErrorKind::InvalidData`] if
    /// synced data is missing or corrupt.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        for Cut { file, at, len } in wal::repair_manifest(dir)?.into_iter().chain(wal::repair(dir)?) {
            tracing::warn!(
                file = %file.display(),
                at,
                len,
                "discarded an incomplete last write of the log, which was never acknowledged"
            );
        }
        let families = ["default", META].map(|name| ColumnFamilyDescriptor::new(name, family_options()));
        let db = DB::open_cf_descriptors(&db_options(), dir, families).map_err(rocks)?;
        Ok(Self { db })
    }

    /// Whether `dir` holds a database.
    pub(crate) fn exists(dir: &Path) -> bool {
        dir.join("CURRENT").exists()
    }

    pub(crate) fn load(&self) -> io::Result<LogMeta> {
        let purged: Option<LogId> = self.meta(PURGED)?;
        let first = self.db.iterator(IteratorMode::Start).next().transpose().map_err(rocks)?;
        let first = first.map(|(key, _)| index_of(&key)).transpose()?;
        if let (Some(purged), Some(first)) = (purged, first)
            && first > purged.index + 1
        {
            return Err(damaged(format!(
                "the log has a gap: it is purged up to index {}, but its first entry is {first}",
                purged.index
            )));
        }
        let last = self.db.iterator(IteratorMode::End).next().transpose().map_err(rocks)?;
        let last = match last {
            Some((key, record)) => Some(record::decode(index_of(&key)?, &record)?.log_id),
            None => None,
        };
        let vote = self.meta(VOTE)?;
        let last = last.max(purged);
        // Older versions stored no log trust. A member that has voted or stored an entry was a participant, and is
        // trusted.
        let trust = if vote.is_none() && last.is_none() { LogTrust::Empty } else { LogTrust::Trusted };
        let trust = self.meta(LOG_TRUST)?.unwrap_or(trust);
        Ok(LogMeta {
            vote,
            committed: self.meta(COMMITTED)?,
            purged,
            first,
            last,
            trust,
            catch_up: CatchUp::stored(trust, self.meta(CATCH_UP)?),
            marks: self.meta(HIGH_WATER_MARKS)?.unwrap_or_default(),
        })
    }

    /// Reads and verifies the stored entries of `[start, end)`, in order: at most `bytes_max`, but at least one entry.
    /// A gap between entries is an error.
    pub(crate) fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<ReadEntries> {
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(start.to_be_bytes());
        options.set_iterate_upper_bound(end.to_be_bytes());
        let mut entries: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        for item in self.db.iterator_opt(IteratorMode::Start, options) {
            let (key, record) = item.map_err(rocks)?;
            let index = index_of(&key)?;
            if entries.last().is_some_and(|last| last.log_id.index + 1 != index) {
                return Err(damaged(format!("log record {} is missing", index - 1)));
            }
            if bytes + record.len() > bytes_max && !entries.is_empty() {
                return Ok(ReadEntries { entries, bytes, limited: true });
            }
            bytes += record.len();
            entries.push(record::decode(index, &record)?);
        }
        Ok(ReadEntries { entries, bytes, limited: false })
    }

    pub(crate) fn batch(&self) -> LogBatch<'_> {
        self.batch_for([])
    }

    /// Creates a batch with enough capacity for these entries and some `meta` values, to avoid reallocation.
    pub(crate) fn batch_for<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> LogBatch<'_> {
        let len: usize = entries.into_iter().map(|entry| KEY_ROOM + record::usual_len(entry)).sum();
        LogBatch { db: self, batch: WriteBatch::with_capacity_bytes(len + POINTERS_ROOM), sync: false }
    }

    /// Deletes the files that hold only purged entries, which frees their space without a compaction.
    pub(crate) fn drop_files(&self, upto: u64) -> Result<(), rocksdb::Error> {
        self.db.delete_file_in_range(0u64.to_be_bytes(), upto.to_be_bytes())
    }

    /// Frees the space of all purged entries. The flushes release the write-ahead files, which both families share.
    pub(crate) fn compact(&self) -> io::Result<()> {
        let Some(purged) = self.meta::<LogId>(PURGED)? else { return Ok(()) };
        self.db.flush().and_then(|()| self.drop_files(purged.index)).map_err(rocks)?;
        self.db.flush_cf(self.meta_family()?).map_err(rocks)?;
        self.db.compact_range(None::<&[u8]>, Some(purged.index.to_be_bytes()));
        Ok(())
    }

    /// The total size of the database's table files and write-ahead files.
    pub(crate) fn disk_bytes(&self) -> io::Result<u64> {
        let files = fs::read_dir(self.db.path())?.flatten();
        let data = files.filter(|file| file.path().extension().is_some_and(|it| it == "sst" || it == "log"));
        // RocksDB may delete a file meanwhile.
        Ok(data.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum())
    }

    /// Flushes only the column family of the entries, and not `meta`.
    #[cfg(test)]
    pub(crate) fn flush_entries(&self) {
        self.db.flush().expect("flush");
    }

    fn meta<T: DeserializeOwned>(&self, key: &[u8]) -> io::Result<Option<T>> {
        let Some(bytes) = self.db.get_cf(self.meta_family()?, key).map_err(rocks)? else {
            return Ok(None);
        };
        decode_value(&bytes)
            .map(Some)
            .map_err(|e| damaged(format!("cannot decode the log's metadata key {}: {e}", key.escape_ascii())))
    }

    fn meta_family(&self) -> io::Result<&ColumnFamily> {
        self.db
            .cf_handle(META)
            .ok_or_else(|| damaged("the log database lacks its `meta` column family".to_owned()))
    }
}

/// Writes that are committed atomically.
pub(crate) struct LogBatch<'a> {
    db: &'a LogDb,
    batch: WriteBatch,
    sync: bool,
}

impl LogBatch<'_> {
    pub(crate) fn put(&mut self, entry: &Entry) -> io::Result<()> {
        self.batch.put(entry.log_id.index.to_be_bytes(), record::encode(entry)?);
        self.sync = true;
        Ok(())
    }

    pub(crate) fn truncate(&mut self, from: u64) {
        self.batch.delete_range(from.to_be_bytes(), u64::MAX.to_be_bytes());
        self.sync = true;
    }

    pub(crate) fn vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.sync = true;
        self.put_meta(VOTE, vote)
    }

    pub(crate) fn trust(&mut self, trust: LogTrust, catch_up: CatchUp) -> io::Result<()> {
        self.sync = true;
        self.put_meta(CATCH_UP, &(trust, catch_up))?;
        self.put_meta(LOG_TRUST, &trust)
    }

    /// Synced, because `wal` relies on every write being synced before the next one begins.
    pub(crate) fn marks(&mut self, marks: &[HighWaterMark]) -> io::Result<()> {
        self.sync = true;
        self.put_meta(HIGH_WATER_MARKS, &marks)
    }

    /// Needs no sync of its own: the value is only a hint for the next start, and the next leader establishes the
    /// commit index again.
    pub(crate) fn committed(&mut self, committed: &LogId) -> io::Result<()> {
        self.put_meta(COMMITTED, committed)
    }

    /// Synced, because files are deleted afterwards, and must not be missing while the stored `purged` says that they
    /// are needed.
    pub(crate) fn purge(&mut self, upto: &LogId) -> io::Result<()> {
        self.sync = true;
        self.batch.delete_range(0u64.to_be_bytes(), (upto.index + 1).to_be_bytes());
        self.put_meta(PURGED, upto)
    }

    /// DURABILITY: unless the batch holds only the commit index, RocksDB has fsynced its write-ahead log when this
    /// returns. No operation in the batch may be acknowledged earlier.
    pub(crate) fn commit(self) -> Result<(), rocksdb::Error> {
        let mut options = WriteOptions::default();
        options.set_sync(self.sync);
        self.db.db.write_opt(self.batch, &options)
    }

    fn put_meta(&mut self, key: &[u8], value: &impl Serialize) -> io::Result<()> {
        let bytes = postcard::to_vec(value).map_err(io::Error::other)?;
        self.batch.put_cf(self.db.meta_family()?, key, bytes);
        Ok(())
    }
}

/// Maps corruption and missing files to [`io::ErrorKind::InvalidData`]. RocksDB reports a missing file only in the
/// error's text.
fn rocks(error: rocksdb::Error) -> io::Error {
    match error.kind() {
        ErrorKind::Corruption => io::Error::new(io::ErrorKind::InvalidData, error),
        _ if error.as_ref().contains("No such file") => io::Error::new(io::ErrorKind::InvalidData, error),
        _ => io::Error::other(error),
    }
}

fn index_of(key: &[u8]) -> io::Result<u64> {
    let key =
        key.try_into().map_err(|_| damaged(format!("a log key has {} bytes instead of 8", key.len())))?;
    Ok(u64::from_be_bytes(key))
}

fn damaged(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn db_options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    // Only the last write may be incomplete (see `wal`). After earlier damage, RocksDB's default mode would drop all
    // later writes, and this member would silently forget entries and votes that it acknowledged.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    // Entries are written once, rarely read, and deleted in order. Few background jobs keep up with that, and leave the
    // cores to Raft.
    options.set_max_background_jobs(2);
    options.set_bytes_per_sync(BYTES_PER_SYNC);
    // Both column families share the write-ahead files. Without a limit, the rarely flushed `meta` would keep them for
    // ever.
    options.set_max_total_wal_size(2 * WRITE_BUFFER_LEN as u64);
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(4 * 1024 * 1024);
    options
}

fn family_options() -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(ROCKSDB_FILES);
    let mut options = Options::default();
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(WRITE_BUFFER_LEN);
    options.set_max_write_buffer_number(WRITE_BUFFERS);
    // Keys only grow, so files never overlap, and move down RocksDB's levels without being rewritten. LZ4 costs little
    // in that single flush, and halves typical JSON payloads.
    options.set_compression_type(DBCompressionType::Lz4);
    options
}
