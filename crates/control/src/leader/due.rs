//! Builds the commands of the periodic tasks that expire, release and purge items in the tables. Each function returns
//! the command of one task, if anything is due.

use cluster_proto::{
    DropReason, Level, PushId, State, TerminalSet,
    command::{AudienceChange, EventChange},
    fallback::FallbackChange,
    quiet::CATCH_UP_MINUTES,
    rows::Sender,
};
use fabric_core::quiet::local_minute;
use raft_store::CommandBody;
use tables::{PURGED_PER_STEP_MAX, Queue, ROWS_PER_STEP_MAX, rows_of_push};

use super::{context::Context, edges::Edges, in_flight::InFlightPushes, output::Waiting};
use crate::quiet;

/// How far a stream may exceed its age and size.
pub(super) struct Slack {
    pub(super) ms: u64,
    pub(super) bytes: u64,
}

/// Within it a stream has no backlog, so that rows are not removed each by a command of its own.
pub(super) const STREAM_SLACK: Slack = Slack { ms: 1_000, bytes: 64 * 1024 };

/// An edge with a working link has sent a receipt within this time.
pub(super) const RECEIPTS_LAG_MS: u64 = 500;
/// A deadline waits at most this long for edges, so that one with an unstable link cannot stop all fallbacks.
const EDGES_WAIT_MAX_MS: u64 = 60_000;
/// A stage waits for terminals whose quiet hours have just ended, unless they are at most this share of it: in a large
/// audience, there may always be some.
const CATCHING_UP_MAX_PERCENT: u64 = 5;

/// So many due releases are searched for those with and without a costly audience.
const RELEASES_SEARCHED_MAX: usize = 512;

/// The rows of a push with a larger audience are large sets, each of which costs as much as several small rows.
const LARGE_SETS_FROM: u64 = 1_024;
const ROWS_PER_LARGE_SET: u64 = 4;

pub(super) fn expire_pushes(
    cx: &Context,
    flight: &InFlightPushes<'_>,
    limit: u32,
) -> Option<(CommandBody, Waiting)> {
    let mut due = cx.tables.due(cx.now.wall_ms, limit as usize);
    // `release_costly` goes first, or apply would have to resolve the audience.
    let awaits_release =
        |push| cx.tables.expiry_releases(push, cx.now.wall_ms) && cx.tables.has_costly_waves(push);
    if !cx.is_delivery_paused && due.iter().copied().any(awaits_release) {
        due = cx.tables.due(cx.now.wall_ms, RELEASES_SEARCHED_MAX + limit as usize);
        due.retain(|push| !awaits_release(*push));
        due.truncate(limit as usize);
    }
    if due.is_empty() || !flight.is_known() {
        return None;
    }
    due.truncate(fitting(cx, due.iter().copied()));
    let pushes = due.iter().map(|push| (*push, flight.holders(&cx.tables, *push))).collect();
    Some((CommandBody::ExpirePushes { pushes }, Waiting::Expired(due)))
}

/// A deadline waits for the receipts from before it, or a terminal that acknowledged in time would be handed over.
pub(super) fn hand_over(cx: &Context, edges: &Edges, limit: u32) -> Option<CommandBody> {
    let wait_ms = match edges.longest_silence_ms(cx.now) {
        Some(silence_ms) => silence_ms + RECEIPTS_LAG_MS,
        // A long time without a leader uses up the wait before any edge can report.
        None if edges.are_returning(cx.now) => return None,
        None => EDGES_WAIT_MAX_MS,
    };
    let due_before_ms = cx.now.wall_ms.saturating_sub(wait_ms);
    cx.tables.earliest(Queue::Fallback, due_before_ms)?;
    if cx.is_anything_paused() {
        return None;
    }
    let true_ms = cx.tables.true_ms(cx.now.wall_ms);
    let zones = cx.tables.zones_of_deadlines(due_before_ms, limit);
    let local_minutes = zones.iter().map(|zone| (zone.clone(), local_minute(zone, true_ms))).collect();
    Some(CommandBody::Fallback(FallbackChange::HandOver { due_before_ms, limit, local_minutes }))
}

pub(super) fn expire_sessions(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.sessions_due(cx.now.wall_ms).then_some(CommandBody::ExpireSessions { limit })
}

pub(super) fn expire_retained(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.retained_due(cx.now.wall_ms).then_some(CommandBody::ExpireRetained { limit })
}

pub(super) fn publish_wills(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.wills_due(cx.now.wall_ms).then_some(CommandBody::PublishWills { limit })
}

pub(super) fn purge_pushes(cx: &Context, limit: u32) -> Option<CommandBody> {
    let settled_before_ms = cx.now.wall_ms.saturating_sub(cx.term.settings.retention_ms);
    cx.tables.earliest(Queue::Settled(Sender::BackEnd), settled_before_ms)?;
    let limit = if cx.tables.level() < Level::V0_3 { limit.min(PURGED_PER_STEP_MAX) } else { limit };
    Some(CommandBody::PurgePushes { settled_before_ms, limit })
}

pub(super) fn purge_publishes(cx: &Context, limit: u32) -> Option<CommandBody> {
    let settled_before_ms = cx.now.wall_ms.saturating_sub(cx.term.settings.publish_retention_ms);
    cx.tables.earliest(Queue::Settled(Sender::Terminal), settled_before_ms)?;
    Some(CommandBody::PurgePublishes { settled_before_ms, limit })
}

/// A purge frees at most as many temporary numbers as it may remove pushes. More may have waited for those pushes.
pub(super) fn free_numbers(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.numbers_due().map(|_| CommandBody::PurgePushes { settled_before_ms: 0, limit })
}

pub(super) fn purge_receipts(cx: &Context, limit: u32) -> Option<CommandBody> {
    let before_ms = cx.now.wall_ms.saturating_sub(cx.term.settings.receipts_retention_ms);
    let bytes_max = cx.term.settings.receipts_bytes_max;
    let body = CommandBody::PurgeReceipts { before_ms, bytes_max, limit };
    cx.tables.receipts_due(before_ms, bytes_max).then_some(body)
}

pub(super) fn purge_events(cx: &Context, limit: u32) -> Option<CommandBody> {
    let before_ms = cx.now.wall_ms.saturating_sub(cx.term.settings.receipts_retention_ms);
    let bytes_max = cx.term.settings.receipts_bytes_max;
    let body = CommandBody::Events(EventChange::Purge { before_ms, bytes_max, limit });
    let Slack { ms, bytes } = STREAM_SLACK;
    cx.tables.events_due(before_ms.saturating_sub(ms), bytes_max.saturating_add(bytes)).then_some(body)
}

pub(super) fn end_lost_connections(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.lost_connections_due().then_some(CommandBody::Events(EventChange::EndLost { limit }))
}

pub(super) fn release_pushes(cx: &Context, flight: &InFlightPushes<'_>, limit: u32) -> Option<CommandBody> {
    // A stage would find that nobody has acknowledged.
    if cx.is_delivery_paused {
        return None;
    }
    let mut due = cx.tables.releases_due(cx.now.wall_ms, limit as usize);
    let has_costly = due.iter().any(|(push, _)| cx.tables.has_costly_waves(*push));
    if has_costly {
        due = cx.tables.releases_due(cx.now.wall_ms, RELEASES_SEARCHED_MAX.max(limit as usize));
        due.retain(|(push, _)| !cx.tables.has_costly_waves(*push));
        due.truncate(limit as usize);
    }
    due.truncate(fitting(cx, due.iter().map(|(push, _)| *push)));
    let asks_who_could = due.iter().any(|(_, asks)| *asks);
    due.retain(|(_, asks)| !asks || flight.is_known());
    if due.is_empty() {
        return None;
    }
    Some(match asks_who_could || has_costly {
        true => release_of(cx, flight, due),
        false => CommandBody::ReleasePushes { limit: due.len() as u32 },
    })
}

/// Returns the first due push whose late audience is too costly for apply, and the command that releases it.
pub(super) fn release_costly(cx: &Context, flight: &InFlightPushes<'_>) -> Option<(PushId, CommandBody)> {
    if cx.is_delivery_paused {
        return None;
    }
    let mut due = cx.tables.releases_due(cx.now.wall_ms, RELEASES_SEARCHED_MAX).into_iter();
    let (push, asks) =
        due.find(|(push, asks)| (!asks || flight.is_known()) && cx.tables.has_costly_waves(*push))?;
    Some((push, release_of(cx, flight, vec![(push, asks)])))
}

/// Each push comes with whether its release depends on how many terminals it has reached.
fn release_of(cx: &Context, flight: &InFlightPushes<'_>, due: Vec<(PushId, bool)>) -> CommandBody {
    let reached = |(push, asks)| (push, if asks { reached(cx, flight, push) } else { 0 });
    CommandBody::ReleaseReached(due.into_iter().map(reached).collect())
}

/// How many of these pushes, from the first on, one step has room for, judging by their audiences.
fn fitting(cx: &Context, pushes: impl Iterator<Item = PushId>) -> usize {
    let mut rows = 0;
    let has_room = |push: &PushId| {
        let has_room = rows < ROWS_PER_STEP_MAX;
        let audience = cx.tables.counts(*push).map_or(0, |counts| counts.audience);
        rows += rows_of_push(audience) * if audience > LARGE_SETS_FROM { ROWS_PER_LARGE_SET } else { 1 };
        has_room
    };
    pushes.take_while(has_room).count()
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

pub(super) fn index_users(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.user_index_due().map(|_| CommandBody::Audience(AudienceChange::IndexUsers { limit }))
}
