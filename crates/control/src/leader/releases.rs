//! Chooses the due releases for each step. The apps take turns, and the releases of one app keep their order.

use std::collections::VecDeque;

use cluster_proto::{AppId, DropReason, Level, PushId, State, TerminalSet, quiet::CATCH_UP_MINUTES};
use raft_store::CommandBody;
use tables::ROWS_PER_STEP_MAX;

use super::{context::Context, due, in_flight::InFlightPushes};
use crate::quiet;

/// A stage waits for terminals whose quiet hours have just ended, unless they are at most this share of it: in a large
/// audience, there may always be some.
const CATCHING_UP_MAX_PERCENT: u64 = 5;

/// While it is unknown what is in flight, so many stages that wait for that are skipped in each app's queue.
const STAGES_SKIPPED_MAX: usize = 64;

/// Costly audiences have turns of their own, so that other apps do not wait while one is resolved.
#[derive(Debug, Default)]
pub(super) struct Releases {
    ordinary: Turns,
    costly: Turns,
}

#[derive(Debug, Default)]
struct Turns {
    /// The app that was served last.
    last: Option<AppId>,
    round: usize,
}

impl Releases {
    /// Returns the command for up to `limit` releases. An app's turn ends before a push for [`Self::costly`].
    pub(super) fn step(
        &mut self,
        cx: &Context,
        flight: &InFlightPushes<'_>,
        limit: u32,
    ) -> Option<CommandBody> {
        let mut turns: VecDeque<_> = self.ordinary.next_apps(cx).into_iter().map(|app| (app, 0)).collect();
        let (limit, mut pushes, mut rows) = (limit as usize, Vec::new(), 0);
        while pushes.len() < limit
            && rows < ROWS_PER_STEP_MAX
            && let Some((app, taken)) = turns.pop_front()
        {
            let (share, before) = ((limit - pushes.len()).div_ceil(turns.len() + 1), pushes.len());
            for (push, asks) in ready(cx, flight, app, taken + share).into_iter().skip(taken) {
                let resolving = due::rows_of_resolving(cx, push).filter(|_| rows < ROWS_PER_STEP_MAX);
                let Some(resolving) = resolving else { break };
                rows += due::rows_of(cx, push) + resolving;
                pushes.push(with_reached(cx, flight, push, asks));
                self.ordinary.last = app;
            }
            // Another turn uses the room that other apps leave.
            if pushes.len() == before + share {
                turns.push_back((app, taken + share));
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
        self.costly.next_apps(cx).into_iter().find_map(|app| {
            let first = ready(cx, flight, app, 1).pop();
            let (push, asks) = first.filter(|(push, _)| cx.tables.has_costly_waves(*push))?;
            self.costly.last = app;
            Some((push, CommandBody::ReleaseReached(vec![with_reached(cx, flight, push, asks)])))
        })
    }
}

impl Turns {
    /// Returns apps with due releases, in the order of their turns. Without the index of level 9, `None` stands for all.
    fn next_apps(&mut self, cx: &Context) -> Vec<Option<AppId>> {
        // A stage would find that nobody has acknowledged.
        if cx.is_delivery_paused {
            return Vec::new();
        }
        self.round = self.round.wrapping_add(1);
        let Some(mut apps) = cx.tables.apps_with_releases_due(cx.now.wall_ms, self.round) else {
            return vec![None];
        };
        let served = apps.partition_point(|app| Some(*app) <= self.last);
        apps.rotate_left(served);
        apps.into_iter().map(Some).collect()
    }
}

/// Returns an app's first due releases that can be proposed, each with whether it asks how many terminals it has reached.
fn ready(cx: &Context, flight: &InFlightPushes<'_>, app: Option<AppId>, limit: usize) -> Vec<(PushId, bool)> {
    let is_known = flight.is_known();
    let due =
        cx.tables.releases_due(app, cx.now.wall_ms, limit + if is_known { 0 } else { STAGES_SKIPPED_MAX });
    due.into_iter().filter(|(_, asks)| is_known || !asks).take(limit).collect()
}

fn with_reached(cx: &Context, flight: &InFlightPushes<'_>, push: PushId, asks: bool) -> (PushId, u64) {
    (push, if asks { reached(cx, flight, push) } else { 0 })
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
