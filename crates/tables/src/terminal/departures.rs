//! Remembers for a few minutes which terminals a user has left, so that a push whose audience was resolved on an
//! earlier snapshot does not reach their next users.

use cluster_proto::{AppId, Feature, TerminalSet};
use roaring::RoaringBitmap;

use crate::storage::{
    db::Read,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
    value::decode_set,
};

/// Rows are kept at least this long. Apply depends on this.
pub(crate) const KEPT_MS: u64 = 300_000;

/// The terminals that a user has left since a given log entry.
#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// The terminals that must not get an earlier push that selected them by alias or through `users`.
    pub(crate) left: RoaringBitmap,
    /// The terminals that must not get any earlier push, because a sign-out stopped all their pushes.
    pub(crate) signed_out: RoaringBitmap,
}

pub(crate) fn record(
    txn: &mut Txn<'_>,
    app: AppId,
    terminals: &TerminalSet,
    is_sign_out: bool,
) -> Result<(), StoreError> {
    if !txn.has(Feature::ResolvedAudiences) {
        return Ok(());
    }
    // The head still has the previous entry's index, so `since` finds this row when it is given that index.
    let key = keys::recent_departures(app, txn.now_ms(), txn.head.index, is_sign_out);
    let set = txn.set_mut(key)?;
    let is_new = set.is_empty();
    *set |= &*terminals.bitmap();
    if is_new {
        // Remove up to two expired rows for each new one, so that they do not pile up.
        let (mut old, end) =
            (Vec::new(), keys::recent_departures(app, txn.now_ms().saturating_sub(KEPT_MS), 0, false));
        txn.scan(&keys::recent_departures_of(app), end, &mut |key, _| {
            old.push(Key::from(key));
            Ok(old.len() < 2)
        })?;
        old.into_iter().for_each(|key| txn.delete(key));
    }
    Ok(())
}

/// Returns the departures after the entry with this index and time, or `None` if that is too long ago.
pub(crate) fn since(
    txn: &Txn<'_>,
    app: AppId,
    index: u64,
    at_ms: u64,
) -> Result<Option<Departures>, StoreError> {
    if txn.now_ms().saturating_sub(at_ms) >= KEPT_MS {
        return Ok(None);
    }
    let mut all = Departures::default();
    let end = keys::prefix_end(&keys::recent_departures_of(app));
    txn.scan(&keys::recent_departures(app, at_ms, index, false), end, &mut |key, bytes| {
        let set = if key.last() == Some(&1) { &mut all.signed_out } else { &mut all.left };
        *set |= decode_set(key, bytes)?;
        Ok(true)
    })?;
    Ok(Some(all))
}
