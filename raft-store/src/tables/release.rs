//! Releases: a push with a plan is owed to nobody until a part of it is released.
//!
//! Such a push is stored as any other, its audience frozen; what it is owed by is marked as held. A *wave* releases a
//! slice of it: it has an id of its own, taken when it is released, so that the order of ids is the order of dispatch,
//! and edges know the push under that id and nothing of plans. [`PushSets::open`] finds the push by any of its ids.
//!
//! Waves follow from the plan, the entry's time and the tables alone: the leader only says that it is time.

use std::sync::Arc;

use cluster_proto::{
    Message, PushId, State, TerminalNo, TerminalSet,
    command::{OnLow, Pace, ReleasePlan, Stage},
    rows::{AudienceRow, ReleasePhase, ReleaseRow, Slice, WaveRow},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::{
    GROUP, broad, collapse,
    db::{Read, read},
    error::StoreError,
    keys, owed,
    push::PushSets,
    txn::Txn,
    value::Stored as _,
};
use crate::{Effect, effect::AcceptedPush};

/// Most waves a plan by pace is cut into: one of very many terminals at a slow pace is released in larger parts, less
/// often.
const WAVES_MAX: u64 = 4_096;
/// A pace is kept from second to second, not within one.
const STEP_MS: u64 = 1_000;
/// A stage that has reached nobody is looked at again after so long.
const NOBODY_REACHED_MS: u64 = 10_000;
/// The whole, in hundredths of a percent.
const WHOLE: u64 = 10_000;

/// The waves of a push, in the order of their release.
#[derive(Debug, Default)]
pub(crate) struct Waves(Vec<(PushId, Slice)>);

impl Waves {
    pub(crate) fn load(tables: &impl Read, push: PushId) -> Result<Self, StoreError> {
        let mut waves = Vec::new();
        tables.scan_prefix(&keys::waves_of(push), &mut |key, bytes| {
            waves.push((owed::push_of(key)?, WaveRow::decode(key, bytes)?.slice));
            Ok(true)
        })?;
        Ok(Self(waves))
    }

    /// Of a push that may have none.
    pub(crate) fn of(tables: &impl Read, sets: &PushSets) -> Result<Self, StoreError> {
        match sets.row.release {
            Some(_) => Self::load(tables, sets.id),
            None => Ok(Self::default()),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(PushId, Slice)> {
        self.0.iter()
    }

    /// Those of a set that are released.
    pub(crate) fn released(&self, set: &RoaringBitmap) -> RoaringBitmap {
        self.0.iter().map(|(_, slice)| slice.of(set)).union()
    }

    /// The id under which a terminal is owed the push, and the wave, if it is one's.
    pub(crate) fn of_terminal(&self, push: PushId, no: u32) -> (PushId, Option<WaveRow>) {
        match self.0.iter().find(|(_, slice)| slice.contains(no)) {
            Some((id, slice)) => (*id, Some(WaveRow { push, slice: *slice })),
            None => (push, None),
        }
    }
}

/// What a push with a plan begins with. `None`: there is nothing to wait for.
pub(crate) fn begin(txn: &Txn<'_>, plan: &ReleasePlan) -> Option<ReleaseRow> {
    let due_ms = begins_ms(txn, plan);
    if plan.pace == Pace::AtOnce && due_ms == txn.now_ms() {
        return None;
    }
    Some(ReleaseRow { phase: ReleasePhase::Waiting, due_ms, next: 0, released: 0 })
}

/// When the first wave is due: the plan says a true time.
fn begins_ms(txn: &Txn<'_>, plan: &ReleasePlan) -> u64 {
    match plan.not_before_ms {
        0 => txn.now_ms(),
        not_before_ms => txn.agreed.time.log_ms(not_before_ms).max(txn.now_ms()),
    }
}

/// Schedules follow what the log takes for the true time: looks at `limit` of them from one on (due, push), and answers where
/// to go on.
pub(crate) fn follow_time(
    txn: &mut Txn<'_>,
    (due_ms, push): (u64, PushId),
    limit: u32,
) -> Result<Option<(u64, PushId)>, StoreError> {
    let mut found = Vec::new();
    let end = keys::prefix_end(&keys::releases_due());
    txn.scan(&keys::release_due(due_ms, push), end, &mut |key, _| {
        found.extend(keys::time_of(key).zip(keys::push_of(key)));
        Ok(found.len() <= limit as usize)
    })?;
    let next = if found.len() > limit as usize { found.pop() } else { None };
    for (_, push) in found {
        let Some(mut sets) = PushSets::open(txn, push)? else { continue };
        let plan = sets.row.options.release.as_ref().filter(|plan| plan.not_before_ms > 0);
        let Some(due_ms) = plan.map(|plan| begins_ms(txn, plan)) else { continue };
        let before_ms = sets.row.release.map(|release| release.due_ms);
        if !has_begun(&sets) && before_ms != Some(due_ms) {
            schedule(txn, &mut sets, due_ms)?;
            sets.close(txn)?;
        }
    }
    Ok(next)
}

/// Somebody may have been released.
fn has_begun(sets: &PushSets) -> bool {
    sets.row.release.is_none_or(|release| release.next > 0 || release.phase == ReleasePhase::Done)
}

/// Its first wave is due then; its time to live begins with it.
fn schedule(txn: &mut Txn<'_>, sets: &mut PushSets, due_ms: u64) -> Result<(), StoreError> {
    let before_ms = sets.row.release.map_or(due_ms, |release| release.due_ms);
    if due_ms != before_ms {
        sets.live_from(txn, before_ms, due_ms)?;
    }
    wait_until(txn, sets, due_ms);
    Ok(())
}

/// The pushes whose release goes on at a time.
pub(crate) fn due(tables: &impl Read, now_ms: u64, limit: usize) -> Result<Vec<PushId>, StoreError> {
    let mut due = Vec::new();
    if limit > 0 {
        let end = keys::release_due(now_ms.saturating_add(1), PushId(0));
        tables.scan(&keys::releases_due(), end, &mut |key, _| {
            due.push(owed::push_of(key)?);
            Ok(due.len() < limit)
        })?;
    }
    Ok(due)
}

/// Goes on with the releases that are due at the time of the entry.
pub(crate) fn advance_due(txn: &mut Txn<'_>, limit: u32) -> Result<(), StoreError> {
    due(txn, txn.now_ms(), limit as usize)?.into_iter().try_for_each(|push| advance_if_due(txn, push, None))
}

/// `reached`: how many could have got it so far. Where that is asked and not said, it stays due.
pub(crate) fn advance_if_due(
    txn: &mut Txn<'_>,
    push: PushId,
    reached: Option<u64>,
) -> Result<(), StoreError> {
    let Some(mut sets) = PushSets::open(txn, push)? else { return Ok(()) };
    let is_due =
        |release: &ReleaseRow| release.phase == ReleasePhase::Waiting && release.due_ms <= txn.now_ms();
    let Some(release) = sets.row.release.filter(is_due) else { return Ok(()) };
    match reached {
        _ if !asks_who_could(&sets) => advance(txn, &mut sets, Some(release.released))?,
        // Nothing is known of how it goes until one of them connects.
        Some(0) => wait_until(txn, &mut sets, txn.now_ms() + NOBODY_REACHED_MS),
        Some(reached) => advance(txn, &mut sets, Some(reached))?,
        None => return Ok(()),
    }
    sets.close(txn)
}

/// Whether its next stage depends on how many could have got it.
pub(crate) fn asks_who_could(sets: &PushSets) -> bool {
    let Some((plan, release)) = sets.row.options.release.as_ref().zip(sets.row.release) else { return false };
    let Pace::StagesOfReached { stages, .. } = &plan.pace else { return false };
    let before = (release.next as usize).checked_sub(1).and_then(|before| stages.get(before));
    release.released > 0 && before.is_some_and(|stage| stage.delivered_min > 0)
}

/// Releases no more until [`resume`].
pub(crate) fn hold(txn: &mut Txn<'_>, sets: &mut PushSets) {
    if let Some(release) = sets.row.release
        && release.phase == ReleasePhase::Waiting
    {
        set_phase(txn, sets, ReleasePhase::Held);
    }
}

/// Goes on, whatever the share of those who have it.
pub(crate) fn resume(txn: &mut Txn<'_>, sets: &mut PushSets) -> Result<(), StoreError> {
    match sets.row.release.map(|release| release.phase) {
        Some(ReleasePhase::Held | ReleasePhase::HeldLow(_)) => {
            let begins_ms = sets.row.options.release.as_ref().map_or(0, |plan| begins_ms(txn, plan));
            if txn.now_ms() < begins_ms && !has_begun(sets) {
                return schedule(txn, sets, begins_ms);
            }
            advance(txn, sets, None)
        }
        _ => Ok(()),
    }
}

/// The push is withdrawn, or settled: nothing more is released. That it was halted stays known.
pub(crate) fn stop(txn: &mut Txn<'_>, sets: &mut PushSets) {
    let Some(release) = sets.row.release else { return };
    if matches!(release.phase, ReleasePhase::Halted(_)) {
        txn.delete(keys::halted(sets.id));
    } else if release.phase != ReleasePhase::Done {
        set_phase(txn, sets, ReleasePhase::Done);
    }
}

/// The rows of its waves, when the push is purged.
pub(crate) fn remove_waves(txn: &mut Txn<'_>, sets: &PushSets) -> Result<(), StoreError> {
    for (wave, slice) in Waves::of(txn, sets)?.iter() {
        txn.delete(keys::wave(*wave));
        txn.delete(keys::wave_of(sets.id, slice.last(), *wave));
    }
    Ok(())
}

/// The next wave, and when the one after it is due. `of`: what those who have it are a share of; absent: without a look at them.
fn advance(txn: &mut Txn<'_>, sets: &mut PushSets, of: Option<u64>) -> Result<(), StoreError> {
    let Some((plan, release)) = sets.row.options.release.clone().zip(sets.row.release) else { return Ok(()) };
    match plan.pace {
        Pace::AtOnce => {
            release_wave(txn, sets, Slice::All)?;
            set_phase(txn, sets, ReleasePhase::Done);
        }
        Pace::PerSecond(per_second) => {
            let size = u64::from(per_second).max(sets.row.audience_len.div_ceil(WAVES_MAX)).max(1);
            advance_by(txn, sets, size, size * STEP_MS / u64::from(per_second.max(1)))?;
        }
        Pace::Over(period_ms) => {
            let waves = (period_ms / STEP_MS).clamp(1, WAVES_MAX);
            advance_by(txn, sets, sets.row.audience_len.div_ceil(waves).max(1), period_ms / waves)?;
        }
        Pace::Stages { stages, on_low } | Pace::StagesOfReached { stages, on_low } => {
            let at = release.next as usize;
            let before = at.checked_sub(1).and_then(|before| stages.get(before));
            if let Some(share) = before.zip(of).and_then(|(stage, of)| too_low(sets, stage, of)) {
                match on_low {
                    OnLow::Hold => set_phase(txn, sets, ReleasePhase::HeldLow(share)),
                    OnLow::Halt => {
                        set_phase(txn, sets, ReleasePhase::Halted(share));
                        txn.put(keys::halted(sets.id), &());
                    }
                }
                return Ok(());
            }
            let Some(stage) = stages.get(at) else {
                set_phase(txn, sets, ReleasePhase::Done);
                return Ok(());
            };
            release_wave(
                txn,
                sets,
                Slice::Buckets { from: before.map_or(0, |stage| stage.upto), to: stage.upto },
            )?;
            set_next(sets, release.next + 1);
            if at + 1 == stages.len() {
                set_phase(txn, sets, ReleasePhase::Done);
            } else {
                wait_until(txn, sets, txn.now_ms().saturating_add(stage.wait_ms));
            }
        }
    }
    Ok(())
}

/// The share of so many who have acknowledged, if it is below what the stage wants.
fn too_low(sets: &PushSets, stage: &Stage, of: u64) -> Option<u16> {
    let share = (sets.count(State::Delivered) * WHOLE).checked_div(of)?.min(WHOLE) as u16;
    (share < stage.delivered_min).then_some(share)
}

/// The next `size` terminals by number. Without a leader for a while the pace goes on as it was: what was missed is not
/// made up for.
fn advance_by(txn: &mut Txn<'_>, sets: &mut PushSets, size: u64, interval_ms: u64) -> Result<(), StoreError> {
    let Some(release) = sets.row.release else { return Ok(()) };
    let (last, is_last) = next_by_number(txn, sets, release.next, size)?;
    if let Some(last) = last {
        release_wave(txn, sets, Slice::Numbers { first: release.next, last })?;
    }
    match last.and_then(|last| last.checked_add(1)).filter(|_| !is_last) {
        Some(next) => {
            set_next(sets, next);
            let planned_ms = release.due_ms.saturating_add(interval_ms);
            let next_ms = if planned_ms < txn.now_ms() { txn.now_ms() + interval_ms } else { planned_ms };
            wait_until(txn, sets, next_ms);
        }
        None => set_phase(txn, sets, ReleasePhase::Done),
    }
    Ok(())
}

/// The last of the next `size` pending terminals from number `from` on, and whether they are the last of all.
fn next_by_number(
    txn: &Txn<'_>,
    sets: &PushSets,
    from: u32,
    size: u64,
) -> Result<(Option<u32>, bool), StoreError> {
    let blocks = match &sets.row.audience {
        AudienceRow::Small(_) => return Ok(nth(&sets.in_state(txn, State::Pending)?, from, size)),
        AudienceRow::Broad(_) => broad::blocks(txn, sets.id)?,
    };
    let (mut last, mut left) = (None, size);
    for block in blocks.into_iter().filter(|block| *block >= TerminalNo(from).block()) {
        let pending = &txn.block(sets.id, block)?.pending;
        let available = pending.len() - pending.range_cardinality(..from);
        if available > 0 && left == 0 {
            return Ok((last, false));
        }
        let (found, is_last) = nth(pending, from, left);
        last = found.or(last);
        if !is_last {
            return Ok((last, false));
        }
        left -= available.min(left);
    }
    Ok((last, true))
}

/// The last of the next `size` numbers of a set from `from` on, and whether it is the last of the set.
fn nth(set: &RoaringBitmap, from: u32, size: u64) -> (Option<u32>, bool) {
    let below = set.range_cardinality(..from);
    let upto = (below + size).min(set.len());
    let last = upto.checked_sub(1).filter(|_| upto > below).and_then(|rank| set.select(rank as u32));
    (last, upto == set.len())
}

/// Releases a slice: whoever is pending in it is owed the push from now on, under the id of the wave.
fn release_wave(txn: &mut Txn<'_>, sets: &mut PushSets, slice: Slice) -> Result<(), StoreError> {
    let pending = match &sets.row.audience {
        AudienceRow::Small(_) => slice.of(&sets.in_state(txn, State::Pending)?),
        AudienceRow::Broad(_) => pending_in(txn, sets.id, slice)?,
    };
    let Some(release) = &mut sets.row.release else { return Ok(()) };
    let is_first = release.released == 0;
    release.released += pending.len();
    if pending.is_empty() {
        return Ok(());
    }
    txn.head.last_push += 1;
    let wave = PushId::new(GROUP, txn.head.last_push);
    let row = WaveRow { push: sets.id, slice };
    txn.insert(keys::wave(wave), &row);
    txn.insert(keys::wave_of(sets.id, slice.last(), wave), &row);
    sets.owe_wave(txn, wave, row, &pending)?;
    // Now it has come to them it replaces what is older.
    let collapses = sets.keyed().is_some();
    if collapses {
        collapse::mark_again(txn, sets.id, sets.row.release.map_or(0, |release| release.released));
    }
    let qos0 = slice.of(&sets.qos0(txn)?);
    if let Some(message) = txn.read::<Message>(&keys::payload(sets.id))? {
        txn.effects.push(Effect::Accepted(Arc::new(AcceptedPush {
            push: wave,
            of: sets.id,
            message: Arc::new(message),
            pending: TerminalSet(pending),
            shown: sets.row.shown && is_first,
            qos0: TerminalSet(qos0),
            expires_at_ms: sets.row.expires_at_ms,
            urgent: sets.row.options.urgent,
            collapses,
        })));
    }
    Ok(())
}

/// Who of a broad push is pending in a slice.
pub(crate) fn pending_in(
    tables: &impl Read,
    push: PushId,
    slice: Slice,
) -> Result<RoaringBitmap, StoreError> {
    let mut all = RoaringBitmap::new();
    for block in broad::blocks(tables, push)? {
        let touches = match slice {
            Slice::Numbers { first, last } => {
                (TerminalNo(first).block()..=TerminalNo(last).block()).contains(&block)
            }
            Slice::All | Slice::Buckets { .. } => true,
        };
        if touches {
            all |= slice.of(&tables.block(push, block)?.pending);
        }
    }
    Ok(all)
}

fn wait_until(txn: &mut Txn<'_>, sets: &mut PushSets, due_ms: u64) {
    set_phase(txn, sets, ReleasePhase::Waiting);
    if let Some(release) = &mut sets.row.release {
        release.due_ms = due_ms;
        txn.put(keys::release_due(due_ms, sets.id), &());
    }
}

fn set_next(sets: &mut PushSets, next: u32) {
    if let Some(release) = &mut sets.row.release {
        release.next = next;
    }
}

/// Leaves the queue, if it was in it.
fn set_phase(txn: &mut Txn<'_>, sets: &mut PushSets, phase: ReleasePhase) {
    let Some(release) = &mut sets.row.release else { return };
    if release.phase == ReleasePhase::Waiting {
        txn.delete(keys::release_due(release.due_ms, sets.id));
    }
    release.phase = phase;
}

/// The wave of an id, if it is one's.
pub(crate) fn wave(tables: &impl Read, id: PushId) -> Result<Option<WaveRow>, StoreError> {
    read(tables, &keys::wave(id))
}

/// The wave a terminal was released with, without a look at the others; absent: it is not released to it.
pub(crate) fn wave_with(
    tables: &impl Read,
    push: PushId,
    no: TerminalNo,
) -> Result<Option<(PushId, WaveRow)>, StoreError> {
    let mut found = None;
    let end = keys::prefix_end(&keys::waves_of(push));
    // By number the first that is visited has it; others are as few as stages.
    tables.scan(&keys::waves_from(push, no), end, &mut |key, bytes| {
        let wave = WaveRow::decode(key, bytes)?;
        if wave.slice.contains(no.0) {
            found = Some((owed::push_of(key)?, wave));
        }
        Ok(found.is_none())
    })?;
    Ok(found)
}

/// Waves with ids in `after+1..=upto`, in order.
pub(crate) fn waves_after(
    tables: &impl Read,
    after: PushId,
    upto: PushId,
    limit: usize,
) -> Result<Vec<(PushId, WaveRow)>, StoreError> {
    let mut waves = Vec::new();
    if limit > 0 && after < upto {
        let end = keys::after(keys::wave(upto));
        tables.scan(&keys::after(keys::wave(after)), end, &mut |key, bytes| {
            waves.push((owed::push_of(key)?, WaveRow::decode(key, bytes)?));
            Ok(waves.len() < limit)
        })?;
    }
    Ok(waves)
}
