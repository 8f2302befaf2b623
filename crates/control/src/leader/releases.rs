//! Builds the commands that release the due waves and stages of pushes, for the periodic tasks.

use cluster_proto::{
    AppId, Audience, DropReason, Feature, PushId, State, TerminalSet,
    quiet::CATCH_UP_MINUTES,
    wake::{AddressKind, Mark, Unwakeable},
};
use raft_store::CommandBody;
use tables::Queue;

use super::{context::Context, due, in_flight::InFlightPushes, turns::Turns};
use crate::quiet;

/// The check of a stage's delivery rate waits for terminals whose quiet hours have just ended. It does not
/// wait if they are at most this percentage of the terminals reached, because a large audience may always
/// have some.
const CATCHING_UP_MAX_PERCENT: u64 = 5;

/// How many extra due releases are read per app while the pushes in flight are unknown. They make up for the stages
/// that are skipped during that time, because the terminals reached cannot be counted.
const STAGES_SKIPPED_MAX: usize = 64;

/// Returns the command for up to `limit` due releases. For each app, it stops before the first push that needs
/// [`costly`].
pub(super) fn step(
    cx: &Context,
    flight: &InFlightPushes<'_>,
    turns: &mut Turns,
    limit: u32,
) -> Option<CommandBody> {
    let apps = next_apps(cx, turns);
    let rows_of = |(push, _): &_| Some(due::rows_of_resolving(cx, *push)? + due::rows_of(cx, *push));
    let pushes = turns.take(apps, limit as usize, |app, limit| ready(cx, flight, app, limit), rows_of);
    (!pushes.is_empty()).then(|| match cx.tables.has(Feature::PushOptions) {
        true => release(cx, flight, pushes),
        false => CommandBody::ReleasePushes { limit: pushes.len() as u32 },
    })
}

/// Returns an app's first due push and the command that releases it, if resolving its audience is too costly for apply.
pub(super) fn costly(
    cx: &Context,
    flight: &InFlightPushes<'_>,
    turns: &mut Turns,
) -> Option<(PushId, CommandBody)> {
    let apps = next_apps(cx, turns);
    let first = |app| ready(cx, flight, app, 1).pop().filter(|(push, _)| cx.tables.has_costly_waves(*push));
    turns
        .take_one(apps, first)
        .map(|(push, needs_reached)| (push, release(cx, flight, vec![(push, needs_reached)])))
}

fn next_apps(cx: &Context, turns: &mut Turns) -> Vec<Option<AppId>> {
    // Release nothing while delivery is paused, because a stage's check would find that no terminal has acknowledged.
    if cx.is_delivery_paused {
        return Vec::new();
    }
    turns.next_apps(cx, Queue::Release, due::due_before_ms(cx))
}

/// Returns up to `limit` of an app's due releases that can be proposed now, each with whether it depends on how many
/// terminals the push has reached.
fn ready(cx: &Context, flight: &InFlightPushes<'_>, app: Option<AppId>, limit: usize) -> Vec<(PushId, bool)> {
    let is_known = flight.is_known();
    let due =
        cx.tables.releases_due(app, cx.now.log_ms, limit + if is_known { 0 } else { STAGES_SKIPPED_MAX });
    due.into_iter().filter(|(_, needs_reached)| is_known || !needs_reached).take(limit).collect()
}

fn release(cx: &Context, flight: &InFlightPushes<'_>, pushes: Vec<(PushId, bool)>) -> CommandBody {
    let with_reached =
        |(push, needs_reached)| (push, if needs_reached { reached(cx, flight, push) } else { 0 });
    CommandBody::ReleaseReached(pushes.into_iter().map(with_reached).collect())
}

/// Counts the terminals that could have acknowledged a staged push: they responded, are connected, or were sent it.
/// Leaves out pending terminals that are quiet and were not sent it, and those whose quiet hours have just ended. If
/// the latter are too many, returns 0, which postpones the check of the stage's delivery rate.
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
    sent |= &rejected_natively(cx, push);
    silent |= &sent;
    let Some((app, _)) = cx.tables.app_and_own_id(push).filter(|_| cx.tables.obeys_quiet_hours(push)) else {
        return answered + silent.len();
    };
    let within = |minutes| quiet::recently_among(&cx.tables, app, &silent, cx.now.log_ms, minutes);
    let quiet = within(0);
    let catching_up = (within(CATCH_UP_MINUTES) - &quiet).len();
    let reached: u64 = answered + silent.len() - (quiet - &sent).len();
    if catching_up * 100 > reached * CATCHING_UP_MAX_PERCENT { 0 } else { reached - catching_up }
}

/// Returns the pending terminals with a native wake address whose push service has rejected the push. They count as
/// reached, so that the rejection lowers the stage's delivery rate.
fn rejected_natively(cx: &Context, push: PushId) -> TerminalSet {
    let rejected = cx.tables.wake_marked(push, Mark::Unwakeable(Unwakeable::MessageRejected));
    let Some((app, _)) = cx.tables.app_and_own_id(push).filter(|_| !rejected.is_empty()) else {
        return rejected;
    };
    let native =
        cx.tables.resolve(&Audience::Address(AddressKind::Native), app, "", None, 0).unwrap_or_default();
    &(&rejected & &native) & &cx.tables.targets(push, State::Pending).unwrap_or_default()
}
