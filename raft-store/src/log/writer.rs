//! The single thread that writes the log, with group commit.
//!
//! All queued operations go into one write batch with one fsync. Their callbacks then run in the order of the
//! operations. So many appends share one fsync, and no acknowledgement overtakes an earlier one.

use std::{
    io,
    sync::Arc,
    thread::{self, JoinHandle},
    time::Instant,
};

use cluster_proto::raft_rpc::{HighWaterMark, LogTrust};
use openraft::storage::IOFlushed;
use parking_lot::{Condvar, Mutex};
use tokio::sync::oneshot;

use crate::{
    catch_up::CatchUp,
    log::db::{LogBatch, LogDb},
    telemetry,
    type_config::{Entry, LogId, TypeConfig, Vote},
};

/// A write operation. Operations are written in the order they were submitted.
pub(crate) enum Op {
    Append {
        /// Passed to the tail cache once the entries are written.
        ticket: u64,
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
    },
    Vote {
        vote: Vote,
        done: oneshot::Sender<io::Result<()>>,
    },
    LogTrust {
        trust: LogTrust,
        catch_up: CatchUp,
        done: oneshot::Sender<io::Result<()>>,
    },
    /// See [`crate::log_trust::HighWaterMarks`]. Normally written once a second at most.
    HighWaterMark(Vec<HighWaterMark>),
    /// Removes this index and all later ones. It has no callback: the callback of the following append covers it.
    Truncate {
        from: u64,
    },
    /// Removes all entries up to and including this one.
    Purge {
        upto: LogId,
    },
}

/// Called for each append once it is written, with the append's ticket.
pub(crate) type OnWritten = Box<dyn Fn(u64) + Send>;

/// A handle to the thread. Only [`LogWriter::stop`] stops the thread; dropping the last handle does not.
#[derive(Clone)]
pub(crate) struct LogWriter {
    shared: Arc<Shared>,
}

struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
}

/// The pending operations. The queue is bounded by what openraft has in flight: it waits for each vote to be written, a
/// leader has at most two proposals in flight, and a leader waits for its followers' responses.
#[derive(Default)]
struct Queue {
    ops: Vec<Op>,
    /// The latest commit index, which is added to the next write.
    committed: Option<LogId>,
    stopping: bool,
    /// Set after a failed write. The state on disk is then unknown, so further operations are refused.
    failed: Option<String>,
}

impl LogWriter {
    pub(crate) fn spawn(db: Arc<LogDb>, on_written: OnWritten) -> io::Result<(Self, JoinHandle<()>)> {
        let shared = Arc::new(Shared { queue: Mutex::default(), wake: Condvar::new() });
        let thread = Thread { db, shared: shared.clone(), on_written };
        // Health: reported as `Kind::Task`.
        let join = thread::Builder::new().name("log-writer".to_owned()).spawn(move || thread.run())?;
        Ok((Self { shared }, join))
    }

    /// Queues an operation. After a failure or [`LogWriter::stop`], the operation's callback gets an error instead.
    pub(crate) fn submit(&self, op: Op) {
        let mut queue = self.shared.queue.lock();
        let refusal =
            if queue.stopping { Some("the log is closed".to_owned()) } else { queue.failed.clone() };
        match refusal {
            None => {
                queue.ops.push(op);
                self.shared.wake.notify_one();
            }
            Some(reason) => {
                drop(queue);
                complete(op, Err(&reason));
            }
        }
    }

    /// Records the commit index, to be written with the next operation or at shutdown.
    pub(crate) fn committed(&self, committed: LogId) {
        self.shared.queue.lock().committed = Some(committed);
    }

    /// Lets the thread write what is queued, and then exit.
    pub(crate) fn stop(&self) {
        self.shared.queue.lock().stopping = true;
        self.shared.wake.notify_one();
    }
}

struct Thread {
    db: Arc<LogDb>,
    shared: Arc<Shared>,
    on_written: OnWritten,
}

impl Thread {
    fn run(self) {
        let check = health::Check::new(health::Kind::Task, "log_writer");
        while let Some((ops, committed)) = self.next() {
            let _step = check.step();
            let result = self.write(&ops, committed);
            if let Err(error) = &result {
                tracing::error!(%error, "writing the log failed");
                self.shared.queue.lock().failed = Some(error.to_string());
            }
            self.finish(ops, result);
        }
    }

    /// Waits for operations. Returns `None` when the thread is stopping and nothing is left to write.
    fn next(&self) -> Option<(Vec<Op>, Option<LogId>)> {
        let mut queue = self.shared.queue.lock();
        while queue.ops.is_empty() && !queue.stopping {
            self.shared.wake.wait(&mut queue);
        }
        if queue.ops.is_empty() && (queue.committed.is_none() || queue.failed.is_some()) {
            return None;
        }
        Some((std::mem::take(&mut queue.ops), queue.committed.take()))
    }

    fn write(&self, ops: &[Op], committed: Option<LogId>) -> io::Result<()> {
        let appended = ops.iter().flat_map(|op| match op {
            Op::Append { entries, .. } => &entries[..],
            _ => &[],
        });
        let mut batch = self.db.batch_for(appended);
        for op in ops {
            add(&mut batch, op)?;
        }
        if let Some(committed) = committed {
            batch.committed(&committed)?;
        }
        let begin = Instant::now();
        batch.commit().map_err(io::Error::other)?;
        telemetry::log_written(begin.elapsed());
        Ok(())
    }

    fn finish(&self, ops: Vec<Op>, result: io::Result<()>) {
        let reason = result.as_ref().err().map(ToString::to_string);
        let outcome = reason.as_deref().map_or(Ok(()), Err);
        let mut purged = None;
        for op in ops {
            match &op {
                Op::Append { ticket, .. } if outcome.is_ok() => (self.on_written)(*ticket),
                Op::Purge { upto } => purged = Some(upto.index),
                _ => {}
            }
            complete(op, outcome);
        }
        if let (Some(upto), Ok(())) = (purged, outcome)
            && let Err(error) = self.db.drop_files(upto)
        {
            tracing::warn!(%error, upto, "cannot delete the files of purged log entries; they stay until a compaction");
        }
    }
}

fn add(batch: &mut LogBatch<'_>, op: &Op) -> io::Result<()> {
    match op {
        Op::Append { entries, .. } => entries.iter().try_for_each(|entry| batch.put(entry)),
        Op::Vote { vote, .. } => batch.vote(vote),
        Op::LogTrust { trust, catch_up, .. } => batch.trust(*trust, *catch_up),
        Op::HighWaterMark(marks) => batch.marks(marks),
        Op::Truncate { from } => {
            batch.truncate(*from);
            Ok(())
        }
        Op::Purge { upto } => batch.purge(upto),
    }
}

/// Runs an operation's callback. Success may be reported only after the operation's batch was committed.
fn complete(op: Op, outcome: Result<(), &str>) {
    let result = outcome.map_err(|reason| io::Error::other(reason.to_owned()));
    match op {
        Op::Append { done, .. } => done.io_completed(result),
        // The receiver is gone if openraft stopped meanwhile.
        Op::Vote { done, .. } | Op::LogTrust { done, .. } => drop(done.send(result)),
        Op::HighWaterMark(_) | Op::Truncate { .. } | Op::Purge { .. } => {}
    }
}
