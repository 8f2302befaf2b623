//! Gives precedence to a [deferred](crate::push::cut_off) deletion or session end that will settle a push as
//! sent.
//!
//! If a terminal was still connected at that cut-off, only the cut-off records which pushes were in flight. Without
//! this module, an expiry between the cut-off and its deferred work could settle such a push as never sent.

use std::collections::BTreeSet;

use cluster_proto::{
    State, TerminalNo,
    rows::{CutOffCount, QueueId},
};
use roaring::RoaringBitmap;

use super::{
    PushSets,
    verdict::{Cut, Verdict},
};
use crate::{
    deferred,
    storage::{blocks::by_block, db::Read, error::StoreError, keys, txn::Txn, value::decode_set},
};

/// Settles a push as sent for those of `terminals` that may have it according to a deferred deletion or session end.
/// The caller must close the push.
#[inline]
pub(super) fn settle(
    txn: &mut Txn<'_>,
    push: &mut PushSets,
    terminals: &RoaringBitmap,
) -> Result<(), StoreError> {
    if txn.agreed.deferred.items == 0 {
        return Ok(());
    }
    let open = open_among(txn, push, terminals)?;
    if open.is_empty() {
        return Ok(());
    }
    let app = push.row.app;
    let queue = QueueId::Endings(app);
    let all = deferred::ordinals(txn, queue)?;
    let mut ordinals = BTreeSet::new();
    if open.len() > all.end - all.start {
        ordinals.extend(all);
    } else {
        for no in open.iter().map(TerminalNo) {
            let count: CutOffCount = txn.read(&keys::cut_off(no))?.unwrap_or_default();
            ordinals.extend(count.open_endings.into_iter().filter(|(of, _)| *of == app).map(|(_, at)| at));
        }
    }
    let mut items = Vec::with_capacity(ordinals.len());
    for ordinal in ordinals {
        items.push(deferred::item(txn, queue, ordinal)?);
    }
    let cuts = Cut::of_items(&items);
    let verdict = Verdict::new(txn, push, cuts.iter().enumerate(), &open)?;
    txn.budget.charge(2 * items.len() + verdict.rows_read);
    push.settle_now(txn, &verdict.sent(), State::Sent)
}

impl Verdict {
    /// Settles as sent the terminals that this verdict would drop, but that may have the push according to a deferred
    /// deletion or session end.
    pub(in crate::push) fn yield_to_endings(
        &self,
        txn: &mut Txn<'_>,
        push: &mut PushSets,
    ) -> Result<(), StoreError> {
        self.dropped().try_for_each(|terminals| settle(txn, push, terminals))
    }
}

/// Returns those of `terminals` that may have been connected at a deletion or session end whose cut-off is still
/// deferred.
fn open_among(
    tables: &impl Read,
    push: &PushSets,
    terminals: &RoaringBitmap,
) -> Result<RoaringBitmap, StoreError> {
    let mut open = RoaringBitmap::new();
    for (block, part) in by_block(terminals) {
        let key = keys::open_endings(push.row.app, block);
        open |=
            part & tables.with_value(&key, |bytes| decode_set(&key, bytes))?.transpose()?.unwrap_or_default();
    }
    Ok(open)
}
