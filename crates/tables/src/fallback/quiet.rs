//! Postpones the hand-over of a terminal until its quiet hours are over and the push has had time to arrive.
//!
//! Such terminals get a further deadline, at which everything is decided again: their settings may have changed.

use std::collections::BTreeMap;

use cluster_proto::{
    Level, TerminalSet,
    fallback::{DeadlineRow, FallbackRow},
    quiet::{CATCH_UP_MINUTES, MINUTE_MS},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::stream;
use crate::{
    push::{deadlines, sets::PushSets, wake_sets::WakeSet},
    storage::{error::StoreError, txn::Txn},
    terminal::quiet,
};

/// The longest wait after quiet hours. Apply depends on this.
const WAIT_MAX_MINUTES: u64 = 60;

/// The minute of the day by time zone, as the leader saw it.
pub(super) type LocalMinutes = BTreeMap<String, u16>;

/// Returns those of `terminals` for which an ordinary push has superseded this urgent one, and is not held now.
pub(super) fn superseded(
    txn: &Txn<'_>,
    push: &PushSets,
    terminals: &RoaringBitmap,
    local_minutes: &LocalMinutes,
) -> Result<RoaringBitmap, StoreError> {
    if txn.level() < Level::V0_4 || !txn.agreed.has_quiet_hours || !push.row.options.urgent {
        return Ok(RoaringBitmap::new());
    }
    let superseded = WakeSet::SupersededUnlessQuiet.among(txn, push.id, terminals)?;
    let clock = |zone: &str| local_minutes.get(zone).copied();
    let held: RoaringBitmap =
        quiet::by_minutes_left(txn, push.row.app, &superseded, 0, clock)?.into_values().union();
    Ok(superseded - held)
}

/// Moves the terminals that must wait from `by_state` to new deadlines. The caller writes `row`.
pub(super) fn postpone(
    txn: &mut Txn<'_>,
    push: &PushSets,
    deadline: &DeadlineRow,
    row: &mut FallbackRow,
    by_state: &mut Vec<(u8, TerminalSet)>,
    local_minutes: &LocalMinutes,
) -> Result<(), StoreError> {
    if !txn.agreed.has_quiet_hours || !push.obeys_quiet_hours(txn)? {
        return Ok(());
    }
    let wait = row.options.after_ms.div_ceil(MINUTE_MS).clamp(CATCH_UP_MINUTES.into(), WAIT_MAX_MINUTES);
    let chosen = stream::union(by_state).into_bitmap();
    let clock = |zone: &str| local_minutes.get(zone).copied();
    for (minutes, terminals) in quiet::by_minutes_left(txn, push.row.app, &chosen, wait as u16, clock)? {
        let terminals = TerminalSet::from(terminals);
        let due_ms = txn.now_ms() + u64::from(minutes) * MINUTE_MS;
        deadlines::postpone(txn, push, deadline, row, (&terminals, due_ms));
        by_state.iter_mut().for_each(|(_, set)| *set -= &terminals);
    }
    by_state.retain(|(_, set)| !set.is_empty());
    Ok(())
}
