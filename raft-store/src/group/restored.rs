//! Handles the old cluster on a member of a restored or recovered cluster (a successor): detects whether the old
//! cluster still runs, pauses outbound traffic if it does, and decides which old members are fenced.
//!
//! - Unless it intends to fence, a successor sends an unrelated origin on connections at level 7, because version 0.2.0
//!   fences itself as soon as it reads a later cluster id.
//! - From callers without a cluster id, a successor accepts only the log trust RPCs.
//! - While an old quorum runs, a successor with one voter at an old voter's address refuses pushes. A larger successor
//!   accepts them.

use std::{
    fs,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use cluster_proto::{
    NodeId,
    link::NodeAddresses,
    raft_rpc::RaftCall,
    restoration::{Authority, Fencing, OldCluster, Pause, Restoration, RestorationChange},
};
use tokio::time::{Instant, sleep, timeout};

use super::ControlGroup;
use crate::{
    Command, CommandBody,
    data_dir::open::{OpenError, UNCHECKED, failed},
    log_trust::{self, LEADER_CALLS_WITHIN},
    membership,
    old_cluster::{self, Probe},
    snapshot::sync_dir,
    transport::Transport,
};

const PROBE_EVERY: Duration = Duration::from_secs(1);
/// This long after the restore, the old addresses are probed only while an old member calls.
const PROBED_FOR_MS: u64 = 24 * 3_600 * 1_000;
/// The first start waits this long for nodes that accept a connection but do not respond, such as empty nodes that are
/// starting.
const SLOW_NODES_MAX: Duration = Duration::from_secs(10);
const LISTEN_STEP: Duration = Duration::from_millis(100);
/// How long a proposal waits for this node to lead. A single voter elects itself much sooner.
const LEADS_WITHIN: Duration = Duration::from_secs(60);

impl ControlGroup {
    /// The CAs that this node trusts.
    pub fn authorities(&self) -> Vec<Authority> {
        self.inner.transport.authorities()
    }

    /// Records an RPC from a member of the old cluster, and returns whether the caller must be fenced.
    pub fn fences(&self, from: NodeId, call: RaftCall) -> bool {
        // A cluster that an earlier release restored has no restoration state, and always fences.
        let fencing = self.inner.tables.restoration().map_or(Fencing::Always, |state| state.fencing);
        let is_stranded = self.inner.old_callers.lock().called(from, call, Instant::now());
        fencing == Fencing::Always || (fencing == Fencing::Minority && is_stranded)
    }

    /// Whether the last probe found a quorum of the old cluster, or an old leader has called recently.
    pub fn sees_old_cluster(&self) -> bool {
        self.inner.old_callers.lock().is_running(Instant::now())
    }

    /// Whether the edge in this process may link to `address`. A successor that never fences may run beside the old
    /// cluster, which its seeds may still name, so its edge links only to the successor's other members.
    pub fn may_link_to(&self, address: &str) -> bool {
        let own = self.own().0;
        self.inner.tables.restoration().is_none_or(|state| state.fencing != Fencing::Never)
            || self.members().iter().any(|member| member.id != own && member.addresses.link == address)
    }

    /// Whether this node is the only voter, and uses the address of a voter of the old cluster, which was found
    /// running.
    ///
    /// Such a node accepts no pushes: the old cluster's back-ends reach it at that address, and whatever it accepted
    /// would be lost when it is emptied to rejoin the old cluster.
    pub fn displaces_old_voter(&self) -> bool {
        // Check the cached flag first, because reading the tables waits for a running commit.
        self.inner.may_displace.load(Ordering::Relaxed) && self.check_displacement()
    }

    fn check_displacement(&self) -> bool {
        let displaces = self.inner.tables.restoration().is_some_and(|state| {
            state.has_found_old_cluster
                && state.old.had_address(&self.inner.addresses.link)
                && membership::voters_len(&self.inner.raft) <= 1
        });
        self.inner.may_displace.store(displaces, Ordering::Relaxed);
        displaces
    }

    /// Fails if the membership records this node at an old voter's address that is not its own. A restore without a
    /// config file does that, and new members would forward calls to the old cluster.
    pub(super) async fn check_own_address(&self) -> Result<(), String> {
        let (own, advertised) = self.own();
        let Some((state, member)) =
            self.inner.tables.restoration().zip(self.members().into_iter().find(|member| member.id == own))
        else {
            return Ok(());
        };
        let link = &member.addresses.link;
        if *link == advertised.link || !state.old.had_address(link) {
            return Ok(());
        }
        // The recorded address may be another name for this node. A rehearsal must not contact other nodes to find out.
        if !state.is_rehearsal() {
            let there = log_trust::probe(&*self.inner.transport, (own, &member.addresses), None).await;
            if there.is_ok_and(|there| there.process == self.inner.trust.probe_response().process) {
                return Ok(());
            }
        }
        Err(format!(
            "the restore has recorded node {own} at {link}, which is an address of the original cluster: \
             first record its own addresses with `carillon cluster add --node \
             id={own},link=…,api=…,mqtt=…`"
        ))
    }

    /// Runs the checks of the first start after a restore or recovery, which may have run without the node's
    /// configuration.
    ///
    /// Pauses outbound traffic if necessary, holds the releases that have become due meanwhile, and fails if this node
    /// would take the address of a member of a running cluster.
    ///
    /// This must return before the node serves clients, and Raft RPCs must be served while it runs. `prober` must not
    /// be used for anything else.
    pub async fn check_first_start(&self, prober: &dyn Transport) -> Result<(), OpenError> {
        let dir = &self.inner.data_dir;
        let own = &self.inner.addresses.link;
        self.check_displacement();
        let Some(state) = self.inner.tables.restoration().filter(|_| dir.join(UNCHECKED).exists()) else {
            return Ok(());
        };
        if let Some(reason) = state.old.differs_from(&self.authorities(), own) {
            self.pause(reason).await?;
        }
        if state.is_rehearsal() {
            self.record_own_addresses().await?;
        }
        if !state.is_rehearsal()
            && state.fencing != Fencing::Always
            && let Some(running) = self.find_running(prober, &state.old).await
        {
            self.pause(Pause::OldClusterRuns).await?;
            if state.old.had_address(own) {
                let nodes: Vec<_> = running.iter().map(NodeId::to_string).collect();
                return Err(OpenError::OldClusterRuns { dir: dir.clone(), nodes: nodes.join(", ") });
            }
        }
        let has_deadlines = self.inner.tables.earliest(tables::Queue::Fallback, u64::MAX).is_some();
        if !state.sends_overdue && (has_deadlines || !self.inner.tables.scheduled().is_empty()) {
            self.change(RestorationChange::HoldOverdue, "hold overdue releases").await?;
        }
        if let Some(reason) = self.inner.tables.restoration().and_then(|state| state.outbound) {
            tracing::warn!(%reason, "outbound traffic is paused: see `carillon cluster status`");
        }
        fs::remove_file(dir.join(UNCHECKED)).and_then(|()| sync_dir(dir)).map_err(failed(dir, "write to it"))
    }

    /// Probes the old cluster until the future is dropped. `fencer` fences every old member that it connects to.
    pub async fn watch_old_cluster(self, prober: Arc<dyn Transport>, fencer: Arc<dyn Transport>) {
        loop {
            sleep(PROBE_EVERY).await;
            let Some(state) = self.inner.tables.restoration() else { continue };
            self.check_displacement();
            let is_recent = self.now_ms().saturating_sub(state.at_ms) < PROBED_FOR_MS;
            let is_due = is_recent || self.inner.old_callers.lock().any(Instant::now());
            match state.fencing {
                Fencing::Minority if is_due => self.look_for_majority(&*prober, &state).await,
                // A copy at other addresses may be meant to run beside the old cluster. A copy at one of the old
                // addresses is not.
                Fencing::Never
                    if (is_due || self.sees_old_cluster())
                        && !state.is_rehearsal()
                        && self.has_old_address(&state.old) =>
                {
                    self.look_for_majority(&*prober, &state).await;
                }
                Fencing::Always if is_recent => {
                    self.inner.tables.lineage().into_iter().for_each(|cluster| fencer.set_lineage(cluster));
                    Probe::of(&*fencer, &self.old_voters(&state.old)).await;
                }
                _ => {}
            }
        }
    }

    fn has_old_address(&self, old: &OldCluster) -> bool {
        let others = self.members().into_iter().filter(|member| member.id != self.own().0);
        others
            .map(|member| member.addresses.link)
            .chain([self.own().1.link])
            .any(|link| old.had_address(&link))
    }

    async fn look_for_majority(&self, prober: &dyn Transport, state: &Restoration) {
        let old = &state.old;
        let began = Instant::now();
        let mut has_majority = self.probe(prober, old).await.has_majority(old.voters.len());
        // Confirm with a second probe. A probe takes seconds, so it can count two voters that never ran at the same
        // time.
        if has_majority == Some(true) {
            has_majority = self.probe(prober, old).await.has_majority(old.voters.len());
        }
        self.inner.old_callers.lock().probed(began, has_majority);
        // The old cluster may have voters that the restored data does not name, so an RPC from its leader also counts.
        let leads = self.inner.leadership.borrow().is_leader;
        if leads
            && !state.has_found_old_cluster
            && self.sees_old_cluster()
            && let Err(error) = self.pause(Pause::OldClusterRuns).await
        {
            tracing::debug!(%error, "pausing outbound traffic failed; retrying");
        }
    }

    /// Returns the running old voters if they form a quorum. Otherwise returns an old leader that calls this node,
    /// because the voters may have changed after the restored data ends.
    async fn find_running(&self, prober: &dyn Transport, old: &OldCluster) -> Option<Vec<NodeId>> {
        let deadline = Instant::now() + LEADER_CALLS_WITHIN;
        if let Some(running) = self.find_majority(prober, old).await {
            return Some(running);
        }
        let may_be_called =
            old.had_address(&self.inner.addresses.link) && !old.distrusts(&self.authorities());
        loop {
            let leader = self.inner.old_callers.lock().leader(Instant::now());
            if leader.is_some() || !may_be_called || Instant::now() >= deadline {
                return leader.map(|leader| vec![leader]);
            }
            sleep(LISTEN_STEP).await;
        }
    }

    /// Returns the running old voters if they form a quorum.
    async fn find_majority(&self, prober: &dyn Transport, old: &OldCluster) -> Option<Vec<NodeId>> {
        let deadline = Instant::now() + SLOW_NODES_MAX;
        loop {
            let probe = self.probe(prober, old).await;
            match probe.has_majority(old.voters.len()) {
                None if Instant::now() < deadline => sleep(PROBE_EVERY).await,
                found => return (found == Some(true)).then_some(probe.running),
            }
        }
    }

    async fn probe(&self, prober: &dyn Transport, old: &OldCluster) -> Probe {
        old_cluster::introduce(&self.inner.tables, prober);
        Probe::of(prober, &self.old_voters(old)).await
    }

    /// The old voters to probe: none if they would not trust this node's CA, and none at addresses that this cluster
    /// uses.
    fn old_voters(&self, old: &OldCluster) -> Vec<(NodeId, NodeAddresses)> {
        if old.distrusts(&self.authorities()) {
            return Vec::new();
        }
        let own = self.own();
        let members = self.members();
        let others = members.iter().filter(|member| member.id != own.0).map(|member| &member.addresses.link);
        let taken: Vec<_> = others.chain([&own.1.link]).collect();
        old.voters.iter().filter(|(_, addresses)| !taken.contains(&&addresses.link)).cloned().collect()
    }

    /// A restore without a configuration records the addresses of an old voter. Clients would learn those, and send
    /// production the calls that are meant for a rehearsal.
    async fn record_own_addresses(&self) -> Result<(), OpenError> {
        self.wait_until_leader().await;
        let (own, addresses) = self.own();
        let recorded = membership::add_learner(&self.inner.raft, own, addresses).await;
        recorded.map_err(|error| OpenError::Raft(format!("cannot record this node's addresses: {error}")))
    }

    /// If this node does not become leader in time, the caller's next change fails.
    async fn wait_until_leader(&self) {
        let mut leadership = self.inner.leadership.clone();
        let _ = timeout(LEADS_WITHIN, leadership.wait_for(|now| now.is_leader)).await.map(drop);
    }

    async fn change(&self, change: RestorationChange, purpose: &str) -> Result<(), OpenError> {
        self.wait_until_leader().await;
        let proposed = self.propose(Command::own(CommandBody::Restoration(change))).await;
        proposed.map(drop).map_err(|error| OpenError::Raft(format!("cannot {purpose}: {error}")))
    }

    async fn pause(&self, reason: Pause) -> Result<(), OpenError> {
        self.change(RestorationChange::Pause(reason), "pause outbound traffic").await?;
        self.check_displacement();
        if reason == Pause::OldClusterRuns {
            tracing::warn!(
                "the cluster from which this one was restored or recovered still runs with a quorum, and \
                 is not fenced: keep only one of the two; `carillon cluster status` explains how"
            );
        }
        Ok(())
    }
}
