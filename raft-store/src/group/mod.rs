//! [`ControlGroup`]: the interface through which the rest of the node proposes commands, reads, watches leadership and
//! changes the membership.
//!
//! openraft shares its runtime at most with its transport, so that load elsewhere cannot delay a heartbeat. RocksDB is
//! written on dedicated threads outside that runtime (`log-writer` and `apply`).

mod calls;
mod drained;
mod fast_failover;
mod fence;
mod fitness;
mod heartbeat;
mod housekeeping;
#[cfg(test)]
mod install_tests;
pub mod knowledge;
mod level;
mod members;
pub mod poll;
mod promotion;
mod raft_log;
pub mod reads;
mod rejoin;
mod restored;
mod running;
mod start;
mod stuck_apply;

use std::{
    collections::BTreeSet,
    fmt,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use cluster_proto::{
    NodeId, PushId,
    link::NodeAddresses,
    raft_rpc::{Clocks, LogTrust},
};
use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tables::{Applied, Effect, Position, Tables};
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};

use self::running::Running;
use crate::{
    Command, Failure, Options,
    clock::Clock,
    consistency::{Agreement, Replica, Replicas},
    data_dir::{disk::Disks, open::OpenError},
    group::reads::{ReadError, Reads},
    leadership::{self, Leadership, Positions},
    log_trust::{HighWaterMarks, LeaderContact, LocalLogTrust},
    membership::{self, Member, MembershipError},
    old_cluster::OldCallers,
    proposer::{ProposeError, Proposed, Proposer, Urgency},
    snapshot::SnapshotStore,
    state_machine::{ApplyProgress, Raft},
    telemetry,
    transport::Transport,
};

/// The timeout for asking a member's level. It is short because a caller is waiting for the cluster status.
const ASK_MEMBER_MAX: Duration = Duration::from_secs(1);
const CATCH_UP_BEFORE_TRANSFER_MAX: Duration = Duration::from_secs(1);

/// A member of the control group. Clones share the member. [`ControlGroup::shutdown`], or dropping the last clone,
/// stops it.
#[derive(Clone)]
pub struct ControlGroup {
    inner: Arc<Inner>,
}

struct Inner {
    addresses: NodeAddresses,
    data_dir: PathBuf,
    answer_within: Duration,
    /// The leader lease: how long after a leader's last message a follower refuses other candidates.
    lease: Duration,
    raft: Raft,
    tables: Tables,
    progress: ApplyProgress,
    snapshots: SnapshotStore,
    transport: Arc<dyn Transport>,
    /// `None` once shutdown has begun.
    proposer: Mutex<Option<Proposer>>,
    reads: Reads,
    leadership: watch::Receiver<Leadership>,
    positions: watch::Receiver<Positions>,
    failed: watch::Sender<Option<Failure>>,
    is_apply_stuck: watch::Sender<bool>,
    disks: Arc<Disks>,
    voters: fitness::Voters,
    /// Whether this process bootstrapped the cluster.
    founded: Arc<AtomicBool>,
    replicas: Replicas,
    trust: LocalLogTrust,
    high_water_marks: HighWaterMarks,
    obstacles: watch::Sender<String>,
    leader_contact: LeaderContact,
    old_callers: Mutex<OldCallers>,
    /// The last result of [`ControlGroup::displaces_old_voter`].
    may_displace: AtomicBool,
    clock: Clock,
    running: Mutex<Option<Running>>,
}

impl fmt::Debug for ControlGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlGroup").field("node", self.inner.raft.node_id()).finish_non_exhaustive()
    }
}

impl ControlGroup {
    /// Opens the data directory and starts Raft. Also returns the receiver of apply's effects, which may be dropped.
    pub async fn start(
        options: Options,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, mpsc::Receiver<Effect>), OpenError> {
        telemetry::register();
        let (effects, effect_receiver) = tables::effect::channel();
        let (mut running, tables) = Running::open(options.clone(), effects).await?;
        match Inner::start(&options, &running, tables, transport).await {
            Ok(inner) => {
                running.raft = Some(inner.raft.clone());
                *inner.running.lock() = Some(running);
                Ok((Self { inner: Arc::new(inner) }, effect_receiver))
            }
            Err(error) => {
                running.stop_elsewhere().await;
                Err(error)
            }
        }
    }

    /// This member's id and addresses, as given in [`Options`].
    pub fn own(&self) -> (NodeId, NodeAddresses) {
        (NodeId(*self.inner.raft.node_id()), self.inner.addresses.clone())
    }

    /// The replicated state as applied on this node. Reads are linearizable after [`ControlGroup::linearize`].
    pub fn tables(&self) -> Tables {
        self.inner.tables.clone()
    }

    /// Proposes one command, and waits until it is applied on this node.
    pub async fn propose(&self, command: Command) -> Result<Applied, ProposeError> {
        self.propose_all(&[command]).one().await
    }

    /// Proposes commands in one log entry: in order, with nothing between them, and after all commands proposed
    /// earlier.
    ///
    /// While this node accepts no pushes, a call that contains only pushes is refused. A call that also contains other
    /// commands is proposed, because those must not be held up.
    pub fn propose_all(&self, commands: &[Command]) -> Proposed {
        self.propose_with(commands, false, Urgency::Awaited)
    }

    /// Like [`Self::propose_all`], for the pushes of concurrent calls that a node has merged. They may wait briefly for
    /// those of other nodes.
    pub fn propose_merged(&self, commands: &[Command]) -> Proposed {
        self.propose_with(commands, false, Urgency::Merged)
    }

    /// Like [`Self::propose_all`], but may use a part of the queue that no other call can fill. The caller must wait while
    /// many of its calls are under way.
    ///
    /// Unless `is_awaited`, the commands may wait briefly for the entry of a later call, or for [`Self::hurry`].
    pub fn propose_reserved(&self, commands: &[Command], is_awaited: bool) -> Proposed {
        self.propose_with(commands, true, if is_awaited { Urgency::Awaited } else { Urgency::Unawaited })
    }

    /// Treats all calls so far as awaited.
    pub fn hurry(&self) {
        if let Some(proposer) = &*self.inner.proposer.lock() {
            proposer.hurry();
        }
    }

    /// Lets this node raise the level without delay: a cluster that is being bootstrapped has no older version to
    /// return to.
    pub fn note_bootstrap(&self) {
        self.inner.founded.store(true, Ordering::Relaxed);
    }

    /// Returns an error while new pushes are refused.
    pub fn accepts_pushes(&self) -> Result<(), ProposeError> {
        if self.disk_full() {
            return Err(ProposeError::DiskFull);
        }
        if self.displaces_old_voter() { Err(ProposeError::OldClusterRuns) } else { Ok(()) }
    }

    fn propose_with(&self, commands: &[Command], uses_reserve: bool, urgency: Urgency) -> Proposed {
        self.try_propose(commands, uses_reserve, urgency)
            .unwrap_or_else(|error| Proposed::answered(Err(error)))
    }

    fn try_propose(
        &self,
        commands: &[Command],
        uses_reserve: bool,
        urgency: Urgency,
    ) -> Result<Proposed, ProposeError> {
        if let Err(refusal) = self.accepts_pushes()
            && commands.iter().all(|command| command.body.pushes() > 0)
        {
            return Err(refusal);
        }
        // Reading the level waits for a running commit, so the usual commands avoid it.
        let commands =
            Command::for_level(commands, || self.inner.tables.level()).map_err(ProposeError::Level)?;
        let mut proposer = self.inner.proposer.lock().clone().ok_or(ProposeError::Stopped)?;
        (proposer.uses_reserve, proposer.urgency) = (uses_reserve, urgency);
        let of_topics =
            commands.iter().map(|command| self.inner.tables.weight_of_topics(&command.body)).sum();
        Ok(proposer.propose_weighing(&commands, of_topics))
    }

    /// Waits until this node's tables contain everything that was committed before this call.
    pub async fn linearize(&self) -> Result<Position, ReadError> {
        self.inner.reads.linearize().await
    }

    /// Returns the term, and how long ago a quorum last confirmed this node as leader.
    ///
    /// Sends no message: the time is measured from when the last message that a quorum acknowledged was sent, and
    /// heartbeats count. Returns `None` if this node does not lead, or if the machine was suspended since then.
    pub fn last_led(&self) -> Option<(u64, Duration)> {
        leadership::last_led(&self.inner.raft.metrics().borrow_watched(), &self.inner.clock)
    }

    /// Returns how long after [`Self::last_led`] the quorum refuses other candidates, unless the leader hands over or its
    /// port refuses connections.
    pub fn lease(&self) -> Duration {
        self.inner.lease
    }

    /// The current log time, in which the tables store all times. [`Tables::true_ms`] converts it to wall-clock time.
    pub fn now_ms(&self) -> u64 {
        self.inner.clock.now_ms()
    }

    /// Whether [`Self::now_ms`] is reliable. After a restart or a long delayed update, a member must first receive the
    /// log time again or, as leader, establish it.
    pub fn knows_time(&self) -> bool {
        *self.inner.clock.is_known().borrow()
    }

    /// Monotonic milliseconds since a point before this process started, including time in which the machine was
    /// suspended.
    pub fn boot_ms(&self) -> u64 {
        self.inner.clock.boot_ms()
    }

    /// The leader's latest comparison of the members' clocks; empty if there is no recent one.
    pub fn clocks(&self) -> Clocks {
        self.inner.clock.clocks()
    }

    /// The time since `leader` contacted this node; `None` unless it was the last leader to do so.
    pub fn heard(&self, leader: NodeId) -> Option<Duration> {
        self.inner.leader_contact.time_since(leader)
    }

    /// The time since any other leader contacted this node; `None` if none has since the start.
    pub fn heard_any_leader(&self) -> Option<Duration> {
        self.inner.leader_contact.time_since_any()
    }

    /// Watches changes of leadership.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Watches the log indexes of this node: last entry, committed, applied, snapshot and purged.
    pub fn positions(&self) -> watch::Receiver<Positions> {
        self.inner.positions.clone()
    }

    /// Watches whether this node's tables match those of the other members.
    pub fn agreement(&self) -> watch::Receiver<Agreement> {
        self.inner.replicas.agreement()
    }

    /// Watches the last report of each member. On a member that does not lead, the list contains only that member.
    pub fn replicas(&self) -> watch::Receiver<Vec<Replica>> {
        self.inner.replicas.members()
    }

    /// The members, according to this node's latest membership.
    pub fn members(&self) -> Vec<Member> {
        membership::members(&self.inner.raft, &*self.inner.transport)
    }

    /// Like [`Self::members`], but also asks unconnected members for their level. A follower is normally connected only
    /// to the leader.
    pub async fn ask_members(&self) -> Vec<Member> {
        let asked = self.members().into_iter().map(|member| async {
            if member.level.is_some() {
                return member;
            }
            let asked = self.inner.transport.ask_level(member.id, &member.addresses);
            let level = timeout(ASK_MEMBER_MAX, asked).await.ok().and_then(Result::ok);
            Member { level, ..member }
        });
        join_all(asked).await
    }

    /// Transfers leadership to `to`, or else to the eligible voter with the longest log.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<(), MembershipError> {
        if let Some(to) = to.filter(|to| self.inner.clock.wrong().contains(to)) {
            return Err(MembershipError::WrongClock(to));
        }
        if let Some(to) = to.filter(|to| self.is_known_full(*to) && !self.own_disk_full()) {
            return Err(MembershipError::DiskFull(to));
        }
        if let Some(to) = to.filter(|to| self.would_hand_back_for_keys(*to)) {
            return Err(MembershipError::LacksWakeKeys(to));
        }
        let unfit = if to.is_some() { self.inner.replicas.unfit() } else { self.excluded_from_transfer() };
        self.transfer_when_idle(to, &unfit).await
    }

    /// Pauses the proposer during the transfer, so that no caller is left with an unknown outcome.
    async fn transfer_when_idle(
        &self,
        to: Option<NodeId>,
        unfit: &BTreeSet<NodeId>,
    ) -> Result<(), MembershipError> {
        let proposer = self.inner.proposer.lock().clone();
        let _paused = match &proposer {
            Some(proposer) => Some(proposer.pause().await),
            None => None,
        };
        membership::transfer_leader(&self.inner.raft, to, unfit).await
    }

    /// Watches the log trust of this member.
    pub fn trust(&self) -> watch::Receiver<LogTrust> {
        self.inner.trust.watch()
    }

    /// Whether this member was admitted with an empty or old log, and does not yet hold everything that was committed
    /// by then.
    pub fn is_catching_up(&self) -> bool {
        self.inner.trust.catch_up().is_behind()
    }

    /// If this node was started on another member's address, returns that member and the address.
    pub fn misplaced(&self) -> Option<(NodeId, String)> {
        membership::misplaced(&self.inner.raft, &self.inner.addresses)
    }

    /// Describes the problems that this member found with the voters while it has no leader or a suspect log; empty if
    /// none.
    pub fn obstacles(&self) -> String {
        self.inner.obstacles.borrow().clone()
    }

    /// Watches for a fatal failure of this member. The process must exit when the value becomes `Some`.
    pub fn failed(&self) -> watch::Receiver<Option<Failure>> {
        self.inner.failed.subscribe()
    }

    /// Whether committed entries have waited 10 s without one being applied, and are not all applied yet.
    pub fn is_apply_stuck(&self) -> watch::Receiver<bool> {
        self.inner.is_apply_stuck.subscribe()
    }

    /// Whether an [`Effect::Revoked`], [`Effect::Deleted`], [`Effect::SignedOut`],
    /// [`Effect::KeysChanged`] or [`Effect::AttributesChanged`]
    /// was dropped since the last call because the queue was full.
    pub fn take_credentials_unknown(&self) -> bool {
        self.inner.progress.take_credentials_unknown()
    }

    /// The same for an [`Effect::Registered`] whose terminals had no session. Any other counts as above.
    pub fn take_registrations_unknown(&self) -> bool {
        self.inner.progress.take_registrations_unknown()
    }

    /// Whether an [`Effect::OptedOut`] was dropped since the last call because the queue was full.
    pub fn take_opt_outs_unknown(&self) -> bool {
        self.inner.progress.take_opt_outs_unknown()
    }

    /// The last push whose hints apply has queued or dropped.
    pub fn last_hinted_push(&self) -> PushId {
        self.inner.progress.last_hinted_push()
    }

    /// Transfers leadership if possible, stops Raft, joins the threads, and flushes and closes the databases.
    ///
    /// Calls on other clones fail from then on. Their [`Tables`] must be dropped before the process exits.
    pub async fn shutdown(self) {
        drop(self.inner.proposer.lock().take());
        self.hand_over().await;
        self.shutdown_now().await;
    }

    /// Like [`Self::shutdown`], but without a leadership transfer. To the other members this looks like a crash.
    pub async fn shutdown_now(self) {
        drop(self.inner.proposer.lock().take());
        let running = self.inner.running.lock().take();
        if let Some(running) = running {
            running.stop_elsewhere().await;
        }
    }

    /// Transfers leadership, which spares the other members an election timeout. Returns whether this member has
    /// stopped leading.
    async fn hand_over(&self) -> bool {
        if !self.inner.leadership.borrow().is_leader {
            return true;
        }
        let unfit = self.excluded_from_transfer();
        let caught_up = membership::successor_caught_up(&self.inner.raft, &unfit);
        // Under load the target may never have the very last entry. It then receives the rest during the transfer.
        if timeout(CATCH_UP_BEFORE_TRANSFER_MAX, caught_up).await.is_err() && !self.has_successor() {
            return false;
        }
        let handed_over = self.transfer_when_idle(None, &unfit).await;
        handed_over.inspect_err(|error| tracing::info!(%error, "leadership transfer failed")).is_ok()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // To the other members this looks like a crash. The databases are still closed, because a process that exits
        // while RocksDB's threads run may segfault.
        if let Some(running) = self.running.lock().take() {
            running.stop_on_thread();
        }
    }
}
