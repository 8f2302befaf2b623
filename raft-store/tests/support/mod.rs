//! Runs several members of a control group in one process, connected by in-memory streams.
#![allow(dead_code, reason = "each test file uses its own part")]

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use cluster_proto::{
    AppId, Audience, Level, Message, MessageProperties, NodeId, PushKind, Qos,
    command::{AcceptPush, PushOptions},
    link::NodeAddresses,
    raft_rpc::{Lineage, RaftCall},
};
use raft_store::{
    Command, CommandBody, ControlGroup, Leadership, OpenError, Options, Positions, ProposeError,
    transport::{BoxFuture, PortState, SnapshotStream, Transport, TransportError},
};
use tables::{Applied, Position};
use tempfile::TempDir;
use tokio::{sync::watch, time::timeout};

/// Nothing in these tests takes longer unless it hangs; generous, because machines are shared.
pub(crate) const LIMIT: Duration = Duration::from_secs(60);

/// Bytes of a large push.
pub(crate) const LARGE_LEN: usize = 512 * 1024;

/// Who can reach whom.
#[derive(Debug, Default)]
pub(crate) struct Wires {
    groups: Mutex<BTreeMap<NodeId, ControlGroup>>,
    cut: Mutex<BTreeSet<NodeId>>,
    /// Of an older release; all others know the newest level.
    old: Mutex<BTreeMap<NodeId, Level>>,
    round_trip: Mutex<Option<Duration>>,
    snapshots: AtomicUsize,
    refuses_snapshots: AtomicBool,
    /// Votes that members declined to give, because they take no part.
    declined: watch::Sender<usize>,
    /// Where each member was called last.
    called_at: watch::Sender<BTreeMap<NodeId, String>>,
    /// Who has found whose door open.
    let_in: watch::Sender<BTreeSet<(NodeId, NodeId)>>,
    /// Every door seems shut to these.
    rejected_callers: Mutex<BTreeSet<NodeId>>,
    pre_votes: watch::Sender<usize>,
    probes: watch::Sender<usize>,
    /// Once these have stored the start of the log, no more large AppendEntries reach them.
    stalled: Mutex<BTreeSet<NodeId>>,
    appends_dropped: watch::Sender<usize>,
}

impl Wires {
    /// Separates a node from all others, or joins it again.
    pub(crate) fn cut(&self, node: NodeId, cut: bool) {
        let mut nodes = self.cut.lock().expect("cut");
        if cut {
            nodes.insert(node)
        } else {
            nodes.remove(&node)
        };
    }

    /// Makes a node appear to the others as supporting at most this level.
    pub(crate) fn set_level(&self, node: NodeId, level: Level) {
        self.old.lock().expect("old").insert(node, level);
    }

    fn level_between(&self, one: NodeId, other: NodeId) -> Level {
        self.level_of(one).min(self.level_of(other))
    }

    fn level_of(&self, node: NodeId) -> Level {
        self.old.lock().expect("old").get(&node).copied().unwrap_or(Level::NEWEST)
    }

    /// Every call takes so much longer.
    pub(crate) fn set_round_trip(&self, round_trip: Duration) {
        *self.round_trip.lock().expect("round trip") = Some(round_trip);
    }

    /// Lets no snapshot through, or again.
    pub(crate) fn refuse_snapshots(&self, refuse: bool) {
        self.refuses_snapshots.store(refuse, Ordering::Relaxed);
    }

    /// Lets only the start of a log of large pushes reach a member, or all of it again. Heartbeats still arrive.
    pub(crate) fn stall(&self, node: NodeId, stall: bool) {
        let mut stalled = self.stalled.lock().expect("stalled");
        if stall {
            stalled.insert(node)
        } else {
            stalled.remove(&node)
        };
    }

    /// Waits until so many more were dropped for that.
    pub(crate) async fn appends_dropped(&self, more: usize) {
        let mut dropped = self.appends_dropped.subscribe();
        let enough = *dropped.borrow() + more;
        timeout(LIMIT, dropped.wait_for(|now| *now >= enough)).await.expect("in time").expect("appends");
    }

    fn drops(&self, to: &ControlGroup, call: RaftCall, body: &Bytes) -> bool {
        let is_dropped = call == RaftCall::AppendEntries
            && body.len() > LARGE_LEN
            && self.stalled.lock().expect("stalled").contains(&to.own().0)
            && to.positions().borrow().last_log > Some(0);
        self.appends_dropped.send_modify(|dropped| *dropped += usize::from(is_dropped));
        is_dropped
    }

    /// Waits until so many more votes were declined.
    pub(crate) async fn votes_declined(&self, more: usize) {
        let mut declined = self.declined.subscribe();
        let enough = *declined.borrow() + more;
        timeout(LIMIT, declined.wait_for(|now| *now >= enough)).await.expect("in time").expect("votes");
    }

    /// Waits until a member is called at this address.
    pub(crate) async fn called_at(&self, node: NodeId, link: &str) {
        let mut called = self.called_at.subscribe();
        let called = timeout(LIMIT, called.wait_for(|at| at.get(&node).is_some_and(|at| at == link)));
        called.await.expect("in time").expect("calls");
    }

    /// Waits until so many members have found the door of this one open.
    pub(crate) async fn found_open(&self, node: NodeId, by: usize) {
        let mut let_in = self.let_in.subscribe();
        let found =
            timeout(LIMIT, let_in.wait_for(|all| all.iter().filter(|(_, at)| *at == node).count() >= by));
        found.await.expect("in time").expect("doors");
    }

    /// As a firewall does that rejects this node, and no other.
    pub(crate) fn reject_calls_from(&self, node: NodeId) {
        *self.rejected_callers.lock().expect("rejected callers") = [node].into();
    }

    /// Waits until members were asked so often whether they would vote.
    pub(crate) async fn pre_votes(&self, count: usize) {
        let mut asked = self.pre_votes.subscribe();
        timeout(LIMIT, asked.wait_for(|now| *now >= count)).await.expect("in time").expect("votes");
    }

    /// Waits until members have probed a leader's port so many more times.
    pub(crate) async fn probed(&self, more: usize) {
        let mut probes = self.probes.subscribe();
        let enough = *probes.borrow() + more;
        timeout(LIMIT, probes.wait_for(|now| *now >= enough)).await.expect("in time").expect("knocks");
    }

    fn port_state(&self, from: NodeId, to: NodeId) -> PortState {
        self.probes.send_modify(|count| *count += 1);
        if self.rejected_callers.lock().expect("rejected callers").contains(&from) {
            return PortState::Refused;
        }
        if self.reach(from, to).is_ok() {
            self.let_in.send_if_modified(|let_in| let_in.insert((from, to)));
            return PortState::Listening;
        }
        let cut = self.cut.lock().expect("cut");
        if cut.contains(&from) || cut.contains(&to) { PortState::Unknown } else { PortState::Refused }
    }

    pub(crate) fn snapshots_sent(&self) -> usize {
        self.snapshots.load(Ordering::Relaxed)
    }

    fn reach(&self, from: NodeId, to: NodeId) -> Result<ControlGroup, TransportError> {
        let cut = self.cut.lock().expect("cut");
        let group = self.groups.lock().expect("groups").get(&to).cloned();
        group.filter(|_| !cut.contains(&from) && !cut.contains(&to)).ok_or_else(|| {
            TransportError::Unreachable { target: to, address: String::new(), reason: "no wire".to_owned() }
        })
    }
}

#[derive(Debug)]
struct Wire {
    own: NodeId,
    wires: Arc<Wires>,
}

impl Transport for Wire {
    fn set_lineage(&self, _: Lineage) {}

    fn level(&self, target: NodeId) -> Option<Level> {
        self.wires.reach(self.own, target).ok().map(|_| self.wires.level_between(self.own, target))
    }

    fn round_trip(&self, _: NodeId) -> Option<Duration> {
        *self.wires.round_trip.lock().expect("round trip")
    }

    fn ask_level<'a>(
        &'a self,
        target: NodeId,
        _addresses: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<Level, TransportError>> {
        Box::pin(async move {
            self.wires.reach(self.own, target).map(|_| self.wires.level_between(self.own, target))
        })
    }

    fn probe_port<'a>(&'a self, target: NodeId, _: &'a NodeAddresses) -> BoxFuture<'a, PortState> {
        Box::pin(async move { self.wires.port_state(self.own, target) })
    }

    fn call<'a>(
        &'a self,
        target: NodeId,
        addresses: &'a NodeAddresses,
        call: RaftCall,
        body: Bytes,
        limit: Duration,
    ) -> BoxFuture<'a, Result<Bytes, TransportError>> {
        Box::pin(async move {
            self.wires.called_at.send_if_modified(|at| {
                at.insert(target, addresses.link.clone()).as_ref() != Some(&addresses.link)
            });
            self.wires.pre_votes.send_modify(|count| *count += usize::from(call == RaftCall::PreVote));
            if let Some(way) = self.round_trip(target) {
                tokio::time::sleep(way).await;
            }
            let group = self.wires.reach(self.own, target)?;
            if self.wires.drops(&group, call, &body) {
                return Err(TransportError::Refused {
                    target,
                    reason: "dropped".to_owned(),
                    superseded: false,
                });
            }
            let answer = timeout(
                limit,
                group.handle_call(self.own, self.wires.level_between(self.own, target), call, body),
            )
            .await;
            let answer = answer.map_err(|_| TransportError::Timeout { target })?;
            self.wires.reach(self.own, target)?;
            if answer.is_err() && matches!(call, RaftCall::Vote | RaftCall::PreVote) {
                self.wires.declined.send_modify(|declined| *declined += 1);
            }
            answer.map_err(|reason| TransportError::Refused { target, reason, superseded: false })
        })
    }

    fn open_snapshot<'a>(
        &'a self,
        target: NodeId,
        _addresses: &'a NodeAddresses,
    ) -> BoxFuture<'a, Result<SnapshotStream, TransportError>> {
        Box::pin(async move {
            let group = self.wires.reach(self.own, target)?;
            if self.wires.refuses_snapshots.load(Ordering::Relaxed) {
                return Err(TransportError::Broken { target, reason: "no snapshots".to_owned() });
            }
            self.wires.snapshots.fetch_add(1, Ordering::Relaxed);
            let (writer, far_reader) = tokio::io::duplex(64 * 1024);
            let (far_writer, reader) = tokio::io::duplex(64 * 1024);
            let far = SnapshotStream { writer: Box::new(far_writer), reader: Box::new(far_reader) };
            tokio::spawn(async move { group.receive_snapshot(far).await });
            Ok(SnapshotStream { writer: Box::new(writer), reader: Box::new(reader) })
        })
    }
}

/// The members, their directories and the wires between them.
pub(crate) struct World {
    pub(crate) wires: Arc<Wires>,
    dirs: TempDir,
    tune: fn(&mut Options),
}

impl World {
    /// Starts members 1 to `size` as one group.
    pub(crate) async fn start(size: u64, tune: fn(&mut Options)) -> Self {
        let world = Self::start_with(size, tune, &[]).await;
        // Or it would be raised at some moment of the test.
        let (_, leader) = world.leader(&[]).await;
        until(leader.positions(), |_| leader.tables().level() == Level::NEWEST).await;
        world
    }

    /// The same, with members that appear to the others as supporting only [`Level::V0_1`].
    pub(crate) async fn start_with(size: u64, tune: fn(&mut Options), old: &[NodeId]) -> Self {
        let world = Self { wires: Arc::default(), dirs: tempfile::tempdir().expect("temp"), tune };
        old.iter().for_each(|node| world.wires.set_level(*node, Level::V0_1));
        let ids: Vec<_> = (1..=size).map(NodeId).collect();
        for &id in &ids {
            world.start_node(id).await;
        }
        let nodes = ids.iter().map(|&id| (id, addresses(id))).collect();
        world.group(ids[0]).initialize(nodes).await.expect("initialize");
        world
    }

    /// Starts a member, or starts it again.
    pub(crate) async fn start_node(&self, id: NodeId) -> ControlGroup {
        let mut options = Options::new(id, addresses(id), self.dir(id));
        (self.tune)(&mut options);
        let wire = Arc::new(Wire { own: id, wires: self.wires.clone() });
        let opened = async {
            loop {
                match ControlGroup::start(options.clone(), wire.clone()).await {
                    // A call of another member still holds the one that was stopped.
                    Err(OpenError::Database { .. }) => tokio::task::yield_now().await,
                    // Effects are of no interest here: a queue that nobody reads must not hold anything up either.
                    opened => return opened.expect("start").0,
                }
            }
        };
        let group = timeout(LIMIT, opened).await.expect("opened in time");
        self.wires.groups.lock().expect("groups").insert(id, group.clone());
        group
    }

    pub(crate) fn dir(&self, id: NodeId) -> PathBuf {
        self.dirs.path().join(format!("node-{id}"))
    }

    /// Takes everything that a stopped member stored.
    pub(crate) fn empty(&self, id: NodeId) {
        std::fs::remove_dir_all(self.dir(id)).expect("empty");
    }

    pub(crate) fn group(&self, id: NodeId) -> ControlGroup {
        self.wires.groups.lock().expect("groups").get(&id).expect("running").clone()
    }

    pub(crate) fn groups(&self) -> Vec<ControlGroup> {
        self.wires.groups.lock().expect("groups").values().cloned().collect()
    }

    pub(crate) fn take(&self, id: NodeId) -> ControlGroup {
        self.wires.groups.lock().expect("groups").remove(&id).expect("running")
    }

    /// Stops a member without a word to the others.
    pub(crate) async fn kill(&self, id: NodeId) {
        self.take(id).shutdown_now().await;
    }

    /// Stops a member as an operator would.
    pub(crate) async fn stop(&self, id: NodeId) {
        let group = self.group(id);
        group.shutdown().await;
        drop(self.take(id));
    }

    pub(crate) async fn stop_all(&self) {
        for id in self.ids() {
            self.kill(id).await;
        }
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.wires.groups.lock().expect("groups").keys().copied().collect()
    }

    /// Waits until some running member leads, with everything applied, and is not one of `except`.
    pub(crate) async fn leader(&self, except: &[NodeId]) -> (NodeId, ControlGroup) {
        let mut waits = Vec::new();
        for id in self.ids().into_iter().filter(|id| !except.contains(id)) {
            let group = self.group(id);
            waits.push(Box::pin(async move {
                leads(&group).await;
                (id, group)
            }));
        }
        let first = futures_util::future::select_all(waits);
        timeout(LIMIT, first).await.expect("a leader in time").0
    }

    /// Applies a command through whoever leads, however long it takes to find one.
    pub(crate) async fn write(&self, name: &str) -> Applied {
        let attempt = async {
            loop {
                let (_, leader) = self.leader(&[]).await;
                match leader.propose(create_app(name)).await {
                    Ok(applied) => return applied,
                    Err(ProposeError::NotLeader { .. } | ProposeError::Unknown(_)) => {
                        tokio::task::yield_now().await
                    }
                    Err(error) => panic!("write {name}: {error}"),
                }
            }
        };
        timeout(LIMIT, attempt).await.expect("a write in time")
    }

    /// Waits until every running member has applied what the leader has, and returns that position.
    pub(crate) async fn same_everywhere(&self) -> Position {
        'read: loop {
            let (_, leader) = self.leader(&[]).await;
            let position = leader.linearize().await.expect("linearize");
            for group in self.groups() {
                until(group.positions(), |at: &Positions| at.applied >= Some(position.index)).await;
                let applied = group.tables().applied();
                // The leader appends entries of its own, for example when it repairs a member.
                if applied.index > position.index {
                    continue 'read;
                }
                assert_eq!(applied, position, "{group:?}");
            }
            return position;
        }
    }
}

pub(crate) async fn leads(group: &ControlGroup) {
    until(group.leadership(), |now: &Leadership| now.is_leader).await;
}

/// Waits for a condition, within the limit.
pub(crate) async fn until<T: Copy + std::fmt::Debug>(
    mut watch: watch::Receiver<T>,
    condition: impl Fn(&T) -> bool,
) -> T {
    let waited = timeout(LIMIT, watch.wait_for(condition)).await.map(|seen| seen.map(|seen| *seen));
    match waited {
        Ok(Ok(seen)) => seen,
        Ok(Err(_)) => std::future::pending().await,
        Err(_) => panic!("not in time; last seen {:?}", *watch.borrow()),
    }
}

pub(crate) fn addresses(id: NodeId) -> NodeAddresses {
    NodeAddresses { link: format!("node-{id}:7401"), api: format!("node-{id}:7400"), mqtt: String::new() }
}

pub(crate) fn create_app(name: &str) -> Command {
    Command::own(CommandBody::CreateApp { name: name.to_owned(), quotas: Default::default() })
}

pub(crate) fn accept_push() -> Command {
    accept_push_of(Bytes::from_static(b"hello"))
}

pub(crate) fn accept_push_of(payload: Bytes) -> Command {
    let message = Message {
        app: AppId::DEFAULT,
        kind: PushKind::Identity,
        topic: "news".to_owned(),
        qos: Qos::AtLeastOnce,
        payload,
        properties: MessageProperties::default(),
        publisher: None,
        retain: false,
        tells_expiry: false,
    };
    Command::own(CommandBody::AcceptPush(AcceptPush {
        message,
        audience: Audience::All,
        online: None,
        ttl_ms: 60_000,
        options: PushOptions::default(),
        idempotency: None,
        retained_ttl_ms: None,
        exchange: None,
    }))
}
