//! Receipts and steps of QoS 2 exchanges: what edges, and for QoS 0 the leader, witnessed.

use cluster_proto::{
    Outcome, State,
    link::{ExchangeStep, Origin, Receipt},
    rows::ReceiptCount,
};

use crate::{
    Applied,
    tables::{
        db::Read as _,
        error::StoreError,
        exchanges,
        keys::{self, Key},
        push::PushSets,
        receipts,
        txn::{RowsToTake, Txn},
        value::Stored as _,
    },
};

/// Bytes of deltas removed by one command: they are read for it.
const PURGE_LEN_MAX: u64 = 8 * 1024 * 1024;

pub(super) fn record(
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
    let handed_out = exchanges::handed_out(txn, receipt.push)? & &decided;
    push.settle(txn, &handed_out, State::Sent)?;
    push.settle(txn, &replaced, State::Collapsed)?;
    if let Some(why) = push.row.withdrawn {
        push.settle(txn, &decided, why.state())?;
    }
    Ok(true)
}

/// Removes the oldest deltas of streams that are too old or too many.
pub(super) fn purge(
    txn: &mut Txn<'_>,
    before_ms: u64,
    bytes_max: u64,
    limit: u32,
) -> Result<Applied, StoreError> {
    let is_due =
        |count: &ReceiptCount| count.rows > 0 && (count.first_at_ms < before_ms || count.bytes > bytes_max);
    let mut due = Vec::new();
    txn.scan_prefix(&keys::receipt_counts(), &mut |key, bytes| {
        let count = ReceiptCount::decode(key, bytes)?;
        let app = keys::app_of(key).ok_or_else(|| StoreError::damaged("receipt count key", key))?;
        due.extend(is_due(&count).then_some((app, count)));
        Ok(true)
    })?;
    let (mut rows_left, mut len_left) = (limit, PURGE_LEN_MAX);
    for (app, mut count) in due {
        let (mut removed, mut first_at_ms) = (Vec::new(), None);
        let begin = keys::receipts(app, count.begin.0, count.begin.1);
        txn.scan(&begin, keys::prefix_end(&keys::receipts_of(app)), &mut |key, bytes| {
            count.first_at_ms = receipts::time_of(key, bytes)?;
            if rows_left == 0 || len_left == 0 || !is_due(&count) {
                first_at_ms = Some(count.first_at_ms);
                return Ok(false);
            }
            let (index, part) =
                keys::receipts_place_of(key).ok_or_else(|| StoreError::damaged("receipts key", key))?;
            let len = receipts::row_len(key, bytes);
            (count.begin, count.rows) = ((index, part + 1), count.rows - 1);
            count.bytes = count.bytes.saturating_sub(len);
            (rows_left, len_left) = (rows_left - 1, len_left.saturating_sub(len));
            removed.push(Key::from(key));
            Ok(true)
        })?;
        match first_at_ms {
            Some(first_at_ms) => count.first_at_ms = first_at_ms,
            // Whatever was counted: nothing is left.
            None => (count.first_at_ms, count.rows, count.bytes) = (0, 0, 0),
        }
        removed.into_iter().for_each(|key| txn.delete(key));
        txn.put(keys::receipt_count(app), &count);
    }
    Ok(Applied::Done)
}
