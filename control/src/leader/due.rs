//! What time has made due in the tables. Each function answers the command of one chore, if there is anything to do.

use cluster_proto::{DropReason, PushId, State, TerminalSet, command::EventChange};
use raft_store::CommandBody;

use super::{chores::PUSHES_PER_CHORE, context::Context, flight::Flight, output::Waiting};

/// Most sessions ended by one command.
const SESSIONS_PER_CHORE: u32 = 256;
/// Most releases that go on by one command: each may write rows for many blocks.
const RELEASES_PER_CHORE: u32 = 16;
/// Most wills published, or retained messages removed, by one command.
const MESSAGES_PER_CHORE: u32 = 256;
/// Most rows of receipt streams removed by one command; it ends after 8 MiB of them.
const RECEIPTS_PER_CHORE: u32 = 4_096;
/// Most ends of connections told by one command.
const CONNECTIONS_PER_CHORE: u32 = 1_024;
/// Events go in steps of so many milliseconds and bytes, not each by a command of its own when it is due.
const EVENTS_STEP: (u64, u64) = (1_000, 64 * 1024);

pub(super) fn expire_pushes(cx: &Context, flight: &Flight<'_>) -> Option<(CommandBody, Waiting)> {
    let due = cx.tables.due(cx.now.wall_ms, PUSHES_PER_CHORE);
    if due.is_empty() || !flight.is_known() {
        return None;
    }
    let pushes = due.iter().map(|push| (*push, flight.holders(&cx.tables, *push))).collect();
    Some((CommandBody::ExpirePushes { pushes }, Waiting::Expired(due)))
}

pub(super) fn expire_sessions(cx: &Context) -> Option<CommandBody> {
    cx.tables
        .sessions_due(cx.now.wall_ms)
        .then_some(CommandBody::ExpireSessions { limit: SESSIONS_PER_CHORE })
}

pub(super) fn expire_retained(cx: &Context) -> Option<CommandBody> {
    cx.tables
        .retained_due(cx.now.wall_ms)
        .then_some(CommandBody::ExpireRetained { limit: MESSAGES_PER_CHORE })
}

pub(super) fn publish_wills(cx: &Context) -> Option<CommandBody> {
    cx.tables.wills_due(cx.now.wall_ms).then_some(CommandBody::PublishWills { limit: MESSAGES_PER_CHORE })
}

pub(super) fn purge_pushes(cx: &Context) -> Option<CommandBody> {
    let settled_before_ms = cx.now.wall_ms.saturating_sub(cx.term.settings.retention_ms);
    let body = CommandBody::PurgePushes { settled_before_ms, limit: PUSHES_PER_CHORE as u32 };
    cx.tables.purge_due(settled_before_ms).then_some(body)
}

pub(super) fn purge_receipts(cx: &Context) -> Option<CommandBody> {
    let before_ms = cx.now.wall_ms.saturating_sub(cx.term.settings.receipts_retention_ms);
    let bytes_max = cx.term.settings.receipts_bytes_max;
    let body = CommandBody::PurgeReceipts { before_ms, bytes_max, limit: RECEIPTS_PER_CHORE };
    cx.tables.receipts_due(before_ms, bytes_max).then_some(body)
}

pub(super) fn purge_events(cx: &Context) -> Option<CommandBody> {
    let before_ms = cx.now.wall_ms.saturating_sub(cx.term.settings.receipts_retention_ms);
    let bytes_max = cx.term.settings.receipts_bytes_max;
    let body = CommandBody::Events(EventChange::Purge { before_ms, bytes_max, limit: RECEIPTS_PER_CHORE });
    let (ms, bytes) = EVENTS_STEP;
    cx.tables.events_due(before_ms.saturating_sub(ms), bytes_max.saturating_add(bytes)).then_some(body)
}

pub(super) fn end_lost_connections(cx: &Context) -> Option<CommandBody> {
    let body = CommandBody::Events(EventChange::EndLost { limit: CONNECTIONS_PER_CHORE });
    cx.tables.lost_connections_due().then_some(body)
}

pub(super) fn release_pushes(cx: &Context, flight: &Flight<'_>) -> Option<CommandBody> {
    let mut due = cx.tables.releases_due(cx.now.wall_ms, RELEASES_PER_CHORE as usize);
    let asks_who_could = due.iter().any(|(_, asks)| *asks);
    due.retain(|(_, asks)| !asks || flight.is_known());
    if due.is_empty() {
        return None;
    }
    let reached = |(push, asks)| (push, if asks { reached(cx, flight, push) } else { 0 });
    Some(match asks_who_could {
        true => CommandBody::ReleaseReached(due.into_iter().map(reached).collect()),
        false => CommandBody::ReleasePushes { limit: RELEASES_PER_CHORE },
    })
}

/// How many could have got a push that is released in parts: who answered it, is connected, or was handed it and left.
fn reached(cx: &Context, flight: &Flight<'_>, push: PushId) -> u64 {
    let answers = [
        State::Delivered,
        State::Sent,
        State::Dropped(DropReason::Refused),
        State::Dropped(DropReason::TooLarge),
    ];
    let answered =
        cx.tables.counts(push).map_or(0, |counts| answers.iter().map(|state| counts.of(*state)).sum());
    let online = flight.online().unwrap_or_default();
    let silent = |(wave, pending): (PushId, TerminalSet)| {
        pending.intersection_len(&(flight.handed.of(wave) | &online))
    };
    answered + cx.tables.pending_by_id(push).into_iter().map(silent).sum::<u64>()
}
