//! Detects and repairs replicas whose tables have diverged (I8).
//!
//! Once a second the leader asks every member for its digest at one log index, its applied index and its version. The
//! leader compares the digests, and sends the result with the next request.
//!
//! - A member that disagrees with a majority of the voters has diverged. It does not lead, and replaces its tables
//!   (`repair.rs`). A diverged leader first transfers leadership.
//! - If digests disagree and none has a majority, the members report that, and no tables are replaced.
//!
//! Each member judges itself, by comparing the leader's result with its own digest at that index. Members below level 7
//! are neither asked nor judged.
//!
//! `Replicas` also decides whether this member may campaign, from its tables, log trust, clock and drain state.

mod compare;
mod distance;
mod diverged_marker;
mod local_state;
mod repair;
mod rounds;
mod silence;
mod staging;
mod watcher;

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use cluster_proto::{
    Level, NodeId,
    raft_rpc::{Comparison, LogTrust, Report, ReportRequest},
};
use parking_lot::{Mutex, MutexGuard};
use tables::Tables;
use tokio::{sync::watch, time::Instant};

pub(crate) use self::{diverged_marker::DivergedMarker, repair::Repairer, watcher::Watcher};
pub use self::{
    local_state::Agreement,
    rounds::{Replica, Standing},
    silence::Silent,
};
use self::{local_state::LocalState, rounds::Rounds};
use crate::{
    Options,
    clock::Clock,
    log_trust::{LEADER_CALLS_WITHIN, LeaderContact, LocalLogTrust},
    membership::{self, Member},
    network,
    state_machine::Raft,
    telemetry,
};

/// The state of this member's replica and, on the leader, of all replicas. Clones share the state.
#[derive(Clone)]
pub(crate) struct Replicas {
    shared: Arc<Shared>,
}

struct Shared {
    node: NodeId,
    version: String,
    /// See [`Options::holds_level`].
    holds_level: bool,
    raft: Raft,
    tables: Tables,
    trust: LocalLogTrust,
    clock: Clock,
    leader_contact: LeaderContact,
    /// See [`Options::has_peers`] and [`Options::accepts_joins`].
    may_have_peers: bool,
    started: Instant,
    own: Mutex<LocalState>,
    agreement: watch::Sender<Agreement>,
    members: watch::Sender<Vec<Replica>>,
    is_repairing: AtomicBool,
    /// The member is drained or its disk is full, so it lets other voters campaign first.
    is_yielding: AtomicBool,
}

impl Replicas {
    /// `differs_since` is the result of [`DivergedMarker::read`].
    pub(crate) fn new(
        options: &Options,
        raft: Raft,
        tables: Tables,
        (trust, clock, leader_contact): (LocalLogTrust, Clock, LeaderContact),
        differs_since: Option<u64>,
    ) -> Self {
        let own = differs_since.map(LocalState::differing).unwrap_or_default();
        let shared = Shared {
            node: options.node,
            version: options.version.clone(),
            holds_level: options.holds_level,
            raft,
            tables,
            trust,
            clock,
            leader_contact,
            may_have_peers: options.has_peers || options.accepts_joins,
            started: Instant::now(),
            agreement: watch::Sender::default(),
            own: Mutex::new(own),
            members: watch::Sender::default(),
            is_repairing: AtomicBool::new(false),
            is_yielding: AtomicBool::new(false),
        };
        let replicas = Self { shared: Arc::new(shared) };
        replicas.publish(&replicas.own());
        replicas
    }

    /// Watches whether this member's tables match those of the other members.
    pub(crate) fn agreement(&self) -> watch::Receiver<Agreement> {
        self.shared.agreement.subscribe()
    }

    /// Watches all replicas on the leader, and only the local one on other members.
    pub(crate) fn members(&self) -> watch::Receiver<Vec<Replica>> {
        self.shared.members.subscribe()
    }

    /// Handles [`RaftCall::Report`].
    ///
    /// [`RaftCall::Report`]: cluster_proto::raft_rpc::RaftCall::Report
    pub(crate) fn report(&self, question: &ReportRequest) -> Report {
        if let Some(found) = &question.found {
            self.hear(found);
        }
        self.update_candidacy(&self.own());
        Report {
            applied: self.shared.tables.applied().index,
            digest: self.shared.tables.digest_at(question.index),
            differs: self.differs(),
            version: self.shared.version.clone(),
            level: if self.shared.holds_level { self.shared.tables.level() } else { Level::NEWEST }.number(),
            trust: self.shared.trust.now(),
            time: self.shared.clock.member_time(),
        }
    }

    /// The log trust that a member last reported. Only the leader knows that of other members.
    pub(crate) fn trust_of(&self, member: NodeId) -> Option<LogTrust> {
        let members = self.shared.members.borrow();
        members.iter().find(|replica| replica.node == member)?.report.as_ref().map(|report| report.trust)
    }

    /// Whether this member's tables are known to have diverged from the majority.
    pub(crate) fn differs(&self) -> bool {
        self.own().differs()
    }

    /// Whether a leadership transfer names this member although its tables have diverged or its log is incomplete.
    pub(crate) fn refuses_lead(&self, transfer: &Bytes) -> bool {
        (self.differs() || !self.shared.trust.is_complete())
            && network::successor(transfer) == Some(self.shared.node)
    }

    /// The members known to have diverged tables or a wrong clock, which must not lead.
    pub(crate) fn unfit(&self) -> BTreeSet<NodeId> {
        let members = self.shared.members.borrow();
        members
            .iter()
            .filter(|member| member.standing == Standing::Differs)
            .map(|member| member.node)
            .chain(self.shared.clock.wrong())
            .collect()
    }

    /// Enables or disables campaigning in openraft. Also called for every report, because a wrong clock may have been
    /// corrected.
    fn update_candidacy(&self, own: &LocalState) {
        self.shared.raft.runtime_config().elect(self.may_campaign_with(own));
    }

    /// Whether this member may campaign in an election.
    pub(crate) fn may_campaign(&self) -> bool {
        self.may_campaign_with(&self.own())
    }

    fn may_campaign_with(&self, own: &LocalState) -> bool {
        let may = !own.differs() && self.shared.trust.is_complete() && !self.shared.clock.is_wrong();
        may && !self.shared.is_yielding.load(Ordering::Relaxed) && !self.may_have_other_voters()
    }

    /// Whether to wait for a leader although this member is the only voter. A machine that was rolled back to before
    /// the cluster grew looks like an intact single voter until the leader makes contact.
    fn may_have_other_voters(&self) -> bool {
        self.shared.may_have_peers
            && self.shared.leader_contact.silence() < LEADER_CALLS_WITHIN
            && membership::voters_len(&self.shared.raft) <= 1
    }

    /// While it yields, this member does not campaign.
    pub(crate) fn set_yielding(&self, is_yielding: bool) {
        if self.shared.is_yielding.swap(is_yielding, Ordering::Relaxed) != is_yielding {
            self.update_candidacy(&self.own());
        }
    }

    /// Whether a repair is running, during which the log must not be purged.
    pub(crate) fn is_repairing(&self) -> bool {
        self.shared.is_repairing.load(Ordering::Acquire)
    }

    fn node(&self) -> NodeId {
        self.shared.node
    }

    fn question(&self, rounds: &Rounds) -> ReportRequest {
        let tables = &self.shared.tables;
        let question = rounds.question(tables.applied().index, tables.digests_begin());
        ReportRequest { time: self.shared.clock.leader_time(), ..question }
    }

    /// Publishes the list of replicas, and notifies watchers if it changed.
    fn publish_members(&self, members: Vec<Replica>) {
        self.shared.members.send_if_modified(|last| {
            let is_news = *last != members;
            *last = members;
            is_news
        });
    }

    /// Publishes only the local replica, on a member that does not lead.
    fn publish_local_only(&self) {
        let index = self.shared.tables.applied().index;
        let report = self.report(&ReportRequest { index, ..ReportRequest::default() });
        let standing = match self.own().agreement() {
            Agreement::Agrees => Standing::Unknown,
            Agreement::Differs { .. } => Standing::Differs,
            Agreement::Undecided { .. } => Standing::Undecided,
        };
        self.publish_members(vec![Replica {
            node: self.node(),
            report: Some(report),
            standing,
            silent: None,
        }]);
    }

    /// If this member has diverged, the members known to have the correct tables.
    fn right(&self) -> Option<Vec<NodeId>> {
        let own = self.own();
        own.differs().then(|| own.right().to_vec())
    }

    /// See [`LocalState::source`].
    fn source<'a>(&self, members: &'a [Member], leader: Option<NodeId>) -> Option<&'a Member> {
        let voters: Vec<_> = members
            .iter()
            .filter(|member| member.voter && member.id != self.node())
            .map(|member| member.id)
            .collect();
        let source = self.own().source(self.now(), &voters, leader)?;
        members.iter().find(|member| member.id == source)
    }

    fn set_repairing(&self, is_repairing: bool) {
        self.shared.is_repairing.store(is_repairing, Ordering::Release);
    }

    /// Records that the tables were replaced by those of a correct member.
    fn repaired(&self) {
        let mut own = self.own();
        own.repaired(self.now());
        self.publish(&own);
        telemetry::replica_repaired();
    }

    /// Processes the leader's comparison. The digest is read under the lock, because a repair may replace the tables at
    /// any time.
    fn hear(&self, found: &Comparison) {
        let mut own = self.own();
        let digest = self.shared.tables.digest_at(found.index);
        if own.hear(self.now(), found, digest) {
            self.publish(&own);
        }
    }

    fn publish(&self, own: &LocalState) {
        let agreement = own.agreement();
        self.update_candidacy(own);
        telemetry::replica_differs(*agreement != Agreement::Agrees);
        if self.shared.agreement.send_replace(agreement.clone()) == *agreement {
            return;
        }
        match agreement {
            Agreement::Agrees => tracing::info!("{agreement}"),
            _ => tracing::error!("{agreement}"),
        }
    }

    /// Must be called after the log trust or the catch-up state may have changed.
    pub(crate) fn trust_changed(&self) {
        self.update_candidacy(&self.own());
    }

    fn own(&self) -> MutexGuard<'_, LocalState> {
        self.shared.own.lock()
    }

    fn now(&self) -> Duration {
        self.shared.started.elapsed()
    }
}
