//! Keeps the connected set in the tables up to date. The set exists from level 9 on.
//!
//! A terminal's pulls wait until it is in the set. Only one command is in progress at a time, and changes are batched
//! meanwhile, so a storm of connects costs few log entries.

use cluster_proto::{Feature, TerminalNo, TerminalSet, rows::ConnectedRow};
use raft_store::{Command, CommandBody};
use tables::Tables;

use super::{
    context::Context,
    output::{ConnectedChange, Waiting},
};

/// The most rows of the connected set in which one command adds terminals, and the most in which it removes terminals.
/// Apply rewrites each row.
const ROWS_MAX: usize = 1_024;
/// The most terminals that one command adds, and the most that it removes. Each terminal costs one bit in the tables,
/// and a few lookups in the leader.
const CHANGES_MAX: usize = 32 * 1_024;

#[derive(Debug)]
pub(super) struct Connected {
    /// The terminals that are certainly in the tables' set, and that no command under way removes.
    recorded: TerminalSet,
    to_add: TerminalSet,
    to_remove: TerminalSet,
    /// The terminals that may be live without being in the connected set: those that were connected when the cluster
    /// was raised to level 9, and those that an edge reported in its resume. While this is `None` (until the first
    /// command after the raise), `to_add` is used instead.
    served_early: Option<TerminalSet>,
    /// The terminals that earlier leaders have recorded, and that may be at an edge which has not resumed.
    unreported: TerminalSet,
    /// Whether `may_be_replaced` was set when this term began. If so, a terminal that one edge reports may
    /// have a newer connection at another edge.
    may_have_moved: bool,
    /// The `may_be_replaced` flag in the tables: whether an edge may still report a connection that was replaced on
    /// another edge. `None` if the last command failed, so that the flag is unknown.
    may_be_replaced: Option<bool>,
    /// Whether no command may be proposed: one is under way, or one has failed since the last tick.
    waits: bool,
    has_failed: bool,
}

impl Connected {
    pub(super) fn new(tables: &Tables) -> Self {
        let (recorded, may_have_moved) = (tables.connected(), tables.may_be_replaced());
        Self {
            unreported: recorded.clone(),
            recorded,
            to_add: TerminalSet::new(),
            to_remove: TerminalSet::new(),
            served_early: tables.has(Feature::ExactOutcomes).then(TerminalSet::new),
            may_have_moved,
            may_be_replaced: Some(may_have_moved),
            waits: false,
            has_failed: false,
        }
    }

    /// Returns whether a terminal may be handed pushes.
    pub(super) fn admits(&self, tables: &Tables, no: TerminalNo) -> bool {
        (self.recorded.contains(no) && !self.to_add.contains(no)) || !tables.has(Feature::ExactOutcomes)
    }

    /// Returns whether a push to these terminals must wait, because one of them may be live but is not in the tables'
    /// set yet.
    pub(super) fn holds_back(&self, tables: &Tables, terminals: &TerminalSet) -> bool {
        let early = self.served_early.as_ref().unwrap_or(&self.to_add);
        !early.is_empty() && tables.has(Feature::ExactOutcomes) && early.intersection_len(terminals) > 0
    }

    pub(super) fn add(&mut self, no: TerminalNo) {
        self.to_remove.remove(no);
        if !self.recorded.contains(no) {
            self.to_add.insert(no);
        }
    }

    /// Queues a terminal to be added even if it is already in the tables' set, so that its pulls wait for that commit.
    pub(super) fn add_again(&mut self, no: TerminalNo) {
        self.to_add.insert(no);
    }

    pub(super) fn remove(&mut self, terminals: &TerminalSet) {
        self.to_add -= terminals;
        self.to_remove |= terminals;
        if let Some(early) = &mut self.served_early {
            *early -= terminals;
        }
    }

    /// Notes that an edge has reported the terminal in its resume.
    pub(super) fn reported(&mut self, no: TerminalNo) {
        if !self.may_have_moved {
            self.unreported.remove(no);
        }
        if let Some(early) = self.served_early.as_mut().filter(|_| !self.recorded.contains(no)) {
            early.insert(no);
        }
    }

    /// Removes a terminal from `unreported`, and returns whether it was there. If it was there and has no binding, it
    /// is also queued for removal from the connected set.
    pub(super) fn take_one_unreported(&mut self, no: TerminalNo, is_bound: bool) -> bool {
        let is_unreported = self.unreported.remove(no);
        if is_unreported && !is_bound {
            self.to_remove.insert(no);
        }
        is_unreported
    }

    /// Takes all terminals that may be at an edge that has not resumed. Those without a binding leave the tables' set.
    /// `bound` must return the terminals in its argument that have a binding.
    pub(super) fn take_unreported(&mut self, bound: impl FnOnce(&TerminalSet) -> TerminalSet) -> TerminalSet {
        let unreported = std::mem::take(&mut self.unreported);
        self.to_remove |= &(unreported.clone() - &bound(&unreported));
        unreported
    }

    pub(super) fn has_unreported(&self) -> bool {
        !self.unreported.is_empty()
    }

    pub(super) fn is_due(&self, tables: &Tables) -> bool {
        let has_changes = !self.to_add.is_empty() || !self.to_remove.is_empty();
        (has_changes || self.may_be_replaced != Some(false))
            && !self.waits
            && tables.has(Feature::ExactOutcomes)
    }

    /// Proposes the next batch of changes to the tables' set, if there are any. Terminals are removed only if
    /// `may_remove`, and if they are not in `staying`. The caller sets `may_remove` once every push written
    /// to an ended connection is logged. A command without changes is proposed only to clear `may_be_replaced`.
    pub(super) fn propose(
        &mut self,
        cx: &mut Context,
        may_remove: bool,
        staying: &TerminalSet,
        may_be_replaced: bool,
    ) {
        self.served_early.get_or_insert_with(|| self.to_add.clone());
        let added = take_some(&mut self.to_add);
        let mut removed = if may_remove { take_some(&mut self.to_remove) } else { TerminalSet::new() };
        if !staying.is_empty() {
            self.to_remove |= &(&removed & staying);
            removed -= staying;
        }
        let is_news = !may_be_replaced && self.may_be_replaced != Some(false);
        if added.is_empty() && removed.is_empty() && !is_news {
            return;
        }
        self.recorded -= &added;
        self.recorded -= &removed;
        self.waits = true;
        let body = CommandBody::RecordConnected {
            connected: added.clone(),
            disconnected: removed.clone(),
            may_be_replaced,
        };
        cx.out.propose(
            Command::own(body),
            Waiting::Connected(Box::new(ConnectedChange { added, removed, may_be_replaced })),
        );
    }

    /// Handles the result of a `RecordConnected`, and returns the terminals that it has added to the set. The changes
    /// of a failed command are queued again.
    pub(super) fn answered(&mut self, recording: ConnectedChange, is_applied: bool) -> TerminalSet {
        let ConnectedChange { added, removed, may_be_replaced } = recording;
        self.may_be_replaced = is_applied.then_some(may_be_replaced);
        (self.waits, self.has_failed) = (!is_applied, !is_applied);
        if is_applied {
            self.recorded |= &added;
            if let Some(early) = &mut self.served_early {
                *early -= &added;
            }
            return added;
        }
        self.to_add |= &(added - &self.to_remove);
        self.to_remove |= &(removed - &self.to_add);
        TerminalSet::new()
    }

    /// Asserts that the bound terminals are in the set or about to join it, and that none is about to leave.
    pub(super) fn check_invariants(&self, bound: &TerminalSet) {
        assert_eq!(self.to_remove.intersection_len(bound), 0, "a bound terminal is about to be removed");
        // Check only between commands: the terminals that a command is adding are in neither `recorded` nor `to_add`.
        if !self.waits {
            let missing = bound.clone() - &self.recorded - &self.to_add;
            assert!(missing.is_empty(), "{missing:?} are bound, and will not be recorded");
        }
    }

    pub(super) fn tick(&mut self) {
        self.waits &= !std::mem::take(&mut self.has_failed);
    }
}

fn take_some(terminals: &mut TerminalSet) -> TerminalSet {
    let (mut rows, mut last_row) = (0, None);
    let fits = |no: &TerminalNo| {
        let row = no.0 / ConnectedRow::LEN;
        rows += usize::from(last_row.replace(row) != Some(row));
        rows <= ROWS_MAX
    };
    let some = terminals.iter().take(CHANGES_MAX).take_while(fits).collect();
    *terminals -= &some;
    some
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_takes_many_neighbouring_terminals_but_few_rows() {
        for (step, expected) in [(1, CHANGES_MAX as u64), (ConnectedRow::LEN, ROWS_MAX as u64)] {
            let mut left: TerminalSet = (0..40_000).map(|n| TerminalNo(n * step)).collect();
            assert_eq!(take_some(&mut left).len(), expected);
            assert_eq!(left.len(), 40_000 - expected);
        }
    }
}
