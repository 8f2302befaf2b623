//! Stops handing out a push that is withdrawn or replaced.

use cluster_proto::{
    PushId, State,
    rows::{AudienceRow, OwedValue, Withdrawn},
};
use roaring::RoaringBitmap;

use super::{Home, PushSets};
use crate::{
    push::{collapse_keys, handed_out, taken_sets, waves::Waves},
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl PushSets {
    /// Withdraws the push. Terminals that have it in flight stay pending until a receipt arrives. The other
    /// pending terminals settle now, as sent if an earlier connection may have written the push. A push that
    /// was withdrawn before keeps its first reason.
    pub(crate) fn withdraw(
        &mut self,
        txn: &mut Txn<'_>,
        reason: Withdrawn,
        in_flight: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        if self.row.settled_at_ms.is_some() {
            return Ok(());
        }
        let reason = *self.row.withdrawn.get_or_insert(reason);
        self.stop_release(txn);
        if self.home == Home::Row {
            txn.delete_timer(self.row.app, keys::expiry(self.row.expires_at_ms, self.id));
        }
        txn.put(keys::withdrawn(self.id), &());
        let waves = self.waves(txn)?;
        let handed_out = self.handed_out(txn, &waves, &self.all_in_state(txn, State::Pending)?)?;
        // The push cannot be in flight to a terminal to which it is not released.
        let in_flight = &self.released(txn, in_flight)?;
        self.settle(txn, &(handed_out - in_flight), State::Sent)?;
        // Terminals for which a newer push had already replaced this one settle as collapsed, whatever `reason` is.
        self.settle(txn, &(self.replaced(txn)? - in_flight), State::Collapsed)?;
        let left = self.all_in_state(txn, State::Pending)? - in_flight;
        self.settle(txn, &left, reason.state())?;
        let pending = self.all_in_state(txn, State::Pending)?;
        self.mark_owed(txn, &waves, &pending, self.owed_value())
    }

    /// Returns those of `terminals` whose sessions have an unfinished delivery of the push, under any of its ids.
    pub(in crate::push) fn handed_out(
        &self,
        txn: &Txn<'_>,
        waves: &Waves,
        terminals: &RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        let mut handed_out = handed_out::targets_around(txn, self.id, self.is_broad(), terminals)?;
        for (wave, _) in waves.iter() {
            handed_out |= handed_out::targets_around(txn, *wave, self.is_broad(), terminals)?;
        }
        Ok(handed_out & terminals)
    }

    /// Replaces the push by `by` for `terminals`. Those that have it in flight are not sent it again, and
    /// stay pending until a receipt arrives. The other pending ones settle now, as sent if an earlier
    /// connection may have written the push.
    pub(crate) fn collapse(
        &mut self,
        txn: &mut Txn<'_>,
        by: PushId,
        terminals: &RoaringBitmap,
        in_flight: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        let pending = self.pending_of(txn, terminals)? - self.taken_back(txn)?;
        // An earlier `take_back`, recall or expiry takes precedence over the replacement.
        if pending.is_empty() || self.row.withdrawn.is_some() {
            return Ok(());
        }
        self.row.replaced_by = self.row.replaced_by.max(Some(by));
        let waves = self.waves(txn)?;
        // The push cannot be in flight to a terminal to which it is not released.
        let in_flight = &self.released(txn, in_flight)?;
        let held = &pending & in_flight;
        let free = &pending - in_flight;
        self.settle(txn, &self.handed_out(txn, &waves, &free)?, State::Sent)?;
        self.settle(txn, &free, State::Collapsed)?;
        self.suspend(txn, held)
    }

    /// Stops handing the push to these released terminals, which stay pending until a receipt arrives.
    pub(in crate::push) fn suspend(
        &mut self,
        txn: &mut Txn<'_>,
        held: RoaringBitmap,
    ) -> Result<(), StoreError> {
        if held.is_empty() {
            return Ok(());
        }
        *txn.set_mut(keys::collapsing(self.id))? |= &held;
        self.row.collapsing = true;
        let owed = self.owed_value();
        // Each owed row of a small push belongs to one terminal, so the row itself can be marked as withdrawn.
        let is_small = matches!(self.row.audience, AudienceRow::Small(_));
        let waves = if is_small { self.waves(txn)? } else { Waves::default() };
        self.mark_owed(txn, &waves, &held, OwedValue { withdrawn: is_small, ..owed })
    }

    /// Returns the terminals in [`Self::collapsing`] for which a newer push has replaced this one.
    pub(in crate::push) fn replaced(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        Ok(self.collapsing(tables)? - self.taken_back(tables)?)
    }

    fn taken_back(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        if self.row.collapsing { taken_sets::all(tables, self.id) } else { Ok(RoaringBitmap::new()) }
    }

    /// Returns the pending terminals that must not be handed the push, because a newer push has replaced it or
    /// `take_back` has stopped it.
    pub(crate) fn collapsing(&self, tables: &impl Read) -> Result<RoaringBitmap, StoreError> {
        if !self.row.collapsing {
            return Ok(RoaringBitmap::new());
        }
        collapse_keys::replaced_for(tables, self.id)
    }
}
