//! Tracks the pushes that must not be sent while a command that settles them is being committed: a recall, a collapse,
//! a logout, a [change of user](super::user_changes) or a [drop](super::drops).
//!
//! Such a command depends on which terminals have the push in flight. It stays correct only if no other terminal gets
//! the push between proposing the command and learning its outcome.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{PushId, TerminalNo, TerminalSet, link::Receipt};
use tables::OwedRow;

use super::user_changes::UserChanges;

/// The older pushes that a collapse replaces, each with the terminals for which it is replaced.
pub(super) type Replaced = Vec<(PushId, TerminalSet)>;

/// Which stored pushes a pull or a share may be given at this moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer<'a> {
    /// The last dispatched push. Later ones are sent when they are dispatched.
    pub(super) upto: PushId,
    pub(super) withheld: &'a Withheld,
}

#[derive(Debug, Default)]
pub(super) struct Withheld {
    /// The pushes being recalled, each with its number of outstanding proposals.
    recalls: BTreeMap<PushId, u32>,
    /// The pushes being replaced, keyed by the newer push that replaces them.
    collapses: BTreeMap<PushId, Replaced>,
    log_outs: BTreeMap<TerminalNo, BTreeSet<PushId>>,
    /// The terminals for which a push is being dropped, by the id under which the push was dispatched.
    drops: BTreeMap<PushId, TerminalSet>,
    pub(super) user_changes: UserChanges,
}

impl Withheld {
    /// Returns the id of the row's push if it is withheld from `no`. For a drop, this is the id it was dispatched as.
    pub(super) fn awaited_by(&self, row: &OwedRow, no: TerminalNo) -> Option<PushId> {
        if self.withholds(row.of, no) || self.user_changes.withholds(row.head.id(), no) {
            return Some(row.of);
        }
        Some(row.head.id()).filter(|push| self.drops.get(push).is_some_and(|nos| nos.contains(no)))
    }

    /// Returns whether a recall, collapse or logout that is being committed withholds `push` from `no`.
    pub(super) fn withholds(&self, push: PushId, no: TerminalNo) -> bool {
        let of = |(old, nos): &(PushId, TerminalSet)| *old == push && nos.contains(no);
        let logs_out = self.log_outs.get(&no).is_some_and(|pushes| pushes.contains(&push));
        logs_out || self.is_recalling(push) || self.collapses.values().flatten().any(of)
    }

    /// Returns whether a recall, collapse or logout that is being committed withholds `push` from any of `nos`.
    pub(super) fn withholds_from_any(&self, push: PushId, nos: &TerminalSet) -> bool {
        let of = |(old, from): &(PushId, TerminalSet)| *old == push && from.intersection_len(nos) > 0;
        let logs_out = self.log_outs.iter().any(|(no, pushes)| nos.contains(*no) && pushes.contains(&push));
        logs_out || self.is_recalling(push) || self.collapses.values().flatten().any(of)
    }

    pub(super) fn is_recalling(&self, push: PushId) -> bool {
        self.recalls.contains_key(&push)
    }

    pub(super) fn begin_recall(&mut self, push: PushId) {
        *self.recalls.entry(push).or_default() += 1;
    }

    /// Ends one proposal of a recall. Returns whether the outcome is known: this proposal succeeded, or no other is
    /// outstanding.
    pub(super) fn end_recall(&mut self, push: PushId, is_done: bool) -> bool {
        if !is_done && let Some(proposals @ 2..) = self.recalls.get_mut(&push) {
            *proposals -= 1;
            return false;
        }
        self.recalls.remove(&push);
        true
    }

    /// Starts withholding the pushes of a logout. Returns `false` if the terminal already has a logout in progress.
    pub(super) fn begin_log_out(&mut self, no: TerminalNo, pushes: BTreeSet<PushId>) -> bool {
        let is_first = !self.log_outs.contains_key(&no);
        self.log_outs.entry(no).or_insert(pushes);
        is_first
    }

    pub(super) fn end_log_out(&mut self, no: TerminalNo) {
        self.log_outs.remove(&no);
    }

    pub(super) fn begin_drop(&mut self, drop: &Receipt) {
        if !drop.terminals.is_empty() {
            *self.drops.entry(drop.push).or_default() |= &drop.terminals;
        }
    }

    pub(super) fn end_drop(&mut self, drop: &Receipt) {
        let Some(nos) = self.drops.get_mut(&drop.push) else { return };
        *nos -= &drop.terminals;
        if nos.is_empty() {
            self.drops.remove(&drop.push);
        }
    }

    pub(super) fn is_collapsing(&self, by: PushId) -> bool {
        self.collapses.contains_key(&by)
    }

    pub(super) fn begin_collapse(&mut self, by: PushId, replaced: Replaced) {
        self.collapses.insert(by, replaced);
    }

    pub(super) fn end_collapse(&mut self, by: PushId) -> Option<Replaced> {
        self.collapses.remove(&by)
    }
}
