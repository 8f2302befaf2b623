//! Periodic work of a member: checks disk space, takes snapshots, purges the log, updates metrics, and fails the member
//! if Raft stops or apply stalls.
//!
//! openraft panics if a purge overtakes apply. So snapshots are rare, `raft.log_keep` is at least 100,000, and a purge
//! for disk space (`crate::reclaim`) goes only to an entry that Raft reported as applied 3 s earlier.
//!
//! A purge also never passes the tables' durable index, which advances at start, with a checkpoint, and with each flush
//! that the process requests. Log bytes are counted from the start of the process.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use cluster_proto::raft_rpc::DiskSpace;
use openraft::{async_runtime::watch::WatchReceiver, errors::Fatal};
use tables::Tables;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval},
};

use super::stuck_apply::StuckApply;
use crate::{
    Failure, LED_WITHIN,
    clock::Clock,
    consistency::Replicas,
    data_dir::disk::{self, Disks},
    leadership::{self, Leadership, Positions},
    log::store::LogStore,
    state_machine::{ApplyProgress, Raft},
    telemetry,
};

const EVERY: Duration = Duration::from_millis(250);
/// The member fails if apply spends this long on one job, or applies no committed entry for this long.
const APPLY_STALL_MAX: Duration = Duration::from_secs(60);
/// Apply may wait much longer for a slow disk, because a restart would find the same disk and have more to replay.
const DISK_STALL_MAX: Duration = Duration::from_secs(600);
/// A wait for the disk is logged after this long.
const DISK_STALL_WARN_AFTER: Duration = Duration::from_secs(5);
/// The log is purged when it exceeds this size, even with fewer than `log_keep` entries: 100,000 full entries would
/// take 25 GiB.
const LOG_KEEP_BYTES: u64 = 1024 * 1024 * 1024;
/// A snapshot is taken after this many bytes of log, even with fewer than `snapshot_every` entries.
const SNAPSHOT_EVERY_BYTES: u64 = 1024 * 1024 * 1024;
/// The minimum number of entries kept before a snapshot's index, whatever their size. openraft 0.10 panics when a purge
/// overtakes the index that its core has seen applied. This many entries last hundreds of milliseconds under the
/// heaviest load.
const LOG_KEEP_MIN: u64 = 2_000;
/// Each purge deletes at least `log_keep / PURGE_STEPS` entries, so that the log is not purged entry by entry.
const PURGE_STEPS: u64 = 16;

pub(crate) struct Housekeeping {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) tables: Tables,
    pub(crate) progress: ApplyProgress,
    pub(crate) replicas: Replicas,
    pub(crate) data_dir: PathBuf,
    pub(crate) disk_reserve_bytes: u64,
    pub(crate) disks: Arc<Disks>,
    pub(crate) log_keep: u64,
    pub(crate) snapshot_every: u64,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) positions: watch::Receiver<Positions>,
    pub(crate) clock: Clock,
    pub(crate) failed: watch::Sender<Option<Failure>>,
    pub(crate) is_apply_stuck: watch::Sender<bool>,
}

/// The state carried from one tick to the next.
struct Seen {
    applied: Option<u64>,
    progressed_at: Instant,
    /// When apply was last seen waiting for the disk.
    waited_at: Instant,
    /// Whether the current wait for the disk has been logged.
    wait_is_logged: bool,
    snapshot_asked_for: u64,
    bytes_at_snapshot: u64,
}

impl Housekeeping {
    /// Runs until Raft stops or the member fails, and reports a failure through `failed`.
    pub(crate) async fn run(self) {
        let mut tick = interval(EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut seen = Seen {
            applied: None,
            progressed_at: Instant::now(),
            waited_at: Instant::now(),
            wait_is_logged: false,
            snapshot_asked_for: 0,
            bytes_at_snapshot: 0,
        };
        let mut stuck = StuckApply::default();
        let check = health::Check::new(health::Kind::Task, "housekeeping");
        loop {
            tick.tick().await;
            let _step = check.step();
            // Read before the metrics: in an orderly shutdown, Raft publishes `Stopped` before the channel closes.
            let is_gone = self.leadership.has_changed().is_err();
            let metrics = self.raft.metrics().borrow_watched().clone();
            match &metrics.running_state {
                Ok(()) if is_gone => {
                    return self
                        .fail("Raft stopped without reporting an error, probably after a panic".to_owned());
                }
                Ok(()) => {}
                // An orderly shutdown.
                Err(Fatal::Stopped) => return,
                Err(error) => return self.fail(format!("Raft stopped: {error}")),
            }
            if let Some(error) = self.tables.failure() {
                return self.fail(format!("reading the tables failed: {error}"));
            }
            show_leadership(*self.leadership.borrow(), leadership::last_led(&metrics, &self.clock));
            show_positions(*self.positions.borrow());
            telemetry::level(self.tables.level());
            self.check_disk();
            let applied = metrics.last_applied.map(|at| at.index);
            let committed = metrics.local_committed.map(|at| at.index);
            self.show_stuck(stuck.tick(applied, committed));
            if applied != seen.applied || applied >= committed {
                seen.applied = applied;
                seen.progressed_at = Instant::now();
            }
            if let Some(stall) = self.stall(&mut seen) {
                return self.fail(stall);
            }
            let snapshot = metrics.snapshot.map_or(0, |at| at.index);
            self.snapshot_if_due(applied.unwrap_or(0), snapshot, &mut seen).await;
            self.purge_if_due(snapshot).await;
        }
    }

    fn fail(&self, reason: String) {
        tracing::error!(%reason, "the control group member failed");
        self.failed.send_replace(Some(Failure::Broken(reason)));
    }

    fn show_stuck(&self, is_stuck: bool) {
        if !self.is_apply_stuck.send_if_modified(|was| std::mem::replace(was, is_stuck) != is_stuck) {
            return;
        }
        match is_stuck {
            true => tracing::warn!("apply is stuck, so this node is not ready; check its disk and CPU"),
            false => tracing::info!("apply has caught up"),
        }
    }

    fn check_disk(&self) {
        let space = match disk::free_bytes(&self.data_dir) {
            Ok(free) => {
                telemetry::disk_free(free);
                disk::space(free, self.disk_reserve_bytes)
            }
            // If the free space cannot be read, keep accepting pushes.
            Err(_) => DiskSpace::Enough,
        };
        let before = self.disks.own();
        self.disks.own.send_if_modified(|own| std::mem::replace(own, space) != space);
        let full = space != DiskSpace::Enough;
        if full != (before != DiskSpace::Enough) {
            if full {
                tracing::warn!(
                    reserve = self.disk_reserve_bytes,
                    "the disk is nearly full: this node avoids leadership, and refuses new pushes while it \
                     leads; free some disk space"
                );
            } else {
                tracing::info!("the disk has enough free space again");
            }
        }
    }

    fn stall(&self, seen: &mut Seen) -> Option<String> {
        if let Some(waits) = self.tables.waits_for_disk() {
            seen.waited_at = Instant::now();
            if waits > DISK_STALL_WARN_AFTER && !seen.wait_is_logged {
                seen.wait_is_logged = true;
                tracing::warn!(
                    "the disk is too slow: apply is paused until earlier changes to the tables are flushed"
                );
            }
            return (waits > DISK_STALL_MAX)
                .then(|| format!("apply has waited {} s for the disk to flush the tables", waits.as_secs()));
        }
        seen.wait_is_logged = false;
        let since_wait = seen.waited_at.elapsed();
        let busy = self.progress.busy_for().map(|busy| busy.min(since_wait));
        if let Some(busy) = busy.filter(|busy| *busy > APPLY_STALL_MAX) {
            return Some(format!("apply has been busy with one job for {} s", busy.as_secs()));
        }
        let still = seen.progressed_at.elapsed().min(since_wait);
        // Installing a snapshot is one long job, which the check above covers.
        (still > APPLY_STALL_MAX).then(|| format!("no committed entry was applied for {} s", still.as_secs()))
    }

    async fn snapshot_if_due(&self, applied: u64, snapshot: u64, seen: &mut Seen) {
        let base = snapshot.max(seen.snapshot_asked_for);
        let bytes = self.log.bytes_appended();
        // A truncation may have lowered the byte count.
        seen.bytes_at_snapshot = seen.bytes_at_snapshot.min(bytes);
        let due = applied >= base.saturating_add(self.snapshot_every)
            || (bytes - seen.bytes_at_snapshot >= SNAPSHOT_EVERY_BYTES && applied > base);
        // If the trigger fails, Raft has stopped, and the next tick notices.
        if due && self.raft.trigger().snapshot().await.is_ok() {
            seen.snapshot_asked_for = applied;
            seen.bytes_at_snapshot = bytes;
        }
    }

    /// Purges the log, but never beyond the snapshot or the tables' durable index. Nothing is purged during a repair,
    /// because the staging tables start at an older index and replay the log from there.
    async fn purge_if_due(&self, snapshot: u64) {
        if self.replicas.is_repairing() {
            return;
        }
        let Some(wanted) = self.log.purge_candidate(self.log_keep, LOG_KEEP_BYTES) else { return };
        let durable = self.progress.durable.load(Ordering::Acquire);
        let upto = wanted.min(snapshot.min(durable).saturating_sub(self.log_keep.min(LOG_KEEP_MIN)));
        let first = self.log.first_index();
        if upto > first + self.log_keep / PURGE_STEPS {
            tracing::debug!(upto, "purging the log");
            drop(self.raft.trigger().purge_log(upto).await);
        }
    }
}

/// Updates the leadership metrics. `last_led` is the result of [`crate::ControlGroup::last_led`].
fn show_leadership(now: Leadership, last_led: Option<(u64, Duration)>) {
    telemetry::leadership(now.term, now.is_leader && last_led.is_some_and(|(_, ago)| ago < LED_WITHIN));
}

fn show_positions(now: Positions) {
    telemetry::position("last_log", now.last_log);
    telemetry::position("committed", now.committed);
    telemetry::position("applied", now.applied);
    telemetry::position("snapshot", now.snapshot);
    telemetry::position("purged", now.purged);
}
