//! Applies collapse keys to [named users](super::names). `push::supersede` cannot do that, because it works
//! on terminals, and such a user may have none.
//!
//! A name is dropped at its deadline if a newer push with the same collapse key will hand that user over instead.

use std::collections::{BTreeMap, btree_map::Entry};

use cluster_proto::{PushId, rows::ReleasePhase};
use roaring::RoaringBitmap;

use super::{name_index, names, selection::is_called_off};
use crate::{
    app::rules,
    push::{local_time, sets::PushSets, variants},
    storage::{error::StoreError, txn::Txn},
    terminal::categories,
};

/// Examining a newer push counts as this many terminals against the limit of `due::step`. Reading a row of
/// the index counts as one. Apply depends on this.
const PUSH_COST: u64 = 8;

#[derive(Debug, Default)]
pub(super) struct Examined {
    /// The stand-in numbers and names of the users for whom no newer push replaces the push given to `examine`.
    pub(super) names: Vec<(u32, String)>,
    /// The first stand-in number that was not examined, because the limit was reached.
    pub(super) next: Option<u32>,
    pub(super) cost: u64,
}

/// Checks for each stand-in number in `named` whether a newer push replaces this one for that user. Goes in
/// ascending order, and stops once the cost exceeds `limit`.
pub(super) fn examine(
    txn: &Txn<'_>,
    push: &PushSets,
    named: &RoaringBitmap,
    limit: u64,
) -> Result<Examined, StoreError> {
    let (mut examined, mut verdicts) = (Examined::default(), BTreeMap::new());
    if named.is_empty() || is_replaced_while_waiting(txn, push)? {
        return Ok(examined);
    }
    for (no, name) in names::of(txn, push, named)? {
        if examined.cost > limit {
            examined.next = Some(no);
            break;
        }
        let (newer, rows) = name_index::newer(txn, push, &name)?;
        examined.cost += rows;
        let mut is_superseded = false;
        for id in newer {
            is_superseded = match verdicts.entry(id) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    examined.cost += PUSH_COST;
                    *new.insert(takes_place(txn, push, id)?)
                }
            };
            if is_superseded {
                break;
            }
        }
        examined.names.extend((!is_superseded).then_some((no, name)));
    }
    Ok(examined)
}

/// Returns whether a push that waited for a device needs no fallback, because a newer push has replaced it.
/// That is so if it was replaced before its release was due, or if `is_for_same_users` holds for the two pushes.
fn is_replaced_while_waiting(txn: &Txn<'_>, push: &PushSets) -> Result<bool, StoreError> {
    let Some(id) = push.row.replaced_by.filter(|_| push.row.audience_len == 0) else { return Ok(false) };
    // Being replaced settled the push, so `settled_at_ms` is the time of the replacement.
    if push.row.settled_at_ms.is_some_and(|at_ms| at_ms < released_ms(push)) {
        return Ok(true);
    }
    PushSets::open_by_own_id(txn, id)?.map_or(Ok(false), |newer| is_for_same_users(txn, push, &newer))
}

/// Returns whether the fallback of the push `id` replaces that of `older` for the users that both name.
fn takes_place(txn: &Txn<'_>, older: &PushSets, id: PushId) -> Result<bool, StoreError> {
    let Some(newer) = PushSets::open_by_own_id(txn, id)? else { return Ok(false) };
    Ok(newer.row.release.is_none_or(|release| release.phase == ReleasePhase::Done)
        && (released_ms(older)..=txn.now_ms()).contains(&released_ms(&newer))
        && local_time::of(txn, &newer)?.is_none()
        && local_time::of(txn, older)?.is_none()
        && !is_called_off(txn, &newer)?
        && is_for_same_users(txn, older, &newer)?)
}

/// Returns whether every user who would get `older` also gets `newer`: no opt-out, frequency cap or holdout can stop
/// only the newer push.
fn is_for_same_users(txn: &Txn<'_>, older: &PushSets, newer: &PushSets) -> Result<bool, StoreError> {
    let category = categories::of_push(txn, newer.id)?;
    Ok(!variants::of(txn, newer)?.0.iter().any(|variant| variant.is_holdout)
        && rules::caps(txn, newer.row.app, category.as_deref())?.is_empty()
        && (category.is_none() || category == categories::of_push(txn, older.id)?)
        && (older.obeys_opt_outs(txn)? || !newer.obeys_opt_outs(txn)?))
}

fn released_ms(push: &PushSets) -> u64 {
    push.row.release.map_or(push.row.accepted_at_ms, |release| release.due_ms)
}
