//! Stores the members of the waves of a localized push. They cannot be recomputed, because they depend on data that can
//! change, such as a terminal's language and time zone.
//!
//! A wave has one set in each block, and the set's key contains its highest member. The search for a
//! terminal's wave starts at the key with the terminal's own number, which skips the earlier waves of a paced
//! release. Each block also has a set of all released terminals, so an unreleased terminal needs no search.

use std::collections::BTreeMap;

use cluster_proto::{
    PushId, TerminalNo,
    rows::{block_contains, encode_set},
};
use roaring::RoaringBitmap;

use crate::storage::{
    blocks::{blocks_of, by_block},
    db::{Read, Visit},
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
    value::decode_set,
};

/// Adds `terminals` to the push's sets of released terminals. None of them may be in an earlier wave of the push.
pub(super) fn mark_released(
    txn: &mut Txn<'_>,
    push: PushId,
    terminals: &RoaringBitmap,
) -> Result<(), StoreError> {
    for (block, part) in by_block(terminals) {
        let released = txn.set_mut(keys::released_members(push, block))?;
        debug_assert!(released.is_disjoint(&part), "push {push} is released twice to a terminal");
        *released |= part;
    }
    Ok(())
}

/// Stores the members of a new wave. [`mark_released`] must be called for them first.
pub(super) fn insert(txn: &mut Txn<'_>, push: PushId, wave: PushId, members: &RoaringBitmap) {
    let mut lasts = RoaringBitmap::new();
    for (_, mut part) in by_block(members) {
        let Some(last) = part.max() else { continue };
        txn.insert_bytes(keys::wave_members(push, TerminalNo(last), wave), encode_set(&mut part));
        lasts.insert(last);
    }
    txn.insert_bytes(keys::last_members(push, wave), encode_set(&mut lasts));
}

/// Returns a wave's members in the blocks that `wants` accepts.
pub(super) fn of_wave(
    tables: &impl Read,
    push: PushId,
    wave: PushId,
    wants: impl Fn(u16) -> bool,
) -> Result<RoaringBitmap, StoreError> {
    let mut members = RoaringBitmap::new();
    let lasts = set(tables, &keys::last_members(push, wave))?;
    for last in lasts.iter().map(TerminalNo).filter(|last| wants(last.block())) {
        members |= set(tables, &keys::wave_members(push, last, wave))?;
    }
    Ok(members)
}

/// Returns up to `limit` members of a wave from `first` on, and reads only their blocks.
pub(crate) fn page(
    tables: &impl Read,
    push: PushId,
    wave: PushId,
    first: TerminalNo,
    limit: usize,
) -> Result<Vec<u32>, StoreError> {
    let mut page = Vec::new();
    for last in set(tables, &keys::last_members(push, wave))?.range(first.0..) {
        let room = limit - page.len();
        if room == 0 {
            break;
        }
        page.extend(
            set(tables, &keys::wave_members(push, TerminalNo(last), wave))?.range(first.0..).take(room),
        );
    }
    Ok(page)
}

pub(super) fn released(
    tables: &impl Read,
    push: PushId,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut released = RoaringBitmap::new();
    for block in blocks_of(terminals) {
        released |= set(tables, &keys::released_members(push, block))? & terminals;
    }
    Ok(released)
}

pub(super) fn unreleased(
    tables: &impl Read,
    push: PushId,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    Ok(terminals - released(tables, push, terminals)?)
}

/// Groups `terminals` by the id of their wave, and omits those that are in none.
pub(super) fn by_wave(
    tables: &impl Read,
    push: PushId,
    terminals: &RoaringBitmap,
) -> Result<BTreeMap<PushId, RoaringBitmap>, StoreError> {
    let mut waves = BTreeMap::<PushId, RoaringBitmap>::new();
    for (_, part) in by_block(&released(tables, push, terminals)?) {
        let Some(first) = part.min() else { continue };
        let mut left = part.len();
        scan_from(tables, push, TerminalNo(first), &mut |key, bytes| {
            let found = decode_set(key, bytes)? & &part;
            if !found.is_empty() {
                left = left.saturating_sub(found.len());
                *waves.entry(keys::push_in(key)?).or_default() |= found;
            }
            Ok(left > 0)
        })?;
    }
    Ok(waves)
}

/// Returns a terminal's wave. Tests the encoded sets without decoding them, because this runs for every pull.
pub(super) fn wave_of(
    tables: &impl Read,
    push: PushId,
    no: TerminalNo,
) -> Result<Option<PushId>, StoreError> {
    let contains = |key: &[u8], bytes: &[u8]| {
        block_contains(bytes, no.0).ok_or_else(|| StoreError::damaged("members of a wave", key))
    };
    let released = keys::released_members(push, no.block());
    let mut wave = None;
    if tables.with_value(&released, |bytes| contains(&released, bytes))?.transpose()? == Some(true) {
        scan_from(tables, push, no, &mut |key, bytes| {
            if contains(key, bytes)? {
                wave = Some(keys::push_in(key)?);
            }
            Ok(wave.is_none())
        })?;
    }
    Ok(wave)
}

fn scan_from(tables: &impl Read, push: PushId, no: TerminalNo, visit: Visit<'_>) -> Result<(), StoreError> {
    let end = keys::prefix_end(&keys::in_block(keys::all_wave_members(push), no.block()));
    tables.scan(&keys::wave_members(push, no, PushId(0)), end, visit)
}

fn set(tables: &impl Read, key: &Key) -> Result<RoaringBitmap, StoreError> {
    Ok(tables.with_value(key, |bytes| decode_set(key, bytes))?.transpose()?.unwrap_or_default())
}
