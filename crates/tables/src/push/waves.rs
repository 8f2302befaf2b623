//! Looks up the waves in which a push with a plan was released. Each wave has a push id of its own.
//!
//! Paced waves are ranges of terminal numbers, so finding a terminal's wave takes one lookup. Stages use the same hash
//! slices as the audience `sample:`, so first stages of equal size select the same terminals in every push. The waves
//! of a localized push store their [`members`] instead.

use std::collections::BTreeMap;

use cluster_proto::{
    PushId, Sample, TerminalNo,
    rows::{Slice, WaveRow},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::members;
use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys,
    value::Stored as _,
};

/// Up to this many terminals are looked up one by one, which avoids loading a paced push's thousands of waves.
const LOOKED_UP_MAX: u64 = 64;

/// The waves of a push, in the order of their release.
#[derive(Debug, Default)]
pub(crate) struct Waves {
    all: Vec<(PushId, Slice)>,
    /// The members of each wave that stores them. Loaded only for a small push.
    members: BTreeMap<PushId, RoaringBitmap>,
}

impl Waves {
    pub(crate) fn load(tables: &impl Read, push: PushId, is_small: bool) -> Result<Self, StoreError> {
        let mut waves = Self::default();
        tables.scan_prefix(&keys::waves_of(push), &mut |key, bytes| {
            waves.all.push((keys::push_in(key)?, WaveRow::decode(key, bytes)?.slice));
            Ok(true)
        })?;
        for (wave, _) in waves.all.iter().filter(|(_, slice)| is_small && is_stored(*slice)) {
            waves.members.insert(*wave, members::of_wave(tables, push, *wave, |_| true)?);
        }
        Ok(waves)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(PushId, Slice)> {
        self.all.iter()
    }

    /// Returns the id under which a terminal is owed a small push, and the wave's row if that is the id of a wave.
    pub(crate) fn of_terminal(&self, push: PushId, no: u32) -> (PushId, Option<WaveRow>) {
        let is_member = |id: &PushId| self.members.get(id).is_some_and(|members| members.contains(no));
        match self.iter().find(|(id, slice)| covers(*slice, no).unwrap_or_else(|| is_member(id))) {
            Some((id, slice)) => (*id, Some(WaveRow { push, slice: *slice })),
            None => (push, None),
        }
    }
}

fn is_stored(slice: Slice) -> bool {
    matches!(slice, Slice::Members { .. })
}

/// Returns whether a slice contains a terminal, or `None` if that depends on the slice's stored members.
fn covers(slice: Slice, no: u32) -> Option<bool> {
    match slice {
        Slice::All => Some(true),
        Slice::Numbers { first, last } => Some((first..=last).contains(&no)),
        Slice::Buckets { from, to } => Some((from..to).contains(&Sample::bucket(TerminalNo(no)))),
        Slice::Members { .. } => None,
    }
}

pub(super) fn contains(tables: &impl Read, push: PushId, slice: Slice, no: u32) -> Result<bool, StoreError> {
    match covers(slice, no) {
        Some(is_covered) => Ok(is_covered),
        None => Ok(!select(tables, push, slice, &RoaringBitmap::from([no]))?.is_empty()),
    }
}

pub(super) fn select(
    tables: &impl Read,
    push: PushId,
    slice: Slice,
    set: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    Ok(match slice {
        Slice::All => set.clone(),
        Slice::Numbers { first, last } => {
            let mut part = RoaringBitmap::new();
            part.insert_range(first..=last);
            part & set
        }
        Slice::Buckets { .. } => set.iter().filter(|no| covers(slice, *no) == Some(true)).collect(),
        Slice::Members { wave, .. } => {
            let wants = |block: u16| {
                set.range(u32::from(block) << 16..).next().is_some_and(|no| TerminalNo(no).block() == block)
            };
            members::of_wave(tables, push, wave, wants)? & set
        }
    })
}

pub(super) fn released(
    tables: &impl Read,
    push: PushId,
    set: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    if is_localized(tables, push)? {
        return members::released(tables, push, set);
    }
    Ok(group(tables, push, set)?.into_iter().map(|(_, part)| part).union())
}

/// Groups the released terminals of a set by their waves. No group is empty.
pub(super) fn group(
    tables: &impl Read,
    push: PushId,
    set: &RoaringBitmap,
) -> Result<Vec<(PushId, RoaringBitmap)>, StoreError> {
    if is_localized(tables, push)? {
        return Ok(members::by_wave(tables, push, set)?.into_iter().collect());
    }
    if set.len() <= LOOKED_UP_MAX {
        let mut parts: BTreeMap<PushId, RoaringBitmap> = BTreeMap::new();
        for (no, (wave, _)) in with_terminals(tables, push, set)? {
            parts.entry(wave).or_default().insert(no);
        }
        return Ok(parts.into_iter().collect());
    }
    let mut parts = Vec::new();
    for (wave, slice) in Waves::load(tables, push, false)?.all {
        parts.push((wave, select(tables, push, slice, set)?));
    }
    parts.retain(|(_, part)| !part.is_empty());
    Ok(parts)
}

fn is_localized(tables: &impl Read, push: PushId) -> Result<bool, StoreError> {
    Ok(tables.with_value(&keys::localized(push), |_| ())?.is_some())
}

pub(super) fn find(tables: &impl Read, id: PushId) -> Result<Option<WaveRow>, StoreError> {
    read(tables, &keys::wave(id))
}

/// Returns the wave that released the push to a terminal, or `None` if none has, without loading all waves.
pub(super) fn with_terminal(
    tables: &impl Read,
    push: PushId,
    no: TerminalNo,
) -> Result<Option<(PushId, WaveRow)>, StoreError> {
    let mut found: Option<(PushId, WaveRow)> = None;
    let end = keys::prefix_end(&keys::waves_of(push));
    // If waves are ranges of numbers, a released terminal's wave is the first row.
    tables.scan(&keys::waves_from(push, no), end, &mut |key, bytes| {
        let wave = WaveRow::decode(key, bytes)?;
        if covers(wave.slice, no.0) != Some(false) {
            found = Some((keys::push_in(key)?, wave));
        }
        Ok(found.is_none())
    })?;
    if found.is_none_or(|(_, wave)| !is_stored(wave.slice)) {
        return Ok(found);
    }
    let Some(id) = members::wave_of(tables, push, no)? else { return Ok(None) };
    Ok(find(tables, id)?.map(|wave| (id, wave)))
}

/// Like [`with_terminal`] for each terminal in `set`, but reads stored members only once.
pub(super) fn with_terminals(
    tables: &impl Read,
    push: PushId,
    set: &RoaringBitmap,
) -> Result<BTreeMap<u32, (PushId, WaveRow)>, StoreError> {
    let mut found = BTreeMap::new();
    if set.len() > 1 && is_localized(tables, push)? {
        for (id, part) in members::by_wave(tables, push, set)? {
            let Some(wave) = find(tables, id)? else { continue };
            found.extend(part.iter().map(|no| (no, (id, wave))));
        }
    } else {
        for no in set {
            found.extend(with_terminal(tables, push, TerminalNo(no))?.map(|wave| (no, wave)));
        }
    }
    Ok(found)
}

/// Returns up to `limit` waves with ids in `after+1..=upto`, in id order.
pub(super) fn after(
    tables: &impl Read,
    after: PushId,
    upto: PushId,
    limit: usize,
) -> Result<Vec<(PushId, WaveRow)>, StoreError> {
    let mut waves = Vec::new();
    if limit > 0 && after < upto {
        let end = keys::after(keys::wave(upto));
        tables.scan(&keys::after(keys::wave(after)), end, &mut |key, bytes| {
            waves.push((keys::push_in(key)?, WaveRow::decode(key, bytes)?));
            Ok(waves.len() < limit)
        })?;
    }
    Ok(waves)
}
