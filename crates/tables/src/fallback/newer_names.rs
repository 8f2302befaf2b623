//! Applies collapse keys to [named users](super::names), who may have no terminal for which a push could be superseded.
//!
//! A name is dropped at its deadline if a newer push with the same key will give that user an item. An index finds such
//! pushes by the name's hash. A row of the index is a sorted array of big-endian hashes. A short list has one row for each
//! name, and a long one is spread over [`BUCKETS`] rows.

use std::collections::{BTreeMap, btree_map::Entry};

use cluster_proto::{PushId, rows::ReleasePhase};
use xxhash_rust::xxh3::xxh3_64;

use super::selection::is_called_off;
use crate::{
    app::rules,
    push::{local_time, sets::PushSets, variants},
    storage::{
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    terminal::categories,
};

// Apply depends on these constants.

/// Also the length of the longest short list.
pub(super) const BUCKETS: u64 = 256;
/// So many newer pushes are examined for a name, and as many of those with long lists.
const NEWER_MAX: usize = 64;

/// The top bit keeps a hash apart from the buckets.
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

/// Returns the index keys of a push that has these names, or more than one row of names if `None`.
pub(super) fn index_keys(push: &PushSets, names: Option<&[String]>) -> Vec<Key> {
    let Some(keyed) = push.keyed() else { return Vec::new() };
    let rows: Vec<_> =
        names.map_or_else(|| (0..BUCKETS).collect(), |names| names.iter().map(|it| hash(it)).collect());
    rows.into_iter().map(|row| keys::keyed_name(keyed.app, keyed.key, row, push.id)).collect()
}

/// Removes an erased name from the index.
pub(super) fn forget(txn: &mut Txn<'_>, push: &PushSets, name: &str) -> Result<(), StoreError> {
    let (Some(keyed), hash) = (push.keyed(), hash(name)) else { return Ok(()) };
    let [own, bucket] =
        [hash, hash % BUCKETS].map(|row| keys::keyed_name(keyed.app, keyed.key, row, push.id));
    txn.delete(own);
    let others =
        |row: &[u8]| row.chunks(8).filter(|it| *it != hash.to_be_bytes()).flatten().copied().collect();
    if let Some(others) = txn.show(&bucket, others)? {
        txn.put_bytes(bucket, others);
    }
    Ok(())
}

/// Removes the candidates whom a newer push names too.
pub(super) fn remove_superseded(
    txn: &Txn<'_>,
    push: &PushSets,
    candidates: &mut Vec<(u32, String)>,
) -> Result<(), StoreError> {
    let Some(keyed) = push.keyed() else { return Ok(()) };
    let mut verdicts = BTreeMap::new();
    for (no, name) in std::mem::take(candidates) {
        let (hash, mut newer) = (hash(&name), Vec::new());
        for row in [hash, hash % BUCKETS] {
            let [from, end] =
                [push.id.0 + 1, u64::MAX].map(|id| keys::keyed_name(keyed.app, keyed.key, row, PushId(id)));
            let mut left = NEWER_MAX;
            txn.scan(&from, end, &mut |key, hashes| {
                if hashes.as_chunks().0.binary_search(&hash.to_be_bytes()).is_ok() {
                    newer.push(keys::push_in(key)?);
                }
                left -= 1;
                Ok(left > 0)
            })?;
        }
        let mut is_superseded = false;
        for id in newer {
            is_superseded = match verdicts.entry(id) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => *new.insert(takes_place(txn, push, id)?),
            };
            if is_superseded {
                break;
            }
        }
        candidates.extend((!is_superseded).then_some((no, name)));
    }
    Ok(())
}

/// Returns whether a push was released after an older one, and no opt-out, cap or holdout can stop only its items.
fn takes_place(txn: &Txn<'_>, older: &PushSets, id: PushId) -> Result<bool, StoreError> {
    let Some(newer) = PushSets::open_whole(txn, id)? else { return Ok(false) };
    let released_ms = |push: &PushSets| push.row.release.map_or(push.row.accepted_at_ms, |it| it.due_ms);
    let category = categories::of_push(txn, id)?;
    Ok(newer.row.release.is_none_or(|release| release.phase == ReleasePhase::Done)
        && (released_ms(older)..=txn.now_ms()).contains(&released_ms(&newer))
        && local_time::of(txn, &newer)?.is_none()
        && local_time::of(txn, older)?.is_none()
        && !is_called_off(txn, &newer)?
        && !variants::of(txn, &newer)?.0.iter().any(|variant| variant.is_holdout)
        && rules::caps(txn, newer.row.app, category.as_deref())?.is_empty()
        && (category.is_none() || category == categories::of_push(txn, older.id)?)
        && (older.obeys_opt_outs(txn)? || !newer.obeys_opt_outs(txn)?))
}
