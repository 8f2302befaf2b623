//! Operations on the *candidates* of a fallback deadline: the terminals that one step may hand over, grouped by the
//! code of their delivery state.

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

/// Moves `terminals` from `by_state` to a new deadline at `due_ms`. Returns that deadline's ordinal, or `None` if
/// `terminals` is empty. The caller must store `row`.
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
