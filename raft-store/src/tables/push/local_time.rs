//! Decides to whom a push at a local time is released next, and expires it zone by zone.
//!
//! A step runs at the time of every group of zones, even of one without terminals so far. It takes the terminals that
//! are in no wave yet and whose current zone's time has come. A traveller is thus neither served twice nor forgotten.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, PushId, State, TerminalNo,
    command::{IfPast, LocalTime, Pace},
    limits::SMALL_AUDIENCE_MAX,
    rows::{ReleasePhase, Slice, ZonePaceRow},
};
use roaring::RoaringBitmap;

use super::{localized, members, sets::PushSets, spread};
use crate::tables::{
    Tables,
    storage::{blocks::by_block, db::Read, error::StoreError, keys, txn::Txn},
    terminal::profile,
};

const SECOND_MS: u64 = 1_000;
/// In a [`ZonePaceRow`], a group that no step has looked at.
const NOT_BEGUN: u64 = 0;
/// In a [`ZonePaceRow`], a group in which nobody was left.
const FINISHED: u64 = u64::MAX;

impl Tables {
    /// Returns a push's local time, if it has one.
    pub fn local_time_of(&self, push: PushId) -> Option<(String, IfPast)> {
        let local = self.ask_push(push, localized::row)??.local_time?;
        Some((local.text, local.if_past))
    }

    /// Returns the true time at which a push at a local time next reaches a zone that its app uses. Returns `None` if
    /// its next step may belong to a pace.
    pub fn next_zone_time(&self, push: PushId) -> Option<u64> {
        self.ask_push(push, |view, push| {
            let release = push.row.release.filter(|release| release.phase == ReleasePhase::Waiting);
            let local = localized::row(view, push)?.and_then(|row| row.local_time);
            let Some((release, local)) = release.zip(local) else { return Ok(None) };
            if view.get(&keys::zone_pace(push.id))?.is_some() {
                return Ok(None);
            }
            let due_ms = view.agreed.time.true_ms(release.due_ms);
            Ok(times_in_use(view, push.row.app, &local)?.into_iter().filter(|at_ms| *at_ms >= due_ms).min())
        })?
    }
}

/// The rules of a release at a local time.
pub(super) struct Schedule<'a> {
    pub(super) local: &'a LocalTime,
    pub(super) ttl_ms: u64,
    pub(super) pace: &'a Pace,
    /// A pace releases at least this many terminals at a time, which bounds the number of waves.
    pub(super) size_min: u64,
}

/// What is due now. Times are log times.
#[derive(Debug, Default)]
pub(super) struct Step {
    /// The terminals to release, and when the push expires for them.
    pub(super) due: Vec<(RoaringBitmap, u64)>,
    /// The terminals for which it is too late.
    pub(super) missed: RoaringBitmap,
    /// `None` if nobody is left.
    pub(super) next_ms: Option<u64>,
}

impl Schedule<'_> {
    /// Computes the next step, and records the progress of its pace.
    pub(super) fn step(&self, txn: &mut Txn<'_>, push: &PushSets) -> Result<Step, StoreError> {
        let now_ms = txn.now_ms();
        let pending = push.whole(txn, State::Pending)?;
        let mut left = &pending - members::released(txn, push.id, &pending)?;
        let mut paces = txn.read::<ZonePaceRow>(&keys::zone_pace(push.id))?.unwrap_or_default();
        paces.0.resize(self.local.groups.len(), NOT_BEGUN);
        let open = self.open_groups(txn, &mut paces);
        let terminals = match self.pace {
            // This pace depends on the full size of each group.
            Pace::Over(_) => push.audience(txn)?,
            _ => left.clone(),
        };
        let by_group = in_groups(txn, push.row.app, self.local, terminals, &open)?;
        let mut step = Step::default();
        let mut paced_ms = Vec::new();
        for ((group, terminals), due_ms) in self.local.groups.iter().zip(by_group).zip(&mut paces.0) {
            let at_ms = txn.agreed.time.log_ms(group.at_ms);
            let expires_at_ms = at_ms.saturating_add(self.ttl_ms);
            let mut waiting = &terminals & &left;
            if at_ms > now_ms {
                // A correction of the clock may have moved a begun group into the future.
                *due_ms = NOT_BEGUN;
                continue;
            }
            if *due_ms == FINISHED {
                continue;
            }
            if waiting.is_empty() || group.is_skipped || expires_at_ms <= now_ms {
                left -= &waiting;
                step.missed |= waiting;
                *due_ms = FINISHED;
                continue;
            }
            if *due_ms <= now_ms {
                let (size, interval_ms) = self.next_wave(terminals.len(), waiting.len());
                waiting.remove_biggest(waiting.len().saturating_sub(size));
                left -= &waiting;
                step.due.push((waiting, expires_at_ms));
                *due_ms = spread::next_due_ms(at_ms.max(*due_ms), interval_ms, now_ms);
            }
            if !terminals.is_disjoint(&left) {
                paced_ms.push(*due_ms);
            }
        }
        if paced_ms.is_empty() {
            txn.delete(keys::zone_pace(push.id));
        } else {
            txn.put(keys::zone_pace(push.id), &paces);
        }
        step.next_ms =
            paced_ms.into_iter().chain(next_group_ms(txn, self.local)).min().filter(|_| !left.is_empty());
        Ok(step)
    }

    /// Returns the groups that this step must read. Finished ones are reopened for travellers whenever another group
    /// begins, and at every step once all have begun.
    fn open_groups(&self, txn: &Txn<'_>, paces: &mut ZonePaceRow) -> Vec<usize> {
        let groups = &self.local.groups;
        let mut open: Vec<usize> = (0..groups.len())
            .filter(|index| txn.agreed.time.log_ms(groups[*index].at_ms) <= txn.now_ms())
            .collect();
        if open.len() == groups.len() || open.iter().any(|index| paces.0[*index] == NOT_BEGUN) {
            paces.0.iter_mut().filter(|due_ms| **due_ms == FINISHED).for_each(|due_ms| *due_ms = NOT_BEGUN);
        }
        open.retain(|index| paces.0[*index] != FINISHED);
        open
    }

    /// Returns the size of the next wave in a group of `len` terminals, and the time until the one after it.
    fn next_wave(&self, len: u64, waiting: u64) -> (u64, u64) {
        match *self.pace {
            Pace::PerSecond(per_second) => {
                let per_second = u64::from(per_second.max(1));
                let size = per_second.max(self.size_min);
                (size, size * SECOND_MS / per_second)
            }
            Pace::Over(period_ms) => {
                let waves_max = period_ms.div_ceil(SECOND_MS).min(len.div_ceil(self.size_min));
                let passed = len - waiting;
                let wave = spread::next_wave(len, passed, period_ms, waves_max);
                wave.map_or((waiting, 0), |wave| (wave.upto - passed, wave.interval_ms))
            }
            // The API refuses stages with a local time.
            Pace::AtOnce | Pace::Stages { .. } | Pace::StagesOfReached { .. } => (waiting, 0),
        }
    }
}

/// Returns when to look again, if the time has not come yet in any zone that the app uses.
pub(super) fn idle_until(txn: &Txn<'_>, app: AppId, local: &LocalTime) -> Result<Option<u64>, StoreError> {
    let is_idle = times_in_use(txn, app, local)?.into_iter().all(|at_ms| at_ms > txn.true_ms());
    Ok(next_group_ms(txn, local).filter(|_| is_idle))
}

/// Postpones a push's expiry if a correction of the clock has moved that of its last zone beyond it.
pub(super) fn outlast_zones(
    txn: &mut Txn<'_>,
    push: &mut PushSets,
    local: &LocalTime,
    ttl_ms: u64,
) -> Result<(), StoreError> {
    let Some(last) = local.groups.last() else { return Ok(()) };
    let before_ms = push.row.expires_at_ms;
    let end_ms = txn.agreed.time.log_ms(last.at_ms).saturating_add(ttl_ms);
    if end_ms > before_ms { push.live_from(txn, before_ms, end_ms) } else { Ok(()) }
}

fn next_group_ms(txn: &Txn<'_>, local: &LocalTime) -> Option<u64> {
    local.groups.iter().map(|group| txn.agreed.time.log_ms(group.at_ms)).find(|at_ms| *at_ms > txn.now_ms())
}

fn times_in_use(tables: &impl Read, app: AppId, local: &LocalTime) -> Result<Vec<u64>, StoreError> {
    let zones = profile::zones(tables, app)?;
    let groups =
        zones.iter().filter_map(|zone| local.group_of(zone)).chain([default_group(tables, app, local)?]);
    Ok(groups.filter_map(|index| local.groups.get(index)).map(|group| group.at_ms).collect())
}

/// Returns the group of terminals without a zone, or with one that is newer than the push.
pub(super) fn default_group(tables: &impl Read, app: AppId, local: &LocalTime) -> Result<usize, StoreError> {
    let zone = profile::defaults(tables, app)?.time_zone;
    Ok(local.group_of(&zone).or_else(|| local.group_of("UTC")).unwrap_or(0))
}

/// Like [`by_group`], but may leave the groups that are not `wanted` empty, and then does not read their zones.
fn in_groups(
    tables: &impl Read,
    app: AppId,
    local: &LocalTime,
    terminals: RoaringBitmap,
    wanted: &[usize],
) -> Result<Vec<RoaringBitmap>, StoreError> {
    // Terminals without a zone are in no index, so finding them takes all zones.
    if terminals.len() <= SMALL_AUDIENCE_MAX as u64 || wanted.contains(&default_group(tables, app, local)?) {
        return by_group(tables, app, local, terminals);
    }
    let with_group = |zone: String| {
        local.group_of(&zone).filter(|index| wanted.contains(index)).map(|index| (index, zone))
    };
    let zones: Vec<(usize, String)> =
        profile::zones(tables, app)?.into_iter().filter_map(with_group).collect();
    let mut groups = vec![RoaringBitmap::new(); local.groups.len()];
    for (block, part) in by_block(&terminals) {
        for (index, zone) in &zones {
            groups[*index] |= profile::in_zone(tables, app, zone, block)? & &part;
        }
    }
    Ok(groups)
}

/// Splits terminals by their current zones, in the order of the groups.
fn by_group(
    tables: &impl Read,
    app: AppId,
    local: &LocalTime,
    mut terminals: RoaringBitmap,
) -> Result<Vec<RoaringBitmap>, StoreError> {
    let mut groups = vec![RoaringBitmap::new(); local.groups.len()];
    for (zone, part) in profile::by_zone(tables, app, &terminals)? {
        if let Some(index) = local.group_of(&zone) {
            terminals -= &part;
            groups[index] |= part;
        }
    }
    if let Some(group) = groups.get_mut(default_group(tables, app, local)?) {
        *group |= terminals;
    }
    Ok(groups)
}

/// Expires the waves whose zones' time to live has ended. Returns whether the rest of the push lives on.
pub(super) fn expire_waves(txn: &mut Txn<'_>, push: &mut PushSets) -> Result<bool, StoreError> {
    if localized::row(txn, push)?.is_none_or(|row| row.local_time.is_none()) {
        return Ok(false);
    }
    let mut over = BTreeMap::<u64, Vec<Slice>>::new();
    for (_, slice) in push.waves(txn)?.iter() {
        if let Some(at_ms) = localized::early_expiry(push, *slice).filter(|at_ms| *at_ms <= txn.now_ms()) {
            over.entry(at_ms).or_default().push(*slice);
        }
    }
    let mut expired = RoaringBitmap::new();
    for (at_ms, slices) in over {
        let queued = keys::expiry(at_ms, push.id);
        if txn.get(&queued)?.is_some() {
            txn.delete(queued);
            for slice in slices {
                expired |= push.pending_in(txn, slice)?;
            }
        }
    }
    let lives_on = txn.now_ms() < push.row.expires_at_ms;
    if lives_on {
        // A push cannot be taken back from a share, which therefore settles when the whole push expires.
        for no in expired.range(TerminalNo::UNREGISTERED_FIRST.0..).collect::<Vec<_>>() {
            if txn.get(&keys::share(TerminalNo(no)))?.is_some() {
                expired.remove(no);
            }
        }
        push.take_back(txn, &expired, State::Expired)?;
    }
    Ok(lives_on)
}
