//! Builds the commands of the periodic tasks that process due items in the tables, such as expiries and purges.

use cluster_proto::{
    Feature, PushId,
    command::{AudienceChange, EventChange},
    fallback::FallbackChange,
    rows::Sender,
    user::UserChange,
};
use fabric_core::quiet::local_minute;
use raft_store::CommandBody;
use tables::{PURGED_PER_STEP_MAX, Queue, ROWS_PER_STEP_MAX, STEP_ROWS, rows_of_push};

use super::{
    context::Context, edges::Edges, in_flight::InFlightPushes, output::Waiting, periodic_tasks::PeriodicTask,
    roster::Roster, turns::Turns,
};

pub(super) struct Slack {
    pub(super) ms: u64,
    pub(super) bytes: u64,
}

/// A receipt or event stream has a backlog only if it exceeds a limit by more than this. A backlog is purged without
/// pause, so without this slack each row might be removed by a command of its own.
pub(super) const STREAM_SLACK: Slack = Slack { ms: 1_000, bytes: 64 * 1024 };

/// The longest that an edge with a working link is assumed to take to send a receipt.
pub(super) const RECEIPTS_LAG_MS: u64 = 500;
/// How long a fallback deadline waits for receipts while an edge is not live or has just resumed. The wait is limited
/// so that one edge with an unstable link cannot stop all fallbacks.
const EDGES_WAIT_MAX_MS: u64 = 60_000;
/// Above this audience size, a push's sets are large, so each of its rows counts as `ROWS_PER_LARGE_SET` rows.
const LARGE_SETS_FROM: u64 = 1_024;
const ROWS_PER_LARGE_SET: u64 = 4;
/// Each row that is read to resolve a late audience counts as this many of a step's `ROWS_PER_STEP_MAX` rows.
/// This limits a step to about `STEP_ROWS` such reads.
const WEIGHT_OF_RESOLVING: u64 = ROWS_PER_STEP_MAX / STEP_ROWS as u64;

/// Returns the log time before which items are due.
pub(super) fn due_before_ms(cx: &Context) -> u64 {
    cx.now.log_ms.saturating_add(1)
}

/// Returns the command that expires up to `limit` due pushes. For each app, it stops before the first push that needs
/// [`expire_costly`].
pub(super) fn expire_pushes(
    cx: &Context,
    flight: &InFlightPushes<'_>,
    turns: &mut Turns,
    limit: u32,
) -> Option<(CommandBody, Waiting)> {
    let apps = turns.next_apps(cx, Queue::Expiry, due_before_ms(cx));
    let first = |app, limit| cx.tables.expiries_due(app, cx.now.log_ms, limit);
    let rows = |push: &PushId| Some(rows_of_last_release(cx, *push)? + rows_of(cx, *push));
    expire(cx, flight, PeriodicTask::ExpirePushes, turns.take(apps, limit as usize, first, rows))
}

/// Returns an app's first due push and the command that expires it, if that expiry must resolve an audience that is too
/// costly for apply.
pub(super) fn expire_costly(
    cx: &Context,
    flight: &InFlightPushes<'_>,
    turns: &mut Turns,
) -> Option<(PushId, CommandBody, Waiting)> {
    let apps = turns.next_apps(cx, Queue::Expiry, due_before_ms(cx));
    let is_costly = |push: &PushId| rows_of_last_release(cx, *push).is_none();
    let push =
        turns.take_one(apps, |app| cx.tables.expiries_due(app, cx.now.log_ms, 1).pop().filter(is_costly))?;
    expire(cx, flight, PeriodicTask::ExpireCostly, vec![push]).map(|(body, waiting)| (push, body, waiting))
}

/// Returns [`rows_of_resolving`] if the expiry of a push must first release its last wave, and 0 otherwise. Only a push
/// with a local time and a fallback needs that release.
fn rows_of_last_release(cx: &Context, push: PushId) -> Option<u64> {
    if cx.tables.expiry_releases(push, cx.now.log_ms) { rows_of_resolving(cx, push) } else { Some(0) }
}

fn expire(
    cx: &Context,
    flight: &InFlightPushes<'_>,
    task: PeriodicTask,
    due: Vec<PushId>,
) -> Option<(CommandBody, Waiting)> {
    if due.is_empty() || !flight.is_known() {
        return None;
    }
    let pushes = due.iter().map(|push| (*push, flight.holders(&cx.tables, *push))).collect();
    Some((CommandBody::ExpirePushes { pushes }, Waiting::Expired(task, due)))
}

/// Estimates how many of a step's [`ROWS_PER_STEP_MAX`] rows a push uses, from the size of its audience.
pub(super) fn rows_of(cx: &Context, push: PushId) -> u64 {
    let audience = cx.tables.counts(push).map_or(0, |counts| counts.audience);
    rows_of_push(audience) * if audience > LARGE_SETS_FROM { ROWS_PER_LARGE_SET } else { 1 }
}

/// Estimates how many of a step's rows are used to find the terminals of a push's next wave. Returns `None` if
/// resolving its audience is too costly for apply.
pub(super) fn rows_of_resolving(cx: &Context, push: PushId) -> Option<u64> {
    cx.tables.late_audience_rows(push).map(|rows| (rows + cx.tables.zone_rows(push)) * WEIGHT_OF_RESOLVING)
}

/// Returns the command that hands over pushes whose fallback deadline has passed. Deadlines are processed with a
/// delay, which gives the receipts of pushes that were acknowledged before the deadline time to arrive.
pub(super) fn hand_over(cx: &Context, edges: &Edges, turns: &mut Turns, limit: u32) -> Option<CommandBody> {
    let wait_ms = match edges.longest_silence_ms(cx.now) {
        Some(silence_ms) => silence_ms + RECEIPTS_LAG_MS,
        // `EDGES_WAIT_MAX_MS` counts from the deadline, so it may have run out while there was no leader.
        None if edges.are_returning(cx.now) => return None,
        None => EDGES_WAIT_MAX_MS,
    };
    let due_before_ms = cx.now.log_ms.saturating_sub(wait_ms);
    cx.tables.earliest(Queue::Fallback, due_before_ms)?;
    // Outages and lost edges must be in the log first, because they postpone deadlines.
    if cx.is_anything_paused() || !edges.losses.are_applied() || cx.tables.is_holding_fallbacks() {
        return None;
    }
    let true_ms = cx.tables.true_ms(cx.now.log_ms);
    turns.divide(cx, Queue::Fallback, due_before_ms, |apps| {
        let zones = cx.tables.zones_of_deadlines(apps, due_before_ms, limit);
        let local_minutes = zones.iter().map(|zone| (zone.clone(), local_minute(zone, true_ms))).collect();
        CommandBody::Fallback(FallbackChange::HandOver { due_before_ms, limit, local_minutes })
    })
}

pub(super) fn expire_sessions(cx: &Context, turns: &mut Turns, limit: u32) -> Option<CommandBody> {
    turns.divide(cx, Queue::Session, due_before_ms(cx), |_| CommandBody::ExpireSessions { limit })
}

pub(super) fn expire_retained(cx: &Context, turns: &mut Turns, limit: u32) -> Option<CommandBody> {
    turns.divide(cx, Queue::Retained, due_before_ms(cx), |_| CommandBody::ExpireRetained { limit })
}

pub(super) fn publish_wills(cx: &Context, turns: &mut Turns, limit: u32) -> Option<CommandBody> {
    turns.divide(cx, Queue::Will, due_before_ms(cx), |_| CommandBody::PublishWills { limit })
}

/// Returns the command that removes the next rows of a deleted app. Removal waits until all edges are live and the
/// app's terminals are disconnected.
pub(super) fn remove_app(
    cx: &Context,
    roster: &Roster,
    turns: &mut Turns,
    limit: u32,
) -> Option<CommandBody> {
    let mut apps = cx.tables.apps_being_removed();
    apps.retain(|app| roster.edges.all_live() && roster.presence().connected(*app) == 0);
    turns.next_of(&apps).map(|app| CommandBody::RemoveApp { app, limit })
}

pub(super) fn purge_pushes(cx: &Context, limit: u32) -> Option<CommandBody> {
    let settled_before_ms = cx.now.log_ms.saturating_sub(cx.term.settings.retention_ms);
    cx.tables.earliest(Queue::Settled(Sender::BackEnd), settled_before_ms)?;
    let limit = if cx.tables.has(Feature::BoundedPurge) { limit } else { limit.min(PURGED_PER_STEP_MAX) };
    Some(CommandBody::PurgePushes { settled_before_ms, limit })
}

pub(super) fn purge_publishes(cx: &Context, limit: u32) -> Option<CommandBody> {
    let settled_before_ms = cx.now.log_ms.saturating_sub(cx.term.settings.publish_retention_ms);
    cx.tables.earliest(Queue::Settled(Sender::Terminal), settled_before_ms)?;
    Some(CommandBody::PurgePublishes { settled_before_ms, limit })
}

/// Returns a command that purges no push, but frees temporary numbers. Purging pushes frees the numbers that they may
/// refer to, but only up to `limit` per command, so some may be left over.
pub(super) fn free_numbers(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.numbers_due().map(|_| CommandBody::PurgePushes { settled_before_ms: 0, limit })
}

pub(super) fn purge_receipts(cx: &Context, limit: u32) -> Option<CommandBody> {
    let before_ms = cx.now.log_ms.saturating_sub(cx.term.settings.receipts_retention_ms);
    let bytes_max = cx.term.settings.receipts_bytes_max;
    let body = CommandBody::PurgeReceipts { before_ms, bytes_max, limit };
    cx.tables.receipts_due(before_ms, bytes_max).then_some(body)
}

pub(super) fn purge_events(cx: &Context, limit: u32) -> Option<CommandBody> {
    let before_ms = cx.now.log_ms.saturating_sub(cx.term.settings.receipts_retention_ms);
    let bytes_max = cx.term.settings.receipts_bytes_max;
    let body = CommandBody::Events(EventChange::Purge { before_ms, bytes_max, limit });
    let Slack { ms, bytes } = STREAM_SLACK;
    cx.tables.events_due(before_ms.saturating_sub(ms), bytes_max.saturating_add(bytes)).then_some(body)
}

pub(super) fn end_lost_connections(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.lost_connections_due().then_some(CommandBody::Events(EventChange::EndLost { limit }))
}

pub(super) fn expire_caps(cx: &Context, limit: u32) -> Option<CommandBody> {
    let (_, app) = cx.tables.caps_due(cx.now.log_ms)?;
    Some(CommandBody::User(Box::new(UserChange::ExpireCaps { app, limit })))
}

pub(super) fn sweep(cx: &Context) -> Option<CommandBody> {
    let (_, app) = cx.tables.sweep_due(cx.now.log_ms)?;
    Some(CommandBody::User(Box::new(UserChange::Sweep(app))))
}

pub(super) fn index_users(cx: &Context, limit: u32) -> Option<CommandBody> {
    cx.tables.user_index_due().map(|_| CommandBody::Audience(AudienceChange::IndexUsers { limit }))
}
