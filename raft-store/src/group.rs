//! The control group as the rest of the node sees it: propose, read, watch, change members.
//!
//! openraft runs on a runtime of its own, so that no load elsewhere delays a heartbeat; RocksDB on threads outside
//! it (`log-writer`, `apply`).

mod calls;
#[cfg(test)]
mod install_tests;
mod members;

use std::{
    fmt,
    path::PathBuf,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use cluster_proto::{
    NodeId,
    link::NodeAddresses,
    raft_rpc::{Clocks, Part},
};
use futures_util::future::join_all;
use openraft::{Config, SnapshotPolicy, async_runtime::watch::WatchReceiver};
use tokio::{
    runtime::{self, Runtime},
    sync::{mpsc, watch},
    time::timeout,
};

use crate::{
    Applied, ClusterSettings, Command, CommandBody, Effect, MachineClock, SystemClock,
    clock::Clock,
    databases::{Databases, database},
    heartbeat,
    housekeeping::Housekeeping,
    leadership::{self, Leadership, Positions},
    level::Raiser,
    log_store::{LogStore, TAIL_LEN_MAX},
    membership::{self, Member, MembershipError},
    network::{AddressBook, Network},
    open::{DataDir, OpenError},
    part::{Acknowledged, Heard, Inquiry, OwnPart, Returns, Witness},
    proposer::{ProposeError, Proposer},
    raft_log::RaftLog,
    reads::{ReadError, Reads},
    replicas::{Agreement, Mark, Mender, Replica, Replicas, Watcher},
    snapshot::SnapshotStore,
    state_machine::{ApplyProgress, ApplyThread, RaftTables},
    tables::{Position, Tables, TablesOptions},
    telemetry,
    transport::Transport,
    type_config::TypeConfig,
};

pub(crate) type Raft = openraft::Raft<TypeConfig, RaftTables>;

/// Hints for the leader's work. When full, further hints are dropped, and found by the leader's rescan (I7).
const EFFECTS_MAX: usize = 16 * 1024;
const SHUTDOWN_STEP_MAX: Duration = Duration::from_secs(5);
/// Somebody waits for the status of the cluster.
const ASK_MEMBER_MAX: Duration = Duration::from_secs(1);
const CATCH_UP_BEFORE_TRANSFER_MAX: Duration = Duration::from_secs(1);

/// How to run a member of the control group. [`Options::new`] gives the defaults.
#[derive(Clone, Debug)]
pub struct Options {
    /// Its id; never reused for another machine.
    pub node: NodeId,
    /// Where it listens.
    pub addresses: NodeAddresses,
    /// Everything it stores.
    pub data_dir: PathBuf,
    /// Leader to followers.
    pub heartbeat: Duration,
    /// Without a heartbeat for so long, a follower asks to be elected. Failover takes about the larger plus a random
    /// time between both, so the interval is narrow.
    pub election_timeout: (Duration, Duration),
    /// Entries kept behind a snapshot, so that a follower that was away needs no snapshot. At least 100,000 outside
    /// tests; less if they exceed a bound in bytes.
    pub log_keep: u64,
    /// Entries between snapshots.
    pub snapshot_every: u64,
    /// The cluster's, until it has its own: the same on every member. Those of the leader are taken over then.
    pub settings: ClusterSettings,
    /// Memory for the sets of broad pushes.
    pub cache_bytes: usize,
    /// With less free than this, new pushes are refused; everything else goes on.
    pub disk_reserve_bytes: u64,
    /// What the others are told that runs here.
    pub release: String,
    /// A node that is added, or founds the group with this one, may be so long in starting.
    pub answer_within: Duration,
    /// It is configured for a group of several: a copy in which it is alone is from before the group grew.
    pub has_peers: bool,
    /// The clocks of this machine.
    pub clock: Arc<dyn MachineClock>,
}

impl Options {
    /// The defaults.
    pub fn new(node: NodeId, addresses: NodeAddresses, data_dir: PathBuf) -> Self {
        let tables = TablesOptions::default();
        Self {
            node,
            addresses,
            data_dir,
            heartbeat: Duration::from_millis(50),
            election_timeout: (Duration::from_millis(300), Duration::from_millis(400)),
            log_keep: 100_000,
            snapshot_every: 200_000,
            settings: tables.settings,
            cache_bytes: tables.cache_bytes,
            disk_reserve_bytes: 1024 * 1024 * 1024,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            answer_within: Duration::from_secs(10),
            has_peers: false,
            clock: Arc::new(SystemClock),
        }
    }
}

/// A member of the control group. Clones share it; [`ControlGroup::shutdown`] or dropping the last one stops it.
#[derive(Clone)]
pub struct ControlGroup {
    inner: Arc<Inner>,
}

struct Inner {
    addresses: NodeAddresses,
    answer_within: Duration,
    raft: Raft,
    tables: Tables,
    progress: ApplyProgress,
    snapshots: SnapshotStore,
    transport: Arc<dyn Transport>,
    /// Gone once shutting down.
    proposer: Mutex<Option<Proposer>>,
    reads: Reads,
    leadership: watch::Receiver<Leadership>,
    positions: watch::Receiver<Positions>,
    failed: watch::Sender<Option<String>>,
    disk_full: Arc<AtomicBool>,
    /// By this node, since it started.
    founded: Arc<AtomicBool>,
    replicas: Replicas,
    part: OwnPart,
    witness: Witness,
    obstacles: watch::Receiver<String>,
    heard: Heard,
    clock: Clock,
    running: Mutex<Option<Running>>,
}

impl fmt::Debug for ControlGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlGroup").field("node", self.inner.raft.node_id()).finish_non_exhaustive()
    }
}

impl ControlGroup {
    /// Opens the data directory and starts Raft. Effects arrive as long as somebody takes them.
    pub async fn start(
        options: Options,
        transport: Arc<dyn Transport>,
    ) -> Result<(Self, mpsc::Receiver<Effect>), OpenError> {
        telemetry::describe();
        let (effects, effect_receiver) = mpsc::channel(EFFECTS_MAX);
        let opening = options.clone();
        let opened = tokio::task::spawn_blocking(move || Storage::open(&opening, effects)).await;
        let (storage, tables) = opened.map_err(|e| OpenError::Raft(e.to_string()))??;
        let runtime = build_runtime().map_err(|e| OpenError::Raft(e.to_string()))?;
        let mut running = Running { runtime: Some(runtime), raft: None, storage: Some(storage) };
        match running.start(&options, tables, transport).await {
            Ok(inner) => {
                *lock(&inner.running) = Some(running);
                Ok((Self { inner: Arc::new(inner) }, effect_receiver))
            }
            Err(error) => {
                running.stop_elsewhere().await;
                Err(error)
            }
        }
    }

    /// This member, as [`Options`] named it.
    pub fn own(&self) -> (NodeId, NodeAddresses) {
        (NodeId(*self.inner.raft.node_id()), self.inner.addresses.clone())
    }

    /// The replicated state as applied here; linearizable after [`ControlGroup::linearize`].
    pub fn tables(&self) -> Tables {
        self.inner.tables.clone()
    }

    /// Proposes one command and waits until it is applied here.
    pub async fn propose(&self, command: Command) -> Result<Applied, ProposeError> {
        let mut answers = self.propose_all(vec![command]).await?;
        answers.pop().ok_or(ProposeError::Unknown)
    }

    /// Proposes commands in one log entry, in order, nothing between them. For lack of disk new pushes are refused, unless
    /// they come with something else: that must not be held up.
    pub async fn propose_all(&self, commands: Vec<Command>) -> Result<Vec<Applied>, ProposeError> {
        if self.disk_full()
            && commands.iter().all(|command| {
                matches!(command.body, CommandBody::AcceptPush(_) | CommandBody::AcceptPushNow(_))
            })
        {
            return Err(ProposeError::DiskFull);
        }
        let reached = self.inner.tables.level();
        if let Some(needed) =
            commands.iter().map(|command| command.body.since()).max().filter(|l| *l > reached)
        {
            return Err(ProposeError::Level(needed));
        }
        let proposer = lock(&self.inner.proposer).clone().ok_or(ProposeError::Stopped)?;
        proposer.propose(&commands).await
    }

    /// Waits until the tables here hold everything committed before this call.
    pub async fn linearize(&self) -> Result<Position, ReadError> {
        self.inner.reads.linearize().await
    }

    /// How long ago a majority certainly took this node for its leader, and in which term; `None`: it does not lead. Asks
    /// nobody: it is since the last message was sent that a majority has answered, and each heartbeat is one. `None` also when
    /// the machine slept since.
    pub fn last_led(&self) -> Option<(u64, Duration)> {
        leadership::last_led(&self.inner.raft.metrics().borrow_watched(), &self.inner.clock)
    }

    /// The time of the log, in which the tables have everything; [`Tables::true_ms`] says what it truly is.
    pub fn now_ms(&self) -> u64 {
        self.inner.clock.now_ms()
    }

    /// Whether [`Self::now_ms`] may be acted on: after a restart of all nodes a leader finds out first.
    pub fn knows_time(&self) -> bool {
        *self.inner.clock.is_known().borrow()
    }

    /// Milliseconds since some moment before this process began, those among them in which the machine slept.
    pub fn boot_ms(&self) -> u64 {
        self.inner.clock.boot_ms()
    }

    /// The clocks of the members, as the leader compared them last; empty where that is not known.
    pub fn clocks(&self) -> Clocks {
        self.inner.clock.clocks()
    }

    /// How long ago this leader spoke to this node, if it was the last that did.
    pub fn heard(&self, leader: NodeId) -> Option<Duration> {
        self.inner.heard.of(leader)
    }

    /// Every change of leadership.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// How far log, tables and snapshot are here.
    pub fn positions(&self) -> watch::Receiver<Positions> {
        self.inner.positions.clone()
    }

    /// Whether the tables here are those of the other members.
    pub fn agreement(&self) -> watch::Receiver<Agreement> {
        self.inner.replicas.agreement()
    }

    /// What members last reported, one entry for each; elsewhere than on the leader this one alone.
    pub fn replicas(&self) -> watch::Receiver<Vec<Replica>> {
        self.inner.replicas.members()
    }

    /// The members as this node knows them.
    pub fn members(&self) -> Vec<Member> {
        membership::members(&self.inner.raft, &*self.inner.transport)
    }

    /// The same, and who is not connected to this node is asked for its level: a follower needs nobody but the leader.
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

    /// Hands leadership to `to`, or to whoever is furthest.
    pub async fn transfer_leader(&self, to: Option<NodeId>) -> Result<(), MembershipError> {
        if let Some(to) = to.filter(|to| self.inner.clock.wrong().contains(to)) {
            return Err(MembershipError::WrongClock(to));
        }
        membership::transfer_leader(&self.inner.raft, to, &self.inner.replicas.unfit()).await
    }

    /// What the log of this member counts for.
    pub fn part(&self) -> watch::Receiver<Part> {
        self.inner.part.watch()
    }

    /// What this member found of the voters when it last had no leader, in words; empty: nothing is wrong with them.
    pub fn obstacles(&self) -> String {
        self.inner.obstacles.borrow().clone()
    }

    /// Becomes `Some` when this member is of no use any more and the process must exit.
    pub fn failed(&self) -> watch::Receiver<Option<String>> {
        self.inner.failed.subscribe()
    }

    /// Whether [`Effect::Revoked`], [`Effect::Deleted`] or [`Effect::KeysChanged`] was dropped since this was asked last,
    /// for want of room.
    pub fn take_credentials_unknown(&self) -> bool {
        self.inner.progress.take_credentials_unknown()
    }

    /// Whether new pushes are refused for lack of disk.
    pub fn disk_full(&self) -> bool {
        self.inner.disk_full.load(Ordering::Relaxed)
    }

    /// Hands leadership over if it can, stops Raft, joins the threads, flushes and closes the databases. Calls on
    /// other clones fail from now on; their [`Tables`] must be dropped before the process exits.
    pub async fn shutdown(self) {
        drop(lock(&self.inner.proposer).take());
        self.hand_over().await;
        self.shutdown_now().await;
    }

    /// The same without handing leadership over: for the others like a crash, which they notice by themselves.
    pub async fn shutdown_now(self) {
        drop(lock(&self.inner.proposer).take());
        let running = lock(&self.inner.running).take();
        if let Some(running) = running {
            running.stop_elsewhere().await;
        }
    }

    /// Saves the others an election timeout.
    async fn hand_over(&self) {
        if !self.inner.leadership.borrow().is_leader {
            return;
        }
        let unfit = self.inner.replicas.unfit();
        let caught_up = membership::successor_caught_up(&self.inner.raft, &unfit);
        if timeout(CATCH_UP_BEFORE_TRANSFER_MAX, caught_up).await.is_err() {
            return;
        }
        if let Err(error) = membership::transfer_leader(&self.inner.raft, None, &unfit).await {
            tracing::info!(%error, "stopping without handing leadership over");
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Like a crash as far as the others can tell, but the databases are closed: a process that exits with
        // RocksDB's threads running may segfault.
        if let Some(running) = lock(&self.running).take() {
            running.stop_on_thread();
        }
    }
}

/// Both databases with their threads.
struct Storage {
    log: LogStore,
    log_thread: JoinHandle<()>,
    apply: ApplyThread,
    apply_thread: JoinHandle<()>,
    snapshots: SnapshotStore,
    progress: ApplyProgress,
    /// Released last.
    data_dir: DataDir,
}

impl Storage {
    fn open(options: &Options, effects: mpsc::Sender<Effect>) -> Result<(Self, Tables), OpenError> {
        let data_dir = DataDir::open(&options.data_dir, options.node)?;
        let Databases { log, snapshots, tables, machine } =
            Databases::open(&data_dir, tables_options(options))?;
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

    /// A panic of a thread has been reported where it happened.
    fn close(self) {
        self.log.close();
        drop(self.log_thread.join());
        self.apply.stop();
        drop(self.apply_thread.join());
        drop(self.log);
        drop(self.data_dir);
    }
}

fn tables_options(options: &Options) -> TablesOptions {
    TablesOptions { settings: options.settings, cache_bytes: options.cache_bytes }
}

/// What must be stopped, in the order of [`Running::stop`].
struct Running {
    runtime: Option<Runtime>,
    raft: Option<Raft>,
    storage: Option<Storage>,
}

impl Running {
    async fn start(
        &mut self,
        options: &Options,
        tables: Tables,
        transport: Arc<dyn Transport>,
    ) -> Result<Inner, OpenError> {
        let stopped = || OpenError::Raft("no storage".to_owned());
        let (runtime, storage) = self.runtime.as_ref().zip(self.storage.as_ref()).ok_or_else(stopped)?;
        let mark = Mark::new(&options.data_dir);
        let differs_since = mark.read();
        let part = OwnPart::new(storage.log.clone());
        let may_lead = differs_since.is_none() && part.now().counts();
        let config = Config { enable_elect: may_lead, ..config(options)? };
        let (book, acknowledged) = (AddressBook::default(), Acknowledged::default());
        let witness = Witness { log: storage.log.clone(), transport: transport.clone(), book: book.clone() };
        let network = Network {
            witness: witness.clone(),
            own: options.node,
            transport: transport.clone(),
            book: book.clone(),
            acknowledged: acknowledged.clone(),
        };
        let raft = start_raft(runtime, options.node, config, storage, network).await?;
        let release = options.release.clone();
        let clock = Clock::new(options.node, options.clock.clone(), tables.applied().at_ms);
        let (raft_here, tables_here) = (raft.clone(), tables.clone());
        let replicas = Replicas::new(
            options.node,
            release,
            raft_here,
            tables_here,
            (part.clone(), clock.clone()),
            differs_since,
        );
        let disk_full = Arc::new(AtomicBool::new(false));
        let (changes, leadership) = watch::channel(Leadership::default());
        let (moves, positions) = watch::channel(Positions::default());
        let failed = watch::Sender::new(None);
        let log = RaftLog {
            raft: raft.clone(),
            tables: tables.clone(),
            leadership: leadership.clone(),
            clock: clock.clone(),
        };
        let (proposer, propose) = Proposer::new(log);
        let (reads, read) = Reads::new(raft.clone(), tables.clone());
        let housekeeping = Housekeeping {
            raft: raft.clone(),
            log: storage.log.clone(),
            tables: tables.clone(),
            progress: storage.progress.clone(),
            replicas: replicas.clone(),
            data_dir: options.data_dir.clone(),
            disk_reserve_bytes: options.disk_reserve_bytes,
            disk_full: disk_full.clone(),
            log_keep: options.log_keep,
            snapshot_every: options.snapshot_every,
            leadership: leadership.clone(),
            positions: positions.clone(),
            clock: clock.clone(),
            failed: failed.clone(),
        };
        let mender = Mender {
            raft: raft.clone(),
            transport: transport.clone(),
            log: storage.log.clone(),
            snapshots: storage.snapshots.clone(),
            tables: tables.clone(),
            options: tables_options(options),
            failed: failed.clone(),
        };
        let watcher = Watcher {
            replicas: replicas.clone(),
            leadership: leadership.clone(),
            mark,
            mender,
            witness: witness.clone(),
            election_timeout: options.election_timeout.0,
            clock: clock.clone(),
            proposer: proposer.clone(),
        };
        runtime.spawn(leadership::follow(raft.clone(), changes, moves, book));
        runtime.spawn(heartbeat::beat(raft.clone(), leadership.clone(), options.heartbeat));
        runtime.spawn(propose);
        runtime.spawn(read);
        runtime.spawn(housekeeping.run());
        let founded = Arc::new(AtomicBool::new(false));
        let raiser = Raiser {
            raft: raft.clone(),
            tables: tables.clone(),
            transport: transport.clone(),
            proposer: proposer.clone(),
            leadership: leadership.clone(),
            founded: founded.clone(),
            settings: options.settings,
        };
        runtime.spawn(raiser.run());
        let heard = Heard::new();
        let returns = Returns {
            raft: raft.clone(),
            transport: transport.clone(),
            replicas: replicas.clone(),
            acknowledged,
            witness: witness.clone(),
            leadership: leadership.clone(),
        };
        let (found, obstacles) = watch::channel(String::new());
        let inquiry = Inquiry {
            raft: raft.clone(),
            transport: transport.clone(),
            replicas: replicas.clone(),
            own: part.clone(),
            leadership: leadership.clone(),
            heard: heard.clone(),
            clock: clock.clone(),
            has_peers: options.has_peers,
            obstacles: found,
        };
        runtime.spawn(inquiry.run());
        runtime.spawn(returns.run());
        runtime.spawn(watcher.run());
        let snapshots = storage.snapshots.clone();
        self.raft = Some(raft.clone());
        Ok(Inner {
            addresses: options.addresses.clone(),
            answer_within: options.answer_within,
            raft,
            tables,
            progress: storage.progress.clone(),
            snapshots,
            transport,
            proposer: Mutex::new(Some(proposer)),
            reads,
            leadership,
            positions,
            failed,
            disk_full,
            founded,
            replicas,
            part,
            witness,
            obstacles,
            heard,
            clock,
            running: Mutex::new(None),
        })
    }

    /// Blocks: the log and the tables are closed when it returns.
    fn stop(mut self) {
        if let Some(runtime) = self.runtime.take() {
            if let Some(raft) = self.raft.take() {
                let stopped = runtime.block_on(async { timeout(SHUTDOWN_STEP_MAX, raft.shutdown()).await });
                if stopped.is_err() {
                    tracing::warn!("raft did not stop in time");
                }
            }
            // Drops every task, and with them their handles of the log.
            runtime.shutdown_timeout(SHUTDOWN_STEP_MAX);
        }
        if let Some(storage) = self.storage.take() {
            storage.close();
        }
    }

    async fn stop_elsewhere(self) {
        if let Err(error) = tokio::task::spawn_blocking(move || self.stop()).await {
            tracing::error!(%error, "stopping the control group member failed");
        }
    }

    /// From a destructor, which may run inside a runtime, where blocking on another is not allowed.
    fn stop_on_thread(self) {
        match std::thread::Builder::new().name("raft-stop".to_owned()).spawn(move || self.stop()) {
            Ok(thread) => drop(thread.join()),
            Err(error) => tracing::error!(%error, "stopping the control group member failed"),
        }
    }
}

/// One thread: openraft does little but wait, and would wake a second one for every message that its tasks hand on.
fn build_runtime() -> std::io::Result<Runtime> {
    runtime::Builder::new_multi_thread().worker_threads(1).thread_name("raft").enable_all().build()
}

async fn start_raft(
    runtime: &Runtime,
    node: NodeId,
    config: Config,
    storage: &Storage,
    network: Network,
) -> Result<Raft, OpenError> {
    let machine = RaftTables::new(storage.apply.clone(), storage.snapshots.clone());
    let log = storage.log.clone();
    let starting = runtime
        .spawn(async move { Box::pin(Raft::new(node.0, Arc::new(config), network, log, machine)).await });
    let started = starting.await.map_err(|e| OpenError::Raft(e.to_string()))?;
    started.map_err(|e| OpenError::Raft(e.to_string()))
}

fn config(options: &Options) -> Result<Config, OpenError> {
    let millis = |duration: Duration| duration.as_millis() as u64;
    let config = Config {
        cluster_name: "carillon".to_owned(),
        heartbeat_interval: millis(heartbeat::patience(options)),
        enable_heartbeat: false,
        election_timeout_min: millis(options.election_timeout.0),
        election_timeout_max: millis(options.election_timeout.1),
        enable_pre_vote: Some(true),
        // A leader that restarts within its lease must be elected again: its tables may be older than its promises.
        enable_leader_restore: Some(false),
        // Snapshots and purges are asked for by `Housekeeping`, which knows what is durable.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // Replication reads the entry from memory while the local fsync runs.
        broadcast_submitted_on_append: Some(true),
        // A node that comes back is found within the time an election takes.
        backoff: "20ms 40ms 80ms ...200ms".to_owned(),
        ..Config::default()
    };
    config.validate().map_err(|e| OpenError::Raft(e.to_string()))
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
