//! Scans stored pushes in the order of their ids, whether they have rows of their own or are in bundles.

use std::ops::RangeInclusive;

use cluster_proto::PushId;

use super::sets::PushSets;
use crate::storage::{
    bundle::{StoredPush, end_of_bundles},
    db::{Read, Snapshot},
    error::StoreError,
    keys,
};

/// A callback that receives a push, and returns whether the scan continues.
type Visit<'a> = &'a mut dyn FnMut(PushSets) -> Result<bool, StoreError>;

/// Visits the pushes with these ids in ascending order.
pub(crate) fn scan(
    tables: &impl Read,
    ids: RangeInclusive<PushId>,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    tables.scan(&keys::push(*ids.start()), end_of_bundles(*ids.end()), &mut |key, bytes| {
        visit_all(&ids, of_row(key, bytes)?.into_iter(), visit)
    })
}

/// Like [`scan`], in descending order.
pub(super) fn scan_back(
    tables: &Snapshot<'_>,
    ids: RangeInclusive<PushId>,
    visit: Visit<'_>,
) -> Result<(), StoreError> {
    if ids.is_empty() {
        return Ok(());
    }
    tables.scan_back(&keys::push(*ids.start()), end_of_bundles(*ids.end()), &mut |key, bytes| {
        visit_all(&ids, of_row(key, bytes)?.into_iter().rev(), visit)
    })
}

/// Returns the pushes that a key of the expiry queue stands for, as far as they expire by `upto_ms`.
pub(super) fn expiring(tables: &impl Read, key: &[u8], upto_ms: u64) -> Result<Vec<PushSets>, StoreError> {
    let id = keys::push_in(key)?;
    Ok(match tables.find_push(id)? {
        Some(StoredPush::Bundle(bundle)) => {
            let due = bundle.expiring().filter(|(_, at_ms)| *at_ms <= upto_ms);
            due.filter_map(|(id, _)| PushSets::in_bundle(&bundle, id)).collect()
        }
        Some(StoredPush::Row(row)) => vec![PushSets::of_row(id, row)],
        None => Vec::new(),
    })
}

fn visit_all(
    ids: &RangeInclusive<PushId>,
    pushes: impl Iterator<Item = PushSets>,
    visit: Visit<'_>,
) -> Result<bool, StoreError> {
    for push in pushes.filter(|push| ids.contains(&push.id)) {
        if !visit(push)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn of_row(key: &[u8], bytes: &[u8]) -> Result<Vec<PushSets>, StoreError> {
    Ok(match StoredPush::decode(key, bytes)? {
        StoredPush::Row(row) => vec![PushSets::of_row(keys::push_in(key)?, row)],
        StoredPush::Bundle(bundle) => {
            bundle.slots().filter_map(|(id, _)| PushSets::in_bundle(&bundle, id)).collect()
        }
    })
}
