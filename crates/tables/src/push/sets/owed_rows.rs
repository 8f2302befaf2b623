//! Writes the index rows through which a terminal finds a push that it is owed.

use cluster_proto::{
    PushId, PushKind, TerminalNo,
    rows::{AudienceRow, OwedValue, WaveRow},
};
use roaring::RoaringBitmap;

use super::PushSets;
use crate::{
    push::{
        broad::{self, Index},
        waves::Waves,
    },
    storage::{
        blocks::{blocks_of, by_block},
        error::StoreError,
        keys,
        txn::Txn,
    },
};

impl PushSets {
    /// Moves the owed rows of `pending` from the push's own id to the new wave `id`, except rows of whole blocks.
    pub(crate) fn owe_wave(
        &self,
        txn: &mut Txn<'_>,
        id: PushId,
        wave: WaveRow,
        pending: &RoaringBitmap,
    ) -> Result<(), StoreError> {
        let value = self.owed_value();
        let urgent = self.row.options.urgent;
        match &self.row.audience {
            AudienceRow::Small(targets) => {
                for target in targets.iter().filter(|target| pending.contains(target.no)) {
                    txn.delete(keys::owed(urgent, TerminalNo(target.no), self.id));
                    let value = OwedValue { marked: target.marked, wave: Some(wave), ..value };
                    txn.insert(keys::owed(urgent, TerminalNo(target.no), id), &value);
                }
            }
            AudienceRow::Broad(_) => {
                for block in blocks_of(pending) {
                    broad::update_owed_after_wave(txn, self.index(), block, pending, value)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn mark_owed(
        &self,
        txn: &mut Txn<'_>,
        waves: &Waves,
        pending: &RoaringBitmap,
        value: OwedValue,
    ) -> Result<(), StoreError> {
        if self.is_young(txn) {
            return Ok(());
        }
        if let AudienceRow::Small(targets) = &self.row.audience {
            for target in targets.iter().filter(|target| pending.contains(target.no)) {
                let (id, wave) = waves.of_terminal(self.id, target.no);
                let value = OwedValue { marked: target.marked, wave, ..value };
                txn.put(keys::owed(self.row.options.urgent, TerminalNo(target.no), id), &value);
            }
            return Ok(());
        }
        for (block, pending) in by_block(pending) {
            broad::mark_owed(txn, self.index(), block, &pending, value)?;
        }
        Ok(())
    }

    /// Gives the few pending terminals of a block rows of their own, if they have none yet.
    pub(crate) fn make_sparse(&self, txn: &mut Txn<'_>, block: u16) -> Result<(), StoreError> {
        broad::make_sparse_late(txn, self.index(), block, self.owed_value())
    }

    pub(crate) fn index(&self) -> Index {
        let is_planned = self.row.release.is_some();
        let is_topic = self.row.kind == PushKind::Topic;
        Index { app: self.row.app, is_topic, push: self.id, urgent: self.row.options.urgent, is_planned }
    }

    /// Returns the value of the push's owed rows, with defaults for the fields that depend on the terminal.
    pub(crate) fn owed_value(&self) -> OwedValue {
        OwedValue {
            topic: self.row.kind == PushKind::Topic,
            withdrawn: self.row.withdrawn.is_some(),
            collapsing: self.row.collapsing,
            marked: false,
            held: false,
            expires_at_ms: self.row.expires_at_ms,
            wave: None,
        }
    }
}
