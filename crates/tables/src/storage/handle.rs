//! [`Tables`], the handle through which the committed tables are read.
//!
//! Other modules of this crate add their queries to [`Tables`]. A read of the view or of a snapshot sees the tables at
//! one log position. Commits wait for reads of the view, so those must be short.
//!
//! Most queries return no errors. If reading the local database fails, the query returns an empty result and
//! [`Tables::failure`] reports the error. The node must then exit.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use cluster_proto::{AppId, PushId, receipts::ReceiptKind};
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::{
    cache::filter_costs::FilterCosts,
    db::{Db, Snapshot},
    error::StoreError,
    full_backlogs::{FullBacklog, FullBacklogs},
    noted::{StateCounts, Tally},
    position::Position,
    txn::Outcome,
    view::View,
};

/// A read-only handle to the committed tables. It is cheap to clone. Reads wait while a commit is written.
#[derive(Clone, Debug)]
pub struct Tables {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Locked for writing only to commit a transaction or to replace the database.
    view: RwLock<View>,
    failure: Mutex<Option<StoreError>>,
    /// When apply began to wait for the disk, if it is waiting.
    waits_since: Mutex<Option<Instant>>,
    /// The counts for metrics that were committed since `take_tally` was last called.
    tally: Mutex<StateCounts>,
    full_backlogs: Mutex<FullBacklogs>,
    filter_costs: Arc<FilterCosts>,
}

impl Tables {
    pub(crate) fn new(view: View, filter_costs: Arc<FilterCosts>) -> Self {
        let shared = Shared {
            view: RwLock::new(view),
            failure: Mutex::new(None),
            waits_since: Mutex::new(None),
            tally: Mutex::default(),
            full_backlogs: Mutex::default(),
            filter_costs,
        };
        Self { shared: Arc::new(shared) }
    }

    pub fn applied(&self) -> Position {
        self.view().applied()
    }

    /// Returns the digest after entry `index`, if that entry is recent enough.
    pub fn digest_at(&self, index: u64) -> Option<u128> {
        self.view().digests.get(index)
    }

    /// Returns the lowest index for which [`Self::digest_at`] has a digest.
    pub fn digests_begin(&self) -> u64 {
        self.view().digests.first()
    }

    /// Returns how long apply has been waiting for the disk to take earlier writes, or `None` if it is not waiting.
    pub fn waits_for_disk(&self) -> Option<Duration> {
        self.shared.waits_since.lock().map(|since| since.elapsed())
    }

    /// Returns how many terminals got each kind of receipt since the last call, by app. `Accepted` counts pushes.
    pub fn take_tally(&self) -> Vec<(AppId, ReceiptKind, u64)> {
        let tally = std::mem::take(&mut *self.shared.tally.lock());
        tally.into_iter().map(|((app, kind), count)| (app, ReceiptKind::from_code(kind), count)).collect()
    }

    /// Returns the backlogs that this process has seen full since the log time `since_ms`, and forgets the others.
    pub fn full_backlogs(&self, since_ms: u64) -> Vec<FullBacklog> {
        self.shared.full_backlogs.lock().since(since_ms)
    }

    /// Returns the recent pushes in `first..=last` whose acknowledgement should be delayed because a backlog was full.
    /// Each comes with its delay in milliseconds.
    pub fn delays(&self, first: PushId, last: PushId) -> Vec<(PushId, u16)> {
        self.shared.full_backlogs.lock().delays(first, last)
    }

    /// Returns the error of the first failed read. Results since then may be incomplete, and the process should exit.
    pub fn failure(&self) -> Option<StoreError> {
        self.shared.failure.lock().clone()
    }

    /// Runs a query at one position. It holds the view's lock, so commits wait for it.
    pub(crate) fn query<T: Default>(&self, question: impl FnOnce(&View) -> Result<T, StoreError>) -> T {
        let answer = question(&self.view());
        self.or_record_failure(answer)
    }

    /// Like [`Self::query`], for a query whose cost grows with the data. It reads a snapshot, so commits do not wait
    /// for it, and it does not use the view's caches.
    pub(crate) fn query_snapshot<T: Default>(
        &self,
        question: impl FnOnce(&Snapshot<'_>) -> Result<T, StoreError>,
    ) -> T {
        self.or_record_failure(self.scan_all(|snapshot| question(snapshot)))
    }

    /// Runs a long read on a snapshot of the database.
    pub(crate) fn scan_all<T>(&self, scan: impl FnOnce(&mut Snapshot<'_>) -> T) -> T {
        let view = self.view();
        let db = view.db.clone();
        let mut snapshot = db.snapshot();
        // Release the lock, so that commits do not wait for the scan.
        drop(view);
        scan(&mut snapshot)
    }

    pub(crate) fn or_record_failure<T: Default>(&self, answer: Result<T, StoreError>) -> T {
        answer.unwrap_or_else(|error| {
            tracing::error!(
                target: "raft_store::tables::storage::handle",
                %error, "reading the tables failed; this node must stop"
            );
            self.shared.failure.lock().get_or_insert(error);
            T::default()
        })
    }

    pub(crate) fn filter_costs(&self) -> &FilterCosts {
        &self.shared.filter_costs
    }

    pub(crate) fn view(&self) -> RwLockReadGuard<'_, View> {
        self.shared.view.read()
    }

    pub(crate) fn view_mut(&self) -> RwLockWriteGuard<'_, View> {
        self.shared.view.write()
    }

    /// Waits until the database accepts writes. Call this before taking the view's write lock. Otherwise a
    /// slow disk would block all readers, including the leader's actor, which answers the edges' heartbeats.
    pub(crate) fn wait_for_room(&self, db: &Db) -> Result<(), StoreError> {
        *self.shared.waits_since.lock() = Some(Instant::now());
        let waited = db.wait_for_room();
        *self.shared.waits_since.lock() = None;
        waited
    }

    /// Commits a transaction. Readers see all of it or none, because the database, the applied position and the caches
    /// change under one lock.
    pub(crate) fn commit(&self, mut outcome: Outcome, digests: Vec<u128>) -> Result<(), StoreError> {
        let Tally { states, full_backlogs } = std::mem::take(&mut outcome.tally);
        self.shared.full_backlogs.lock().add(full_backlogs);
        for (what, count) in states {
            *self.shared.tally.lock().entry(what).or_default() += count;
        }
        self.view_mut().commit(outcome, digests)
    }
}
