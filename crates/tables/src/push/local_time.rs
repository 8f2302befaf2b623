//! Computes when a push scheduled for a local time reaches its next time zone, and expires it zone by zone.

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, PushId, State, TerminalNo,
    command::{IfPast, LocalTime},
    rows::ReleasePhase,
};
use roaring::RoaringBitmap;

use super::{
    localized, members,
    sets::{PushSets, written},
    zone_groups::ZoneGroups,
};
use crate::{
    Tables,
    storage::{db::Read, error::StoreError, keys, txn::Txn},
};

impl Tables {
    pub fn local_time_of(&self, push: PushId) -> Option<(String, IfPast)> {
        let local = self.query_push(push, localized::row)??.local_time?;
        Some((local.text, local.if_past))
    }

    /// Returns the true time at which a push at a local time next reaches a zone that its app uses. Returns `None` if
    /// no such zone is left, the release is not waiting, or it is still pacing the terminals of an earlier zone.
    pub fn next_zone_time(&self, push: PushId) -> Option<u64> {
        self.query_push(push, |view, push| {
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

/// Returns a push's local time and the time to live in each zone, or `None` if it has no local time.
pub(crate) fn of(tables: &impl Read, push: &PushSets) -> Result<Option<(LocalTime, u64)>, StoreError> {
    Ok(localized::row(tables, push)?.and_then(|row| Some((row.local_time?, row.ttl_ms))))
}

/// Returns the log time at which `local` occurs in `zone`. The app's default replaces an unknown zone.
pub(crate) fn due_in(
    txn: &Txn<'_>,
    app: AppId,
    local: &LocalTime,
    zone: Option<&str>,
) -> Result<u64, StoreError> {
    let index = zone
        .and_then(|zone| local.group_of(zone))
        .unwrap_or(super::zone_groups::default_group(txn, app, local)?);
    Ok(local.groups.get(index).map_or(0, |group| txn.agreed.time.log_ms(group.at_ms)))
}

/// Returns the log time until which a release at `local` has nothing to do, which is when `local` next occurs
/// in any zone. Returns `None` once `local` has occurred in a zone that the app uses.
pub(super) fn idle_until(txn: &Txn<'_>, app: AppId, local: &LocalTime) -> Result<Option<u64>, StoreError> {
    let is_idle = times_in_use(txn, app, local)?.into_iter().all(|at_ms| at_ms > txn.true_ms());
    Ok(next_group_ms(txn, local).filter(|_| is_idle))
}

/// Like [`move_expiry_to_last_zone`], but never moves the expiry earlier. A correction of the clock takes
/// several log entries to reach every push, and this keeps a push from expiring too early in the meantime.
pub(super) fn extend_expiry_to_last_zone(
    txn: &mut Txn<'_>,
    push: &mut PushSets,
    local: &LocalTime,
    ttl_ms: u64,
) -> Result<(), StoreError> {
    if end_ms(txn, local, ttl_ms) > push.row.expires_at_ms {
        move_expiry_to_last_zone(txn, push, local, ttl_ms)
    } else {
        Ok(())
    }
}

/// Recomputes a push's expiry after a correction of the clock: it expires when its last zone does. Waves that
/// are already released keep their expiry.
pub(super) fn move_expiry_to_last_zone(
    txn: &mut Txn<'_>,
    push: &mut PushSets,
    local: &LocalTime,
    ttl_ms: u64,
) -> Result<(), StoreError> {
    let before_ms = push.row.expires_at_ms;
    let of_waves_ms = push.waves(txn)?.iter().map(|(_, slice)| slice.expires_at_ms(before_ms)).max();
    let after_ms = end_ms(txn, local, ttl_ms).max(of_waves_ms.unwrap_or(0));
    if after_ms != before_ms {
        push.shift_expiry(txn, before_ms, after_ms)?;
        if of_waves_ms == Some(before_ms) {
            // `shift_expiry` has removed the timer at the old expiry, but the last waves still expire then.
            txn.put_timer(push.row.app, keys::expiry(before_ms, push.id), &());
        }
    }
    Ok(())
}

fn end_ms(txn: &Txn<'_>, local: &LocalTime, ttl_ms: u64) -> u64 {
    local.groups.last().map_or(0, |last| txn.agreed.time.log_ms(last.at_ms).saturating_add(ttl_ms))
}

pub(super) fn next_group_ms(txn: &Txn<'_>, local: &LocalTime) -> Option<u64> {
    local.groups.iter().map(|group| txn.agreed.time.log_ms(group.at_ms)).find(|at_ms| *at_ms > txn.now_ms())
}

fn times_in_use(tables: &impl Read, app: AppId, local: &LocalTime) -> Result<Vec<u64>, StoreError> {
    let zones = ZoneGroups::load(tables, app, local)?;
    Ok(zones.in_use().filter_map(|index| local.groups.get(index)).map(|group| group.at_ms).collect())
}

/// Expires those waves of a push whose time to live has ended in their zones. Returns `true` if the push lives on in
/// other zones. Returns `false` if the caller must expire the entire push, as for any push without a local time.
pub(super) fn expire_waves(txn: &mut Txn<'_>, push: &mut PushSets) -> Result<bool, StoreError> {
    let Some((local, ttl_ms)) = of(txn, push)? else { return Ok(false) };
    if push.row.release.is_some_and(|release| release.phase != ReleasePhase::Done) {
        extend_expiry_to_last_zone(txn, push, &local, ttl_ms)?;
    }
    let mut over = BTreeMap::<u64, Vec<PushId>>::new();
    for (wave, slice) in push.waves(txn)?.iter() {
        if let Some(at_ms) = localized::early_expiry(push, *slice).filter(|at_ms| *at_ms <= txn.now_ms()) {
            over.entry(at_ms).or_default().push(*wave);
        }
    }
    let mut expired = RoaringBitmap::new();
    for (at_ms, waves) in over {
        let queued = keys::expiry(at_ms, push.id);
        if txn.get(&queued)?.is_some() {
            txn.delete_timer(push.row.app, queued);
            for wave in waves {
                expired |= members::of_wave(txn, push.id, wave, |_| true)?;
            }
        }
    }
    let lives_on = txn.now_ms() < push.row.expires_at_ms;
    if lives_on {
        let mut expired = push.pending_of(txn, &expired)?;
        // `take_back` does not work for a share, which stays pending until the entire push expires.
        for no in expired.range(TerminalNo::UNREGISTERED_FIRST.0..).collect::<Vec<_>>() {
            if txn.get(&keys::share(TerminalNo(no)))?.is_some() {
                expired.remove(no);
            }
        }
        push.take_back(txn, &expired, State::Expired)?;
    }
    Ok(lives_on)
}

/// For a push at a local time, returns the terminals that may have it in flight even if the command that expires it
/// does not list them. The leader may have built that command for the expiry of one zone, and then dispatched the push
/// in other zones.
///
/// The returned terminals stay pending until the leader settles them. For a push that was accepted below level 9, the
/// leader cannot tell which terminals never got it, so the result is empty.
pub(super) fn possibly_in_flight(txn: &Txn<'_>, push: &PushSets) -> Result<RoaringBitmap, StoreError> {
    if of(txn, push)?.is_none() || !written::is_complete(txn, push.id)? {
        return Ok(RoaringBitmap::new());
    }
    let released = push.released(txn, &push.all_in_state(txn, State::Pending)?)?;
    let waves = push.waves(txn)?;
    // Leave out the terminals whose sessions have an unfinished delivery, because they settle as sent anyway.
    let handed_out = push.handed_out(txn, &waves, &released)?;
    Ok(released - handed_out)
}
