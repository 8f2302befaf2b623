//! Batches commands into log entries.
//!
//! An idle proposer writes a command at once. Two entries may be in flight, so that the second travels to the followers
//! while the first is being fsynced. Commands that arrive meanwhile are batched into the next entry, up to
//! [`PROPOSAL_BATCH_LEN_MAX`] bytes and [`ENTRY_WEIGHT_MAX`]. So the batch size follows the load. Every entry has a fixed cost on each member, so a
//! small batch does not follow a bulk entry that is still in flight, but grows meanwhile.
//!
//! While entries follow each other closely, commands that nobody awaits start no entry of their own, but join the next.
//! Pushes that an API node has merged wait briefly for those of the other nodes ([`Cohort`]).
//!
//! Commands enter the log in the order they were queued, also across retries.

use std::{
    collections::VecDeque,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use cluster_proto::{
    Level, NodeId,
    limits::{LARGE_PROPOSAL_LEN_MAX, PROPOSAL_BATCH_LEN_MAX, PROPOSAL_LEN_MAX},
    link::Receipts,
};
use futures_util::future::BoxFuture;
use tables::{Applied, ENTRY_WEIGHT_MAX};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep, sleep_until, timeout},
};

use crate::{
    Command,
    cohort::Cohort,
    proposal::{Encoded, Proposal},
    telemetry,
};

/// The maximum number of queued calls. Further calls are refused with [`ProposeError::Full`].
const QUEUE_LEN_MAX: usize = 16 * 1024;
/// The maximum bytes of queued commands. Further calls are refused with [`ProposeError::Full`].
const QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
// The largest call finds room in a queue that is half full.
const _: () = assert!(LARGE_PROPOSAL_LEN_MAX <= QUEUE_BYTES_MAX / 2);
/// The maximum number of log entries in flight at once. Beyond that, commands are batched into the next entry.
const IN_FLIGHT_MAX: usize = 2;
/// An entry with this many commands or pushes is a *bulk* entry.
const BULK_FROM: usize = 64;
/// After two entries within this time, a third is expected within the same time.
const NEXT_ENTRY_WITHIN: Duration = Duration::from_millis(Receipts::WAIT_MS_MAX);
/// The interval between retries while the leader's lease has lapsed, as happens right after an election or without
/// enough CPU.
const RETRY_EVERY: Duration = Duration::from_millis(15);
/// How long an entry is retried while the leader's lease has lapsed. Then the call is refused with `NotLeader`.
const RETRY_FOR: Duration = Duration::from_secs(2);
/// How long a pause waits for the entries in flight. A leader that takes longer is better replaced.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// Why a command was not applied, or may not have been. Every variant except `Unknown` means that it certainly was not.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The command has entered the log, and may or may not commit.
    #[error("the outcome is unknown")]
    Unknown(NoResult),
    /// The proposer's queue is full.
    #[error("too many commands are waiting to be written to the log; retry later")]
    Full,
    /// The call's commands exceed [`PROPOSAL_LEN_MAX`], or with a large message [`LARGE_PROPOSAL_LEN_MAX`].
    #[error("the command is larger than {PROPOSAL_LEN_MAX} bytes")]
    TooLarge,
    /// New pushes are refused while the disk is nearly full.
    #[error("the disk is nearly full")]
    DiskFull,
    /// See [`crate::ControlGroup::displaces_old_voter`].
    #[error(
        "this node was restored or recovered at the address of a voter of a cluster that still runs, so it \
         accepts no pushes. To keep the old cluster, start this node empty. To keep the new one, stop the \
         old nodes and run `carillon cluster resume`, or fence them with `carillon cluster resume \
         --replace-running-cluster`"
    )]
    OldClusterRuns,
    /// The command needs this level, which the cluster has not reached.
    #[error("the command needs level {0}, which the cluster has not reached; upgrade all control nodes")]
    Level(Level),
    /// This node is shutting down.
    #[error("this node is stopping")]
    Stopped,
}

impl ProposeError {
    /// The unknown outcome of a command whose leader was lost.
    pub const LEADER_LOST: Self = Self::Unknown(NoResult::LeaderLost);
}

/// Why the outcome of a command is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoResult {
    /// This node lost its leadership or its quorum, or stopped.
    LeaderLost,
    /// This node still leads, but has not applied the command in time.
    Slow,
}

/// Why an entry has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The entry is not in the log, and a retry may soon succeed.
    Retry,
    NotLeader(Option<NodeId>),
    Unknown(NoResult),
    Stopped,
}

pub(crate) type Outcome = Result<Vec<Applied>, Refused>;

/// The operations that the proposer needs from the log.
pub(crate) trait Log: Send + Sync + 'static {
    /// Submits one entry. When this returns, the entry's place after all earlier ones is fixed.
    ///
    /// The returned future resolves when the entry is applied or has failed. `pushes` is the number of pushes among its
    /// commands.
    fn submit(
        &self,
        proposal: Proposal,
        pushes: usize,
    ) -> impl Future<Output = BoxFuture<'static, Outcome>> + Send;

    /// The log time, never earlier than that of the last applied entry. Waits while a new leader establishes it.
    fn now_ms(&self) -> impl Future<Output = u64> + Send;
}

/// When a call starts a log entry. In any case it joins an entry that another call starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// At once.
    Awaited,
    /// Once the other calls of this kind that are expected have arrived.
    Merged,
    /// If no other entry is expected soon.
    Unawaited,
}

/// A handle to the proposer task.
#[derive(Clone)]
pub(crate) struct Proposer {
    queue: mpsc::Sender<Request>,
    queued_bytes: Arc<AtomicUsize>,
    pauses: mpsc::Sender<Pause>,
    /// See [`crate::Options::compress_batches`].
    pub(crate) compresses: bool,
    /// Whether calls through this handle may fill the queue to twice its limits.
    pub(crate) uses_reserve: bool,
    /// The urgency of calls through this handle.
    pub(crate) urgency: Urgency,
}

/// Nothing is proposed until this is dropped.
#[must_use = "the proposer goes on at once"]
pub(crate) struct Paused {
    _resume: oneshot::Sender<()>,
}

struct Pause {
    drained: oneshot::Sender<()>,
    resumed: oneshot::Receiver<()>,
}

struct Request {
    commands: Encoded,
    bytes: Queued,
    urgency: Urgency,
    reply: oneshot::Sender<Answers>,
}

type Answers = Result<Vec<Applied>, ProposeError>;

/// Commands that are queued in log order, or were refused. Resolves to their results once they are applied on this
/// node.
///
/// If this is dropped while the commands are still queued, they are not proposed. If it is dropped later, they may be.
#[derive(Debug)]
#[must_use = "what nobody waits for may not be proposed"]
pub struct Proposed(oneshot::Receiver<Answers>);

impl Proposed {
    pub(crate) fn answered(answers: Answers) -> Self {
        let (reply, answer) = oneshot::channel();
        drop(reply.send(answers));
        Self(answer)
    }

    /// Waits for the result of a single command.
    pub async fn one(self) -> Result<Applied, ProposeError> {
        self.await?.pop().ok_or(ProposeError::LEADER_LOST)
    }
}

impl Future for Proposed {
    type Output = Answers;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answers> {
        // The task was cancelled while it held the request, which may or may not have been submitted.
        Pin::new(&mut self.0).poll(cx).map(|answers| answers.unwrap_or(Err(ProposeError::LEADER_LOST)))
    }
}

/// Bytes counted against [`QUEUE_BYTES_MAX`] until dropped.
struct Queued {
    bytes: usize,
    total: Arc<AtomicUsize>,
}

impl Queued {
    fn new(bytes: usize, total: &Arc<AtomicUsize>, max: usize) -> Result<Self, ProposeError> {
        let before = total.fetch_add(bytes, Ordering::Relaxed);
        let queued = Self { bytes, total: total.clone() };
        if before + bytes > max { Err(ProposeError::Full) } else { Ok(queued) }
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Proposer {
    /// Returns the handle and the task. The task ends when all handles are dropped.
    pub(crate) fn new(log: impl Log) -> (Self, impl Future<Output = ()> + Send) {
        let (queue, requests) = mpsc::channel(2 * QUEUE_LEN_MAX);
        let (pause, pauses) = mpsc::channel(1);
        let task = Task {
            log,
            requests,
            pauses,
            in_flight: VecDeque::new(),
            retry: VecDeque::new(),
            open: Vec::new(),
            open_bytes: 0,
            open_weight: 0,
            open_pushes: 0,
            is_open_due: false,
            cohort: Cohort::default(),
            gathers_until: None,
            spill: None,
            last_awaited_at: None,
            next_entry_by: None,
            last_ms: 0,
        };
        (
            Self {
                queue,
                queued_bytes: Arc::default(),
                pauses: pause,
                compresses: true,
                uses_reserve: false,
                urgency: Urgency::Awaited,
            },
            task.run(),
        )
    }

    /// Stops proposing, and returns when the entries in flight have completed. Their outcome would be unknown after a
    /// leadership transfer, whereas commands that are still queued are refused and can be retried at the new leader.
    pub(crate) async fn pause(&self) -> Paused {
        let (drained, is_drained) = oneshot::channel();
        let (resume, resumed) = oneshot::channel();
        let drain = async {
            self.pauses.send(Pause { drained, resumed }).await.ok()?;
            is_drained.await.ok()
        };
        let _ = timeout(DRAIN_MAX, drain).await;
        Paused { _resume: resume }
    }

    /// Queues `commands` at once, to be written in order in one entry.
    pub(crate) fn propose(&self, commands: &[Command]) -> Proposed {
        self.propose_weighing(commands, 0)
    }

    /// Like [`Self::propose`], for commands that weigh `more` than their contents show.
    pub(crate) fn propose_weighing(&self, commands: &[Command], more: u64) -> Proposed {
        if commands.is_empty() {
            return Proposed::answered(Ok(Vec::new()));
        }
        self.queue(commands, more).unwrap_or_else(|error| Proposed::answered(Err(error)))
    }

    /// Ends the wait of the calls so far, with an empty call that is awaited and then abandoned.
    pub(crate) fn hurry(&self) {
        // If the queue is full, the next entry is due anyway.
        drop(Self { urgency: Urgency::Awaited, ..self.clone() }.queue(&[], 0));
    }

    fn queue(&self, commands: &[Command], more: u64) -> Result<Proposed, ProposeError> {
        let mut encoded = Encoded::new(commands).map_err(|error| {
            tracing::error!(%error, "a command cannot be encoded");
            ProposeError::Stopped
        })?;
        encoded.weight += more;
        let is_large = commands.iter().any(|command| command.body.has_large_message());
        let max = if is_large { LARGE_PROPOSAL_LEN_MAX } else { PROPOSAL_LEN_MAX };
        let commands = if self.compresses { encoded.compressed(commands) } else { encoded };
        let bytes = commands.len();
        if bytes > max {
            tracing::warn!(bytes, max, "refused a proposal that exceeds the maximum size");
            return Err(ProposeError::TooLarge);
        }
        let (reply, answer) = oneshot::channel();
        if !self.uses_reserve && self.queue.capacity() <= QUEUE_LEN_MAX {
            return Err(ProposeError::Full);
        }
        let bytes_max = if self.uses_reserve { 2 * QUEUE_BYTES_MAX } else { QUEUE_BYTES_MAX };
        let bytes = Queued::new(bytes, &self.queued_bytes, bytes_max)?;
        let request = Request { commands, bytes, urgency: self.urgency, reply };
        self.queue.try_send(request).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => ProposeError::Full,
            mpsc::error::TrySendError::Closed(_) => ProposeError::Stopped,
        })?;
        Ok(Proposed(answer))
    }
}

struct Task<L> {
    log: L,
    requests: mpsc::Receiver<Request>,
    pauses: mpsc::Receiver<Pause>,
    in_flight: VecDeque<InFlight>,
    /// Batches that wait for a retry. While there are any, nothing newer is proposed.
    retry: VecDeque<Batch>,
    /// The requests of the next batch.
    open: Vec<Request>,
    open_bytes: usize,
    open_weight: u64,
    open_pushes: usize,
    is_open_due: bool,
    /// The callers of merged requests.
    cohort: Cohort,
    /// Until then, the merged requests of the open batch wait for more.
    gathers_until: Option<Instant>,
    /// A request that was taken from the queue, and follows those.
    spill: Option<Request>,
    /// When the last entry with an awaited request was submitted.
    last_awaited_at: Option<Instant>,
    /// Until then, requests that are not awaited stay in the open batch.
    next_entry_by: Option<Instant>,
    last_ms: u64,
}

struct InFlight {
    batch: Batch,
    outcome: BoxFuture<'static, Outcome>,
    /// A smaller batch waits for the outcome.
    next_bytes_min: usize,
}

struct Batch {
    requests: Vec<Request>,
    since: Instant,
    is_resubmitted: bool,
}

impl<L: Log> Task<L> {
    async fn run(mut self) {
        loop {
            if !self.retry.is_empty() && self.in_flight.is_empty() {
                sleep(RETRY_EVERY).await;
                self.resubmit().await;
                continue;
            }
            let may_submit = self.in_flight.len() < IN_FLIGHT_MAX && self.retry.is_empty();
            if may_submit && (self.spill.is_some() || !self.open.is_empty()) && self.fill_batch() {
                self.submit_open().await;
                continue;
            }
            let waits_until = self.waits_until().filter(|_| !self.open.is_empty() && !self.is_open_due);
            tokio::select! {
                biased;
                outcome = first_outcome(&mut self.in_flight), if !self.in_flight.is_empty() => self.finish(outcome),
                Some(pause) = self.pauses.recv() => self.pause(pause).await,
                () = reached(waits_until) => self.is_open_due = true,
                request = self.requests.recv(), if may_submit => match request {
                    Some(request) => self.spill = Some(request),
                    None if waits_until.is_some() => self.is_open_due = true,
                    None if self.in_flight.is_empty() => return,
                    // The last handle was dropped. Wait for the entries in flight.
                    None => {
                        let outcome = first_outcome(&mut self.in_flight).await;
                        self.finish(outcome);
                    }
                },
            }
        }
    }

    async fn pause(&mut self, Pause { drained, mut resumed }: Pause) {
        while !self.in_flight.is_empty() {
            tokio::select! {
                outcome = first_outcome(&mut self.in_flight) => self.finish(outcome),
                _ = &mut resumed => return,
            }
        }
        let _ = drained.send(());
        let _ = resumed.await;
    }

    /// Adds as many queued requests to the open batch as fit, and returns whether to submit it now.
    fn fill_batch(&mut self) -> bool {
        while let Some(next) = self.spill.take().or_else(|| self.requests.try_recv().ok()) {
            let (bytes, weight) =
                (self.open_bytes + next.bytes.bytes, self.open_weight + next.commands.weight);
            if !self.open.is_empty() && (bytes > PROPOSAL_BATCH_LEN_MAX || weight > ENTRY_WEIGHT_MAX) {
                self.spill = Some(next);
                return true;
            }
            (self.open_bytes, self.open_weight) = (bytes, weight);
            self.open_pushes += next.commands.pushes;
            self.is_open_due |= next.urgency == Urgency::Awaited;
            if next.urgency == Urgency::Merged {
                self.cohort.arrived();
                self.gathers_until.get_or_insert_with(|| Instant::now() + self.cohort.wait());
            }
            self.open.push(next);
        }
        let now = Instant::now();
        let has_gathered = self.open_pushes >= BULK_FROM || self.cohort.expected(now) == 0;
        let is_due = self.is_open_due
            || (self.gathers_until.is_some() && has_gathered)
            || self.waits_until().is_none_or(|until| until <= now);
        self.open_weight >= ENTRY_WEIGHT_MAX
            || (is_due && self.in_flight.back().is_none_or(|entry| self.open_bytes >= entry.next_bytes_min))
    }

    /// Returns until when an open batch without an awaited request may grow.
    fn waits_until(&self) -> Option<Instant> {
        self.gathers_until.or(self.next_entry_by)
    }

    async fn submit_open(&mut self) {
        let mut requests = std::mem::take(&mut self.open);
        (self.open_bytes, self.open_weight, self.open_pushes, self.is_open_due) = (0, 0, 0, false);
        // Skip `Proposer::hurry`, and requests whose callers have stopped waiting.
        requests.retain(|request| request.commands.count > 0 && !request.reply.is_closed());
        let now = Instant::now();
        if self.gathers_until.take().is_some_and(|until| until <= now) {
            self.cohort.timed_out();
        }
        if requests.iter().any(|request| request.urgency != Urgency::Unawaited) {
            let is_steady = self.last_awaited_at.replace(now).is_some_and(|at| now - at < NEXT_ENTRY_WITHIN);
            self.next_entry_by = is_steady.then(|| now + NEXT_ENTRY_WITHIN);
        }
        if !requests.is_empty() {
            self.submit(Batch { requests, since: now, is_resubmitted: false }).await;
        }
    }

    async fn resubmit(&mut self) {
        if let Some(batch) = self.retry.pop_front() {
            self.submit(Batch { is_resubmitted: true, ..batch }).await;
        }
    }

    async fn submit(&mut self, batch: Batch) {
        self.last_ms = self.log.now_ms().await.max(self.last_ms);
        let parts = batch.requests.iter().map(|request| &request.commands);
        let count = parts.clone().map(|part| part.unbundled).sum();
        telemetry::proposed(count);
        let bytes: usize = parts.clone().map(Encoded::len).sum();
        let next_bytes_min = if count < BULK_FROM { 0 } else { bytes.min(PROPOSAL_BATCH_LEN_MAX) };
        let pushes = parts.clone().map(|part| part.pushes).sum();
        let is_routine = parts.clone().all(|part| part.is_routine);
        let mut proposal = Proposal::join(self.last_ms, parts);
        proposal.is_routine = is_routine;
        let outcome = self.log.submit(proposal, pushes).await;
        self.cohort.sent(batch.merged_count());
        self.in_flight.push_back(InFlight { batch, outcome, next_bytes_min });
    }

    fn finish(&mut self, outcome: Outcome) {
        let Some(InFlight { batch, .. }) = self.in_flight.pop_front() else { return };
        self.cohort.answered(batch.merged_count(), batch.since, Instant::now());
        // A resubmitted batch is older than those that wait for a retry, and any other is newer. Once a newer batch may
        // be in the log, they can no longer be written in order.
        if !batch.is_resubmitted && matches!(outcome, Ok(_) | Err(Refused::Unknown(_))) {
            for overtaken in self.retry.drain(..) {
                overtaken.refuse(&ProposeError::NotLeader { leader: None });
            }
        }
        let refusal = match outcome {
            Ok(answers) => return batch.answer(answers),
            Err(Refused::Retry) if batch.since.elapsed() < RETRY_FOR => {
                let place = if batch.is_resubmitted { 0 } else { self.retry.len() };
                return self.retry.insert(place, batch);
            }
            Err(Refused::Retry) => ProposeError::NotLeader { leader: None },
            Err(Refused::NotLeader(leader)) => ProposeError::NotLeader { leader },
            Err(Refused::Unknown(why)) => ProposeError::Unknown(why),
            Err(Refused::Stopped) => ProposeError::Stopped,
        };
        batch.refuse(&refusal);
    }
}

async fn reached(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

async fn first_outcome(in_flight: &mut VecDeque<InFlight>) -> Outcome {
    match in_flight.front_mut() {
        Some(first) => (&mut first.outcome).await,
        None => std::future::pending().await,
    }
}

impl Batch {
    fn merged_count(&self) -> usize {
        self.requests.iter().filter(|request| request.urgency == Urgency::Merged).count()
    }

    /// Sends each caller its results. Send errors are ignored, because a caller may have stopped waiting.
    fn answer(self, answers: Vec<Applied>) {
        let mut answers = answers.into_iter();
        for request in self.requests {
            let own: Vec<_> = answers.by_ref().take(request.commands.count).collect();
            let complete = own.len() == request.commands.count;
            drop(request.reply.send(if complete { Ok(own) } else { Err(ProposeError::LEADER_LOST) }));
        }
    }

    fn refuse(self, error: &ProposeError) {
        for request in self.requests {
            drop(request.reply.send(Err(error.clone())));
        }
    }
}

#[cfg(test)]
#[path = "proposer_tests.rs"]
mod tests;
