//! Reclaims the disk space of deleted data, even when nothing is being written.
//!
//! A purged push still occupies three places, each of which is otherwise cleaned up only by further writes:
//!
//! | place | freed by |
//! | --- | --- |
//! | the log and its write-ahead files | a snapshot, a purge up to it, a flush and a compaction |
//! | table files and blob files | a compaction |
//! | the snapshot, whose hard links keep replaced files | a new snapshot |
//!
//! The thresholds follow. Those in parentheses apply when less than twice `storage.disk_reserve` is free.
//! - The log is purged when it exceeds the tables by 16 MiB (when it exceeds 1 MiB).
//! - A column family is compacted, in ranges of 128 MiB, when a quarter of it and 4 MiB are deleted (a thirty-second
//!   and 1 MiB).
//! - Blob files are rewritten at the same thresholds, at most 1 GiB or a quarter of the free space at a time.
//! - The snapshot is replaced when it alone keeps 4 MiB (1 MiB).
//!
//! Under traffic, these sizes rise to what the log receives in 48 s (9 s). Deleted bytes are estimated from tombstones
//! and `stored_bytes`. A compaction is skipped if the disk has no room for one range.
//!
//! After users were erased, all three places are freed whatever the thresholds.

use std::{
    error::Error,
    path::PathBuf,
    sync::atomic::Ordering,
    time::{Duration, Instant, SystemTime},
};

use openraft::async_runtime::watch::WatchReceiver as _;
use tables::{Compaction, Tables};
use tokio::{task::spawn_blocking, time::sleep};

use crate::{
    consistency::Replicas,
    data_dir::disk,
    log::store::LogStore,
    network,
    snapshot::SnapshotStore,
    state_machine::{ApplyProgress, Raft},
};

const EVERY: Duration = Duration::from_secs(3);
const SNAPSHOT_WAIT_MAX: Duration = Duration::from_secs(10);
/// While the disk has room, compactions pause this many times as long as they took.
const REST_FACTOR: u32 = 4;
const MIB: u64 = 1024 * 1024;

type Failed = Box<dyn Error + Send + Sync>;

/// Determines how much garbage is tolerated.
#[derive(Clone, Copy, Debug)]
struct Tolerance {
    /// Less than twice the reserve is free.
    is_tight: bool,
    /// Bytes appended to the log during the last [`EVERY`].
    written: u64,
}

impl Tolerance {
    /// The garbage tolerated in bytes. It grows with the write rate, because heavy traffic flushes, compacts and purges
    /// by itself.
    fn bytes(self) -> u64 {
        match self.is_tight {
            true => (3 * self.written).max(MIB),
            false => (16 * self.written).max(4 * MIB),
        }
    }

    /// Whether to rewrite `all` bytes to free the `garbage` among them. The minimum fraction bounds the cost per freed
    /// byte.
    fn is_exceeded(self, garbage: u64, all: u64) -> bool {
        garbage > self.bytes().max(all / if self.is_tight { 32 } else { 4 })
    }

    /// The tolerated size of the log. The log spares a lagging follower a snapshot, which saves nothing once it is
    /// larger than the tables.
    fn log_bytes(self, tables: u64) -> u64 {
        if self.is_tight { self.bytes() } else { tables + self.bytes().max(16 * MIB) }
    }
}

/// The task that reclaims disk space.
pub(crate) struct Reclaimer {
    pub(crate) raft: Raft,
    pub(crate) log: LogStore,
    pub(crate) tables: Tables,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) progress: ApplyProgress,
    pub(crate) replicas: Replicas,
    pub(crate) data_dir: PathBuf,
    pub(crate) disk_reserve_bytes: u64,
}

/// The state carried from one round to the next.
struct Round {
    appended: u64,
    applied: Option<u64>,
    /// Whether a purge of the log was requested, whose files the next round must free.
    is_purged: bool,
    compact_after: Instant,
    rewrite: Option<Rewrite>,
}

/// The removal of erased data from this node's files.
struct Rewrite {
    /// The entry that finished the erasure.
    index: u64,
    began: SystemTime,
    /// The compactions that are left, once the log is purged.
    compactions: Option<Vec<Compaction>>,
}

impl Reclaimer {
    /// Runs for as long as the member does.
    pub(crate) async fn run(self) {
        let mut last = Round {
            appended: 0,
            applied: None,
            is_purged: false,
            compact_after: Instant::now(),
            rewrite: None,
        };
        let check = health::Check::new(health::Kind::Maintenance, "reclaim_space");
        loop {
            last.appended = self.log.bytes_appended();
            last.applied = self.raft.metrics().borrow_watched().last_applied.map(|at| at.index);
            sleep(EVERY).await;
            // A repair needs the log unpurged, and replaces the tables anyway.
            if !self.replicas.is_repairing()
                && let Err(error) = self.round(&mut last).await
            {
                tracing::warn!(%error, "reclaiming disk space failed; retrying");
                check.failed(error);
            } else {
                check.ok();
            }
        }
    }

    async fn round(&self, last: &mut Round) -> Result<(), Failed> {
        let tolerance = Tolerance {
            is_tight: self.free()? < self.disk_reserve_bytes.saturating_mul(2),
            written: self.log.bytes_appended().saturating_sub(last.appended),
        };
        let log = self.log.clone();
        let tables = self.tables.clone();
        let is_purged = last.is_purged;
        let sizes = spawn_blocking(move || {
            if is_purged {
                log.compact()?;
            }
            Ok::<_, Failed>((log.disk_bytes()?, tables.size()?))
        });
        let (log_bytes, table_bytes) = sizes.await??;
        last.is_purged = log_bytes > tolerance.log_bytes(table_bytes);
        let due = self.tables.rewrite_due();
        last.rewrite.take_if(|rewrite| due.is_none_or(|index| index < rewrite.index));
        if let Some(index) = due {
            last.rewrite.get_or_insert_with(|| Rewrite {
                index,
                began: SystemTime::now(),
                compactions: None,
            });
        }
        let has_erased_entries =
            last.rewrite.as_ref().is_some_and(|rewrite| self.log.first_index() <= rewrite.index);
        last.is_purged |= has_erased_entries;
        if let Some(applied) = last.applied.filter(|_| last.is_purged) {
            let is_full = self.free()? < self.disk_reserve_bytes;
            let members = self.replicas.members().borrow().clone();
            let reached = members.iter().filter_map(|member| Some(member.report.as_ref()?.applied));
            self.purge_log(purge_limit(applied, reached, is_full)).await?;
        }
        self.replace_snapshot(tolerance).await?;
        if tolerance.is_tight || Instant::now() >= last.compact_after {
            let began = Instant::now();
            self.compact_tables(tolerance).await?;
            if let Some(rewrite) = last.rewrite.as_mut().filter(|_| !has_erased_entries) {
                self.continue_rewrite(rewrite, tolerance).await?;
            }
            last.compact_after = Instant::now() + began.elapsed() * REST_FACTOR;
        }
        Ok(())
    }

    /// Takes a snapshot, and purges the log. `upto` was applied a round ago, so followers that keep up have it, and the
    /// purge cannot overtake the index that openraft has seen applied.
    async fn purge_log(&self, upto: u64) -> Result<(), Failed> {
        if upto < self.log.first_index() {
            return Ok(());
        }
        self.raft.trigger().snapshot().await?;
        let wait = self.raft.wait(Some(SNAPSHOT_WAIT_MAX));
        wait.metrics(|now| now.snapshot.is_some_and(|at| at.index >= upto), "a snapshot").await?;
        if !self.replicas.is_repairing() {
            let upto = upto.min(self.progress.durable.load(Ordering::Acquire));
            tracing::debug!(upto, "purging the log to free disk space");
            self.raft.trigger().purge_log(upto).await?;
        }
        Ok(())
    }

    async fn compact_tables(&self, tolerance: Tolerance) -> Result<(), Failed> {
        let tables = self.tables.clone();
        let free = self.free()?;
        let plan = move || tables.compactions(free, |garbage, all| tolerance.is_exceeded(garbage, all));
        for compaction in spawn_blocking(plan).await?? {
            // A write that fails for lack of space would end the process.
            if compaction.writes < self.free()? {
                tracing::debug!(?compaction, "compacting the tables to free disk space");
                let tables = self.tables.clone();
                spawn_blocking(move || tables.run_compaction(&compaction)).await??;
                self.replace_snapshot(tolerance).await?;
            }
        }
        Ok(())
    }

    /// Works for about one round, so that freeing space does not wait.
    async fn continue_rewrite(&self, rewrite: &mut Rewrite, tolerance: Tolerance) -> Result<(), Failed> {
        let (began, since) = (Instant::now(), rewrite.began);
        if rewrite.compactions.is_none() {
            let (log, tables) = (self.log.clone(), self.tables.clone());
            let plan = move || Ok::<_, Failed>(log.compact().map(|()| tables.full_rewrite(since))??);
            rewrite.compactions = spawn_blocking(plan).await??;
        }
        let Some(compactions) = &mut rewrite.compactions else { return Ok(()) };
        while let Some(compaction) = compactions.last().cloned() {
            if began.elapsed() >= EVERY {
                return Ok(());
            }
            if compaction.writes >= self.free()? {
                return Err("the disk has no room to rewrite the files that contain erased users".into());
            }
            let tables = self.tables.clone();
            spawn_blocking(move || tables.run_compaction(&compaction)).await??;
            compactions.pop();
            self.replace_snapshot(tolerance).await?;
        }
        network::make_snapshot(&self.raft).await?;
        self.tables.record_rewrite(rewrite.index)?;
        tracing::info!(index = rewrite.index, "the erased users are removed from this node's files");
        Ok(())
    }

    async fn replace_snapshot(&self, tolerance: Tolerance) -> Result<(), Failed> {
        let snapshots = self.snapshots.clone();
        // A snapshot costs a flush, whatever the size of the tables.
        if spawn_blocking(move || snapshots.unshared_bytes()).await?? > tolerance.bytes() {
            network::make_snapshot(&self.raft).await?;
        }
        Ok(())
    }

    fn free(&self) -> std::io::Result<u64> {
        disk::free_bytes(&self.data_dir)
    }
}

/// The index up to which the log may be purged.
///
/// A leader keeps the entries that a responding member has not applied. Otherwise a member that is receiving a snapshot
/// would need another one, again and again. A full disk takes precedence; the leader then accepts no pushes, so the log
/// hardly grows.
fn purge_limit(applied: u64, members: impl Iterator<Item = u64>, is_full: bool) -> u64 {
    if is_full { applied } else { members.fold(applied, u64::min) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Tolerance = Tolerance { is_tight: false, written: 0 };
    const TIGHT: Tolerance = Tolerance { is_tight: true, written: 0 };

    #[test]
    fn a_small_share_of_garbage_is_compacted_only_when_the_disk_is_tight() {
        assert_eq!([IDLE, TIGHT].map(|it| it.is_exceeded(100 * MIB, 1_000 * MIB)), [false, true]);
        assert!(IDLE.is_exceeded(300 * MIB, 1_000 * MIB));
    }

    #[test]
    fn the_log_that_a_member_still_needs_is_purged_only_on_a_full_disk() {
        assert_eq!([false, true].map(|is_full| purge_limit(900, [950, 20].into_iter(), is_full)), [20, 900]);
    }

    #[test]
    fn heavy_traffic_is_not_disturbed_for_less_than_it_writes() {
        let busy = Tolerance { written: 20 * MIB, ..IDLE };
        assert_eq!([IDLE, busy].map(|it| it.is_exceeded(300 * MIB, 300 * MIB)), [true, false]);
    }

    #[test]
    fn the_log_may_be_as_large_as_the_tables_unless_the_disk_is_tight() {
        assert_eq!([IDLE, TIGHT].map(|it| it.log_bytes(500 * MIB) / MIB), [516, 1]);
    }
}
