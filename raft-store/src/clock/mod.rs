//! Keeps the cluster's time, and detects members with a wrong clock.
//!
//! What expires is decided by the log time in the entries ([`log_time`]), not by a wall clock. Once a second, with its
//! request for the members' digests, the leader also compares their clocks ([`compare`]). A member whose clock
//! disagrees with the majority does not lead.
//!
//! Clocks before 2025 count as unset. After all nodes restart, the leader waits up to 5 s for a majority's clocks to
//! agree. Before level 7 there is no offset: a 0.1.0 leader writes its wall clock, and newer members continue from
//! that.

mod compare;
mod log_time;
pub(crate) mod machine;
mod sleep;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use cluster_proto::{
    NodeId,
    raft_rpc::{Clocks, LeaderTime, MemberTime},
};
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

pub(crate) use self::{compare::ClockSample, log_time::TimeKeeper};
use self::{
    log_time::{LogTime, Seen},
    machine::{MachineClock, Reading},
    sleep::Sleep,
};
use crate::{
    log_throttle::{LogAction, LogThrottle},
    telemetry,
};

/// A comparison expires after this long; a leader makes one every second. Without a leader, even a member with a wrong
/// clock may have to lead, because it may have entries that the others lack. The log time does not depend on its wall
/// clock.
const FOUND_FOR_MS: u64 = 5_000;

/// The times stored in the tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Logged {
    /// How far the log time is ahead of the true time.
    pub(crate) ahead_ms: i64,
    /// The time of the last applied entry, or 0 if there is none.
    pub(crate) last_ms: u64,
}

/// A member's log time, and the latest comparison of clocks. Clones share the state.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    node: NodeId,
    machine: Arc<dyn MachineClock>,
    log: Mutex<LogTime>,
    is_known: watch::Sender<bool>,
    sleep: Mutex<Sleep>,
    found: Mutex<LastComparison>,
}

#[derive(Debug, Default)]
struct LastComparison {
    clocks: Clocks,
    /// When the comparison was recorded, on the boot clock.
    at_ms: Option<u64>,
    own: LogThrottle,
    all: LogThrottle,
}

impl Clock {
    /// `last_ms` is the time of the last applied entry.
    pub(crate) fn new(node: NodeId, machine: Arc<dyn MachineClock>, last_ms: u64) -> Self {
        let log = LogTime::new(machine.boot_ms(), last_ms);
        let shared = Shared {
            node,
            machine,
            log: Mutex::new(log),
            is_known: watch::Sender::default(),
            sleep: Mutex::default(),
            found: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    pub(crate) fn read(&self) -> Reading {
        self.shared.machine.read()
    }

    /// See [`Reading::boot_ms`].
    pub(crate) fn boot_ms(&self) -> u64 {
        self.shared.machine.boot_ms()
    }

    /// The current log time. It is reliable only if [`Self::is_known`].
    pub(crate) fn now_ms(&self) -> u64 {
        self.shared.log.lock().now_ms(self.boot_ms())
    }

    /// Watches whether the log time is established. Until then, a leader neither writes nor dispatches.
    pub(crate) fn is_known(&self) -> watch::Receiver<bool> {
        self.shared.is_known.subscribe()
    }

    /// Advances the log time to an entry's time, if that is later.
    pub(crate) fn written(&self, at_ms: u64) {
        self.shared.log.lock().written(self.boot_ms(), at_ms);
    }

    /// The times that this member reports to the leader.
    pub(crate) fn member_time(&self) -> MemberTime {
        let now = self.read();
        let log = *self.shared.log.lock();
        let log_ms = log.is_known().then(|| log.now_ms(now.boot_ms));
        MemberTime { wall_ms: now.wall_ms, log_ms }
    }

    /// The times that this member sends to the others while it leads.
    pub(crate) fn leader_time(&self) -> LeaderTime {
        LeaderTime { log_ms: self.member_time().log_ms, clocks: self.clocks() }
    }

    /// Processes the log time and the comparison that the leader sent.
    pub(crate) fn hear(&self, told: &LeaderTime) {
        let boot_ms = self.boot_ms();
        if let Some(log_ms) = told.log_ms {
            self.change_log(|log| log.update_from_leader(boot_ms, log_ms));
        }
        if !told.clocks.ahead_ms.is_empty() {
            self.know(boot_ms, told.clocks.clone());
        }
    }

    /// The leader's sample of its own clock.
    pub(crate) fn sample(&self) -> ClockSample {
        let now = self.read();
        ClockSample {
            node: self.shared.node,
            wall_ms: now.wall_ms,
            asked_ms: now.boot_ms,
            answered_ms: now.boot_ms,
        }
    }

    /// On the leader: compares the members' clocks. `others_ms` is the log time according to the other members. Returns
    /// the new offset from the true time if the one in the log must be changed.
    pub(crate) fn compare(
        &self,
        keeper: &mut TimeKeeper,
        samples: &[ClockSample],
        voters: &BTreeSet<NodeId>,
        others_ms: Option<u64>,
        logged: Logged,
    ) -> Option<i64> {
        let found = compare::compare(samples, voters, self.shared.node);
        let now = self.read();
        let seen = Seen {
            boot_ms: now.boot_ms,
            wall_ms: now.wall_ms,
            true_ms: found.epoch_ms.and_then(|epoch_ms| now.boot_ms.checked_add_signed(epoch_ms)),
            earliest_ms: found
                .earliest_epoch_ms
                .and_then(|epoch_ms| now.boot_ms.checked_add_signed(epoch_ms)),
            others_ms,
            ahead_ms: logged.ahead_ms,
            is_first: logged.last_ms == 0,
        };
        self.know(now.boot_ms, found.clocks);
        self.change_log(|log| {
            log.written(now.boot_ms, logged.last_ms);
            keeper.look(log, &seen)
        })
    }

    /// The latest comparison of the members' clocks; empty if it has expired.
    pub(crate) fn clocks(&self) -> Clocks {
        let now_ms = self.boot_ms();
        let found = self.shared.found.lock();
        let is_fresh = found.at_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) < FOUND_FOR_MS);
        if is_fresh { found.clocks.clone() } else { Clocks::default() }
    }

    /// The members whose clocks disagree with the majority.
    pub(crate) fn wrong(&self) -> BTreeSet<NodeId> {
        let clocks = self.clocks();
        clocks.off().filter(|_| clocks.agreed).map(|(node, _)| node).collect()
    }

    /// The compared members whose clocks are not known to be wrong.
    pub(crate) fn right(&self) -> Vec<NodeId> {
        let clocks = self.clocks();
        let wrong = self.wrong();
        clocks.ahead_ms.into_iter().map(|(node, _)| node).filter(|node| !wrong.contains(node)).collect()
    }

    /// Whether this member's clock disagrees with the majority, in which case it must not lead.
    pub(crate) fn is_wrong(&self) -> bool {
        self.wrong().contains(&self.shared.node)
    }

    /// Whether the machine has stayed awake since it sent, `ago`, a message that a quorum acknowledged. Only then does
    /// the acknowledgement confirm leadership. `now` must have been read before `ago` was measured.
    pub(crate) fn was_awake(&self, now: Reading, ago: Duration) -> bool {
        self.shared.sleep.lock().passes(now, ago)
    }

    fn change_log<T>(&self, change: impl FnOnce(&mut LogTime) -> T) -> T {
        let mut log = self.shared.log.lock();
        let changed = change(&mut log);
        let is_known = log.is_known();
        drop(log);
        self.shared.is_known.send_if_modified(|before| std::mem::replace(before, is_known) != is_known);
        changed
    }

    fn know(&self, now_ms: u64, clocks: Clocks) {
        let mut found = self.shared.found.lock();
        let own_ms = clocks.ahead_ms.iter().find(|(node, _)| *node == self.shared.node);
        let ahead_ms = own_ms.filter(|_| clocks.agreed).map_or(0, |(_, ahead_ms)| *ahead_ms);
        telemetry::clock_ahead(ahead_ms);
        let is_wrong = clocks.agreed && clocks.off().any(|(node, _)| node == self.shared.node);
        match found.own.look(Instant::now(), is_wrong) {
            Some(LogAction::Failing { seconds, .. }) => tracing::warn!(
                seconds,
                ahead_ms,
                "the clock of this node differs from those of most control nodes, so the node does not \
                 lead; correct the clock, and keep it synchronised with NTP"
            ),
            Some(LogAction::Recovered { .. }) => {
                tracing::info!("the clock of this node agrees with the majority again")
            }
            None => {}
        }
        match found.all.look(Instant::now(), !clocks.agreed && clocks.off().next().is_some()) {
            Some(LogAction::Failing { seconds, .. }) => tracing::warn!(
                seconds,
                ahead_ms = ?clocks.ahead_ms,
                "the clocks of the control nodes differ, and no majority has the same time: correct the \
                 clocks, and keep them synchronised with NTP"
            ),
            Some(LogAction::Recovered { .. }) => {
                tracing::info!("a majority of the control nodes has the same time again")
            }
            None => {}
        }
        (found.clocks, found.at_ms) = (clocks, Some(now_ms));
    }
}
