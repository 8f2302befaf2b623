//! Postpones the hand-over of a terminal until it has had time to reconnect or be woken after an outage of the cluster
//! or the loss of its edge.
//!
//! Such terminals get a further deadline. A terminal is postponed at most `WAITS_MAX` times in a row, so that a series
//! of failures cannot delay it for ever.

use std::ops::RangeInclusive;

use cluster_proto::{
    Feature, TerminalNo, TerminalSet,
    fallback::{DeadlineRow, FallbackRow, LostTerminalsRow, OUTAGE_WAIT_MAX_MS},
};

use super::{candidates, gate, users::Users};
use crate::{
    Applied,
    push::sets::PushSets,
    storage::{
        blocks::by_block,
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
        value::Stored as _,
    },
};

// Apply depends on these constants.

/// The default wait after an outage is the fallback's `after_ms`, clamped to this range. The minimum covers clients
/// that back off for up to 30 s. The maximum equals `CATCH_UP_MINUTES`, the least time that a terminal gets to receive
/// a push after its quiet hours.
const DEFAULT_WAIT_MS: RangeInclusive<u64> = 60_000..=300_000;
/// The most times in a row that outages and lost edges may postpone a terminal's deadline.
const WAITS_MAX: u64 = 5;
/// The terminals of one block that lose their edge within one interval of this length share a row.
const INTERVAL_MS: u64 = 10_000;
/// Recording lost terminals removes up to this many outdated rows of their block.
const REMOVED_MAX: usize = 2;

pub(super) fn record_end(txn: &mut Txn<'_>) -> Applied {
    txn.put(keys::outage_ended(), &txn.now_ms());
    Applied::Done
}

pub(super) fn record_lost(txn: &mut Txn<'_>, terminals: TerminalSet) -> Result<Applied, StoreError> {
    let at_ms = txn.now_ms();
    // Rows are kept for twice the longest wait, because deadlines may be processed late.
    let oldest = at_ms.saturating_sub(2 * OUTAGE_WAIT_MAX_MS) / INTERVAL_MS;
    let mut registered = terminals.into_bitmap();
    registered.remove_range(TerminalNo::UNREGISTERED_FIRST.0..);
    for (block, part) in by_block(&registered) {
        let mut outdated = Vec::new();
        txn.scan(&keys::lost_terminals(block, 0), keys::lost_terminals(block, oldest), &mut |key, _| {
            outdated.push(Key::from(key));
            Ok(outdated.len() < REMOVED_MAX)
        })?;
        outdated.into_iter().for_each(|key| txn.delete(key));
        let key = keys::lost_terminals(block, at_ms / INTERVAL_MS);
        let before = txn.read::<LostTerminalsRow>(&key)?.unwrap_or_default().terminals;
        txn.put(key, &LostTerminalsRow { at_ms, terminals: before | &TerminalSet::from(part) });
    }
    Ok(Applied::Done)
}

/// Moves the candidates that need more time after an outage or a lost edge from `by_state` to a new deadline. The
/// caller must store `row`.
pub(super) fn postpone(
    txn: &mut Txn<'_>,
    push: &PushSets,
    (deadline, due_ms): (&DeadlineRow, u64),
    row: &mut FallbackRow,
    (by_state, users): (&mut Vec<(u8, TerminalSet)>, &Users),
) -> Result<(), StoreError> {
    if !txn.has(Feature::FallbackControl) || by_state.is_empty() {
        return Ok(());
    }
    let default_ms = row.options.after_ms.clamp(*DEFAULT_WAIT_MS.start(), *DEFAULT_WAIT_MS.end());
    let wait_ms = gate::of(txn, push.row.app)?.outage_wait_ms.unwrap_or(default_ms);
    let waits = txn.read::<u64>(&keys::outage_waits(push.id, deadline.ordinal))?.unwrap_or(0);
    if wait_ms == 0 || waits >= WAITS_MAX {
        return Ok(());
    }
    let candidates = candidates::union(by_state);
    let affected =
        affected_after(txn, users.with_devices(&candidates).into(), due_ms.saturating_sub(wait_ms))?;
    let later =
        (&users.concerned(&candidates, &affected.terminals.bitmap()), affected.at_ms.saturating_add(wait_ms));
    if let Some(ordinal) = candidates::postpone(txn, push, (deadline, row), by_state, later) {
        txn.put(keys::outage_waits(push.id, ordinal), &(waits + 1));
    }
    Ok(())
}

/// If an outage ended after `from_ms`, returns all `terminals` and the time of that end. Otherwise returns those that
/// have lost their edge since `from_ms`, and the time of the latest loss.
fn affected_after(
    txn: &Txn<'_>,
    terminals: TerminalSet,
    from_ms: u64,
) -> Result<LostTerminalsRow, StoreError> {
    if let Some(at_ms) = txn.read::<u64>(&keys::outage_ended())?.filter(|at_ms| *at_ms > from_ms) {
        return Ok(LostTerminalsRow { at_ms, terminals });
    }
    let mut affected = LostTerminalsRow::default();
    for (block, _) in by_block(&terminals.bitmap()) {
        let first = keys::lost_terminals(block, from_ms / INTERVAL_MS);
        txn.scan(&first, keys::lost_terminals(block, u64::MAX), &mut |key, bytes| {
            let lost = LostTerminalsRow::decode(key, bytes)?;
            let common = &lost.terminals & &terminals;
            if lost.at_ms > from_ms && !common.is_empty() {
                affected.at_ms = affected.at_ms.max(lost.at_ms);
                affected.terminals |= &common;
            }
            Ok(true)
        })?;
    }
    Ok(affected)
}
