//! The release of a push: which terminals its waves contain, and its phase.

use cluster_proto::{
    Feature, PushId, State, TerminalNo,
    rows::{AudienceRow, ReleasePhase, Slice},
};
use roaring::RoaringBitmap;

use super::PushSets;
use crate::{
    push::{
        broad, scheduled,
        waves::{self, Waves},
    },
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl PushSets {
    /// Returns the waves that have been released so far.
    pub(crate) fn waves(&self, tables: &impl Read) -> Result<Waves, StoreError> {
        match self.row.release {
            Some(_) => Waves::load(tables, self.id, matches!(self.row.audience, AudienceRow::Small(_))),
            None => Ok(Waves::default()),
        }
    }

    pub(crate) fn released(
        &self,
        tables: &impl Read,
        set: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        match self.row.release {
            Some(_) => waves::released(tables, self.id, set),
            None => Ok(set.clone()),
        }
    }

    /// Groups the released terminals of a set by the id under which they get the push.
    pub(crate) fn by_wave(
        &self,
        tables: &impl Read,
        set: &RoaringBitmap,
    ) -> Result<Vec<(PushId, RoaringBitmap)>, StoreError> {
        match self.row.release {
            Some(_) => waves::group(tables, self.id, set),
            None => Ok(vec![(self.id, set.clone())]),
        }
    }

    /// Returns the first and the last id under which the push is released. Without waves, both are its own.
    pub(in crate::push) fn released_ids(&self, tables: &impl Read) -> Result<(PushId, PushId), StoreError> {
        let waves = self.waves(tables)?;
        let ids = || waves.iter().map(|(wave, _)| *wave);
        Ok(ids().min().zip(ids().max()).unwrap_or((self.id, self.id)))
    }

    /// Returns the terminals in `set` that belong to the wave by whose id the push was opened. Returns all of
    /// them if it was opened by its own id.
    pub(crate) fn in_part(
        &self,
        tables: &impl Read,
        set: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        self.in_slice(tables, self.part, set)
    }

    pub(crate) fn in_slice(
        &self,
        tables: &impl Read,
        slice: Slice,
        set: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        waves::select(tables, self.id, slice, set)
    }

    pub(in crate::push) fn pending_in(
        &self,
        tables: &impl Read,
        slice: Slice,
    ) -> Result<RoaringBitmap, StoreError> {
        match &self.row.audience {
            AudienceRow::Small(_) => {
                self.in_slice(tables, slice, &self.all_in_state(tables, State::Pending)?)
            }
            AudienceRow::Broad(_) => broad::pending_in_slice(tables, self.id, slice),
        }
    }

    /// Returns whether the release waits to be resumed.
    pub(crate) fn is_held(&self) -> bool {
        self.row.release.is_some_and(|it| matches!(it.phase, ReleasePhase::Held | ReleasePhase::HeldLow(_)))
    }

    pub(crate) fn is_released_to(&self, tables: &impl Read, no: TerminalNo) -> Result<bool, StoreError> {
        Ok(self.row.release.is_none() || waves::with_terminal(tables, self.id, no)?.is_some())
    }

    /// Ends the release of a withdrawn or settled push. A halted push stays in the phase `Halted`, and from level 9 it
    /// also stays in the queue of pushes to recall.
    pub(super) fn stop_release(&mut self, txn: &mut Txn<'_>) {
        let Some(release) = self.row.release else { return };
        if matches!(release.phase, ReleasePhase::Halted(_)) {
            if !txn.has(Feature::ReleaseRecords) {
                txn.delete(keys::halted(self.id));
            }
        } else if release.phase != ReleasePhase::Done {
            self.set_phase(txn, ReleasePhase::Done);
        }
    }

    /// From level 9 on, removes a recalled or purged push from the queue of halted pushes.
    pub(crate) fn forget_halt(&self, txn: &mut Txn<'_>) {
        let is_halted = self.row.release.is_some_and(|it| matches!(it.phase, ReleasePhase::Halted(_)));
        if is_halted && txn.has(Feature::ReleaseRecords) {
            txn.delete(keys::halted(self.id));
        }
    }

    /// Sets the phase of the release, and removes the push from the queue of its previous phase.
    pub(in crate::push) fn set_phase(&mut self, txn: &mut Txn<'_>, phase: ReleasePhase) {
        let Some(release) = &mut self.row.release else { return };
        if release.phase == ReleasePhase::Waiting {
            txn.delete_timer(self.row.app, keys::release_due(release.due_ms, self.id));
        } else if release.phase == ReleasePhase::Held && txn.has(Feature::ReleaseControl) {
            txn.delete(keys::release_held(self.id));
        }
        release.phase = phase;
        scheduled::remove_if_over(txn, self.id, &self.row);
    }

    /// Shifts the push's expiry by `from_ms - before_ms`, which may be negative.
    pub(crate) fn shift_expiry(
        &mut self,
        txn: &mut Txn<'_>,
        before_ms: u64,
        from_ms: u64,
    ) -> Result<(), StoreError> {
        txn.delete_timer(self.row.app, keys::expiry(self.row.expires_at_ms, self.id));
        let ttl_ms = self.row.expires_at_ms.saturating_sub(before_ms);
        self.row.expires_at_ms = from_ms.saturating_add(ttl_ms);
        txn.put_timer(self.row.app, keys::expiry(self.row.expires_at_ms, self.id), &());
        if matches!(self.row.audience, AudienceRow::Small(_)) {
            // The owed rows contain the expiry, but those of a small push are rewritten by their wave anyway.
            return Ok(());
        }
        let pending = self.all_in_state(txn, State::Pending)?;
        self.mark_owed(txn, &Waves::default(), &pending, self.owed_value())
    }
}
