//! Starts members of a real control group, each with its log and tables in a temporary directory.

use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use cluster_proto::{
    AppId, NodeId, Outcome, PushId, TerminalNo, TerminalSet,
    command::QuotaChange,
    credential::SigningKey,
    link::{NodeAddresses, Receipt},
};
use control::{ControlHandle, Settings};
use net::tokens::Keyring;
use raft_store::{Command, CommandBody, ControlGroup, MachineClock, Options, Reading, SystemClock};
use tables::Applied;
use tempfile::TempDir;
use tokio::runtime::Handle;

use super::{
    TTL_MAX, Threads, eventually,
    wires::{Wire, Wires},
};
use crate::found_alone;

/// However slow the machine is, nobody leads but whom a test names.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(600);

/// Cheap to clone. The group ends with the last of its members.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) control: ControlHandle,
    group: Arc<Group>,
}

/// What the members share, in the order in which it ends.
struct Group {
    wires: Arc<Wires>,
    actors: Threads,
    dir: TempDir,
}

impl Drop for Group {
    fn drop(&mut self) {
        let (members, runtime) =
            (mem::take(&mut *self.wires.members.lock().expect("members")), self.actors.handle());
        let stop = || members.into_values().for_each(|member| runtime.block_on(member.shutdown_now()));
        thread::scope(|scope| drop(scope.spawn(stop)));
    }
}

impl Member {
    /// Node 1, of a cluster that nobody has founded.
    pub(super) async fn unfounded(tune: impl FnOnce(&mut Options)) -> Self {
        let group = Group {
            wires: Arc::default(),
            actors: Threads::new(|| ()),
            dir: tempfile::tempdir().expect("dir"),
        };
        Self::start(Arc::new(group), NodeId(1), tune).await
    }

    /// Node 1, which leads alone. The apps are `default` and `shop`.
    pub(super) async fn founded() -> Self {
        Self::founded_with(|_| ()).await
    }

    pub(super) async fn founded_with(tune: impl FnOnce(&mut Options)) -> Self {
        let member = Self::unfounded(tune).await;
        found_alone(&member.control, member.group().own().1).await.expect("founded");
        member.apply(CommandBody::CreateApp { name: "shop".to_owned(), quotas: Default::default() }).await;
        let has_newest_level = || member.group().tables().level() == cluster_proto::Level::NEWEST;
        eventually(async || has_newest_level() && member.control.who_is_online().await.is_some()).await;
        member
    }

    /// A leader that commits no push to the topic `news`: see [`Wires::hold`]. It gives such a one up after ten seconds.
    pub(super) async fn holding_news() -> Self {
        let leader = Self::founded().await;
        leader.follower().await;
        leader.wires().hold("news");
        leader
    }

    /// Node 2, which this one can reach and has not added.
    pub(super) async fn newcomer(&self) -> Self {
        self.newcomer_as(NodeId(2)).await
    }

    /// The same with any id.
    pub(super) async fn newcomer_as(&self, id: NodeId) -> Self {
        Self::start(Arc::clone(&self.group), id, |_| ()).await
    }

    /// Node 2 as a voter that has caught up.
    pub(super) async fn follower(&self) -> Self {
        let follower = self.newcomer().await;
        let (id, addresses) = follower.group().own();
        self.group().add_learner(id, addresses).await.expect("added");
        eventually(async || self.group().promote(id).await.is_ok()).await;
        let index = self.group().tables().applied().index;
        eventually(async || follower.group().tables().applied().index >= index).await;
        follower
    }

    async fn start(group: Arc<Group>, id: NodeId, tune: impl FnOnce(&mut Options)) -> Self {
        let mut options = Options {
            election_timeout: (ELECTION_TIMEOUT, 2 * ELECTION_TIMEOUT),
            disk_reserve_bytes: 0,
            ..Options::new(id, addresses(id), group.dir.path().join(id.to_string()))
        };
        options.settings.ttl_default_ms = 3_600_000;
        tune(&mut options);
        let wire = Arc::new(Wire(id, Arc::clone(&group.wires)));
        let (member, effects) = ControlGroup::start(options, wire).await.expect("started");
        group.wires.members.lock().expect("members").insert(id, member.clone());
        let long_ms = TTL_MAX.as_millis() as u64;
        let settings = Settings {
            ttl_max_ms: long_ms,
            retention_ms: long_ms,
            publish_retention_ms: long_ms,
            receipts_retention_ms: long_ms,
            receipts_bytes_max: 1 << 30,
            timeouts: control::Timeouts::PRODUCTION,
        };
        let _actors = group.actors.handle().enter();
        let (control, actor) = ControlHandle::new(member, effects, settings, Keyring::default());
        tokio::spawn(actor);
        Self { control, group: Arc::clone(&group) }
    }

    pub(super) fn group(&self) -> &ControlGroup {
        self.control.group()
    }

    pub(super) fn wires(&self) -> &Wires {
        &self.group.wires
    }

    /// The thread of the leader's actor.
    pub(super) fn runtime(&self) -> &Handle {
        self.group.actors.handle()
    }

    pub(super) fn key(&self) -> SigningKey {
        self.group().tables().signing_key().expect("founded")
    }

    /// How many were accepted.
    pub(super) fn pushes(&self) -> usize {
        (1..).map_while(|id| self.group().tables().push(PushId(id))).count()
    }

    /// A terminal has acknowledged a push.
    pub(super) async fn deliver(&self, push: u64, no: u32) {
        let receipt = Receipt {
            push: PushId(push),
            outcome: Outcome::Delivered,
            terminals: TerminalSet::one(TerminalNo(no)),
        };
        self.apply(CommandBody::RecordReceipts { items: vec![receipt], steps: Vec::new() }).await;
    }

    /// Changes quotas of the default app.
    pub(super) async fn limit(&self, change: QuotaChange) {
        self.apply(CommandBody::SetQuotas { app: AppId::DEFAULT, change }).await;
    }

    /// Raft stops when an entry is held: nobody can tell what becomes of that.
    pub(super) async fn stop_when_caught(&self) {
        self.wires().caught().await;
        self.group().clone().shutdown_now().await;
    }

    pub(super) async fn apply(&self, body: CommandBody) {
        let applied = self.group().propose(Command::own(body)).await.expect("applied");
        assert!(!matches!(applied, Applied::Refused(_)), "{applied:?}");
    }
}

/// Names only: nobody connects to them.
pub(super) fn addresses(id: NodeId) -> NodeAddresses {
    NodeAddresses { link: format!("link-{id}"), api: format!("api-{id}"), mqtt: format!("mqtt-{id}") }
}

/// The time of day runs ahead of the machine's by what a test has let pass.
#[derive(Debug, Default)]
pub(super) struct LateClock(AtomicU64);

impl LateClock {
    pub(super) fn pass(&self, time: Duration) {
        self.0.fetch_add(time.as_millis() as u64, Ordering::Relaxed);
    }
}

impl MachineClock for LateClock {
    fn read(&self) -> Reading {
        let now = SystemClock.read();
        Reading { wall_ms: now.wall_ms + self.0.load(Ordering::Relaxed), ..now }
    }
}
