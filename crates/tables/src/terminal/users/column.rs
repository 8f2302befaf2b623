//! Stores the user number of each terminal in arrays, so that millions can be read in one short scan.
//!
//! A row is a format byte and [`CHUNK_LEN`] big-endian numbers. A row without users is not stored.

use std::collections::BTreeMap;

use cluster_proto::{AppId, TerminalNo};
use roaring::RoaringBitmap;

use crate::storage::{
    db::Read,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

/// The entry of a terminal that has no alias, is not indexed yet, is deleted, or belongs to another app.
pub(crate) const NO_USER: u32 = 0;

/// `persons` sets this bit in the number of a terminal without an alias. The result stands in for a user
/// number, and no real user has it. Apply depends on this.
const WITHOUT_USER: u32 = 1 << 31;

const FORMAT: u8 = 1;
/// Terminals per row. Each change of an alias rewrites one row.
pub(crate) const CHUNK_LEN: usize = 256;
/// The most blocks in a [`SpanCache`]: 16 million terminals, in 64 MiB.
const CACHED_BLOCKS_MAX: usize = 256;

fn index_in_chunk(no: u32) -> usize {
    no as usize % CHUNK_LEN
}

fn chunk_start(no: u32) -> u32 {
    no - index_in_chunk(no) as u32
}

fn chunk_key(app: AppId, no: u32) -> Key {
    keys::user_column(app, TerminalNo(chunk_start(no)))
}

fn entries<'a>(key: &[u8], row: &'a [u8]) -> Result<&'a [[u8; 4]], StoreError> {
    match row.split_first() {
        Some((&FORMAT, rest)) if rest.len() == 4 * CHUNK_LEN => Ok(rest.as_chunks().0),
        _ => Err(StoreError::damaged("user numbers", key)),
    }
}

pub(super) fn get(tables: &impl Read, app: AppId, no: TerminalNo) -> Result<u32, StoreError> {
    let key = chunk_key(app, no.0);
    let entry = tables.with_value(&key, |row| entries(&key, row).map(|all| all[index_in_chunk(no.0)]))?;
    Ok(entry.transpose()?.map_or(NO_USER, u32::from_be_bytes))
}

pub(super) fn set(txn: &mut Txn<'_>, app: AppId, no: TerminalNo, user: u32) -> Result<(), StoreError> {
    let key = chunk_key(app, no.0);
    let mut chunk = [NO_USER.to_be_bytes(); CHUNK_LEN];
    txn.with_value(&key, |row| entries(&key, row).map(|all| chunk.copy_from_slice(all)))?.transpose()?;
    chunk[index_in_chunk(no.0)] = user.to_be_bytes();
    if user == NO_USER && chunk == [NO_USER.to_be_bytes(); CHUNK_LEN] {
        txn.delete(key);
    } else {
        txn.put_bytes(key, [&[FORMAT][..], chunk.as_flattened()].concat());
    }
    Ok(())
}

/// Returns each terminal with its user's number. A terminal without an alias gets a stand-in number that no user has.
pub(crate) fn persons(
    tables: &impl Read,
    app: AppId,
    terminals: &RoaringBitmap,
) -> Result<Vec<(u32, u32)>, StoreError> {
    let mut found: Vec<_> = terminals.iter().map(|no| (no, no | WITHOUT_USER)).collect();
    for of_chunk in found.chunk_by_mut(|one, other| chunk_start(one.0) == chunk_start(other.0)) {
        let key = chunk_key(app, of_chunk[0].0);
        let fill = |all: &[[u8; 4]]| {
            for (no, person) in of_chunk {
                *person = Some(u32::from_be_bytes(all[index_in_chunk(*no)]))
                    .filter(|it| *it != NO_USER)
                    .unwrap_or(*person);
            }
        };
        tables.with_value(&key, |row| entries(&key, row).map(fill))?.transpose()?;
    }
    Ok(found)
}

/// Walks `terminals` from `from` on, and subtracts one from `rows` for each row that they fall in, stored or not.
/// Returns the first terminal for which `rows` did not suffice, or `None` if it sufficed for all.
pub(crate) fn first_beyond(terminals: &RoaringBitmap, from: u32, rows: &mut usize) -> Option<u32> {
    let mut next = terminals.range(from..).next()?;
    while *rows > 0 {
        *rows -= 1;
        next = terminals.range(chunk_start(next).checked_add(CHUNK_LEN as u32)?..).next()?;
    }
    Some(next)
}

/// The user numbers of a range of terminals.
#[derive(Debug, Default)]
pub(crate) struct Span {
    first: u32,
    users: Vec<u32>,
}

impl Span {
    /// Reads the range that covers `terminals`, which must lie in one block.
    pub(crate) fn load(
        tables: &impl Read,
        app: AppId,
        terminals: &RoaringBitmap,
    ) -> Result<Self, StoreError> {
        let Some((min, max)) = terminals.min().zip(terminals.max()) else { return Ok(Self::default()) };
        Self::load_range(tables, app, min, max)
    }

    fn load_range(tables: &impl Read, app: AppId, min: u32, max: u32) -> Result<Self, StoreError> {
        let first = chunk_start(min);
        let mut users = Vec::with_capacity((chunk_start(max) - first) as usize + CHUNK_LEN);
        tables.scan(&chunk_key(app, min), keys::after(chunk_key(app, max)), &mut |key, row| {
            let start = keys::no_of(key).ok_or_else(|| StoreError::damaged("user numbers", key))?;
            users.resize((start.0 - first) as usize, NO_USER);
            users.extend(entries(key, row)?.iter().copied().map(u32::from_be_bytes));
            Ok(true)
        })?;
        Ok(Self { first, users })
    }

    #[inline]
    pub(crate) fn user(&self, no: u32) -> u32 {
        self.users.get(no.wrapping_sub(self.first) as usize).copied().unwrap_or(NO_USER)
    }
}

/// The user numbers of one app by block, for several passes over tables that do not change meanwhile.
#[derive(Debug, Default)]
pub(crate) struct SpanCache(BTreeMap<u16, Span>);

impl SpanCache {
    pub(crate) fn block(&mut self, tables: &impl Read, app: AppId, block: u16) -> Result<&Span, StoreError> {
        let first = u32::from(block) << 16;
        let span = match self.0.remove(&block) {
            Some(span) => span,
            None => Span::load_range(tables, app, first, first | 0xffff)?,
        };
        // Evict the highest block. Each pass ascends, so evicting the lowest would make every lookup miss.
        if self.0.len() == CACHED_BLOCKS_MAX {
            self.0.pop_last();
        }
        Ok(self.0.entry(block).or_insert(span))
    }
}

/// A set of user numbers. They are inserted in random order, for which a plain bit vector is much faster than a Roaring
/// bitmap.
#[derive(Debug, Default)]
pub(crate) struct UserSet(Vec<u64>);

impl UserSet {
    /// Adds a user, and ignores [`NO_USER`].
    #[inline]
    pub(crate) fn insert(&mut self, user: u32) {
        let at = user as usize / 64;
        if at >= self.0.len() {
            self.0.resize((at + 1).next_power_of_two(), 0);
        }
        self.0[at] |= u64::from(user != NO_USER) << (user % 64);
    }

    #[inline]
    pub(crate) fn contains(&self, user: u32) -> bool {
        self.0.get(user as usize / 64).is_some_and(|word| word & (1 << (user % 64)) != 0)
    }

    /// Adds the users of `other`, and returns how many of them were new.
    pub(crate) fn absorb(&mut self, other: &Self) -> u64 {
        self.0.resize(self.0.len().max(other.0.len()), 0);
        let mut new = 0;
        for (ours, theirs) in self.0.iter_mut().zip(&other.0) {
            new += u64::from((*theirs & !*ours).count_ones());
            *ours |= *theirs;
        }
        new
    }
}
