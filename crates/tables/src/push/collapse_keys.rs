//! Maintains the index from collapse keys to pending pushes. A new push that has older ones to replace is
//! *marked* with a `CollapseRow`, which tells the leader to search for them.

use cluster_proto::{AppId, PushId, TerminalNo, rows::CollapseRow};
use roaring::RoaringBitmap;

use crate::storage::{
    db::Read,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
    value,
};

/// The terminal number under which the index lists broad pushes.
pub(super) const BROAD: TerminalNo = TerminalNo(u32::MAX);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Keyed<'a> {
    pub(crate) app: AppId,
    pub(crate) key: &'a str,
}

impl Keyed<'_> {
    pub(crate) fn insert(self, txn: &mut Txn<'_>, no: TerminalNo, push: PushId) {
        txn.insert(keys::collapse_key(self.app, self.key, no, push), &());
    }

    pub(crate) fn remove(self, txn: &mut Txn<'_>, no: TerminalNo, push: PushId) {
        txn.delete(keys::collapse_key(self.app, self.key, no, push));
    }
}

/// Marks a new push as having older ones to replace if the index has any, and returns whether it did. `small` lists the
/// terminals of a small push, and is empty for a broad one. Must be called before the new push is indexed.
pub(super) fn mark(
    txn: &mut Txn<'_>,
    of: Keyed<'_>,
    push: PushId,
    small: &[u32],
) -> Result<bool, StoreError> {
    let has_any = |prefix: Key| txn.keys(&prefix, 1).map(|keys| !keys.is_empty());
    let mut found = if small.is_empty() {
        has_any(keys::collapse_keys(of.app, of.key))?
    } else {
        has_any(keys::collapse_keys_of(of.app, of.key, BROAD))?
    };
    for no in small {
        found = found || has_any(keys::collapse_keys_of(of.app, of.key, TerminalNo(*no)))?;
    }
    if found {
        txn.put(keys::collapse(push), &CollapseRow::default());
    }
    Ok(found)
}

/// Restarts the leader's search for the older pushes that `push` replaces. Must be called for each new wave of a push
/// with a collapse key.
pub(super) fn mark_again(txn: &mut Txn<'_>, push: PushId, released: u64) {
    txn.put(keys::collapse(push), &CollapseRow { after: None, released });
}

/// Returns the pending terminals that must not be handed `push`, because a newer push has replaced it or
/// `PushSets::take_back` has stopped it. Some of these terminals may already have it in flight.
pub(super) fn replaced_for(tables: &impl Read, push: PushId) -> Result<RoaringBitmap, StoreError> {
    let key = keys::collapsing(push);
    let set = tables.get(&key)?.map(|bytes| value::decode_set(&key, &bytes)).transpose()?;
    Ok(set.unwrap_or_default())
}
