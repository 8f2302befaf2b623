//! The apply thread. It owns the write side of the tables, so it serialises everything that changes or copies them:
//! applying entries, taking snapshots and installing snapshots.
//!
//! RocksDB calls and apply itself may take long. On a dedicated thread they never delay a heartbeat.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use cluster_proto::{PushId, codec::decode_value};
use parking_lot::Mutex;
use tables::{Applied, Effect, EntryPosition, Flusher, StateMachine, effect};
use tokio::sync::{mpsc::Sender as EffectSender, oneshot};

use super::longest_slice::LongestSlice;
use crate::{
    proposal::Proposal,
    snapshot::{SnapshotDir, SnapshotStore, Stored},
    telemetry,
    type_config::{LogId, SnapshotMeta, StoredMembership, log_id},
};

/// One committed entry. Blank and membership entries have no proposal.
pub(crate) type Committed = (EntryPosition, Option<Proposal>);

enum Job {
    Apply {
        entries: Vec<Committed>,
        membership: Option<StoredMembership>,
        is_proposed_here: bool,
        reply: oneshot::Sender<io::Result<Vec<Vec<Applied>>>>,
    },
    AppliedState {
        reply: oneshot::Sender<io::Result<(Option<LogId>, StoredMembership)>>,
    },
    Snapshot {
        reply: oneshot::Sender<io::Result<Stored>>,
    },
    Install {
        meta: SnapshotMeta,
        data: SnapshotDir,
        reply: oneshot::Sender<io::Result<()>>,
    },
    Stop,
}

/// The apply thread's progress, which other threads can read without waiting for it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApplyProgress {
    /// The durable index: the tables survive a power failure up to here. The log keeps all later entries.
    pub(crate) durable: Arc<AtomicU64>,
    /// When the current job began.
    busy_since: Arc<Mutex<Option<Instant>>>,
    /// Whether a hint was dropped that no rescan of the tables can find again.
    credentials_unknown: Arc<AtomicBool>,
    /// Whether a hint was dropped about registrations that ended no session.
    registrations_unknown: Arc<AtomicBool>,
    /// Whether the hint of an opt-out was dropped.
    opt_outs_unknown: Arc<AtomicBool>,
    /// The last push whose hints are queued or dropped.
    hinted: Arc<AtomicU64>,
}

impl ApplyProgress {
    /// How long the current job has taken.
    pub(crate) fn busy_for(&self) -> Option<Duration> {
        self.busy_since.lock().map(|since| since.elapsed())
    }

    /// Whether hints about credentials, keys or attributes were dropped since the last call.
    pub(crate) fn take_credentials_unknown(&self) -> bool {
        self.credentials_unknown.swap(false, Ordering::Relaxed)
    }

    /// The same for hints about registrations that ended no session.
    pub(crate) fn take_registrations_unknown(&self) -> bool {
        self.registrations_unknown.swap(false, Ordering::Relaxed)
    }

    /// Whether the hint of an opt-out was dropped since the last call.
    pub(crate) fn take_opt_outs_unknown(&self) -> bool {
        self.opt_outs_unknown.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn last_hinted_push(&self) -> PushId {
        PushId(self.hinted.load(Ordering::Acquire))
    }

    fn set_busy(&self, since: Option<Instant>) {
        *self.busy_since.lock() = since;
    }

    fn set_durable(&self, position: EntryPosition) {
        self.durable.store(position.index, Ordering::Release);
    }
}

/// A handle to the thread. Its queue holds only a few jobs, because openraft waits for each apply and install, and
/// builds one snapshot at a time.
#[derive(Clone)]
pub(crate) struct ApplyThread {
    jobs: mpsc::Sender<Job>,
    flusher: Flusher,
}

impl ApplyThread {
    pub(crate) fn spawn(
        machine: StateMachine,
        snapshots: SnapshotStore,
        effects: EffectSender<Effect>,
        progress: ApplyProgress,
    ) -> io::Result<(Self, JoinHandle<()>)> {
        let (jobs, queue) = mpsc::channel();
        progress.set_durable(machine.durable_position());
        let flusher = machine.flusher();
        let thread =
            Thread { machine, snapshots, effects, progress, hints: Vec::new(), longest: LongestSlice::new() };
        // Health: reported as `Kind::Task`.
        let join = thread::Builder::new().name("apply".to_owned()).spawn(move || thread.run(&queue))?;
        Ok((Self { jobs, flusher }, join))
    }

    /// Applies entries. `is_proposed_here` means that this node proposed at least one of them as leader.
    pub(crate) async fn apply(
        &self,
        entries: Vec<Committed>,
        membership: Option<StoredMembership>,
        is_proposed_here: bool,
    ) -> io::Result<Vec<Vec<Applied>>> {
        self.ask(|reply| Job::Apply { entries, membership, is_proposed_here, reply }).await
    }

    pub(crate) async fn applied_state(&self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.ask(|reply| Job::AppliedState { reply }).await
    }

    /// Takes a snapshot of the tables as they are now, and makes it the current snapshot.
    pub(crate) async fn snapshot(&self) -> io::Result<Stored> {
        // Flush on another thread first, so that the checkpoint, which blocks apply, has little left to write.
        let flusher = self.flusher.clone();
        let flushed = tokio::task::spawn_blocking(move || flusher.flush()).await;
        flushed.map_err(io::Error::other)?.map_err(io::Error::other)?;
        self.ask(|reply| Job::Snapshot { reply }).await
    }

    /// Replaces the tables with a snapshot.
    pub(crate) async fn install(&self, meta: SnapshotMeta, data: SnapshotDir) -> io::Result<()> {
        self.ask(|reply| Job::Install { meta, data, reply }).await
    }

    /// Flushes the tables and ends the thread, which the caller then joins.
    pub(crate) fn stop(&self) {
        // Sending fails only if the thread has already exited.
        let _ = self.jobs.send(Job::Stop);
    }

    async fn ask<T>(&self, job: impl FnOnce(oneshot::Sender<io::Result<T>>) -> Job) -> io::Result<T> {
        let (reply, answer) = oneshot::channel();
        let stopped = || io::Error::other("the apply thread has stopped");
        self.jobs.send(job(reply)).map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?
    }
}

struct Thread {
    machine: StateMachine,
    snapshots: SnapshotStore,
    effects: EffectSender<Effect>,
    progress: ApplyProgress,
    hints: Vec<Effect>,
    longest: LongestSlice,
}

impl Thread {
    fn run(mut self, queue: &mpsc::Receiver<Job>) {
        let check = health::Check::new(health::Kind::Task, "apply");
        while let Ok(job) = queue.recv() {
            let _step = check.step();
            self.progress.set_busy(Some(Instant::now()));
            let go_on = self.handle(job);
            self.progress.set_busy(None);
            if !go_on {
                break;
            }
        }
        // The flush only spares the next start a replay. If it fails, the log still has everything.
        if let Err(error) = self.machine.flush() {
            tracing::warn!(%error, "flushing the tables failed");
        }
    }

    fn handle(&mut self, job: Job) -> bool {
        // Send errors are ignored: a receiver is gone only when openraft is stopping.
        match job {
            Job::Apply { entries, membership, is_proposed_here, reply } => {
                let answers = self.apply(entries, membership);
                drop(reply.send(answers.inspect(|_| self.pass_on_hints(is_proposed_here))));
            }
            Job::AppliedState { reply } => drop(reply.send(self.applied_state())),
            Job::Snapshot { reply } => drop(reply.send(self.snapshot())),
            Job::Install { meta, data, reply } => drop(reply.send(self.install(&meta, data))),
            Job::Stop => return false,
        }
        true
    }

    fn apply(
        &mut self,
        entries: Vec<Committed>,
        membership: Option<StoredMembership>,
    ) -> io::Result<Vec<Vec<Applied>>> {
        let mut batches = Vec::with_capacity(entries.len());
        // The bootstrap entry contributes only its membership; see `raft_state`.
        let founding = entries.iter().take_while(|(position, _)| position.index == 0).count();
        for (position, proposal) in entries.into_iter().skip(founding) {
            let batch = proposal.map(|proposal| proposal.decode()).transpose();
            let batch =
                batch.map_err(|e| invalid(format!("cannot apply log entry {}: {e}", position.index)))?;
            batches.push((position, batch));
        }
        let membership = membership.or_else(|| (founding > 0).then(StoredMembership::default));
        let membership = membership.map(|m| postcard::to_vec(&m)).transpose().map_err(io::Error::other)?;
        let begin = Instant::now();
        self.longest.begin();
        let answers =
            self.machine.apply_observed(batches, membership, &mut self.hints, || self.longest.next());
        let mut answers = answers.map_err(io::Error::other)?;
        telemetry::applied(begin.elapsed());
        answers.splice(0..0, (0..founding).map(|_| Vec::new()));
        self.progress.set_durable(self.machine.durable_position());
        Ok(answers)
    }

    /// Queues the hints for the leader without waiting, because apply must not block on the leader's work.
    ///
    /// A hint that does not fit is dropped, and found again by a rescan of the tables (I7). If no rescan would find it,
    /// a flag of [`ApplyProgress`] informs the leader.
    fn pass_on_hints(&mut self, is_proposed_here: bool) {
        if self.effects.is_closed() {
            return self.hints.clear();
        }
        if !is_proposed_here {
            // A leader dispatches only the pushes of its own term.
            self.hints
                .retain(|hint| !matches!(hint, Effect::Accepted(_) | Effect::Direct(_) | Effect::Relayed(_)));
        }
        for hint in self.hints.drain(..) {
            let unknown = match &hint {
                Effect::Registered(_, all) if all.iter().all(|it| it.former.is_none()) => {
                    Some(&self.progress.registrations_unknown)
                }
                Effect::Revoked { .. }
                | Effect::Deleted { .. }
                | Effect::KeysChanged
                | Effect::SignedOut(_)
                | Effect::Registered(..)
                | Effect::AttributesChanged(_) => Some(&self.progress.credentials_unknown),
                Effect::OptedOut(..) => Some(&self.progress.opt_outs_unknown),
                _ => None,
            };
            if !effect::try_send(&self.effects, hint) {
                telemetry::effect_dropped();
                if let Some(unknown) = unknown {
                    unknown.store(true, Ordering::Relaxed);
                }
            }
        }
        self.progress.hinted.store(self.machine.last_push().0, Ordering::Release);
    }

    fn applied_state(&self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let membership = self.machine.membership().map_err(io::Error::other)?;
        raft_state(self.machine.applied_position(), membership)
    }

    fn snapshot(&mut self) -> io::Result<Stored> {
        let dir = self.snapshots.new_dir("building")?;
        let contents = self.machine.checkpoint(&dir.db_path()).map_err(io::Error::other)?;
        self.progress.set_durable(self.machine.durable_position());
        let position = EntryPosition { term: contents.position.term, index: contents.position.index };
        let (last_log_id, last_membership) = raft_state(position, contents.membership)?;
        self.snapshots.publish(dir, SnapshotMeta { last_log_id, last_membership })
    }

    fn install(&mut self, meta: &SnapshotMeta, data: SnapshotDir) -> io::Result<()> {
        // Opening a database modifies its directory, and the current snapshot must stay unchanged.
        let data = if self.snapshots.is_current(&data) { self.snapshots.copy(&data)? } else { data };
        self.machine.replace_with(&data.db_path()).map_err(io::Error::other)?;
        let (applied, _) = self.applied_state()?;
        if applied != meta.last_log_id {
            return Err(invalid(format!(
                "the snapshot's metadata names log entry {:?}, but its tables are at {applied:?}",
                meta.last_log_id
            )));
        }
        self.snapshot()?;
        Ok(())
    }
}

/// Converts the tables' position and membership to openraft's applied state.
///
/// Empty tables are at (0, 0), which is also the log id of the bootstrap entry. So at (0, 0), the presence of a
/// membership shows whether that entry is applied.
fn raft_state(
    position: EntryPosition,
    membership: Option<Vec<u8>>,
) -> io::Result<(Option<LogId>, StoredMembership)> {
    let nothing = membership.is_none() && position == EntryPosition::default();
    let membership = match membership {
        Some(bytes) => {
            decode_value(&bytes).map_err(|e| invalid(format!("cannot decode the stored membership: {e}")))?
        }
        None => StoredMembership::default(),
    };
    Ok(((!nothing).then(|| log_id(position.term, position.index)), membership))
}

fn invalid(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
