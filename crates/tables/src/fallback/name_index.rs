//! Finds the pushes that have a collapse key and [name](super::names) a user.
//!
//! A row is a sorted array of the names' big-endian hashes. A push with few names has one row for each name,
//! keyed by its hash. The names of any other push are spread over [`BUCKETS`] rows.

use std::collections::BTreeMap;

use cluster_proto::PushId;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    push::sets::PushSets,
    storage::{
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
};

// Apply depends on these constants.

/// The number of rows over which a long list of names is spread. A list with up to this many names is short.
pub(super) const BUCKETS: u64 = 256;
/// The most newer pushes that are examined for a name. The limit applies once to pushes with short lists of
/// names, and once to those with long lists.
const NEWER_MAX: u64 = 64;

/// Hashes a name. The top bit is set, so that a hash never equals a bucket number.
fn hash(name: &str) -> u64 {
    xxh3_64(name.as_bytes()) | 1 << 63
}

/// Indexes the names of a new push, if it has a collapse key.
pub(super) fn index(txn: &mut Txn<'_>, push: &PushSets, names: &[String]) {
    let Some(keyed) = push.keyed() else { return };
    let mut rows = BTreeMap::<u64, Vec<[u8; 8]>>::new();
    for hash in names.iter().map(|name| hash(name)) {
        let row = if names.len() as u64 > BUCKETS { hash % BUCKETS } else { hash };
        rows.entry(row).or_default().push(hash.to_be_bytes());
    }
    for (row, mut hashes) in rows {
        hashes.sort_unstable();
        txn.put_bytes(keys::keyed_name(keyed.app, keyed.key, row, push.id), hashes.into_flattened());
    }
}

/// Returns the keys of a push's index rows. `names` is its list of names if that is short, and `None` if it is long.
pub(super) fn index_keys(push: &PushSets, names: Option<&[String]>) -> Vec<Key> {
    let Some(keyed) = push.keyed() else { return Vec::new() };
    let rows: Vec<_> =
        names.map_or_else(|| (0..BUCKETS).collect(), |names| names.iter().map(|it| hash(it)).collect());
    rows.into_iter().map(|row| keys::keyed_name(keyed.app, keyed.key, row, push.id)).collect()
}

pub(super) fn forget(txn: &mut Txn<'_>, push: &PushSets, name: &str) -> Result<(), StoreError> {
    let (Some(keyed), hash) = (push.keyed(), hash(name)) else { return Ok(()) };
    let [own, bucket] =
        [hash, hash % BUCKETS].map(|row| keys::keyed_name(keyed.app, keyed.key, row, push.id));
    txn.delete(own);
    let others =
        |row: &[u8]| row.chunks(8).filter(|it| *it != hash.to_be_bytes()).flatten().copied().collect();
    if let Some(others) = txn.with_value(&bucket, others)? {
        txn.put_bytes(bucket, others);
    }
    Ok(())
}

/// Returns the newer pushes that have this push's collapse key and name the user `name`, and how many rows were read.
/// [`NEWER_MAX`] limits the search.
pub(super) fn newer(txn: &Txn<'_>, push: &PushSets, name: &str) -> Result<(Vec<PushId>, u64), StoreError> {
    let Some(keyed) = push.keyed() else { return Ok(Default::default()) };
    let (hash, mut found, mut rows) = (hash(name), Vec::new(), 0);
    for row in [hash, hash % BUCKETS] {
        let [from, end] =
            [push.id.0 + 1, u64::MAX].map(|id| keys::keyed_name(keyed.app, keyed.key, row, PushId(id)));
        let mut left = NEWER_MAX;
        txn.scan(&from, end, &mut |key, hashes| {
            if hashes.as_chunks().0.binary_search(&hash.to_be_bytes()).is_ok() {
                found.push(keys::push_in(key)?);
            }
            left -= 1;
            Ok(left > 0)
        })?;
        rows += NEWER_MAX - left;
    }
    Ok((found, rows))
}
