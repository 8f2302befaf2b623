//! Staging tables for a repair: a second database with its own apply thread, beside the tables in use.

use std::{io, thread::JoinHandle};

use futures_util::TryStreamExt;
use openraft::{RaftLogReader, RaftSnapshotBuilder, storage::RaftStateMachine};
use tables::TablesOptions;
use tokio::{
    sync::{mpsc, watch},
    task::block_in_place,
};

use crate::{
    Failure,
    log::store::LogStore,
    snapshot::{SnapshotDir, SnapshotStore},
    state_machine::{ApplyProgress, ApplyThread, RaftTables},
    type_config::LogId,
};

/// A small cache, because it is temporary and adds to the cache of the tables in use.
const CACHE_LEN: usize = 16 * 1024 * 1024;

/// Tables opened from a received snapshot. The field order matters: the directory is dropped, and so removed, last.
pub(super) struct StagingTables {
    tables: RaftTables,
    thread: ApplyThread,
    join: Option<JoinHandle<()>>,
    _dir: SnapshotDir,
}

impl StagingTables {
    /// Opens a snapshot in place, which modifies it; `dir` is removed on drop. New snapshots go to `snapshots`. Blocks.
    pub(super) fn open(
        dir: SnapshotDir,
        options: TablesOptions,
        snapshots: SnapshotStore,
    ) -> io::Result<Self> {
        let options = TablesOptions { cache_bytes: CACHE_LEN.min(options.cache_bytes), ..options };
        let machine = tables::open_checkpoint(&dir.db_path(), options).map_err(io::Error::other)?;
        // The hints of these entries are discarded, because the tables in use have already produced them.
        let (hints, _) = mpsc::channel(1);
        let (thread, join) = ApplyThread::spawn(machine, snapshots.clone(), hints, ApplyProgress::default())?;
        Ok(Self { tables: RaftTables::new(thread.clone(), snapshots), thread, join: Some(join), _dir: dir })
    }

    pub(super) async fn applied(&self) -> io::Result<Option<LogId>> {
        Ok(self.thread.applied_state().await?.0)
    }

    /// Applies the next log entries, up to and including `last`.
    pub(super) async fn apply(&mut self, log: &mut LogStore, last: u64) -> io::Result<()> {
        let next = self.applied().await?.map_or(0, |at| at.index + 1);
        let entries = log.entries_stream(next..=last).await.map_ok(|entry| (entry, None));
        self.tables.apply(Box::pin(entries)).await
    }

    /// Replaces the tables in use, to which nothing may be applied meanwhile. The replacement is installed as a
    /// snapshot, so a crash leaves either the old or the new tables.
    pub(super) async fn replace(
        &mut self,
        in_use: &mut RaftTables,
        log: &mut LogStore,
        failed: &watch::Sender<Option<Failure>>,
    ) -> io::Result<()> {
        let (applied, _) = in_use.applied_state().await?;
        self.apply(log, applied.map_or(0, |at| at.index)).await?;
        if self.applied().await? != applied {
            return Err(io::Error::other(
                "the snapshot and the log did not reach the applied index of the tables in use",
            ));
        }
        let snapshot = self.tables.build_snapshot().await?;
        let installed = in_use.install_snapshot(&snapshot.meta, snapshot.snapshot).await;
        if let Err(error) = &installed {
            // It is uncertain which tables are current on disk. A restart resolves that.
            failed.send_replace(Some(Failure::Broken(format!("replacing the tables failed: {error}"))));
        }
        installed
    }
}

impl Drop for StagingTables {
    /// Joins the apply thread, because the process must not exit while a thread has a database open.
    fn drop(&mut self) {
        self.thread.stop();
        // A panic was already reported where it happened.
        block_in_place(|| drop(self.join.take().map(JoinHandle::join)));
    }
}
