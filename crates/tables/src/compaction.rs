//! Chooses and runs the RocksDB compactions that reclaim disk space or remove erased data from the files.
//!
//! A compaction does not change the contents of the tables, so each member decides for itself, without the
//! log.

use std::{fs, io, time::SystemTime};

use cluster_proto::erasure::ERASURE_INTERVAL_MS;

use super::{
    Tables,
    app::quotas,
    storage::{
        db::read,
        error::StoreError,
        garbage::{KeyRange, RANGE_LEN, Usage},
        keys::{self, Family},
    },
};

/// An estimate of the bytes that the key and the encoding add to a row of stored messages.
const MESSAGE_OVERHEAD: u64 = 64;
/// The maximum number of bytes of live blobs that one compaction moves to reclaim space. A full rewrite ignores it.
const BLOBS_MOVED_MAX: u64 = 1024 * 1024 * 1024;
/// The name of a marker file in the database's directory. It holds the log index of the last erasure after which all
/// database files were rewritten. A database from another node has no marker, so it counts as not rewritten.
const REWRITTEN: &str = "REWRITTEN";

/// A compaction of one column family, or of a range of its keys.
#[derive(Clone, Debug)]
pub struct Compaction {
    family: Family,
    range: KeyRange,
    /// The fraction of the blob files that is rewritten too.
    blob_share: f64,
    /// Roughly how many bytes the compaction writes before it frees any space.
    pub writes: u64,
}

impl Tables {
    /// Returns the size of the tables in bytes, on disk and in memtables.
    pub fn size(&self) -> Result<u64, StoreError> {
        let db = self.view().db.clone();
        db.size()
    }

    /// Returns compactions for each column family for which `is_worthwhile(garbage bytes, total bytes)` is true.
    /// `free`, the free disk space in bytes, limits how many blobs are moved.
    pub fn compactions(
        &self,
        free: u64,
        is_worthwhile: impl Fn(u64, u64) -> bool,
    ) -> Result<Vec<Compaction>, StoreError> {
        let db = self.view().db.clone();
        let mut compactions = Vec::new();
        for family in Family::ALL {
            let usage = db.usage(family)?;
            let deleted = self.deleted_bytes(family, &usage)?;
            if is_worthwhile(deleted, usage.bytes) {
                // Compacting a range also rewrites the files of upper RocksDB levels that extend beyond it.
                let writes = (usage.bytes - deleted).min(2 * RANGE_LEN);
                let compaction = |range| Compaction { family, range, blob_share: 0.0, writes };
                compactions.extend(db.ranges(family)?.into_iter().map(compaction));
            } else if is_worthwhile(usage.blob_garbage, usage.blob_bytes) {
                // A blob file stays as long as one of its blobs is live, so freeing it means moving the live blobs.
                let live = usage.blob_bytes.saturating_sub(usage.blob_garbage).max(1);
                let moved = live.min(free / 4).min(BLOBS_MOVED_MAX);
                let blob_share = moved as f64 / live as f64;
                let writes = moved + usage.bytes.saturating_sub(live);
                compactions.push(Compaction { family, range: (None, None), blob_share, writes });
            }
        }
        Ok(compactions)
    }

    /// Returns the log index of the last finished erasure, if this node's files may still hold the erased data and are
    /// due to be rewritten. A rewrite is due at most once in [`ERASURE_INTERVAL_MS`].
    pub fn rewrite_due(&self) -> Option<u64> {
        let index = self.query(|view| read::<u64>(view, &keys::swept_at()))?;
        let marker = self.view().db.directory.join(REWRITTEN);
        let age =
            fs::metadata(&marker).and_then(|file| file.modified()).ok().and_then(|at| at.elapsed().ok());
        let done = fs::read_to_string(&marker).ok().and_then(|text| text.trim().parse().ok());
        (done != Some(index) && age.is_none_or(|age| age.as_millis() >= ERASURE_INTERVAL_MS.into()))
            .then_some(index)
    }

    /// Returns the compactions that rewrite every file. Returns `None` while a RocksDB snapshot that was taken at or
    /// before `since` is still open, because RocksDB would keep deleted rows for that snapshot.
    pub fn full_rewrite(&self, since: SystemTime) -> Result<Option<Vec<Compaction>>, StoreError> {
        let db = self.view().db.clone();
        if db.oldest_reader()?.is_some_and(|began| began <= since) {
            return Ok(None);
        }
        db.flush()?;
        let mut compactions = Vec::new();
        for family in Family::ALL {
            let usage = db.usage(family)?;
            let writes = usage.bytes.min(2 * RANGE_LEN) + usage.blob_bytes;
            compactions.extend(db.ranges(family)?.into_iter().map(|range| Compaction {
                family,
                range,
                blob_share: 1.0,
                writes,
            }));
        }
        Ok(Some(compactions))
    }

    /// Records that the files were rewritten after [`Self::rewrite_due`] had returned `index`.
    pub fn record_rewrite(&self, index: u64) -> io::Result<()> {
        let marker = self.view().db.directory.join(REWRITTEN);
        fs::write(marker, format!("{index}\n"))
    }

    /// Runs a compaction, and blocks until it is done. Reads and apply continue meanwhile.
    pub fn run_compaction(&self, compaction: &Compaction) -> Result<(), StoreError> {
        let db = self.view().db.clone();
        db.flush()?;
        db.compact_range(compaction.family, &compaction.range, compaction.blob_share)
    }

    fn deleted_bytes(&self, family: Family, usage: &Usage) -> Result<u64, StoreError> {
        if family != Family::Payloads || usage.deletions == 0 {
            return Ok(usage.deleted_bytes());
        }
        // `Usage::deleted_bytes` assumes rows of average size, but a few deleted messages may hold most of
        // the bytes. So also compare the files with the bytes that the apps still store.
        let view = self.view();
        let mut stored = usage.values * MESSAGE_OVERHEAD;
        for app in view.apps.keys() {
            stored += quotas::count(&*view, *app)?.bytes + quotas::retained_count(&*view, *app)?.bytes;
        }
        Ok(usage.deleted_bytes().max(usage.bytes.saturating_sub(stored)))
    }
}
