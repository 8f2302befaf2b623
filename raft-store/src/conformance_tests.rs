//! Runs openraft's storage test suite against this crate's log and tables.

use std::sync::{Arc, atomic::AtomicU64};

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tables::TablesOptions;
use tempfile::TempDir;
use tokio::sync::mpsc;

use crate::{
    log::{db::LogDb, store::LogStore},
    snapshot::SnapshotStore,
    state_machine::{ApplyProgress, ApplyThread, RaftTables},
    type_config::TypeConfig,
};

struct Builder {
    tail_len_max: usize,
}

/// Stops the threads before the directory is removed.
struct Guard {
    log: LogStore,
    apply: ApplyThread,
    threads: Vec<std::thread::JoinHandle<()>>,
    _dir: TempDir,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.log.close();
        self.apply.stop();
        for thread in self.threads.drain(..) {
            thread.join().expect("thread");
        }
    }
}

impl StoreBuilder<TypeConfig, LogStore, RaftTables, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, RaftTables), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("temp");
        let path = |name: &str| dir.path().join(name);
        let db = LogDb::open(&path("log")).expect("log");
        // Do not limit purges to the tables' durable index, because the suite purges entries that it never applied.
        let durable = Arc::new(AtomicU64::new(u64::MAX));
        let (log, log_thread) = LogStore::open(db, self.tail_len_max, durable).expect("log store");
        let options = TablesOptions { cache_bytes: 1024 * 1024, ..TablesOptions::default() };
        let (_, machine) = tables::open(&path("tables"), options).expect("tables");
        let snapshots = SnapshotStore::open(path("snapshots")).expect("snapshots");
        let (effects, _) = mpsc::channel(1);
        let (apply, apply_thread) =
            ApplyThread::spawn(machine, snapshots.clone(), effects, ApplyProgress::default()).expect("apply");
        let machine = RaftTables::new(apply.clone(), snapshots);
        let guard = Guard { log: log.clone(), apply, threads: vec![log_thread, apply_thread], _dir: dir };
        Ok((guard, log, machine))
    }
}

// The suite sleeps for a second after every purge. Readers of this store see a purge at once, so a paused clock is enough.
#[tokio::test(start_paused = true)]
async fn the_store_passes_openrafts_suite_from_memory() {
    Suite::test_all(Builder { tail_len_max: usize::MAX }).await.expect("suite");
}

#[tokio::test(start_paused = true)]
async fn the_store_passes_openrafts_suite_from_disk() {
    Suite::test_all(Builder { tail_len_max: 0 }).await.expect("suite");
}
