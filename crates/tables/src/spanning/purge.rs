//! Purges settled pushes. This returns their bytes to the app's quota, records the purge for its receipt stream, and
//! frees the temporary numbers that waited for them.

use cluster_proto::{
    AppId, AppReceipt, Feature, PushId, PushKind,
    rows::{AudienceRow, Sender, Slot},
};

use super::keep_totals;
use crate::{
    Applied,
    app::quotas,
    backlog::{PURGED_PER_STEP_MAX, ROWS_PER_STEP_MAX},
    fallback::stream as hand_overs,
    push::{
        audience_filter, enough, labels, late_reports, recalls, release,
        sets::{self, PushSets, written},
        stored, waiting, wake_sets,
    },
    receipts::deltas,
    storage::{
        bundle::{BUNDLE_LEN_MAX, Bundle, StoredPush},
        db::Read as _,
        error::StoreError,
        keys::{self, Key},
        txn::Txn,
    },
    terminal::{categories, numbers},
};

/// A partly purged bundle keeps its messages in one row if another of its pushes is due for purging within this time.
/// Apply depends on this.
const DUE_SOON_MS: u64 = 10_000;
/// The purge of a push whose fallback is unfinished is tried again after this time. Apply depends on this.
const POSTPONED_MS: u64 = 3_600_000;
/// The queue of settled pushes is read in pages of only this many keys, because a key may stand for a whole bundle.
const PAGE_LEN: usize = 128;
/// Removing this many per-push rows of a bundle, such as idempotency keys and labels, counts as one of
/// [`Step::items`]. Apply depends on this.
const ROWS_PER_ITEM: usize = 16;

/// Purges about `limit` of the pushes from `sender` that settled before `settled_before_ms`, oldest first. The due
/// pushes of one bundle are purged together.
pub(crate) fn pushes(
    txn: &mut Txn<'_>,
    sender: Sender,
    settled_before_ms: u64,
    limit: u32,
) -> Result<Applied, StoreError> {
    txn.write_bundles();
    remove_due(txn, sender, settled_before_ms, limit as usize)?;
    find_oldest(txn)?;
    recalls::forget_purged(txn)?;
    let limit = if txn.has(Feature::BoundedPurge) { limit.min(PURGED_PER_STEP_MAX) } else { limit };
    numbers::give_back_purged(txn, limit as usize)?;
    Ok(Applied::Done)
}

fn remove_due(
    txn: &mut Txn<'_>,
    sender: Sender,
    settled_before_ms: u64,
    limit: usize,
) -> Result<(), StoreError> {
    let (mut step, mut from, mut keys_left) = (Step::default(), keys::retentions(sender), limit);
    while keys_left > 0 {
        let mut page = Vec::new();
        txn.scan(&from, keys::retention(sender, settled_before_ms, PushId(0)), &mut |key, _| {
            page.push(Key::from(key));
            Ok(page.len() < keys_left.min(PAGE_LEN))
        })?;
        keys_left = if page.len() < PAGE_LEN { 0 } else { keys_left - page.len() };
        for key in page {
            let push = keys::push_in(&key)?;
            let is_postponed = sender == Sender::BackEnd && hand_overs::blocks_purge(txn, push)?;
            if !is_postponed && !step.remove(txn, push, settled_before_ms)? {
                return Ok(());
            }
            from = keys::after(key.clone());
            txn.delete(key);
            if is_postponed {
                txn.put(
                    keys::retention(sender, settled_before_ms.min(txn.now_ms()) + POSTPONED_MS, push),
                    &(),
                );
                step.items += 1;
            }
            if (step.pushes >= limit || step.items >= PURGED_PER_STEP_MAX as usize)
                && txn.has(Feature::BoundedPurge)
            {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// The work of one command that removes pushes.
#[derive(Debug, Default)]
pub(super) struct Step {
    pushes: usize,
    /// The work that counts towards [`PURGED_PER_STEP_MAX`]: one item for a push with its own rows or a postponed
    /// purge, and at least one for a bundle (see [`ROWS_PER_ITEM`]).
    items: usize,
    /// The rows that the step has changed, apart from the few that every push has.
    rows: u64,
}

impl Step {
    /// Removes a settled push or, if it is in a bundle, all pushes there that settled before `settled_before_ms`.
    /// Returns `false`, and leaves the push, if this command has no room for that.
    pub(super) fn remove(
        &mut self,
        txn: &mut Txn<'_>,
        id: PushId,
        settled_before_ms: u64,
    ) -> Result<bool, StoreError> {
        if self.rows >= ROWS_PER_STEP_MAX && txn.has(Feature::BoundedPurge) {
            return Ok(false);
        }
        match txn.find_push(id)? {
            Some(StoredPush::Row(row)) => {
                self.rows += remove_alone(txn, &PushSets::of_row(id, row))?;
                self.pushes += 1;
                self.items += 1;
            }
            Some(StoredPush::Bundle(bundle)) if !bundle.is_empty() => {
                self.rows += txn.file_upto(id, (ROWS_PER_STEP_MAX - self.rows) as usize) as u64;
                if txn.is_young(id) {
                    return Ok(false);
                }
                self.remove_from(txn, &bundle, settled_before_ms, None)?;
            }
            Some(StoredPush::Bundle(_)) | None => {}
        }
        Ok(true)
    }

    /// Removes one settled push. If it is in a bundle, the bundle must already have its owed rows (`Txn::file_upto`)
    /// and a row for each message (`Txn::set_messages_apart`).
    pub(super) fn remove_only(&mut self, txn: &mut Txn<'_>, id: PushId) -> Result<(), StoreError> {
        match txn.find_push(id)? {
            Some(StoredPush::Row(row)) => remove_alone(txn, &PushSets::of_row(id, row)).map(drop),
            Some(StoredPush::Bundle(bundle)) => self.remove_from(txn, &bundle, u64::MAX, Some(id)),
            None => Ok(()),
        }
    }

    /// Removes from a bundle the pushes that settled before `settled_before_ms`, or just the push `only`.
    ///
    /// The remaining messages get rows of their own, so that one offline terminal does not keep all the
    /// bundle's messages stored. That is postponed if another of its pushes is due for purging soon, to avoid
    /// copying messages that are about to be deleted.
    fn remove_from(
        &mut self,
        txn: &mut Txn<'_>,
        bundle: &Bundle,
        settled_before_ms: u64,
        only: Option<PushId>,
    ) -> Result<(), StoreError> {
        let settled_before =
            |slot: &Slot, ms: u64| bundle.settled_at_ms(slot).is_some_and(|at_ms| at_ms < ms);
        let (due, kept): (Vec<_>, Vec<_>) = bundle.slots().partition(|(id, slot)| {
            only.is_none_or(|only| only == *id) && settled_before(slot, settled_before_ms)
        });
        let Some(&(last, _)) = due.last() else { return Ok(()) };
        let mut index_rows = 0;
        let has_reports = bundle.row().targets.iter().any(|target| target.reported != 0);
        for &(id, slot) in &due {
            if has_reports {
                late_reports::forget(txn, id)?;
            }
            if bundle.row().sender == Sender::BackEnd {
                index_rows += remove_indexes(txn, bundle.app(), id, slot.idempotency.as_deref())?;
            }
            if slot.kind == PushKind::Identity {
                index_rows += wake_sets::forget(txn, bundle.app(), id)?;
            }
            if slot.has_category {
                txn.delete(keys::push_category(id));
                index_rows += 1;
            }
            if slot.has_personal {
                txn.delete(keys::personal(id));
            }
        }
        count_removed(txn, bundle.app(), last, due.iter().map(|(_, slot)| slot.size).sum())?;
        let ids = |slots: &[(PushId, &Slot)]| slots.iter().map(|(id, _)| *id).collect::<Vec<_>>();
        let due_ids = ids(&due);
        index_rows += written::forget(txn, &due_ids)?;
        txn.remove_from_bundle(bundle, &due_ids);
        self.pushes += due.len();
        let has_rows =
            |slot: &Slot| slot.idempotency.is_some() || slot.has_personal || bundle.are_messages_apart();
        let may_have_labels = txn.agreed.has_labels && bundle.row().sender == Sender::BackEnd;
        let with_rows = due.iter().filter(|(_, slot)| may_have_labels || has_rows(slot)).count();
        self.items += (with_rows + index_rows).div_ceil(ROWS_PER_ITEM).max(1);
        // The bundle's row is rewritten with the pushes that stay.
        self.rows += kept.len() as u64;

        let soon_ms = settled_before_ms.saturating_add(DUE_SOON_MS);
        if !bundle.are_messages_apart()
            && !kept.is_empty()
            && !kept.iter().any(|(_, slot)| settled_before(slot, soon_ms))
        {
            txn.set_messages_apart(bundle, &ids(&kept))?;
            self.rows += BUNDLE_LEN_MAX as u64;
        }
        Ok(())
    }
}

/// Removes a settled push that has rows of its own. Returns roughly how many rows were deleted, apart from the few that
/// every push has.
fn remove_alone(txn: &mut Txn<'_>, push: &PushSets) -> Result<u64, StoreError> {
    let PushSets { id, ref row, .. } = *push;
    remove_indexes(txn, row.app, id, row.idempotency.as_deref())?;
    let mut rows = release::remove_waves(txn, push)?;
    rows += (written::forget(txn, &[id])? + wake_sets::forget(txn, row.app, id)?) as u64;
    rows += hand_overs::forget(txn, push)?;
    rows += enough::forget(txn, push)?;
    waiting::forget(txn, push)?;
    push.forget_halt(txn);
    if AppReceipt::ALL.into_iter().any(|what| push.count_reported(what) > 0) {
        late_reports::forget(txn, id)?;
    }
    categories::forget(txn, id)?;
    audience_filter::forget(txn, push)?;
    if let AudienceRow::Broad(_) = row.audience {
        for key in txn.keys(&keys::set_blocks(id), usize::MAX)? {
            txn.delete(key);
            rows += 1;
        }
    }
    count_removed(txn, row.app, id, row.size)?;
    if push.keyed().is_some() {
        // Cancel the leader's search for older pushes to replace, in case it is unfinished.
        txn.delete(keys::collapse(id));
    }
    let sender = sets::sender_of_row(txn, id)?;
    if sender == Sender::Terminal {
        txn.delete(keys::published(id));
    }
    if let Some(at_ms) = row.settled_at_ms {
        txn.delete(keys::retention(sender, at_ms, id));
    }
    if sender == Sender::BackEnd && txn.has(Feature::Provenance) {
        txn.delete(keys::provenance(id));
    }
    txn.delete(keys::payload(id));
    txn.delete(keys::push(id));
    Ok(rows)
}

/// Removes a push's idempotency key and labels, and adds the push to its campaign's totals. Must be called
/// before the push's sets are deleted. Returns how many labels it had.
fn remove_indexes(txn: &mut Txn<'_>, app: AppId, id: PushId, key: Option<&str>) -> Result<usize, StoreError> {
    if let Some(key) = key {
        txn.delete(keys::idempotency(app, key));
    }
    let labels = labels::forget(txn, app, id)?;
    keep_totals::add(txn, app, id, &labels).map(|()| labels.len())
}

/// Updates an app's quota and receipt stream for removed pushes, of which `last` has the highest id.
fn count_removed(txn: &mut Txn<'_>, app: AppId, last: PushId, size: u64) -> Result<(), StoreError> {
    quotas::count_bytes(txn, app, -(size as i64))?;
    deltas::forget(txn, app, last)
}

/// Advances `oldest_push` past the purged pushes, so that later scans skip them.
pub(super) fn find_oldest(txn: &mut Txn<'_>) -> Result<(), StoreError> {
    txn.write_bundles();
    let last = txn.push_id(txn.head.last_push);
    let mut oldest = None;
    stored::scan(txn, txn.push_id(txn.head.oldest_push)..=last, &mut |push| {
        oldest = Some(push.id);
        Ok(false)
    })?;
    txn.head.oldest_push = oldest.map_or(txn.head.last_push + 1, PushId::counter);
    Ok(())
}
