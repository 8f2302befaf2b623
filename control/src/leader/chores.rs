//! What the leader does by itself, and when each is due.

use std::collections::BTreeMap;

use cluster_proto::PushId;

use super::event::Now;

/// Most pushes expired, looked at or purged by one chore.
pub(super) const PUSHES_PER_CHORE: usize = 256;
/// A chore whose proposal is not answered is begun again after so long.
const UNDER_WAY_MS: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Chore {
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
}

impl Chore {
    /// In the order in which a tick begins them.
    pub(super) const ALL: [Self; 17] = [
        Self::ExpirePushes,
        Self::ExpireSessions,
        Self::ReleasePushes,
        Self::RecallHalted,
        Self::PurgePushes,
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
    ];

    /// A step for each tick would not keep up.
    pub(super) fn goes_on_at_once(self) -> bool {
        matches!(self, Self::RemoveApps | Self::PurgeEvents | Self::EndLostConnections)
    }

    /// 0: with every tick.
    fn every_ms(self) -> u64 {
        match self {
            Self::ExpirePushes
            | Self::ExpireSessions
            | Self::ReleasePushes
            | Self::RecallHalted
            | Self::PublishWills
            | Self::ExpireRetained
            | Self::SettleOffline
            | Self::Collapse => 0,
            Self::PurgePushes
            | Self::ForgetHanded
            | Self::CountTotals
            | Self::PurgeReceipts
            | Self::PurgeEvents
            | Self::EndLostConnections
            | Self::RemoveApps => 1_000,
            Self::SettleLost => 2_000,
            Self::RecordSeen => 60_000,
        }
    }
}

#[derive(Debug)]
pub(super) struct Chores {
    /// In monotonic time; what is absent is due.
    due_ms: BTreeMap<Chore, u64>,
}

impl Chores {
    pub(super) fn new(now: Now) -> Self {
        let mut chores = Self { due_ms: BTreeMap::new() };
        // Edges tell whom they hold first.
        chores.rest(now, Chore::RecordSeen);
        chores
    }

    /// Says whether the chore is due; then it counts as begun.
    pub(super) fn begin(&mut self, now: Now, chore: Chore) -> bool {
        let is_due = self.due_ms.get(&chore).is_none_or(|due_ms| *due_ms <= now.mono_ms);
        if is_due {
            self.rest(now, chore);
        }
        is_due
    }

    /// It has proposed something, and waits for the answer.
    pub(super) fn under_way(&mut self, now: Now, chore: Chore) {
        self.due_ms.insert(chore, now.mono_ms + UNDER_WAY_MS);
    }

    /// There may be more to do: it is due with the next tick.
    pub(super) fn go_on(&mut self, chore: Chore) {
        self.due_ms.remove(&chore);
    }

    /// It is due after its usual pause.
    pub(super) fn rest(&mut self, now: Now, chore: Chore) {
        self.due_ms.insert(chore, now.mono_ms + chore.every_ms());
    }
}

/// Goes round a list of pushes, a page with each chore: those that stay in it do not keep the others waiting.
#[derive(Debug, Default)]
pub(super) struct Round {
    after: PushId,
}

impl Round {
    /// `read`: the pushes after one, at most so many.
    pub(super) fn next_page(&mut self, read: impl FnOnce(PushId, usize) -> Vec<PushId>) -> Vec<PushId> {
        let pushes = read(self.after, PUSHES_PER_CHORE);
        let is_last = pushes.len() < PUSHES_PER_CHORE;
        self.after = pushes.last().copied().filter(|_| !is_last).unwrap_or_default();
        pushes
    }
}
