//! Finds the oldest item that each periodic task has yet to process, and computes how long it is overdue.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::{PushId, receipts::Feed, rows::Sender};
use tables::Queue;

use super::{
    context::Context,
    due::{RECEIPTS_LAG_MS, STREAM_SLACK},
    event::Now,
    periodic_tasks::PeriodicTask,
    seen::Seen,
    settle::Settling,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Oldest {
    /// The item became due at this log time.
    DueAt(u64),
    /// The time when the item became due is unknown, so the delay counts from the last change of this number.
    Undated(u64),
}

pub(super) fn oldest(task: PeriodicTask, cx: &Context, settling: &Settling, seen: &Seen) -> Option<Oldest> {
    let tables = &cx.tables;
    let push = |push: &PushId| Oldest::Undated(push.0);
    match task {
        PeriodicTask::ExpirePushes => queued(cx, Queue::Expiry, 0),
        PeriodicTask::ExpireSessions => queued(cx, Queue::Session, 0),
        PeriodicTask::ReleasePushes if cx.is_delivery_paused => None,
        PeriodicTask::ReleasePushes => queued(cx, Queue::Release, 0),
        PeriodicTask::HandOver => {
            queued(cx, Queue::Fallback, RECEIPTS_LAG_MS).filter(|_| !cx.is_anything_paused())
        }
        PeriodicTask::PublishWills => queued(cx, Queue::Will, 0),
        PeriodicTask::ExpireRetained => queued(cx, Queue::Retained, 0),
        PeriodicTask::PurgePushes => {
            queued(cx, Queue::Settled(Sender::BackEnd), cx.term.settings.retention_ms.saturating_add(1))
        }
        PeriodicTask::PurgePublishes => queued(
            cx,
            Queue::Settled(Sender::Terminal),
            cx.term.settings.publish_retention_ms.saturating_add(1),
        ),
        PeriodicTask::PurgeReceipts => stream(cx, Feed::Receipts),
        PeriodicTask::PurgeEvents => stream(cx, Feed::Events),
        PeriodicTask::IndexUsers => tables.user_index_due().map(Oldest::Undated),
        PeriodicTask::ExpireCaps => tables.caps_due(cx.now.log_ms).map(|(at_ms, _)| Oldest::DueAt(at_ms)),
        PeriodicTask::Erase => tables.sweep_due(cx.now.log_ms).map(|(at_ms, _)| Oldest::DueAt(at_ms)),
        PeriodicTask::FreeNumbers => tables.numbers_due().as_ref().map(push),
        PeriodicTask::RecallHalted => tables.halted(1).first().map(|(_, halted)| push(halted)),
        PeriodicTask::Collapse => tables.pushes_with_older_to_replace(1).first().map(push),
        PeriodicTask::SettleLost => {
            let withdrawn = tables.unsettled_withdrawn(PushId(0), 1);
            withdrawn.iter().chain(&tables.collapsing_after(PushId(0), 1)).min().map(push)
        }
        PeriodicTask::SettleOffline => settling.offline_position().as_ref().map(push),
        PeriodicTask::RecordSeen => seen.unrecorded().map(Oldest::Undated),
        PeriodicTask::RemoveApps => {
            tables.apps_being_removed().first().map(|app| Oldest::Undated(app.0.into()))
        }
        PeriodicTask::EndLostConnections => tables.lost_connections_due().then_some(Oldest::Undated(0)),
        PeriodicTask::ContinueDeferred => tables.deferred_due().map(Oldest::Undated),
        // The pushes of these tasks are counted in the backlogs of `ReleasePushes` and `ExpirePushes`.
        PeriodicTask::ReleaseCostly | PeriodicTask::ExpireCostly => None,
        // `collapsing_after` also lists this task's pushes, so they are in the backlog of `SettleLost`.
        PeriodicTask::TakeBack => None,
        // These tasks have no queue in the tables.
        PeriodicTask::ForgetHanded | PeriodicTask::CountTotals => None,
    }
}

/// Returns the oldest due item of `queue`. An item is due `after_ms` after the time under which it is queued.
fn queued(cx: &Context, queue: Queue, after_ms: u64) -> Option<Oldest> {
    let before_ms = cx.now.log_ms.saturating_add(1).saturating_sub(after_ms);
    cx.tables.earliest(queue, before_ms).map(|at_ms| Oldest::DueAt(at_ms + after_ms))
}

fn stream(cx: &Context, feed: Feed) -> Option<Oldest> {
    let found = cx.tables.stream_extremes(feed)?;
    let settings = &cx.term.settings;
    if found.largest_bytes > settings.receipts_bytes_max.saturating_add(STREAM_SLACK.bytes) {
        return Some(Oldest::Undated(0));
    }
    let due_ms =
        found.oldest_ms.saturating_add(settings.receipts_retention_ms).saturating_add(STREAM_SLACK.ms);
    (due_ms < cx.now.log_ms).then_some(Oldest::DueAt(due_ms))
}

/// How often the API removes tokens and keys that have expired.
pub const ACCESS_UPKEEP_EVERY: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Backlog {
    /// When the term began, in monotonic time.
    began_ms: u64,
    /// For each task, the monotonic time from which its delay is counted. It never decreases.
    behind_since: BTreeMap<&'static str, u64>,
    /// For each task whose oldest item is `Undated`: the item's number, and the monotonic time when it was first seen.
    first_seen: BTreeMap<&'static str, (u64, u64)>,
}

impl Backlog {
    pub(super) fn new(now: Now) -> Self {
        Self { began_ms: now.mono_ms, behind_since: BTreeMap::new(), first_seen: BTreeMap::new() }
    }

    /// Returns each task's name, and how long its oldest item is overdue, minus the task's interval. An `Undated` item
    /// counts as due from the first call that saw it.
    ///
    /// A delay never reaches back before this term, or before the last call that found the task without a backlog. So
    /// after an outage, a pause or a shortened retention, it starts near 0 even if the item is days old.
    pub(super) fn overdue(
        &mut self,
        cx: &Context,
        settling: &Settling,
        seen: &Seen,
    ) -> Vec<(&'static str, Duration)> {
        let periodic_tasks = PeriodicTask::ALL
            .into_iter()
            .filter_map(|task| Some((task.name()?, oldest(task, cx, settling, seen), task.every_ms())));
        // Two more tasks run on the leading node, but outside the actor: one in the API and one in `raft-store`.
        let access = queued(cx, Queue::Token, 1)
            .or_else(|| cx.tables.access_due(cx.now.log_ms).then_some(Oldest::Undated(0)));
        let schedules = cx.tables.is_adjusting_schedules().then_some(Oldest::Undated(0));
        let tasks = periodic_tasks.chain([
            ("expire_tokens_and_keys", access, ACCESS_UPKEEP_EVERY.as_millis() as u64),
            ("move_schedules", schedules, 0),
        ]);
        let overdue = |(task, oldest, every_ms)| {
            let age_ms = self.waited_ms(cx, task, oldest);
            let since_ms = self.behind_since.entry(task).or_insert(self.began_ms);
            *since_ms = cx.now.mono_ms.saturating_sub(age_ms).max(*since_ms);
            let behind_ms = cx.now.mono_ms.saturating_sub(*since_ms);
            (task, Duration::from_millis(behind_ms.saturating_sub(every_ms)))
        };
        tasks.map(overdue).collect()
    }

    /// Records that a step has cleared the task's backlog, so that the next item found counts as new.
    pub(super) fn caught_up(&mut self, task: PeriodicTask) {
        task.name().and_then(|task| self.first_seen.remove(task));
    }

    fn waited_ms(&mut self, cx: &Context, task: &'static str, oldest: Option<Oldest>) -> u64 {
        let before = self.first_seen.remove(task);
        match oldest {
            None => 0,
            Some(Oldest::DueAt(due_ms)) => cx.now.log_ms.saturating_sub(due_ms),
            Some(Oldest::Undated(item)) => {
                let same = before.filter(|(before, _)| *before == item);
                let since_ms = same.map_or(cx.now.mono_ms, |(_, since_ms)| since_ms);
                self.first_seen.insert(task, (item, since_ms));
                cx.now.mono_ms.saturating_sub(since_ms)
            }
        }
    }
}
