//! Repairs diverged tables by replacing them with those of a correct member.
//!
//! ```text
//!  correct member    staging tables on this member               tables in use
//!  snapshot at S ──► opened as a separate database
//!                    apply this member's log from S on           keep applying
//!                    come close to the tables in use             pause
//!                    apply the rest, and become a snapshot ────► are replaced by the snapshot
//! ```
//!
//! Readers see the old tables and then the new ones, both complete and at the same index. openraft sees only a slow
//! apply. A crash leaves either the old or the new tables, together with the marker (`diverged_marker`); unfinished
//! files are removed at the next start. Only state that a majority contradicts is discarded.

use std::{io, sync::Arc, time::Duration};

use openraft::{RaftLogReader, storage::RaftLogStorage};
use tables::{Tables, TablesOptions};
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::staging::StagingTables;
use crate::{
    Failure,
    log::store::LogStore,
    membership::Member,
    snapshot::{SnapshotStore, stream},
    state_machine::Raft,
    transport::Transport,
    type_config::LogId,
};

/// The snapshot may be ahead of this member. This is how long the tables in use get to reach its index.
const REACH_MAX: Duration = Duration::from_secs(60);
const POLL_EVERY: Duration = Duration::from_millis(50);
/// The staging tables catch up to within this many entries before apply is paused for the rest.
const NEAR: u64 = 500;
/// If the staging tables have not caught up after this many rounds, apply is paused for the rest, however large it is.
const ROUNDS_MAX: usize = 20;

/// Fetches a snapshot from another member, and replaces the local tables.
pub(crate) struct Repairer {
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) log: LogStore,
    pub(crate) snapshots: SnapshotStore,
    /// The tables in use.
    pub(crate) tables: Tables,
    pub(crate) options: TablesOptions,
    /// Receives a failure if the replacement fails midway, when it is uncertain which tables are in use.
    pub(crate) failed: watch::Sender<Option<Failure>>,
}

impl Repairer {
    /// Repairs the tables from `source`. The log must not be purged meanwhile. After an error the tables are unchanged,
    /// unless `failed` was set.
    pub(super) async fn repair(&self, source: &Member) -> io::Result<()> {
        let opened = self.transport.open_snapshot(source.id, &source.addresses).await;
        let received = stream::fetch(opened.map_err(io::Error::other)?, &self.snapshots).await?;
        let snapshots = self.snapshots.clone();
        let options = self.options.clone();
        let opened = spawn_blocking(move || StagingTables::open(received.dir, options, snapshots)).await;
        let mut staging = opened.map_err(io::Error::other)??;
        self.catch_up(&mut staging).await?;
        let mut log = self.log.clone();
        let failed = self.failed.clone();
        let replaced = self.raft.with_state_machine(move |in_use| {
            Box::pin(async move { staging.replace(in_use, &mut log, &failed).await })
        });
        replaced.await.map_err(io::Error::other)?
    }

    async fn catch_up(&self, staging: &mut StagingTables) -> io::Result<()> {
        let mut log = self.log.clone();
        let begin = staging.applied().await?;
        let reached = async {
            while self.tables.applied().index < begin.map_or(0, |at| at.index) {
                sleep(POLL_EVERY).await;
            }
        };
        timeout(REACH_MAX, reached)
            .await
            .map_err(|_| other("this node did not reach the snapshot's log index in time"))?;
        goes_on_from(&mut log, begin).await?;
        for _ in 0..ROUNDS_MAX {
            let here = staging.applied().await?;
            let there = self.tables.applied().index;
            if there <= here.map_or(0, |at| at.index) + NEAR {
                break;
            }
            staging.apply(&mut log, there).await?;
        }
        Ok(())
    }
}

/// Checks that this member's log matches the snapshot's last entry, and still has all entries after it.
async fn goes_on_from(log: &mut LogStore, snapshot: Option<LogId>) -> io::Result<()> {
    let purged = log.get_log_state().await?.last_purged_log_id;
    match snapshot {
        _ if purged == snapshot => Ok(()),
        Some(last) if purged < snapshot => {
            let own = log.try_get_log_entries(last.index..=last.index).await?;
            let is_same = own.first().is_some_and(|entry| entry.log_id == last);
            if is_same {
                Ok(())
            } else {
                Err(other(
                    "the snapshot comes from a different log than this node's: see \"Diverged replicas\" \
                     in docs/operate/failures.md",
                ))
            }
        }
        _ => Err(other("the snapshot is too old: this node has already purged the entries that follow it")),
    }
}

fn other(what: &str) -> io::Error {
    io::Error::other(what)
}
