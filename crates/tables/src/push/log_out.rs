//! Settles the pushes that were meant for a user who has logged out of a terminal, so that the next user does not
//! receive them.

use std::collections::BTreeSet;

use cluster_proto::{DropReason, PushId, State, TerminalNo};
use roaring::RoaringBitmap;

use super::{
    abandon,
    sets::{PushSets, personal},
};
use crate::{
    Applied, Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    /// Returns a terminal's pending pushes, released or not. Unless `everything` is set, returns only those whose
    /// audience selects the terminal by alias or through `users`.
    pub fn pending_for(&self, no: TerminalNo, everything: bool) -> Vec<PushId> {
        // Read the young bundles before taking the snapshot. If a bundle stops being young in between, the snapshot has
        // its owed rows.
        let young = self.view().young.owed_ids(no).collect();
        self.query_snapshot(|tables| pending_for(tables, young, no, everything))
    }
}

/// See `Tables::pending_for`. `owed` holds the pushes in young bundles that the terminal is owed.
pub(crate) fn pending_for(
    tables: &impl Read,
    mut owed: BTreeSet<PushId>,
    no: TerminalNo,
    everything: bool,
) -> Result<Vec<PushId>, StoreError> {
    for prefix in [keys::owed_all(no), keys::block_owed_all(no.block())] {
        owed.extend(abandon::owed_under(tables, &prefix, |_| true)?);
    }
    let mut pending = Vec::new();
    for push in owed {
        let is_meant = everything || personal::of_push(tables, push)?.contains(no);
        if is_meant
            && let Some(sets) = PushSets::open(tables, push)?
            && sets.is_pending(tables, no)?
        {
            pending.push(push);
        }
    }
    Ok(pending)
}

/// Below level 9, settles the pushes that [`pending_for`] finds, and returns their number. An unreleased push to `all`
/// stays pending, because it is meant for the next user too.
pub(crate) fn take_pending(txn: &mut Txn<'_>, no: TerminalNo, everything: bool) -> Result<u64, StoreError> {
    let young = txn.young_owed(no).into_iter().map(|(push, _)| push).collect();
    let mut pushes = Vec::new();
    for push in pending_for(txn, young, no, everything)? {
        let Some(sets) = PushSets::open(txn, push)? else { continue };
        if sets.is_released_to(txn, no)? || !sets.is_to_all(txn)? {
            pushes.push((push, may_be_in_flight(txn, &sets, no)?));
        }
    }
    take(txn, no, &pushes)?;
    Ok(pushes.len() as u64)
}

/// Returns whether an edge may have written the push to the terminal.
pub(crate) fn may_be_in_flight(txn: &Txn<'_>, push: &PushSets, no: TerminalNo) -> Result<bool, StoreError> {
    if !push.is_released_to(txn, no)? {
        return Ok(false);
    }
    let Some(handed) = txn.handed.as_ref().filter(|handed| handed.terminals.contains(no)) else {
        // The command does not say which pushes this terminal was handed, so assume that it has this one.
        return Ok(true);
    };
    let waves = push.by_wave(txn, &RoaringBitmap::from([no.0]))?;
    Ok(waves.iter().any(|(id, part)| !part.is_empty() && handed.may_have(no, *id)))
}

pub(crate) fn take(
    txn: &mut Txn<'_>,
    no: TerminalNo,
    pushes: &[(PushId, bool)],
) -> Result<Applied, StoreError> {
    let terminal = RoaringBitmap::from([no.0]);
    let mut changed = 0;
    for (push, is_in_flight) in pushes {
        let Some(mut sets) = PushSets::open(txn, *push)? else { continue };
        if !sets.is_pending(txn, no)? {
            continue;
        }
        let may_have_it = *is_in_flight || !sets.handed_out(txn, &sets.waves(txn)?, &terminal)?.is_empty();
        sets.settle(
            txn,
            &terminal,
            if may_have_it { State::Sent } else { State::Dropped(DropReason::LoggedOut) },
        )?;
        sets.close(txn)?;
        changed += 1;
    }
    Ok(Applied::Changed { changed, full: 0, next: None })
}
