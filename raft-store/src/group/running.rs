//! Opens a member's databases, threads and runtime, and stops them in the right order.

use std::{thread::JoinHandle, time::Duration};

use parking_lot::Mutex;
use tables::{Effect, Tables};
use tokio::{
    runtime::{self, Handle, Runtime},
    sync::mpsc,
    task::JoinSet,
};

use crate::{
    Options,
    data_dir::open::{DataDir, OpenError},
    databases::{Databases, database},
    log::store::{LogStore, TAIL_LEN_MAX},
    snapshot::SnapshotStore,
    state_machine::{ApplyProgress, ApplyThread, Raft},
};

const SHUTDOWN_STEP_MAX: Duration = Duration::from_secs(5);

/// The log and the tables, with their writer threads.
pub(super) struct Storage {
    pub(super) log: LogStore,
    log_thread: JoinHandle<()>,
    pub(super) apply: ApplyThread,
    apply_thread: JoinHandle<()>,
    pub(super) snapshots: SnapshotStore,
    pub(super) progress: ApplyProgress,
    /// Dropped last, which releases the directory's lock unless a [`crate::SharedRuntime`] holds it too.
    data_dir: DataDir,
}

impl Storage {
    fn open(options: &Options, effects: mpsc::Sender<Effect>) -> Result<(Self, Tables), OpenError> {
        let data_dir = DataDir::open(&options.data_dir, options.node)?;
        if let Some(runtime) = &options.runtime {
            runtime.hold(data_dir.share_lock()?);
        }
        let Databases { log, snapshots, tables, machine } = Databases::open(&data_dir, options.of_tables())?;
        let progress = ApplyProgress::default();
        let (log, log_thread) = LogStore::open(log, TAIL_LEN_MAX, progress.durable.clone())
            .map_err(database("the log", &data_dir.path("log")))?;
        let spawned = ApplyThread::spawn(machine, snapshots.clone(), effects, progress.clone());
        let (apply, apply_thread) = match spawned {
            Ok(spawned) => spawned,
            Err(error) => {
                log.close();
                drop(log_thread.join());
                return Err(OpenError::Raft(error.to_string()));
            }
        };
        Ok((Self { log, log_thread, apply, apply_thread, snapshots, progress, data_dir }, tables))
    }

    /// Stops and joins both threads. Join errors are ignored, because a panic was already reported where it happened.
    fn close(self) {
        self.log.close();
        drop(self.log_thread.join());
        self.apply.stop();
        drop(self.apply_thread.join());
        drop(self.log);
        drop(self.data_dir);
    }
}

/// The member's tasks, on a runtime that may outlive it.
pub(super) struct Tasks {
    pub(super) handle: Handle,
    spawned: Mutex<JoinSet<()>>,
    /// `None` with [`Options::runtime`].
    own: Option<Runtime>,
}

impl Tasks {
    fn new(shared: Option<Handle>) -> std::io::Result<Self> {
        let (handle, own) = match shared {
            Some(handle) => (handle, None),
            None => build_runtime().map(|own| (own.handle().clone(), Some(own)))?,
        };
        Ok(Self { handle, spawned: Mutex::default(), own })
    }

    /// Runs a [`health::task`] until the member stops.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Health: reported as `Kind::Task`.
        self.spawned.lock().spawn_on(task, &self.handle);
    }

    /// Stops Raft, and then drops the tasks with their handles to the log.
    fn stop(self, raft: Option<Raft>) {
        let Self { handle, spawned, own } = self;
        if let Some(raft) = raft
            && !finishes(&handle, async move { drop(raft.shutdown().await) })
        {
            tracing::warn!("Raft did not stop within the shutdown timeout");
        }
        let mut spawned = spawned.into_inner();
        finishes(&handle, async move { spawned.shutdown().await });
        if let Some(own) = own {
            own.shutdown_timeout(SHUTDOWN_STEP_MAX);
        }
    }
}

/// Runs a step of the shutdown, and returns `false` if it takes too long. Uses no timer of the runtime, which may have
/// stopped already.
fn finishes(runtime: &Handle, step: impl Future<Output = ()> + Send + 'static) -> bool {
    let (running, ended) = std::sync::mpsc::channel::<()>();
    // Health: the caller gets the outcome.
    runtime.spawn(async move {
        step.await;
        drop(running);
    });
    ended.recv_timeout(SHUTDOWN_STEP_MAX) != Err(std::sync::mpsc::RecvTimeoutError::Timeout)
}

/// Everything that must be stopped. [`Running::stop`] defines the order.
pub(super) struct Running {
    pub(super) runtime: Tasks,
    /// `None` until Raft has started.
    pub(super) raft: Option<Raft>,
    pub(super) storage: Storage,
}

impl Running {
    /// Opens the data directory and creates the runtime, without starting Raft.
    pub(super) async fn open(
        options: Options,
        effects: mpsc::Sender<Effect>,
    ) -> Result<(Self, Tables), OpenError> {
        let shared = options.runtime.as_ref().map(|runtime| runtime.handle.clone());
        let opened = tokio::task::spawn_blocking(move || Storage::open(&options, effects)).await;
        let (storage, tables) = opened.map_err(|e| OpenError::Raft(e.to_string()))??;
        let runtime = Tasks::new(shared).map_err(|e| OpenError::Raft(e.to_string()))?;
        Ok((Self { runtime, raft: None, storage }, tables))
    }

    /// Stops Raft, then the tasks, then the storage. Blocks until the writer threads have ended.
    fn stop(self) {
        self.runtime.stop(self.raft);
        self.storage.close();
    }

    pub(super) async fn stop_elsewhere(self) {
        if let Err(error) = tokio::task::spawn_blocking(move || self.stop()).await {
            tracing::error!(%error, "stopping the control group member failed");
        }
    }

    /// For use in a destructor, which may run inside a runtime, where blocking on another runtime is not allowed.
    pub(super) fn stop_on_thread(self) {
        // Health: the caller gets the outcome.
        match std::thread::Builder::new().name("raft-stop".to_owned()).spawn(move || self.stop()) {
            Ok(thread) => drop(thread.join()),
            Err(error) => tracing::error!(%error, "stopping the control group member failed"),
        }
    }
}

/// One worker thread is enough: openraft mostly waits, and would wake a second thread for every message between its
/// tasks.
fn build_runtime() -> std::io::Result<Runtime> {
    runtime::Builder::new_multi_thread().worker_threads(1).thread_name("raft").enable_all().build()
}

#[cfg(test)]
mod tests {
    use cluster_proto::{NodeId, link::NodeAddresses};

    use super::*;
    use crate::{SharedRuntime, data_dir::open::lock};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn a_shared_runtime_keeps_the_directory_of_a_stopped_member_locked() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let shared = SharedRuntime::new(Handle::current());
        let defaults = Options::new(NodeId(1), NodeAddresses::default(), dir.path().to_owned());
        let options = Options { runtime: Some(shared.clone()), ..defaults };
        let (effects, _receiver) = mpsc::channel(1);
        let (running, _tables) = Running::open(options, effects).await.expect("open");
        running.stop_elsewhere().await;
        assert!(matches!(lock(dir.path()), Err(OpenError::InUse(_))));
        drop(shared);
        assert!(lock(dir.path()).is_ok());
    }
}
