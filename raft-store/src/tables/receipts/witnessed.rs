//! Receipts and steps of QoS 2 exchanges: what edges, and for QoS 0 the leader, witnessed.

use cluster_proto::{
    Outcome, State,
    link::{ExchangeStep, Origin, Receipt},
};

use crate::{
    Applied,
    tables::{
        push::{handed_out, sets::PushSets},
        session::exchanges,
        storage::{
            error::StoreError,
            txn::{RowsToTake, Txn},
        },
    },
};

pub(crate) fn record(
    txn: &mut Txn<'_>,
    origin: Option<&Origin>,
    items: &[Receipt],
    steps: &[ExchangeStep],
) -> Result<Applied, StoreError> {
    let opened = open_ahead(txn, items)?;
    for (receipt, opened) in items.iter().zip(opened) {
        let push = match opened {
            Some(push) => Some(push),
            None => PushSets::open(txn, receipt.push)?,
        };
        // Purged: nobody asks any more.
        let Some(mut push) = push else { continue };
        match state(receipt.outcome) {
            Some(state) => push.settle(txn, &receipt.terminals.0, state)?,
            None if !not_written(txn, &mut push, receipt)? => continue,
            None => {}
        }
        push.close(txn)?;
    }
    // Only edges have connections.
    if let Some(origin) = origin {
        for step in steps {
            exchanges::step(txn, origin, step)?;
        }
    }
    Ok(Applied::Done)
}

/// Terminals that connect again acknowledge many pushes at once, whose rows lie beside each other: they are taken before
/// anything is settled. Answers the pushes that were opened for it, in the places of their receipts.
fn open_ahead(txn: &mut Txn<'_>, items: &[Receipt]) -> Result<Vec<Option<PushSets>>, StoreError> {
    let (mut opened, mut rows) = (Vec::with_capacity(items.len()), RowsToTake::default());
    // As edges send them: nobody is named twice for the same state.
    let is_before = |one: &Receipt, other: &Receipt| (one.push, one.outcome) < (other.push, other.outcome);
    let are_in_order = items.is_sorted_by(is_before);
    let is_named = |at: usize, push| items.get(at).is_some_and(|receipt| receipt.push == push);
    for (at, Receipt { push: id, outcome, terminals }) in items.iter().enumerate() {
        let mut push = None;
        // A push that one terminal acknowledges is most often its own, and has no such rows.
        if let Some(state) = state(*outcome).filter(|_| are_in_order && terminals.len() > 1) {
            // Other waves of one that is released by a plan may be named, too.
            push = PushSets::open(txn, *id)?.filter(|push| push.row.release.is_none());
            if let Some(push) = &push {
                push.rows_of_few(txn, &terminals.0, state, &mut rows);
            }
        }
        // Of a push with two outcomes, the second is to see the row as the first leaves it.
        let is_alone = !is_named(at.wrapping_sub(1), *id) && !is_named(at + 1, *id);
        opened.push(push.filter(|_| is_alone));
    }
    txn.take_owed(rows)?;
    Ok(opened)
}

/// The state an outcome means, where that does not depend on the push.
fn state(outcome: Outcome) -> Option<State> {
    match outcome {
        Outcome::Delivered => Some(State::Delivered),
        Outcome::Sent => Some(State::Sent),
        Outcome::Dropped(reason) => Some(State::Dropped(reason)),
        Outcome::NotWritten => None,
    }
}

/// *Not written* of a push that is neither withdrawn nor replaced for the terminal leaves it pending: then nothing
/// changes.
fn not_written(txn: &mut Txn<'_>, push: &mut PushSets, receipt: &Receipt) -> Result<bool, StoreError> {
    let terminals = &receipt.terminals.0;
    let replaced = push.collapsing(txn)? & terminals;
    let decided = if push.row.withdrawn.is_some() { terminals.clone() } else { replaced.clone() };
    if decided.is_empty() {
        return Ok(false);
    }
    // Not on this connection, but on the one before it.
    let handed_out = handed_out::targets(txn, receipt.push)? & &decided;
    push.settle(txn, &handed_out, State::Sent)?;
    push.settle(txn, &replaced, State::Collapsed)?;
    if let Some(why) = push.row.withdrawn {
        push.settle(txn, &decided, why.state())?;
    }
    Ok(true)
}
