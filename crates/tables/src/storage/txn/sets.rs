//! Reads and changes the sets of broad pushes within a transaction, one block at a time.

use std::{
    cell::RefCell,
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use cluster_proto::{
    AppReceipt, PushId, State,
    rows::{KIND_AUDIENCE, KIND_MARKED, encode_set},
};
use roaring::RoaringBitmap;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Txn;
use crate::storage::{
    blocks::{BlockSets, Reported, Settled},
    changes::Change,
    db::{Db, Read as _},
    error::StoreError,
    keys::{self, Key},
};

/// About one in this many changes to a set writes the whole set instead of a merge operand, so that a read
/// has few operands to merge. Debug builds use a small value, so that tests cover both paths.
///
/// If the transaction has not loaded the set's block, it always writes an operand.
const WHOLE_SET_OF: u64 = if cfg!(debug_assertions) { 3 } else { 64 };

/// The changes that `settle_unread` has made to each block, in order: a state and the terminals that moved to it.
pub(super) type Unread = BTreeMap<(PushId, u16), Vec<(State, RoaringBitmap)>>;

impl Txn<'_> {
    /// Writes one block of a broad push's audience, and its marked targets. The block must not be stored yet.
    pub(crate) fn insert_block(
        &mut self,
        push: PushId,
        block: u16,
        mut audience: RoaringBitmap,
        mut marked: RoaringBitmap,
    ) {
        self.insert_bytes(keys::set(push, block, KIND_AUDIENCE), encode_set(&mut audience));
        if !marked.is_empty() {
            self.insert_bytes(keys::set(push, block, KIND_MARKED), encode_set(&mut marked));
        }
        self.blocks.get_mut().insert((push, block), Arc::new(BlockSets::new(audience, marked)));
        self.new_blocks.push((push, block));
    }

    /// Moves terminals of one block to `state`, and returns those whose state changed.
    pub(crate) fn settle_block(
        &mut self,
        push: PushId,
        block: u16,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<Settled, StoreError> {
        let blocks = self.blocks.get_mut();
        let sets = match blocks.entry((push, block)) {
            Entry::Occupied(entry) => entry.into_mut(),
            // Take the block out of the cache, so that changing it needs no copy. The commit puts it back.
            Entry::Vacant(entry) => {
                let cached = self.cache.lock().take(push, block);
                let unread = self.unread.get_mut().remove(&(push, block));
                entry.insert(read_block(self.db, (push, block), cached, unread)?)
            }
        };
        if sets.pending.is_disjoint(terminals) && !State::Sent.may_become(state) {
            return Ok(Settled::default());
        }
        let settled = Arc::make_mut(sets).settle(terminals, state);
        if !settled.from_pending.is_empty() || !settled.from_sent.is_empty() {
            let key = keys::set(push, block, state.code());
            self.add_to_set(key.clone(), &settled.from_pending);
            self.add_to_set(key, &settled.from_sent);
        }
        Ok(settled)
    }

    /// Returns whether the sets of a block are available without reading the database.
    pub(crate) fn has_in_memory(&self, push: PushId, block: u16) -> bool {
        self.has_read(push, block) || self.cache.lock().contains(push, block)
    }

    /// Returns whether this transaction has already read or created the sets of a block.
    pub(crate) fn has_read(&self, push: PushId, block: u16) -> bool {
        self.blocks.borrow().contains_key(&(push, block))
    }

    /// Like [`Self::settle_block`], without reading the block. The terminals must be known to be pending, and the
    /// transaction must not have read the block.
    pub(crate) fn settle_unread(
        &mut self,
        push: PushId,
        block: u16,
        terminals: &RoaringBitmap,
        state: State,
    ) {
        debug_assert!(!self.has_read(push, block), "the block was read, and its sets would miss this change");
        self.add_to_set(keys::set(push, block, state.code()), terminals);
        self.unread.get_mut().entry((push, block)).or_default().push((state, terminals.clone()));
    }

    /// Records an application receipt for terminals of one block.
    pub(crate) fn report_block(
        &mut self,
        push: PushId,
        block: u16,
        terminals: &RoaringBitmap,
        what: AppReceipt,
    ) -> Result<Reported, StoreError> {
        let known = self.block(push, block)?;
        let is_new = !(terminals & &known.audience).is_subset(known.reported(what));
        drop(known);
        let Some(sets) = self.blocks.get_mut().get_mut(&(push, block)) else {
            return Ok(Reported::default());
        };
        if !is_new {
            return Ok(Reported { known: sets.audience.intersection_len(terminals), ..Reported::default() });
        }
        let reported = Arc::make_mut(sets).report(terminals, what);
        self.add_to_set(keys::set(push, block, what.code()), &reported.gained);
        Ok(reported)
    }

    fn add_to_set(&mut self, key: Key, gained: &RoaringBitmap) {
        match self.work.changes.touch(key, false) {
            Change::Union { gained: before, .. } => *before |= gained,
            change => *change = Change::Union { gained: gained.clone(), earlier: RoaringBitmap::new() },
        }
    }
}

/// Returns a block as the transaction sees it: the committed sets, from the cache or the database, plus the changes
/// that were made without reading them.
pub(super) fn read_block(
    db: &Db,
    (push, block): (PushId, u16),
    cached: Option<Arc<BlockSets>>,
    unread: Option<Vec<(State, RoaringBitmap)>>,
) -> Result<Arc<BlockSets>, StoreError> {
    let mut sets = match cached {
        Some(sets) => sets,
        None => Arc::new(BlockSets::load(db.set_rows(push, block)?)?),
    };
    for (state, terminals) in unread.into_iter().flatten() {
        Arc::make_mut(&mut sets).settle(&terminals, state);
    }
    Ok(sets)
}

/// Returns the whole set under `key` if it should be written instead of a merge operand. A hash of the key
/// and the log index picks about one change in [`WHOLE_SET_OF`]. Only the sets in `blocks`
/// qualify. The choice affects neither the stored set nor the digest.
pub(super) fn whole_set(
    blocks: &RefCell<BTreeMap<(PushId, u16), Arc<BlockSets>>>,
    key: &[u8],
    index: u64,
) -> Option<RoaringBitmap> {
    if !xxh3_64_with_seed(key, index).is_multiple_of(WHOLE_SET_OF) {
        return None;
    }
    let (push, block, kind) = keys::set_of(key)?;
    blocks.borrow().get(&(push, block))?.stored(kind)
}
