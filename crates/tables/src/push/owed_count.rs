//! Counts the small pushes that each terminal is owed, for the limit of its backlog.
//!
//! Apply caches the counts. On a cache miss, it recounts a short backlog from its rows. From level 9, the
//! count of a long backlog is stored, because one entry could otherwise have to recount thousands of full
//! backlogs.

use cluster_proto::{Feature, TerminalNo};

use crate::storage::{db::Read as _, error::StoreError, keys, txn::Txn};

/// A terminal's count is stored once a push raises it to this or more, and deleted when it falls below.
/// Apply depends on this.
const STORED_FROM: u32 = 32;

#[inline]
pub(super) fn get(txn: &mut Txn<'_>, no: TerminalNo) -> Result<u32, StoreError> {
    if let Some(count) = txn.memory.owed(no) {
        return Ok(count);
    }
    let count = match count_rows(txn, no, STORED_FROM as usize)? {
        short @ ..STORED_FROM => short,
        _ => match txn.stored_owed_count(no)? {
            Some(count) => count,
            None => count_rows(txn, no, usize::MAX)?,
        },
    };
    txn.memory.remember_owed(no, count);
    Ok(count)
}

/// Adds a new pending push to a terminal's count. The previous count must be cached, as it is right after `get`.
#[inline]
pub(super) fn increment(txn: &mut Txn<'_>, no: TerminalNo) {
    debug_assert!(txn.memory.owed(no).is_some(), "the limit of the backlog was not checked");
    if let Some(count) = txn.memory.change_owed(no, 1)
        && count >= STORED_FROM
        && txn.has(Feature::OwedCounts)
    {
        txn.store_owed_count(no, Some(count));
    }
}

#[inline]
pub(crate) fn decrement(txn: &mut Txn<'_>, no: TerminalNo) -> Result<(), StoreError> {
    let is_short = txn.memory.change_owed(no, -1).is_some_and(|count| count + 1 < STORED_FROM);
    if !is_short
        && txn.has(Feature::OwedCounts)
        && let Some(count) = txn.stored_owed_count(no)?
    {
        txn.store_owed_count(no, (count > STORED_FROM).then(|| count - 1));
    }
    Ok(())
}

/// Counts the small pushes that a terminal is owed, using its rows and the young bundles. May stop at `enough`.
fn count_rows(txn: &mut Txn<'_>, no: TerminalNo, enough: usize) -> Result<u32, StoreError> {
    let mut len = txn.some_young_owed(no, enough).len();
    if !txn.may_have_owed_rows(no)? {
        return Ok(len as u32);
    }
    let [urgent, ordinary] = [true, false].map(|urgent| keys::owed_by(urgent, no));
    // The rows of urgent broad pushes lie between the two prefixes. Skipping those rows costs less than opening a
    // second iterator.
    txn.scan(&urgent, keys::prefix_end(&ordinary), &mut |key, _| {
        len += usize::from(key.starts_with(&urgent) || key.starts_with(&ordinary));
        Ok(len < enough)
    })?;
    Ok(len as u32)
}
