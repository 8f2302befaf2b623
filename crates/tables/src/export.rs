//! Exports all rows of the tables and imports them into a new database, for backups and restores.
//!
//! Rows are copied as keys and values, independently of RocksDB's file format.

use std::path::Path;

use cluster_proto::{
    Level,
    raft_rpc::ClusterId,
    rows::{AppCount, Head},
};
use rocksdb::WriteBatch;

use super::{
    Tables,
    storage::{
        db::{Db, Read as _, Snapshot, read},
        error::{OpenError, StoreError},
        keys::{self, Family},
        value::Stored as _,
    },
};

/// The size in bytes at which an import writes its batch.
const BATCH_LEN: usize = 4 * 1024 * 1024;

/// The tables at one position. Entries that are applied later do not change it.
#[expect(missing_debug_implementations, reason = "the handles of RocksDB have none")]
pub struct Export<'a> {
    snapshot: &'a Snapshot<'a>,
    pub head: Head,
    pub level: u32,
    pub origin: ClusterId,
    /// The encoded Raft membership.
    pub membership: Option<Vec<u8>>,
    /// The number of registered terminals of all apps.
    pub terminals: u64,
}

impl Tables {
    /// Calls `take` with an export of the tables. Commits do not wait for `take`, but until it returns the database
    /// keeps the rows that they replace.
    pub fn export<T, E: From<StoreError>>(
        &self,
        take: impl FnOnce(&Export<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        self.scan_all(|snapshot| take(&Export::of(snapshot)?))
    }
}

impl<'a> Export<'a> {
    fn of(snapshot: &'a Snapshot<'a>) -> Result<Self, StoreError> {
        let mut terminals = 0;
        snapshot.scan_prefix(&keys::app_counts(), &mut |key, bytes| {
            terminals += AppCount::decode(key, bytes)?.terminals;
            Ok(true)
        })?;
        let origin = read(snapshot, &keys::origin())?.or(read(snapshot, &keys::cluster_id())?);
        Ok(Self {
            snapshot,
            head: read(snapshot, &keys::head())?.unwrap_or_default(),
            level: read(snapshot, &keys::format())?.unwrap_or(Level::V0_1.number()),
            origin: origin.unwrap_or(ClusterId::UNNAMED),
            membership: snapshot.get(&keys::membership())?,
            terminals,
        })
    }

    /// Visits every row in key order.
    pub fn rows<E: From<StoreError>>(
        &self,
        visit: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        self.snapshot.try_for_each(visit)
    }
}

/// A new database that is being filled with the rows of an [`Export`].
#[expect(missing_debug_implementations, reason = "the handles of RocksDB have none")]
pub struct Import {
    db: Db,
    batch: WriteBatch,
}

impl Import {
    /// Creates an empty database under `path`, which must not hold tables yet.
    pub fn new(path: &Path) -> Result<Self, OpenError> {
        Ok(Self { db: Db::open_current(path)?, batch: WriteBatch::default() })
    }

    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.batch.put_cf(self.db.family(Family::of(key))?, key, value);
        if self.batch.size_in_bytes() >= BATCH_LEN {
            self.db.write(std::mem::take(&mut self.batch))?;
        }
        Ok(())
    }

    /// Writes the remaining rows and closes the database. All rows are durable when this returns.
    pub fn finish(self) -> Result<(), StoreError> {
        self.db.write(self.batch)?;
        self.db.flush()
    }
}
