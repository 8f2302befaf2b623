//! *Takes back* a push: stops it for some of its terminals, while it continues for the others. That happens
//! when the push expires in their time zone, or when another device of their user meets the push's `enough` option.
//!
//! Apply does not know which of these terminals have the push in flight. So for all to which the push is released, it
//! suspends the delivery and leaves the push pending. The leader finds them in the tables, and settles them with
//! receipts. The terminals to which the push is not released yet settle at once.

use cluster_proto::{PushId, State, TerminalSet};
use roaring::RoaringBitmap;

use super::{
    handed_out,
    sets::{Home, PushSets, written},
    taken_sets,
};
use crate::{
    Tables,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
};

/// Pending terminals of one wave for which a push is stopped, while it continues for others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenBack {
    /// The id under which the push is dispatched to them.
    pub wave: PushId,
    /// The final state for those of the terminals that never got the push.
    pub state: State,
    pub terminals: TerminalSet,
    /// Those of `terminals` whose persistent session has recorded an unfinished delivery.
    pub handed_out: TerminalSet,
}

impl Tables {
    /// Returns the first push after `after` that `PushSets::take_back` has stopped for a terminal that is still
    /// pending.
    pub fn next_taken_back(&self, after: PushId) -> Option<PushId> {
        self.query(|view| {
            let all = keys::all_taken_back();
            // Start the first scan at the bare prefix. Only then does the store remember the first row that it finds,
            // which lets later scans skip the tombstones before that row.
            let from = if after.0 == 0 { all.clone() } else { keys::prefix_end(&keys::taken_back_of(after)) };
            let mut next = None;
            view.scan(&from, keys::prefix_end(&all), &mut |key, _| {
                next = keys::time_of(key).map(PushId);
                Ok(false)
            })?;
            Ok(next)
        })
    }

    /// Returns the pending terminals for which `PushSets::take_back` has stopped a push, grouped by final state and
    /// wave.
    pub fn taken_back(&self, push: PushId) -> Vec<TakenBack> {
        let parts = self.query_push(push, |view, push| {
            let mut parts = Vec::new();
            for state in taken_sets::STATES {
                let taken = taken_sets::of(view, push.id, state)?;
                if taken.is_empty() {
                    continue;
                }
                for (wave, part) in push.by_wave(view, &taken)?.into_iter().filter(|(_, it)| !it.is_empty()) {
                    let handed_out =
                        (handed_out::targets_around(view, wave, push.is_broad(), &part)? & &part).into();
                    parts.push(TakenBack { wave, state, terminals: part.into(), handed_out });
                }
            }
            Ok(parts)
        });
        parts.unwrap_or_default()
    }
}

impl PushSets {
    /// Stops the delivery to those of `terminals` that are pending. They end in `state`, unless they may have the push
    /// already. An earlier recall, expiry or collapse keeps its effect.
    pub(crate) fn take_back(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
        state: State,
    ) -> Result<(), StoreError> {
        debug_assert!(self.home == Home::Row && taken_sets::STATES.contains(&state));
        let pending = self.pending_of(txn, terminals)? - self.collapsing(txn)?;
        if pending.is_empty() || self.row.withdrawn.is_some() {
            return Ok(());
        }
        let released = self.released(txn, &pending)?;
        self.settle(txn, &(pending - &released), state)?;
        if !released.is_empty() {
            *txn.set_mut(keys::taken_back(self.id, state))? |= &released;
        }
        self.suspend(txn, released)
    }

    /// Settles those of `terminals` for which `take_back` has stopped the push. The caller must know that
    /// their current connections have not written the push.
    pub(crate) fn settle_taken_back(
        &mut self,
        txn: &mut Txn<'_>,
        terminals: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        if terminals.is_empty() {
            return Ok(());
        }
        for state in taken_sets::STATES {
            let taken = taken_sets::of(txn, self.id, state)? & terminals;
            // `Dropped` promises that no earlier connection wrote the push either. For a push that was
            // accepted below level 9, the tables cannot tell, so use `Sent`.
            let is_unknown = matches!(state, State::Dropped(_)) && !written::is_complete(txn, self.id)?;
            self.settle(txn, &taken, if is_unknown { State::Sent } else { state })?;
        }
        Ok(())
    }
}
