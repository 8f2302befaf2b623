//! Decides what depends on the user when a push is released: the variant, and whether a frequency cap stops the push.
//!
//! These decisions read the user of each terminal, so a push with variants or caps is released to a large audience over
//! several log entries. The part that one entry releases is a *step*.

use cluster_proto::{DropReason, State, TerminalNo, rows::AudienceRow, sending::Cap, variant::VariantsRow};
use roaring::RoaringBitmap;

use super::{broad, caps, sets::PushSets, variants};
use crate::{
    app::rules,
    storage::{db::Read as _, error::StoreError, txn::Txn},
    terminal::{categories, users::column},
};

/// A step of a release may spend 1/`BUDGET_PART` of a log entry's budget on reading users. Apply depends on this.
const BUDGET_PART: u32 = 8;

#[derive(Debug)]
pub(crate) struct ByUser {
    pub(super) variants: VariantsRow,
    caps: Vec<Cap>,
}

impl ByUser {
    pub(crate) fn of(txn: &Txn<'_>, push: &PushSets) -> Result<Self, StoreError> {
        let category = if txn.agreed.has_rules { categories::of_push(txn, push.id)? } else { None };
        Ok(Self {
            variants: variants::of(txn, push)?,
            caps: rules::caps(txn, push.row.app, category.as_deref())?,
        })
    }

    pub(crate) fn is_used(&self) -> bool {
        !self.variants.0.is_empty() || !self.caps.is_empty()
    }

    /// Returns how many rows of the terminal-to-user index one step of a release may read. Returns `None` if
    /// the push has neither variants nor caps, and so reads no users.
    pub(super) fn rows_per_step(&self, txn: &Txn<'_>) -> Option<usize> {
        self.is_used().then(|| txn.agreed.step_rows.div_ceil(BUDGET_PART) as usize)
    }

    /// Returns the first pending terminal, from number `from` on, that must wait for the next step because
    /// reading its user would exceed `rows_per_step`. Returns `None` if all terminals fit into this step, as
    /// they always do for a small push or one without variants and caps.
    pub(super) fn first_beyond_step(
        &self,
        txn: &Txn<'_>,
        push: &PushSets,
        from: u32,
    ) -> Result<Option<u32>, StoreError> {
        let (Some(mut rows), AudienceRow::Broad(_)) = (self.rows_per_step(txn), &push.row.audience) else {
            return Ok(None);
        };
        for block in
            broad::blocks(txn, push.id)?.into_iter().filter(|block| *block >= TerminalNo(from).block())
        {
            if let Some(no) = column::first_beyond(&txn.block(push.id, block)?.pending, from, &mut rows) {
                return Ok(Some(no));
            }
        }
        Ok(None)
    }

    /// Assigns each terminal its user's variant. Unless that is a holdout variant, counts the push against the user's
    /// frequency caps. Returns the terminals in a holdout variant, and those that a cap stops. `persons` is the result
    /// of [`column::persons`].
    pub(crate) fn decide(
        &self,
        txn: &mut Txn<'_>,
        push: &PushSets,
        mut persons: Vec<(u32, u32)>,
    ) -> Result<(RoaringBitmap, RoaringBitmap), StoreError> {
        let held_out = variants::assign(txn, push.id, &self.variants, &persons)?;
        persons.retain(|(no, _)| !self.caps.is_empty() && !held_out.contains(*no));
        Ok((held_out, caps::admit(txn, (push.row.app, push.id), &self.caps, &persons)?))
    }

    /// Assigns variants to the terminals of a wave, drops those in a holdout variant or at a frequency cap, and returns
    /// the others.
    pub(super) fn pass(
        &self,
        txn: &mut Txn<'_>,
        push: &mut PushSets,
        mut pending: RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        if !self.is_used() {
            return Ok(pending);
        }
        let persons = column::persons(txn, push.row.app, &pending)?;
        let (held_out, capped) = self.decide(txn, push, persons)?;
        for (dropped, reason) in [(held_out, DropReason::HeldOut), (capped, DropReason::Capped)] {
            if !dropped.is_empty() {
                push.settle(txn, &dropped, State::Dropped(reason))?;
                pending -= dropped;
            }
        }
        Ok(pending)
    }
}
