//! Settles the pending pushes of terminals that were deleted, or whose sessions have ended. From level 9,
//! this module settles only single pushes, and [`super::cut_off`] settles entire backlogs.

use std::collections::BTreeMap;

use cluster_proto::{DropReason, Feature, PushId, PushKind, State, TerminalNo, rows::OwedValue};
use roaring::RoaringBitmap;

use super::{
    handed_out,
    sets::{PushSets, sign_outs},
};
use crate::storage::{
    blocks::by_block,
    db::Read,
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
    value::Stored as _,
};

/// Settles every push that `terminals` are owed, whether or not it is in flight.
pub(crate) fn all(txn: &mut Txn<'_>, terminals: &RoaringBitmap, state: State) -> Result<(), StoreError> {
    settle(txn, terminals, |_| true, state)
}

/// Like `all`, but settles only topic pushes, which are owed to the session.
pub(crate) fn topics(txn: &mut Txn<'_>, terminals: &RoaringBitmap, state: State) -> Result<(), StoreError> {
    settle(txn, terminals, |value| value.topic, state)
}

/// Settles a share's push after a member's session has ended in the middle of its QoS 2 exchange. Does
/// nothing if another member also has an exchange for the push. Below level 9, two members can have one if
/// the first member's `Begin` was committed after the push had gone to the second.
pub(crate) fn begun_for_share(txn: &mut Txn<'_>, push: PushId, share: TerminalNo) -> Result<(), StoreError> {
    if handed_out::resuming_terminal(txn, push, share)?.is_none()
        && let Some(mut push) = PushSets::open(txn, push)?
    {
        let state = if txn.has(Feature::ShareExchanges) {
            State::Sent
        } else {
            State::Dropped(DropReason::SessionGone)
        };
        push.settle(txn, &RoaringBitmap::from([share.0]), state)?;
        push.close(txn)?;
    }
    Ok(())
}

/// Settles a push as sent for a terminal whose session ends during the delivery. An identity push stays
/// pending, unless the terminal is deleted or its user has signed out. Must be called before the delivery's
/// outbound row is deleted, because a deferred sign-out needs that row to count the push as sent.
pub(crate) fn handed_out(
    txn: &mut Txn<'_>,
    push: PushId,
    no: TerminalNo,
    is_deleted: bool,
) -> Result<(), StoreError> {
    let Some(mut push) = PushSets::open(txn, push)? else { return Ok(()) };
    let terminal = RoaringBitmap::from([no.0]);
    sign_outs::settle(txn, &mut push, &terminal)?;
    if is_deleted || push.row.kind == PushKind::Topic {
        push.settle(txn, &terminal, State::Sent)?;
    }
    push.close(txn)
}

/// Selects pushes by their owed rows.
type IsMeant = fn(&OwedValue) -> bool;

fn settle(
    txn: &mut Txn<'_>,
    terminals: &RoaringBitmap,
    is_meant: IsMeant,
    state: State,
) -> Result<(), StoreError> {
    let mut pushes = BTreeMap::<PushId, RoaringBitmap>::new();
    for no in terminals.iter().map(TerminalNo) {
        let young = txn.young_owed(no).into_iter().filter(|(_, value)| is_meant(value)).map(|(push, _)| push);
        for push in young.chain(owed_under(txn, &keys::owed_all(no), is_meant)?) {
            pushes.entry(push).or_default().insert(no.0);
        }
    }
    for (block, part) in by_block(terminals) {
        for push in owed_under(txn, &keys::block_owed_all(block), is_meant)? {
            *pushes.entry(push).or_default() |= &part;
        }
    }
    for (push, terminals) in pushes {
        if let Some(mut push) = PushSets::open(txn, push)? {
            push.settle(txn, &terminals, state)?;
            push.close(txn)?;
        }
    }
    Ok(())
}

/// Returns the ids of the pushes whose owed rows are under `prefix` and pass `is_meant`. For the row of a wave, returns
/// the id of the wave's push.
pub(super) fn owed_under(
    tables: &impl Read,
    prefix: &Key,
    is_meant: IsMeant,
) -> Result<Vec<PushId>, StoreError> {
    let mut pushes = Vec::new();
    tables.scan_prefix(prefix, &mut |key, bytes| {
        let value = OwedValue::decode(key, bytes)?;
        if is_meant(&value) {
            pushes.push(value.wave.map_or_else(|| keys::push_in(key), |wave| Ok(wave.push))?);
        }
        Ok(true)
    })?;
    Ok(pushes)
}
