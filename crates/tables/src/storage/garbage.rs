//! Estimates how much deleted data a column family's files hold, and runs the compactions that remove it.
//!
//! RocksDB's own compactions are driven by writes. Without writes, deleted rows may stay on disk indefinitely.

use std::time::{Duration, SystemTime};

use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile};

use super::{db::Db, error::StoreError, keys::Family};

/// Roughly the bytes of table files in one key range. Compacting range by range limits the extra space and the time.
pub(crate) const RANGE_LEN: u64 = 128 * 1024 * 1024;
/// The fraction of blob files, oldest first, whose live blobs an automatic compaction moves. This is RocksDB's default.
const BLOB_AGE_CUTOFF: f64 = 0.25;

/// The first and the last key of a range. `None` leaves that side unbounded.
pub(crate) type KeyRange = (Option<Vec<u8>>, Option<Vec<u8>>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// Bytes of the table files, and of the blobs that they refer to.
    pub(crate) bytes: u64,
    /// An estimate of the rows in those files, including those that were deleted or overwritten later.
    pub(crate) values: u64,
    /// Tombstones in the files and in the active memtable.
    pub(crate) deletions: u64,
    pub(crate) blob_bytes: u64,
    /// Bytes of blobs that no table file refers to.
    pub(crate) blob_garbage: u64,
}

impl Usage {
    /// Estimates how many bytes a compaction would free, assuming that deleted rows were of average size.
    pub(crate) fn deleted_bytes(&self) -> u64 {
        let deleted = u128::from(self.bytes) * u128::from(self.deletions) / u128::from(self.values.max(1));
        deleted.min(self.bytes.into()) as u64
    }
}

impl Db {
    pub(crate) fn usage(&self, family: Family) -> Result<Usage, StoreError> {
        let files = self.files(family)?;
        let sum = |of: fn(&LiveFile) -> u64| files.iter().map(of).sum::<u64>();
        let file_bytes = sum(|file| file.size as u64);
        // RocksDB loads the row counts of files lazily. Extrapolate from the files whose counts are loaded.
        let counted_bytes = sum(|file| if file.num_entries > 0 { file.size as u64 } else { 0 });
        let counted = sum(|file| file.num_entries.saturating_sub(file.num_deletions));
        let blob_bytes = self.property(family, "rocksdb.live-blob-file-size")?;
        let blob_garbage = self.property(family, "rocksdb.live-blob-file-garbage-size")?;
        Ok(Usage {
            bytes: file_bytes + blob_bytes.saturating_sub(blob_garbage),
            values: (counted as f64 * file_bytes as f64 / counted_bytes.max(1) as f64) as u64,
            deletions: sum(|file| file.num_deletions)
                + self.property(family, "rocksdb.num-deletes-active-mem-table")?,
            blob_bytes,
            blob_garbage,
        })
    }

    /// Returns the size of all files and memtables in bytes.
    pub(crate) fn size(&self) -> Result<u64, StoreError> {
        let size =
            |family| Ok(self.disk_usage(family)? + self.property(family, "rocksdb.cur-size-all-mem-tables")?);
        Family::ALL.into_iter().map(size).sum()
    }

    /// Returns when the oldest open RocksDB snapshot was taken, rounded down to a second.
    pub(crate) fn oldest_reader(&self) -> Result<Option<SystemTime>, StoreError> {
        let seconds =
            self.rocks.property_int_value("rocksdb.oldest-snapshot-time")?.filter(|seconds| *seconds > 0);
        Ok(seconds.map(|seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)))
    }

    /// Splits a family into key ranges with about [`RANGE_LEN`] bytes of table files each. Blobs are not counted.
    pub(crate) fn ranges(&self, family: Family) -> Result<Vec<KeyRange>, StoreError> {
        let mut files = self.files(family)?;
        files.sort_by(|one, other| one.start_key.cmp(&other.start_key));
        let mut ranges = Vec::new();
        let mut from = None;
        let mut len = 0;
        for file in files {
            if len >= RANGE_LEN && file.start_key > from {
                ranges.push((std::mem::replace(&mut from, file.start_key.clone()), file.start_key));
                len = 0;
            }
            len += file.size as u64;
        }
        ranges.push((from, None));
        Ok(ranges)
    }

    /// Rewrites a range without its deleted rows. `blob_share` is the fraction of blob files, oldest first, whose live
    /// blobs are moved to new files.
    pub(crate) fn compact_range(
        &self,
        family: Family,
        (from, to): &KeyRange,
        blob_share: f64,
    ) -> Result<(), StoreError> {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        // Rewrite the last level too, because a file that was moved there unchanged still has its tombstones.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.set_blob_age_cutoff(family, blob_share)?;
        self.rocks.compact_range_cf_opt(self.family(family)?, from.as_ref(), to.as_ref(), &options);
        self.set_blob_age_cutoff(family, BLOB_AGE_CUTOFF)
    }

    fn set_blob_age_cutoff(&self, family: Family, share: f64) -> Result<(), StoreError> {
        if family == Family::Payloads {
            let option = ("blob_garbage_collection_age_cutoff", &*share.to_string());
            self.rocks.set_options_cf(self.family(family)?, &[option])?;
        }
        Ok(())
    }

    fn files(&self, family: Family) -> Result<Vec<LiveFile>, StoreError> {
        let mut files = self.rocks.live_files()?;
        files.retain(|file| file.column_family_name == family.name());
        Ok(files)
    }

    fn property(&self, family: Family, name: &str) -> Result<u64, StoreError> {
        Ok(self.rocks.property_int_value_cf(self.family(family)?, name)?.unwrap_or_default())
    }
}
