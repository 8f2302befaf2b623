//! Lists the leader's periodic tasks, such as expiry and purging, and tracks when each is due and how large its next
//! step is.

use std::collections::BTreeMap;

use cluster_proto::PushId;
use tables::Position;

use super::{
    event::Now,
    pace::{self, Bounds, Step},
};

/// The time after which a periodic task starts again if its proposal has no result.
const UNDER_WAY_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PeriodicTask {
    ExpirePushes,
    ExpireSessions,
    ReleasePushes,
    RecallHalted,
    PurgePushes,
    SettleLost,
    PublishWills,
    ExpireRetained,
    ForgetHanded,
    SettleOffline,
    CountTotals,
    Collapse,
    PurgeReceipts,
    RecordSeen,
    RemoveApps,
    PurgeEvents,
    EndLostConnections,
    FreeNumbers,
    IndexUsers,
    ExpireCaps,
    Erase,
    PurgePublishes,
    HandOver,
    TakeBack,
    ContinueDeferred,
    ReleaseCostly,
    ExpireCostly,
}

impl PeriodicTask {
    /// All tasks, in the order in which a tick starts them.
    pub(super) const ALL: [Self; 27] = [
        Self::ExpirePushes,
        Self::ExpireSessions,
        Self::ReleasePushes,
        Self::RecallHalted,
        Self::PurgePushes,
        Self::PurgePublishes,
        Self::SettleLost,
        Self::PublishWills,
        Self::ExpireRetained,
        Self::ForgetHanded,
        Self::SettleOffline,
        Self::Collapse,
        Self::CountTotals,
        Self::PurgeReceipts,
        Self::RecordSeen,
        Self::RemoveApps,
        Self::PurgeEvents,
        Self::EndLostConnections,
        Self::FreeNumbers,
        Self::IndexUsers,
        Self::ExpireCaps,
        Self::Erase,
        Self::HandOver,
        Self::TakeBack,
        Self::ContinueDeferred,
        Self::ReleaseCostly,
        Self::ExpireCostly,
    ];

    /// Returns the task's name in metrics and in `carillon doctor`, or `None` if the task has no backlog of its own to
    /// report.
    pub(super) fn name(self) -> Option<&'static str> {
        Some(match self {
            Self::ExpirePushes => "expire_pushes",
            Self::ExpireSessions => "expire_sessions",
            Self::ReleasePushes => "release_pushes",
            Self::RecallHalted => "recall_halted",
            Self::PurgePushes => "purge_pushes",
            Self::PurgePublishes => "purge_publishes",
            Self::SettleLost => "settle_withdrawn",
            Self::PublishWills => "publish_wills",
            Self::ExpireRetained => "expire_retained",
            Self::SettleOffline => "settle_offline",
            Self::Collapse => "collapse",
            Self::PurgeReceipts => "purge_receipts",
            Self::RecordSeen => "record_seen",
            Self::RemoveApps => "remove_apps",
            Self::PurgeEvents => "purge_events",
            Self::EndLostConnections => "end_lost_connections",
            Self::FreeNumbers => "free_numbers",
            Self::IndexUsers => "index_users",
            Self::ExpireCaps => "expire_caps",
            Self::Erase => "erase",
            Self::HandOver => "hand_over",
            Self::ContinueDeferred => "deferred_work",
            Self::ForgetHanded
            | Self::CountTotals
            | Self::TakeBack
            | Self::ReleaseCostly
            | Self::ExpireCostly => return None,
        })
    }

    pub(super) fn is_purge(self) -> bool {
        matches!(self, Self::PurgePushes | Self::PurgePublishes | Self::PurgeReceipts | Self::PurgeEvents)
    }

    fn bounds(self) -> Bounds {
        match self {
            Self::ExpirePushes => Bounds { least: 256, doubled: 512, most: 16_384 },
            Self::ExpireSessions
            | Self::PublishWills
            | Self::ExpireRetained
            | Self::FreeNumbers
            | Self::ForgetHanded
            | Self::SettleLost => Bounds::from(256),
            // Allow very large steps: each edge may have 65,536 messages queued for the log ahead of a step, and
            // bundles are cheap to purge.
            Self::PurgePushes | Self::PurgePublishes => {
                Bounds { least: 256, doubled: 1_024, most: 512 * 1024 }
            }
            // Start small, because one wave may write rows for many blocks. Allow large steps, because every accepted
            // push may be a scheduled one.
            Self::ReleasePushes => Bounds { least: 16, doubled: 256, most: 16_384 },
            // Limit the steps of `SettleOffline`, `Collapse` and `RecallHalted`, which may propose a command per item.
            Self::SettleOffline => Bounds { least: 256, doubled: 1_024, most: 4_096 },
            Self::Collapse => Bounds { least: 64, doubled: 256, most: 1_024 },
            Self::TakeBack => Bounds { least: 256, doubled: 1_024, most: 4_096 },
            Self::RecallHalted => Bounds { least: 1, doubled: 16, most: 64 },
            Self::RemoveApps => Bounds { least: 1_000, doubled: 1_000, most: 16_000 },
            Self::EndLostConnections | Self::HandOver => {
                Bounds { least: 1_024, doubled: 1_024, most: 16_384 }
            }
            // Keep the steps small, because each item may be a large set.
            Self::ExpireCaps => Bounds { least: 64, doubled: 128, most: 512 },
            // This task ignores the limit, because apply ends the step when its budget is spent.
            Self::Erase => Bounds { least: 1, doubled: 1, most: 1 },
            Self::IndexUsers => Bounds { least: 1_024, doubled: 1_024, most: 8_192 },
            // A step also ends after 8 MiB.
            Self::PurgeReceipts | Self::PurgeEvents => Bounds { least: 4_096, doubled: 16_384, most: 65_536 },
            // These tasks ignore the limit.
            Self::RecordSeen
            | Self::CountTotals
            | Self::ContinueDeferred
            | Self::ReleaseCostly
            | Self::ExpireCostly => Bounds::from(1),
        }
    }

    /// Returns the usual pause between two starts of the task. With 0, an idle task starts on every tick.
    pub(super) fn every_ms(self) -> u64 {
        match self {
            Self::ExpirePushes
            | Self::ExpireSessions
            | Self::ReleasePushes
            | Self::RecallHalted
            | Self::PublishWills
            | Self::ExpireRetained
            | Self::SettleOffline
            | Self::PurgePushes
            | Self::PurgePublishes
            | Self::RemoveApps
            | Self::HandOver
            | Self::TakeBack
            | Self::ContinueDeferred
            | Self::ReleaseCostly
            | Self::ExpireCostly
            | Self::Collapse => 0,
            Self::ForgetHanded
            | Self::CountTotals
            | Self::PurgeReceipts
            | Self::PurgeEvents
            | Self::EndLostConnections
            | Self::IndexUsers
            | Self::ExpireCaps
            | Self::Erase
            | Self::FreeNumbers => 1_000,
            Self::SettleLost => 2_000,
            Self::RecordSeen => 60_000,
        }
    }
}

#[derive(Debug)]
pub(super) struct PeriodicTasks {
    /// The monotonic time at which each task is due. A task without an entry is due now.
    due_ms: BTreeMap<PeriodicTask, u64>,
    /// The size of each task's current or next step. A task without an entry uses its smallest.
    limits: BTreeMap<PeriodicTask, u32>,
    /// When each task's last step was proposed, and the applied position at that time.
    proposed: BTreeMap<PeriodicTask, (Now, Position)>,
}

impl PeriodicTasks {
    pub(super) fn new(now: Now) -> Self {
        let (due_ms, limits, proposed) = Default::default();
        let mut periodic_tasks = Self { due_ms, limits, proposed };
        // Give the edges time to report their terminals first.
        periodic_tasks.make_due_after_pause(now, PeriodicTask::RecordSeen);
        periodic_tasks
    }

    /// Starts the task if it is due, and returns whether it was. Starting resets its step to the smallest size, and
    /// makes it due again after its usual pause.
    pub(super) fn begin(&mut self, now: Now, task: PeriodicTask) -> bool {
        let is_due = self.due_ms.get(&task).is_none_or(|due_ms| *due_ms <= now.mono_ms);
        if is_due {
            self.make_due_after_pause(now, task);
            self.limits.remove(&task);
        }
        is_due
    }

    /// Returns the most items that the task's next step may process.
    pub(super) fn limit(&self, task: PeriodicTask) -> u32 {
        self.limits.get(&task).copied().unwrap_or(task.bounds().least)
    }

    /// Sizes the task's next step once a step has completed. Returns the log time at which that step was proposed.
    pub(super) fn answered(&mut self, now: Now, applied: Position, task: PeriodicTask) -> u64 {
        let (then, before) = self.proposed.remove(&task).unwrap_or((now, applied));
        // Estimate the items created during the step. Most commands create at most one, but wills and waves
        // are pushes without a command of their own.
        let commands = applied.commands.saturating_sub(before.commands).saturating_sub(1);
        let pushes = match task {
            // These tasks create pushes, and would count their own work as traffic.
            PeriodicTask::PublishWills | PeriodicTask::ExpireSessions | PeriodicTask::ReleasePushes => 0,
            _ => applied.last_push.0.saturating_sub(before.last_push.0),
        };
        let created = commands.max(pushes);
        let step = Step { limit: self.limit(task), created };
        self.limits.insert(task, pace::next_limit(task.bounds(), step));
        then.log_ms
    }

    /// Records that the task has proposed a step. The task is not due while it waits for the result, for at most
    /// `UNDER_WAY_MS`.
    pub(super) fn under_way(&mut self, now: Now, applied: Position, task: PeriodicTask) {
        self.proposed.insert(task, (now, applied));
        self.due_ms.insert(task, now.mono_ms + UNDER_WAY_MS);
    }

    /// Makes the task due now.
    pub(super) fn make_due(&mut self, task: PeriodicTask) {
        self.due_ms.remove(&task);
    }

    pub(super) fn make_due_after_pause(&mut self, now: Now, task: PeriodicTask) {
        self.due_ms.insert(task, now.mono_ms + task.every_ms());
    }
}

/// A cursor that cycles through a list of pushes by pages, so that pushes that stay listed do not starve the others.
#[derive(Debug, Default)]
pub(super) struct Round {
    after: PushId,
}

impl Round {
    /// Returns the next page, and wraps around after the last. `read(after, max)` lists up to `max` later pushes.
    pub(super) fn next_page(
        &mut self,
        limit: usize,
        read: impl FnOnce(PushId, usize) -> Vec<PushId>,
    ) -> Vec<PushId> {
        let pushes = read(self.after, limit);
        let is_last = pushes.len() < limit;
        self.after = pushes.last().copied().filter(|_| !is_last).unwrap_or_default();
        pushes
    }

    /// Returns whether the list may continue after the page that was read last.
    pub(super) fn has_more(&self) -> bool {
        self.after != PushId::default()
    }
}
