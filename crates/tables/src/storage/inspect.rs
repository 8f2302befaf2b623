//! Queries about the tables as a whole: a hash of their contents, row counts, and size on disk.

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
    /// Hashes all rows except the Raft membership, so that replicas at one position can be compared. The hash does not
    /// depend on the layout of the database's files. Reads the whole database.
    pub fn scan_digest(&self) -> Result<u128, StoreError> {
        self.scan_all(|snapshot| digest(snapshot))
    }

    /// Counts the rows of each tag. Reads the whole database.
    pub fn rows_by_tag(&self) -> Result<BTreeMap<u8, usize>, StoreError> {
        self.sum_by_tag(|_| 1)
    }

    /// Adds up the lengths of the values of each tag. Reads the whole database.
    pub fn bytes_by_tag(&self) -> Result<BTreeMap<u8, usize>, StoreError> {
        self.sum_by_tag(<[u8]>::len)
    }

    fn sum_by_tag(&self, of_value: fn(&[u8]) -> usize) -> Result<BTreeMap<u8, usize>, StoreError> {
        self.scan_all(|snapshot| {
            let mut sums = BTreeMap::<u8, usize>::new();
            snapshot.for_each(|key, value| {
                *sums.entry(key.first().copied().unwrap_or_default()).or_default() += of_value(value);
            })?;
            Ok(sums)
        })
    }

    /// Returns the keys of the rows that contain a text in their key or value. Reads the whole database.
    pub fn rows_containing(&self, text: &str) -> Result<Vec<Vec<u8>>, StoreError> {
        let has_text = |bytes: &[u8]| bytes.windows(text.len()).any(|part| part == text.as_bytes());
        self.scan_all(|snapshot| {
            let mut found = Vec::new();
            snapshot.for_each(|key, value| {
                found.extend((has_text(key) || has_text(value)).then(|| key.to_vec()))
            })?;
            Ok(found)
        })
    }

    /// Counts all rows. Reads the whole database.
    pub fn row_count(&self) -> Result<usize, StoreError> {
        self.scan_all(|snapshot| {
            let mut count = 0;
            snapshot.for_each(|_, _| count += 1)?;
            Ok(count)
        })
    }

    /// Returns the bytes on disk of each column family, without unflushed data. For benchmarks.
    pub fn disk_usage(&self) -> Result<Vec<(&'static str, u64)>, StoreError> {
        let db = self.view().db.clone();
        Family::ALL.into_iter().map(|family| Ok((family.name(), db.disk_usage(family)?))).collect()
    }

    /// Compacts the whole database. For benchmarks.
    pub fn compact(&self) -> Result<(), StoreError> {
        let db = self.view().db.clone();
        db.compact()
    }
}

/// Hashes every key and value in order. The values of `Family::Sets` are re-encoded first, because their stored bytes
/// may depend on the order of merges. The membership is skipped, because it belongs to Raft.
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
