//! Estimates how many sessions or terminals one entry can remove with their backlogs, below level 9. From that level
//! on, backlogs are settled in steps.

use std::collections::BTreeSet;

use cluster_proto::{Feature, TerminalNo};

use crate::storage::{
    db::Read as _,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

/// The approximate maximum number of rows that one entry may touch to remove terminals or sessions.
const REMOVED_ROWS_MAX: usize = 10_000;

/// Returns how many of these terminals, from the first on, one entry can remove with all their rows. The first always
/// counts, because a terminal is never removed in part.
pub(crate) fn removable(txn: &Txn<'_>, nos: &[TerminalNo]) -> Result<usize, StoreError> {
    // A block's owed rows count once for all its terminals. Those of the first terminal's block do not count, because
    // they are read in any case.
    let mut blocks: BTreeSet<u16> = nos.first().map(|no| no.block()).into_iter().collect();
    count_within_limit(txn, nos, |no| {
        let mut rows = vec![keys::subscriptions(no), keys::outbounds(no), keys::inbounds(no)];
        rows.push(keys::owed_all(no));
        if blocks.insert(no.block()) {
            rows.push(keys::block_owed_all(no.block()));
        }
        (rows, txn.young_owed(no).len())
    })
}

/// Like [`removable`], for sessions that end. Below level 8, only their subscriptions count. From level 8, their
/// outbound exchanges and backlogs count too. A backlog is costly because settling one push may rewrite a whole bundle.
pub(super) fn endable(txn: &Txn<'_>, nos: &[TerminalNo]) -> Result<usize, StoreError> {
    if !txn.has(Feature::BoundedSessionEnd) {
        return count_within_limit(txn, nos, |no| ([keys::subscriptions(no)], 0));
    }
    count_within_limit(txn, nos, |no| {
        ([keys::subscriptions(no), keys::owed_all(no), keys::outbounds(no)], txn.young_owed(no).len())
    })
}

/// Returns how many of `nos` have fewer than [`REMOVED_ROWS_MAX`] rows together, counting at least the first. `rows_of`
/// returns the prefixes of a terminal's rows, and a number of further rows to count.
fn count_within_limit<P: IntoIterator<Item = Key>>(
    txn: &Txn<'_>,
    nos: &[TerminalNo],
    mut rows_of: impl FnMut(TerminalNo) -> (P, usize),
) -> Result<usize, StoreError> {
    let mut left = REMOVED_ROWS_MAX;
    for (n, no) in nos.iter().enumerate() {
        let (prefixes, more) = rows_of(*no);
        left = left.saturating_sub(more);
        for prefix in prefixes {
            left -= txn.keys(&prefix, left)?.len();
        }
        if left == 0 {
            return Ok(n.max(1));
        }
    }
    Ok(nos.len())
}
