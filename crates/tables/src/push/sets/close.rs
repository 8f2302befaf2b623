//! Writes the row of a new or changed push, and settles the push once nothing is pending.

use cluster_proto::{
    Feature, PushId, State,
    rows::{AudienceFilterRow, AudienceRow, Sender},
};

use super::{Home, PushSets, personal};
use crate::{
    push::{collapse_keys, taken_sets},
    storage::{
        bundle::NewSlot,
        bundled_messages::NewMessage,
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

impl PushSets {
    /// Writes the row. A push with nothing pending moves to the retention queue, unless it awaits its audience.
    pub(crate) fn close(mut self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        self.finish(txn)?;
        match self.home {
            Home::Row => txn.put(keys::push(self.id), &self.row),
            Home::Bundle { .. } => txn.update_in_bundle(self.id, &self.row),
        }
        Ok(())
    }

    /// Like [`Self::close`], for a new push, whose message is written too.
    pub(in crate::push) fn insert(
        mut self,
        txn: &mut Txn<'_>,
        sender: Sender,
        message: NewMessage<'_>,
        personal: personal::Place,
        category: Option<&str>,
    ) -> Result<(), StoreError> {
        if self.home == Home::Row {
            txn.close_bundle();
            txn.insert(keys::payload(self.id), &*message.decoded());
            if sender == Sender::Terminal {
                txn.insert(keys::published(self.id), &());
            }
            return self.close(txn);
        }
        self.finish(txn)?;
        let mut new = NewSlot::of_row(self.id, &self.row, sender);
        new.slot.has_personal = personal == personal::Place::Row;
        new.attributes.is_personal = personal == personal::Place::Bundle;
        match self.home.has_attributes(txn) {
            true => new.attributes.category = category,
            false => new.slot.has_category = category.is_some(),
        }
        txn.add_to_bundle(new, message);
        Ok(())
    }

    /// Removes settled terminals from the `collapsing` set. If the audience is resolved and nothing is pending, marks
    /// the push as settled and moves it from the expiry queue to the retention queue. A bundle maintains the queue
    /// entries of its pushes itself.
    fn finish(&mut self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        debug_assert!(self.is_conserved(), "the states of push {} do not add up to its audience", self.id);
        if self.row.collapsing {
            let before = self.collapsing(txn)?;
            let still = self.pending_of(txn, &before)?;
            self.row.collapsing = !still.is_empty();
            if still != before {
                taken_sets::retain(txn, self.id, &still)?;
                *txn.set_mut(keys::collapsing(self.id))? = still;
            }
        }
        if self.row.settled_at_ms.is_none()
            && self.count(State::Pending) == 0
            && !self.awaits_audience(txn)?
        {
            self.stop_release(txn);
            self.row.settled_at_ms = Some(txn.now_ms());
            if self.row.withdrawn.is_some() {
                txn.delete(keys::withdrawn(self.id));
            } else if self.home == Home::Row {
                txn.delete_timer(self.row.app, keys::expiry(self.row.expires_at_ms, self.id));
            }
            if self.home == Home::Row {
                txn.insert(keys::retention(sender_of_row(txn, self.id)?, txn.now_ms(), self.id), &());
            }
            if let (Some(keyed), AudienceRow::Broad(_)) = (self.keyed(), &self.row.audience) {
                keyed.remove(txn, collapse_keys::BROAD, self.id);
            }
        }
        Ok(())
    }

    /// Returns whether the push has no pending terminals only because its audience is not resolved yet.
    pub(crate) fn awaits_audience(&self, tables: &impl Read) -> Result<bool, StoreError> {
        if self.row.release.is_none() || self.row.audience_len > 0 || self.row.withdrawn.is_some() {
            return Ok(false);
        }
        Ok(read::<AudienceFilterRow>(tables, &keys::audience_filter(self.id))?
            .is_some_and(|filter| filter.awaits_audience))
    }

    /// Checks that the states add up to the audience (I5).
    fn is_conserved(&self) -> bool {
        self.counts().by_state.iter().map(|(_, count)| count).sum::<u64>() == self.row.audience_len
    }
}

/// Returns the sender of a push that is not stored in a bundle.
pub(crate) fn sender_of_row(txn: &Txn<'_>, id: PushId) -> Result<Sender, StoreError> {
    let is_published = txn.has(Feature::PublishTtl) && txn.get(&keys::published(id))?.is_some();
    Ok(if is_published { Sender::Terminal } else { Sender::BackEnd })
}
