//! Applies [deferred](crate::push::cut_off) sign-outs to a push on demand, before the deferred work reaches that push.
//! Also counts the pushes that a deferred sign-out of a single terminal settles.

use std::collections::BTreeSet;

use cluster_proto::{
    Feature, TerminalNo,
    rows::{Cause, CutOffCount, QueueId, WorkRow},
};
use roaring::RoaringBitmap;

use super::{
    PushSets,
    verdict::{Cut, Verdict},
};
use crate::{
    Tables, deferred,
    storage::{
        blocks::by_block,
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::decode_set,
    },
};

impl Tables {
    /// Returns how many pushes the terminal's last sign-out has settled so far, or `None` if that sign-out was not
    /// deferred. A sign-out of several terminals at once leaves the result unchanged.
    pub fn settled_by_deferred_sign_out(&self, no: TerminalNo) -> Option<u64> {
        self.query(|view| read(view, &keys::settled_by_deferred_sign_out(no)))
    }
}

/// Settles a push for those of `terminals` whose deferred sign-out applies to it, and returns these
/// terminals. If there are any, the caller must close the push.
#[inline]
pub(crate) fn settle(
    txn: &mut Txn<'_>,
    push: &mut PushSets,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    if txn.agreed.deferred.items == 0 {
        return Ok(RoaringBitmap::new());
    }
    let (terminals, items) = concerning(txn, push, terminals)?;
    txn.budget.charge(2 * items.len());
    let cuts = Cut::of_items(&items);
    let verdict = Verdict::new(txn, push, cuts.iter().enumerate(), &terminals)?;
    verdict.yield_to_endings(txn, push)?;
    verdict.apply(txn, push)?;
    for (at, taken) in &verdict.by_cut {
        add_to_counts(txn, &cuts[*at..=*at], [*taken])?;
    }
    Ok(verdict.terminals())
}

/// Returns `pending` without the terminals for which a deferred sign-out will settle the push.
pub(crate) fn without_signed_out(
    tables: &impl Read,
    push: &PushSets,
    pending: RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let (terminals, items) = concerning(tables, push, &pending)?;
    let cuts = Cut::of_items(&items);
    Ok(pending - Verdict::new(tables, push, cuts.iter().enumerate(), &terminals)?.terminals())
}

/// Returns those of `terminals` that have a deferred sign-out, and these sign-outs in queue order. The list
/// may include other sign-outs of the app.
fn concerning(
    tables: &impl Read,
    push: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<(RoaringBitmap, Vec<WorkRow>), StoreError> {
    let queue = QueueId::SignOuts(push.row.app);
    let mut signing_out = RoaringBitmap::new();
    let all = if terminals.is_empty() { 0..0 } else { deferred::ordinals(tables, queue)? };
    if !all.is_empty() {
        for (block, part) in by_block(terminals) {
            let key = keys::signing_out(push.row.app, block);
            signing_out |= part
                & tables.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default();
        }
    }
    let mut ordinals = BTreeSet::new();
    if signing_out.len() > all.end - all.start {
        ordinals.extend(all);
    } else {
        for no in signing_out.iter().map(TerminalNo) {
            ordinals.extend(read::<CutOffCount>(tables, &keys::cut_off(no))?.unwrap_or_default().sign_outs);
        }
    }
    let items = ordinals.into_iter().map(|ordinal| deferred::item(tables, queue, ordinal));
    Ok((signing_out, items.collect::<Result<_, _>>()?))
}

/// Starts counting the pushes that a terminal's deferred sign-out settles, from `taken`. `None` deletes the terminal's
/// count instead.
pub(crate) fn start_count(txn: &mut Txn<'_>, no: TerminalNo, taken: Option<u64>) -> Result<(), StoreError> {
    let key = keys::settled_by_deferred_sign_out(no);
    match taken {
        Some(taken) => txn.put(key, &taken),
        None if txn.has(Feature::DeferredWork) && txn.get(&key)?.is_some() => txn.delete(key),
        None => {}
    }
    Ok(())
}

pub(in crate::push) fn add_to_counts(
    txn: &mut Txn<'_>,
    cuts: &[Cut<'_>],
    taken: impl IntoIterator<Item = u64>,
) -> Result<(), StoreError> {
    for (cut, taken) in cuts.iter().zip(taken) {
        if taken > 0
            && matches!(cut.cut_off.cause, Cause::SignedOut { .. })
            && let Some(no) = cut.cut_off.terminals.only()
            && let Some(before) = txn.read::<u64>(&keys::settled_by_deferred_sign_out(no))?
        {
            txn.put(keys::settled_by_deferred_sign_out(no), &(before + taken));
        }
    }
    Ok(())
}
