//! The candidates of one step of a deadline, which are sets of terminals by the code of their state.

use cluster_proto::{
    TerminalSet,
    fallback::{DeadlineRow, FallbackRow},
};

use crate::{
    push::{deadlines, sets::PushSets},
    storage::txn::Txn,
};

pub(super) fn union(by_state: &[(u8, TerminalSet)]) -> TerminalSet {
    by_state.iter().fold(TerminalSet::new(), |all, (_, set)| all | set)
}

pub(super) fn remove(by_state: &mut Vec<(u8, TerminalSet)>, terminals: &TerminalSet) {
    by_state.iter_mut().for_each(|(_, set)| *set -= terminals);
    by_state.retain(|(_, set)| !set.is_empty());
}

/// Moves some terminals, if there are any, from `by_state` to a later deadline, and returns its ordinal. The caller writes
/// `row`.
pub(super) fn postpone(
    txn: &mut Txn<'_>,
    push: &PushSets,
    (deadline, row): (&DeadlineRow, &mut FallbackRow),
    by_state: &mut Vec<(u8, TerminalSet)>,
    (terminals, due_ms): (&TerminalSet, u64),
) -> Option<u32> {
    remove(by_state, terminals);
    (!terminals.is_empty()).then(|| deadlines::postpone(txn, push, deadline, row, (terminals, due_ms)))
}
