//! Applies delivery receipts, which come from edges or from the leader, and the steps of QoS 2 exchanges.

use cluster_proto::{
    Outcome, PushId, State,
    link::{ExchangeStep, Origin, Receipt},
};

use crate::{
    Applied,
    effect::DIRECT_TARGETS_MAX,
    push::{
        handed_out, owed_count,
        prefetch::PrefetchedRows,
        sets::{PushSets, may_become_sent, written},
    },
    session::exchanges,
    storage::{error::StoreError, txn::Txn},
};

pub(crate) fn record(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    mut items: Vec<Receipt>,
    steps: &[ExchangeStep],
) -> Result<Applied, StoreError> {
    for receipt in items.extract_if(.., |receipt| receipt.outcome == Outcome::Unacknowledged) {
        written::record(txn, receipt.push, &receipt.terminals)?;
    }
    txn.noted.reserve(items.len());
    // The receipts of one push must keep their order. So once a receipt is left for the slow path below, so
    // is every later receipt with the same or a lower push id.
    let mut left_upto = PushId(0);
    let mut left = Vec::new();
    for receipt in items {
        if receipt.push <= left_upto || !settle_young(txn, &receipt)? {
            left_upto = left_upto.max(receipt.push);
            left.push(receipt);
        }
    }
    let mut ahead = PrefetchedRows::take(txn, &left)?;
    for receipt in &left {
        let push = match ahead.next_push() {
            Some(row) => Some(PushSets::of_row(receipt.push, row)),
            None => PushSets::open(txn, receipt.push)?,
        };
        // The push is purged, so its status cannot be queried any more.
        let Some(mut push) = push else { continue };
        match receipt.outcome.state() {
            Some(state) => push.settle_prefetched(txn, &mut ahead, &receipt.terminals, state)?,
            None if !not_written(txn, &mut push, receipt)? => continue,
            None => {}
        }
        push.close(txn)?;
    }
    ahead.finish();
    // `steps` belong to connections, so only a command from an edge (`origin`) can have any.
    if let Some(origin) = origin {
        exchanges::steps(txn, origin, steps)?;
    }
    Ok(Applied::Done)
}

/// The fast path for a receipt from a few terminals: settles them directly in a young bundle. Returns `false`, and
/// changes nothing, if the receipt needs the slow path.
fn settle_young(txn: &mut Txn<'_>, receipt: &Receipt) -> Result<bool, StoreError> {
    let Some(state) = receipt.outcome.state() else { return Ok(false) };
    if !(1..=DIRECT_TARGETS_MAX as u64).contains(&receipt.terminals.len())
        || may_become_sent(txn, receipt.push, state)
    {
        return Ok(false);
    }
    let Some(app) = txn.settle_young(receipt.push, &receipt.terminals, state) else { return Ok(false) };
    receipt.terminals.iter().try_for_each(|no| owed_count::decrement(txn, no))?;
    txn.note(app, receipt.push, state.code(), receipt.terminals.clone());
    Ok(true)
}

/// Applies a `NotWritten` receipt. Settles the terminals that must no longer get the push, because it is
/// withdrawn, replaced or taken back. The others stay pending. Returns `false`, and changes nothing, if there
/// is no terminal to settle.
fn not_written(txn: &mut Txn<'_>, push: &mut PushSets, receipt: &Receipt) -> Result<bool, StoreError> {
    let terminals = &*receipt.terminals.bitmap();
    let replaced = push.collapsing(txn)? & terminals;
    let decided = if push.row.withdrawn.is_some() { terminals.clone() } else { replaced.clone() };
    if decided.is_empty() {
        return Ok(false);
    }
    // These terminals settle as sent: their current connection has not written the push, but an earlier one may have.
    let handed_out = handed_out::targets_around(txn, receipt.push, push.is_broad(), &decided)? & &decided;
    push.settle(txn, &handed_out, State::Sent)?;
    push.settle_taken_back(txn, &replaced)?;
    push.settle(txn, &replaced, State::Collapsed)?;
    if let Some(why) = push.row.withdrawn {
        push.settle(txn, &decided, why.state())?;
    }
    Ok(true)
}
