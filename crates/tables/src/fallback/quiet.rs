//! Postpones the hand-over of a terminal until its quiet hours are over and the push has had time to arrive.
//!
//! Such terminals get a further deadline, at which everything is decided again: their settings may have changed.

use std::collections::BTreeMap;

use cluster_proto::{
    Feature, TerminalSet,
    fallback::{DeadlineRow, FallbackRow},
    profile::Profile,
    quiet::{CATCH_UP_MINUTES, MINUTE_MS},
};
use roaring::{MultiOps as _, RoaringBitmap};

use super::{candidates, users::Users};
use crate::{
    push::{sets::PushSets, wake_sets::WakeSet},
    storage::{error::StoreError, txn::Txn},
    terminal::{profile, quiet},
};

/// After its quiet hours, a terminal gets the fallback's `after_ms` to receive the push, but at least
/// `CATCH_UP_MINUTES` and at most this many minutes. Apply depends on this.
const WAIT_MAX_MINUTES: u64 = 60;
/// Once a hand-over is this long overdue, the quiet hours of the user's other devices no longer postpone it. Without a
/// limit, several devices' quiet hours could together cover the whole day. Apply depends on this.
const OTHER_DEVICES_MAX_MS: u64 = 24 * 60 * MINUTE_MS;

/// The current minute of the day in each time zone, as computed by the leader when it proposed the command.
pub(super) type LocalMinutes = BTreeMap<String, u16>;

/// Returns those of `terminals` for which an ordinary push has superseded this urgent one. Omits the terminals that are
/// in their quiet hours, which hold the ordinary push back.
pub(super) fn superseded(
    txn: &Txn<'_>,
    push: &PushSets,
    terminals: &RoaringBitmap,
    local_minutes: &LocalMinutes,
) -> Result<RoaringBitmap, StoreError> {
    if !txn.has(Feature::CollapseByRelease) || !txn.agreed.has_quiet_hours || !push.row.options.urgent {
        return Ok(RoaringBitmap::new());
    }
    let superseded = WakeSet::SupersededUnlessQuiet.among(txn, push.id, terminals)?;
    let clock = |zone: &str| local_minutes.get(zone).copied();
    let held: RoaringBitmap =
        quiet::by_minutes_left(txn, push.row.app, &superseded, 0, clock)?.into_values().union();
    Ok(superseded - held)
}

/// Moves the candidates that must wait for the end of quiet hours from `by_state` to new deadlines. The caller must
/// store `row`.
pub(super) fn postpone(
    txn: &mut Txn<'_>,
    push: &PushSets,
    (deadline, row): (&DeadlineRow, &mut FallbackRow),
    (by_state, users): (&mut Vec<(u8, TerminalSet)>, &Users),
    local_minutes: &LocalMinutes,
) -> Result<(), StoreError> {
    if !txn.agreed.has_quiet_hours || !push.obeys_quiet_hours(txn)? {
        return Ok(());
    }
    let app = push.row.app;
    let wait =
        row.options.after_ms.div_ceil(MINUTE_MS).clamp(CATCH_UP_MINUTES.into(), WAIT_MAX_MINUTES) as u16;
    let released_ms = push.row.release.map_or(push.row.accepted_at_ms, |release| release.due_ms);
    let nobody = Users::default();
    let is_overdue = released_ms.saturating_add(row.options.after_ms + OTHER_DEVICES_MAX_MS) <= txn.now_ms();
    let with_others = if is_overdue { &nobody } else { users };
    let clock = |zone: &str| local_minutes.get(zone).copied();
    let mut groups = quiet::by_minutes_left(
        txn,
        app,
        &with_others.with_devices(&candidates::union(by_state)),
        wait,
        clock,
    )?;
    for (no, Profile { time_zone, quiet_hours, .. }) in users.named_profiles(txn, push)? {
        let defaults = profile::defaults(txn, app)?;
        let Some(hours) = quiet_hours.or(defaults.quiet_hours).filter(|hours| !hours.is_off()) else {
            continue;
        };
        // This candidate is a name, not a device that needs time to receive the push, so `wait` is not added.
        let left =
            clock(&time_zone.unwrap_or(defaults.time_zone)).map_or(Some(1), |now| hours.minutes_left(now));
        if let Some(minutes) = left {
            groups.entry(minutes).or_default().insert(no);
        }
    }
    for (minutes, devices) in groups {
        let candidates = with_others.concerned(&candidates::union(by_state), &devices);
        let due_ms = txn.now_ms() + u64::from(minutes) * MINUTE_MS;
        candidates::postpone(txn, push, (deadline, row), by_state, (&candidates, due_ms));
    }
    Ok(())
}
