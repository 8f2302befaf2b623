//! Writes the waves of a release, and tells the leader to dispatch them. A *step* is one advance of the
//! release, and writes a wave for each text that its terminals need.

use std::sync::Arc;

use cluster_proto::{
    Feature, PushId, Qos, TerminalSet,
    rows::{AudienceRow, LocalizedRow, Slice, WaveRow},
};
use roaring::RoaringBitmap;

use super::{
    audience_filter::AudienceFilter, broad, by_user::ByUser, collapse_keys, deadlines, localized, members,
    sets::PushSets, supersede, texts::Texts, wake_sets, waves,
};
use crate::{
    Effect,
    effect::AcceptedPush,
    storage::{db::Read as _, error::StoreError, keys, txn::Txn},
};

/// The most steps of a paced release. A large audience at a slow pace is released in larger parts, less often. Steps
/// that are cut short by `ByUser::rows_per_step` can exceed this limit and `WAVES_MAX`.
const STEPS_MAX: u64 = 4_096;
/// The most waves of a paced release. A step may make one wave per text, so a push with many texts gets fewer steps.
const WAVES_MAX: u64 = 4 * STEPS_MAX;

/// The filters and options that the waves of one step share.
pub(super) struct WaveWriter<'a> {
    pub(super) filter: AudienceFilter,
    pub(super) by_user: ByUser,
    pub(super) localized: Option<&'a LocalizedRow>,
    /// The push is only for the terminals that were online when it was accepted.
    pub(super) is_online_only: bool,
}

impl WaveWriter<'_> {
    pub(super) fn steps_max(&self) -> u64 {
        STEPS_MAX.min(WAVES_MAX / (self.texts().all().count() as u64 + 1))
    }

    fn texts(&self) -> Texts<'_> {
        let own = self.localized.map(|row| row.languages.as_slice()).unwrap_or_default();
        Texts { own, variants: &self.by_user.variants }
    }

    /// Settles those of `pending` that must not receive the push, and returns the others.
    fn pass(
        &self,
        txn: &mut Txn<'_>,
        sets: &mut PushSets,
        pending: RoaringBitmap,
    ) -> Result<RoaringBitmap, StoreError> {
        let pending = self.filter.pass(txn, sets, pending)?;
        self.by_user.pass(txn, sets, pending)
    }

    /// Releases the push to the pending terminals of `slice` that `pass` lets through, if there are any.
    pub(super) fn release(
        &self,
        txn: &mut Txn<'_>,
        sets: &mut PushSets,
        slice: Slice,
    ) -> Result<(), StoreError> {
        let mut pending = sets.pending_in(txn, slice)?;
        // Below level 8, resuming a small push by the id of a wave releases only that wave's terminals.
        if matches!(sets.row.audience, AudienceRow::Small(_)) {
            pending = sets.in_part(txn, &pending)?;
        }
        let pending = self.pass(txn, sets, pending)?;
        if pending.is_empty() {
            return Ok(());
        }
        if !self.is_online_only {
            deadlines::start(txn, sets, slice)?;
        }
        if self.localized.is_some() {
            let expires_at_ms = sets.row.expires_at_ms;
            return self.write_by_text(txn, sets, pending, expires_at_ms).map(drop);
        }
        let wave = txn.take_push_id();
        self.write(txn, sets, wave, slice, pending)
    }

    /// Like [`Self::release`], but starts at the terminal number `cursor`, and stops at the limit on reading
    /// users (`ByUser::rows_per_step`). Returns whether the slice is finished. If it is not, stores the next
    /// cursor.
    pub(super) fn release_step(
        &self,
        txn: &mut Txn<'_>,
        sets: &mut PushSets,
        slice: Slice,
        cursor: Option<u32>,
    ) -> Result<bool, StoreError> {
        let first = cursor.unwrap_or(0);
        // Only a localized push can release part of a slice, because only its waves store their members.
        let beyond = self.by_user.first_beyond_step(txn, sets, first)?.filter(|_| self.localized.is_some());
        if cursor.is_none() && beyond.is_none() {
            return self.release(txn, sets, slice).map(|()| true);
        }
        let reached =
            sets.pending_in(txn, Slice::Numbers { first, last: beyond.map_or(u32::MAX, |no| no - 1) })?;
        let (pending, expires_at_ms) = (sets.in_slice(txn, slice, &reached)?, sets.row.expires_at_ms);
        self.release_until(txn, sets, pending, expires_at_ms)?;
        match beyond {
            Some(no) => txn.put(keys::stage_cursor(sets.id), &no),
            None => txn.delete(keys::stage_cursor(sets.id)),
        }
        Ok(beyond.is_none())
    }

    /// Releases a localized push to its entire audience at once. Even if no terminal is pending, the fallback deadline
    /// starts and best-effort subscribers get their copy, as they do for a push without waves.
    pub(super) fn release_all(&self, txn: &mut Txn<'_>, sets: &mut PushSets) -> Result<(), StoreError> {
        let (pending, expires_at_ms) = (sets.pending_in(txn, Slice::All)?, sets.row.expires_at_ms);
        let pending = self.pass(txn, sets, pending)?;
        deadlines::start(txn, sets, Slice::All)?;
        self.write_by_text(txn, sets, pending, expires_at_ms).map(drop)
    }

    /// Releases a localized push to those of `pending` that `pass` lets through. Their waves expire at `expires_at_ms`.
    pub(super) fn release_until(
        &self,
        txn: &mut Txn<'_>,
        sets: &mut PushSets,
        pending: RoaringBitmap,
        expires_at_ms: u64,
    ) -> Result<(), StoreError> {
        let pending = self.pass(txn, sets, pending)?;
        if pending.is_empty() {
            return Ok(());
        }
        for slice in self.write_by_text(txn, sets, pending, expires_at_ms)? {
            deadlines::start(txn, sets, slice)?;
            if let Some(at_ms) = localized::early_expiry(sets, slice) {
                txn.put_timer(sets.row.app, keys::expiry(at_ms, sets.id), &());
            }
        }
        Ok(())
    }

    /// Writes one wave for each text that is needed, and returns their slices.
    fn write_by_text(
        &self,
        txn: &mut Txn<'_>,
        sets: &mut PushSets,
        pending: RoaringBitmap,
        expires_at_ms: u64,
    ) -> Result<Vec<Slice>, StoreError> {
        members::mark_released(txn, sets.id, &pending)?;
        let mut parts = self.texts().choose(txn, sets, pending)?;
        if needs_best_effort_copy(sets) {
            // Best-effort subscribers get the first wave, which must have the default text.
            parts.entry(None).or_default();
        }
        let mut slices = Vec::new();
        for (text, part) in parts {
            let wave = txn.take_push_id();
            let slice = Slice::Members { wave, text, expires_at_ms };
            members::insert(txn, sets.id, wave, &part);
            self.write(txn, sets, wave, slice, part)?;
            slices.push(slice);
        }
        Ok(slices)
    }

    /// Stores one wave, so that `pending` are owed the push under the id `wave`, and tells the leader to dispatch it.
    fn write(
        &self,
        txn: &mut Txn<'_>,
        sets: &mut PushSets,
        wave: PushId,
        slice: Slice,
        pending: RoaringBitmap,
    ) -> Result<(), StoreError> {
        let reaches_best_effort = needs_best_effort_copy(sets) && slice.text().is_none();
        let Some(release) = &mut sets.row.release else { return Ok(()) };
        release.released += pending.len();
        let released = release.released;
        let row = WaveRow { push: sets.id, slice };
        txn.insert(keys::wave(wave), &row);
        txn.insert(keys::wave_of(sets.id, slice.last(), wave), &row);
        if txn.has(Feature::ReleaseRecords) && is_late(txn, sets, wave)? {
            txn.insert(keys::wave_time(wave), &txn.now_ms());
        }
        sets.owe_wave(txn, wave, row, &pending)?;
        wake_sets::queue(txn, sets.row.app, sets.id, wave, sets.row.options.urgent)?;
        // Each wave restarts the search for older pushes, because a push replaces them only for released terminals.
        let collapses = sets.keyed().is_some();
        if collapses {
            collapse_keys::mark_again(txn, sets.id, released);
        }
        let marked = match (slice, &sets.row.audience) {
            (Slice::Members { .. }, AudienceRow::Broad(_)) => broad::marked_of(txn, sets.id, &pending)?,
            _ => sets.in_slice(txn, slice, &sets.marked(txn)?)?,
        };
        let Some(message) = sets.message_in(txn, slice.text())? else { return Ok(()) };
        if message.qos != Qos::AtMostOnce && !self.is_online_only {
            supersede::start(txn, sets, wave, &pending)?;
        }
        txn.effects.push(Effect::Accepted(Arc::new(AcceptedPush {
            head: sets.row.options.head(wave, slice.expires_at_ms(sets.row.expires_at_ms)),
            of: sets.id,
            accepted_at_ms: None,
            message: Arc::new(message),
            pending: TerminalSet::from(pending),
            is_whole_audience: false,
            reaches_best_effort,
            marked: TerminalSet::from(marked),
            collapses,
            will_of: None,
        })));
        Ok(())
    }
}

/// Returns whether a wave counts as released later than its push was accepted. That is so if log time has
/// advanced since. Log time may stand still, so a wave of a push with a collapse key is also late if another
/// push has taken an id in between.
fn is_late(txn: &Txn<'_>, sets: &PushSets, wave: PushId) -> Result<bool, StoreError> {
    if txn.now_ms() != sets.row.accepted_at_ms {
        return Ok(true);
    }
    let previous = PushId(wave.0 - 1);
    if sets.keyed().is_none() || previous == sets.id {
        return Ok(false);
    }
    let is_own = waves::find(txn, previous)?.is_some_and(|row| row.push == sets.id);
    Ok(!is_own || txn.get(&keys::wave_time(previous))?.is_some())
}

/// Returns whether best-effort subscribers have yet to get their copy of the push.
fn needs_best_effort_copy(sets: &PushSets) -> bool {
    sets.row.reaches_best_effort && sets.row.release.is_some_and(|release| release.released == 0)
}
