//! Chooses the due releases for each step. The apps take turns, and the releases of one app keep their order.

use cluster_proto::{AppId, DropReason, Level, PushId, State, TerminalSet, quiet::CATCH_UP_MINUTES};
use raft_store::CommandBody;
use tables::{ROWS_PER_STEP_MAX, STEP_ROWS};

use super::{context::Context, due, in_flight::InFlightPushes};
use crate::quiet;

/// A stage waits for terminals whose quiet hours have just ended, unless they are at most this share of it: in a large
/// audience, there may always be some.
const CATCHING_UP_MAX_PERCENT: u64 = 5;

/// With this weight, the late audiences of a step together read about as many rows as one entry's budget.
const WEIGHT_OF_RESOLVING: u64 = ROWS_PER_STEP_MAX / STEP_ROWS as u64;

/// The apps that had the last turns. Costly audiences have turns of their own, so that other apps do not wait while one
/// is resolved.
#[derive(Debug, Default)]
pub(super) struct Releases {
    last: Option<AppId>,
    last_costly: Option<AppId>,
}

impl Releases {
    /// Returns the command for up to `limit` releases. An app's turn ends before a push for [`Self::costly`].
    pub(super) fn step(
        &mut self,
        cx: &Context,
        flight: &InFlightPushes<'_>,
        limit: u32,
    ) -> Option<CommandBody> {
        let (apps, limit) = (apps_after(cx, self.last), limit as usize);
        let per_app = limit.div_ceil(apps.len().max(1));
        let (mut pushes, mut rows) = (Vec::new(), 0);
        'step: for app in apps {
            for (push, asks) in cx.tables.releases_due(app, cx.now.wall_ms, per_app) {
                if pushes.len() == limit || rows >= ROWS_PER_STEP_MAX {
                    break 'step;
                }
                let Some(resolving) = cx.tables.late_audience_rows(push) else { break };
                if let Some(release) = with_reached(cx, flight, push, asks) {
                    rows += due::rows_of(cx, push) + resolving * WEIGHT_OF_RESOLVING;
                    pushes.push(release);
                    self.last = app;
                }
            }
        }
        (!pushes.is_empty()).then(|| match cx.tables.level() < Level::V0_2 {
            true => CommandBody::ReleasePushes { limit: pushes.len() as u32 },
            false => CommandBody::ReleaseReached(pushes),
        })
    }

    /// Returns an app's first due push if its late audience is too costly for apply, and the command that releases it.
    pub(super) fn costly(
        &mut self,
        cx: &Context,
        flight: &InFlightPushes<'_>,
    ) -> Option<(PushId, CommandBody)> {
        apps_after(cx, self.last_costly).into_iter().find_map(|app| {
            let first = cx.tables.releases_due(app, cx.now.wall_ms, 1).pop();
            let (push, asks) = first.filter(|(push, _)| cx.tables.has_costly_waves(*push))?;
            let release = with_reached(cx, flight, push, asks)?;
            self.last_costly = app;
            Some((push, CommandBody::ReleaseReached(vec![release])))
        })
    }
}

/// Returns the apps with due releases, in the order of their turns. Without the index of level 9, `None` stands for all.
fn apps_after(cx: &Context, last: Option<AppId>) -> Vec<Option<AppId>> {
    // A stage would find that nobody has acknowledged.
    if cx.is_delivery_paused {
        return Vec::new();
    }
    let Some(mut apps) = cx.tables.apps_with_releases_due(cx.now.wall_ms) else { return vec![None] };
    let served = apps.partition_point(|app| Some(*app) <= last);
    apps.rotate_left(served);
    apps.into_iter().map(Some).collect()
}

/// Adds how many terminals a push has reached, if its release `asks` for that. Returns `None` while that is unknown.
fn with_reached(
    cx: &Context,
    flight: &InFlightPushes<'_>,
    push: PushId,
    asks: bool,
) -> Option<(PushId, u64)> {
    if asks { flight.is_known().then(|| (push, reached(cx, flight, push))) } else { Some((push, 0)) }
}

/// Counts the terminals that could have acknowledged a staged push: they responded, are connected, or were sent it.
/// A connection does not count during quiet hours. Returning 0 postpones the check.
fn reached(cx: &Context, flight: &InFlightPushes<'_>, push: PushId) -> u64 {
    let answers = [
        State::Delivered,
        State::Sent,
        State::Dropped(DropReason::Refused),
        State::Dropped(DropReason::TooLarge),
    ];
    let answered: u64 =
        cx.tables.counts(push).map_or(0, |counts| answers.iter().map(|state| counts.of(*state)).sum());
    let online = flight.online().unwrap_or_default();
    let (mut sent, mut silent) = (TerminalSet::new(), TerminalSet::new());
    for (wave, pending) in cx.tables.pending_by_id(push) {
        sent |= &(&pending & &(flight.handed.of(wave) | &cx.tables.sent_outside_mqtt(push, &pending)));
        silent |= &(&pending & &online);
    }
    silent |= &sent;
    let Some((app, _)) = cx.tables.whole_push(push).filter(|_| cx.tables.obeys_quiet_hours(push)) else {
        return answered + silent.len();
    };
    let within = |minutes| quiet::recently_among(&cx.tables, app, &silent, cx.now.wall_ms, minutes);
    let quiet = within(0);
    let catching_up = (within(CATCH_UP_MINUTES) - &quiet).len();
    let reached: u64 = answered + silent.len() - (quiet - &sent).len();
    if catching_up * 100 > reached * CATCHING_UP_MAX_PERCENT { 0 } else { reached - catching_up }
}
