//! Caches the owed rows of terminals and of blocks. Changing a row evicts all rows of its terminal or block.
//!
//! The leader reads these rows repeatedly. It reads the few rows of a block for every terminal of that block
//! that connects. It reads a terminal's own rows when the terminal connects or acknowledges pushes. If an
//! edge dies, all its terminals reconnect at once and their rows are read again. One database scan per
//! terminal would then cost more than all the leader's other work for that terminal.

use std::{collections::HashMap, sync::Arc};

use cluster_proto::limits::OWED_PER_PULL_MAX;

use crate::storage::{
    db::{Prefix, Steps, Visit, prefix},
    error::StoreError,
    keys::Key,
    options::OWED_PREFIX_LEN,
};

/// The most rows that are cached for one terminal or block: one page of a pull. A terminal or block with more
/// rows is always read from the database.
const OF_ONE_MAX: usize = OWED_PER_PULL_MAX;

/// The approximate size limit in bytes, enough for 100,000 terminals that are owed 25 pushes each. Each of the `SHARDS`
/// hash maps is cleared when it reaches its part of the limit.
const LEN_MAX: usize = 64 * 1024 * 1024;

/// The number of hash maps into which the cache is split, one for each value of a prefix's last byte. Growing or
/// clearing a single large map would stall the leader.
const SHARDS: usize = 256;

/// The overhead of one cache entry in bytes, without its rows.
const ENTRY_LEN: usize = 64;

/// The length of a row's key after the prefix: one byte for the priority and kind of push, and the push id.
const SUFFIX_LEN: usize = 9;

/// Committed owed rows by key prefix.
#[derive(Debug)]
pub(crate) struct OwedCache(Box<[Shard]>);

#[derive(Debug, Default)]
struct Shard {
    kept: HashMap<Prefix, CachedPrefix, foldhash::fast::RandomState>,
    len: usize,
}

#[derive(Clone, Debug)]
pub(crate) enum CachedPrefix {
    Rows(CachedRows),
    /// The prefix has too many rows to cache, or too many deleted rows to skip. This is recorded so that the attempt is
    /// not repeated.
    Many,
}

/// All rows of one prefix in key order. Each is encoded as the key's suffix, the value's length in one byte, and the
/// value.
#[derive(Clone, Debug)]
pub(crate) struct CachedRows {
    prefix: Prefix,
    bytes: Arc<[u8]>,
}

impl Default for OwedCache {
    fn default() -> Self {
        Self(std::iter::repeat_with(Shard::default).take(SHARDS).collect())
    }
}

impl OwedCache {
    pub(crate) fn get(&self, key: &Key) -> Option<CachedPrefix> {
        let prefix = prefix(key);
        self.0[shard_of(prefix)].kept.get(&prefix).cloned()
    }

    pub(crate) fn insert(&mut self, key: &Key, kept: CachedPrefix) {
        let prefix = prefix(key);
        let shard = &mut self.0[shard_of(prefix)];
        if shard.len >= LEN_MAX / SHARDS {
            *shard = Shard::default();
        }
        shard.len += kept.len();
        if let Some(before) = shard.kept.insert(prefix, kept) {
            shard.len -= before.len();
        }
    }

    /// Invalidates these prefixes, because some of their rows changed.
    pub(crate) fn forget(&mut self, changed: &[Prefix]) {
        for &prefix in changed {
            let shard = &mut self.0[shard_of(prefix)];
            shard.len -= shard.kept.remove(&prefix).map_or(0, |before| before.len());
        }
    }
}

fn shard_of([.., last]: Prefix) -> usize {
    last.into()
}

impl CachedPrefix {
    /// Reads all rows under a prefix of [`OWED_PREFIX_LEN`] bytes. Returns `Many` if there are too many, or if the
    /// cursor gives up on skipping deleted rows.
    pub(crate) fn read(all: &Key, end: &Key, rows: &mut Steps<'_>) -> Result<Self, StoreError> {
        let mut bytes = Vec::new();
        let mut len = 0;
        let read = rows.visit(all, end, &mut |key, value| {
            let suffix = key.get(OWED_PREFIX_LEN..).filter(|suffix| suffix.len() == SUFFIX_LEN);
            let (Some(suffix), Ok(value_len)) = (suffix, u8::try_from(value.len())) else {
                return Err(StoreError::damaged("owed push", key));
            };
            bytes.extend_from_slice(suffix);
            bytes.push(value_len);
            bytes.extend_from_slice(value);
            len += 1;
            Ok(len <= OF_ONE_MAX)
        });
        if len > OF_ONE_MAX || (read.is_err() && rows.has_given_up()) {
            return Ok(Self::Many);
        }
        read?;
        Ok(Self::Rows(CachedRows { prefix: prefix(all), bytes: bytes.into() }))
    }

    pub(crate) fn has_no_rows(&self) -> bool {
        matches!(self, Self::Rows(rows) if rows.bytes.is_empty())
    }

    fn len(&self) -> usize {
        match self {
            Self::Rows(rows) => ENTRY_LEN + rows.bytes.len(),
            Self::Many => ENTRY_LEN,
        }
    }
}

impl CachedRows {
    fn iter(&self) -> impl Iterator<Item = ([u8; OWED_PREFIX_LEN + SUFFIX_LEN], &[u8])> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            let (suffix, tail) = rest.split_first_chunk::<SUFFIX_LEN>()?;
            let (len, tail) = tail.split_first()?;
            let (value, tail) = tail.split_at_checked(usize::from(*len))?;
            rest = tail;
            let mut key = [0; OWED_PREFIX_LEN + SUFFIX_LEN];
            key[..OWED_PREFIX_LEN].copy_from_slice(&self.prefix);
            key[OWED_PREFIX_LEN..].copy_from_slice(suffix);
            Some((key, value))
        })
    }

    /// Visits the rows in `from..end`, like [`Steps::visit`].
    pub(crate) fn visit(&self, from: &[u8], end: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        let rows = self.iter().skip_while(|(key, _)| &key[..] < from).take_while(|(key, _)| &key[..] < end);
        for (key, value) in rows {
            if !visit(&key, value)? {
                break;
            }
        }
        Ok(())
    }

    /// Returns for each key whether its row exists. The keys must be in ascending order.
    pub(crate) fn has_each(&self, keys: &[Key]) -> impl Iterator<Item = bool> {
        let mut rows = self.iter().peekable();
        keys.iter().map(move |key| {
            while rows.next_if(|(at, _)| at[..] < key[..]).is_some() {}
            rows.peek().is_some_and(|(at, _)| at[..] == key[..])
        })
    }
}
