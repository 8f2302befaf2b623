//! The tables as a whole: a hash of their contents, and their size.

use std::collections::BTreeMap;

use cluster_proto::rows::encode_set;
use xxhash_rust::xxh3::Xxh3;

use super::{
    db::Snapshot,
    error::StoreError,
    handle::Tables,
    keys::{self, Family},
    value,
};

impl Tables {
    /// A hash of everything in the tables, independent of how the database has laid it out: for tests, and to
    /// compare replicas at one position. Reads everything.
    pub fn scan_digest(&self) -> Result<u128, StoreError> {
        self.scan_all(|snapshot| digest(snapshot))
    }

    /// How many rows there are of each kind, by tag. Reads everything.
    pub fn rows_by_tag(&self) -> Result<BTreeMap<u8, usize>, StoreError> {
        self.scan_all(|snapshot| {
            let mut rows = BTreeMap::<u8, usize>::new();
            snapshot
                .for_each(|key, _| *rows.entry(key.first().copied().unwrap_or_default()).or_default() += 1)?;
            Ok(rows)
        })
    }

    /// How many rows there are. Reads everything.
    pub fn row_count(&self) -> Result<usize, StoreError> {
        self.scan_all(|snapshot| {
            let mut count = 0;
            snapshot.for_each(|_, _| count += 1)?;
            Ok(count)
        })
    }

    /// Bytes on disk by family, of what was flushed: for tests and benchmarks.
    pub fn disk_usage(&self) -> Result<Vec<(&'static str, u64)>, StoreError> {
        let db = self.view().db.clone();
        Family::ALL.into_iter().map(|family| Ok((family.name(), db.disk_usage(family)?))).collect()
    }

    /// Rewrites everything on disk as compaction would leave it some day: for benchmarks.
    pub fn compact(&self) -> Result<(), StoreError> {
        let db = self.view().db.clone();
        db.compact()
    }
}

/// Hashes every key and value in order. Sets are hashed by their members: their bytes may depend on the order in
/// which the database merged them. The membership is left out: it belongs to Raft.
fn digest(tables: &Snapshot<'_>) -> Result<u128, StoreError> {
    let mut hash = Xxh3::new();
    let mut damaged = None;
    tables.for_each(|key, bytes| {
        if key == &keys::membership()[..] {
            return;
        }
        part(&mut hash, key);
        if Family::of(key) != Family::Sets {
            return part(&mut hash, bytes);
        }
        match value::decode_set(key, bytes) {
            Ok(mut set) => part(&mut hash, &encode_set(&mut set)),
            Err(error) => damaged = Some(error),
        }
    })?;
    damaged.map_or(Ok(hash.digest128()), Err)
}

fn part(hash: &mut Xxh3, bytes: &[u8]) {
    hash.update(&(bytes.len() as u64).to_be_bytes());
    hash.update(bytes);
}
