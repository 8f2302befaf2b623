//! Moves leadership away from a member that is drained, has a full disk, or cannot read the keys of push services. Such a
//! member leads only while no better voter can.

use std::{collections::BTreeSet, time::Duration};

use cluster_proto::{Feature, NodeId, raft_rpc::DiskSpace};
use tokio::time::{Instant, sleep};

use super::{ControlGroup, poll::TablesPoll};
use crate::membership::Member;

const POLL_EVERY: Duration = Duration::from_millis(250);
/// Just under the second between two idle polls.
const POLL_VOTERS_EVERY: Duration = Duration::from_millis(900);
/// After the leader falls silent, a yielding member waits this long before it campaigns, so that another voter is
/// elected. The others cannot win if only the yielding member has the end of the log.
const HEAD_START: Duration = Duration::from_millis(1_500);
/// The delay after a failed leadership transfer. Nothing is committed during a transfer, so retries must be rare.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// A member that lags by more entries would not catch up in time to take over.
const BEHIND_MAX: u64 = 10_000;

impl ControlGroup {
    /// While this member is drained, has a full disk or lacks keys, transfers leadership away and lets other voters
    /// campaign first. Never returns.
    pub async fn yield_lead(self) {
        let mut failed_at = None::<Instant>;
        let mut asked_at = None::<Instant>;
        let mut poll = TablesPoll::new(self.positions());
        let mut yields = true;
        loop {
            if yields {
                sleep(POLL_EVERY).await;
            } else {
                tokio::select! {
                    () = poll.due(POLL_EVERY) => {}
                    () = self.wait_until_own_disk_full() => {}
                    () = self.wait_until_keys_unreadable() => {}
                }
            }
            let now = *self.inner.leadership.borrow();
            let is_drained = self.inner.tables.is_drained(self.own().0);
            let is_full = self.own_disk_full();
            yields = is_drained || is_full || self.own_unreadable_keys() > 0;
            let heard = now.leader.and_then(|leader| self.heard(leader));
            self.inner.replicas.set_yielding(yields && heard.is_some_and(|ago| ago < HEAD_START));
            if !now.is_leader {
                asked_at = None;
                self.forget_voters();
                continue;
            }
            if asked_at.is_none_or(|at| at.elapsed() >= POLL_VOTERS_EVERY) {
                self.poll_voters().await;
                asked_at = Some(Instant::now());
            }
            let why = match (is_drained, is_full) {
                (true, _) if self.has_successor() => "is drained",
                (_, true) if self.has_successor() => "has a full disk",
                _ if self.has_successor_with_keys() => "cannot read the keys of push services",
                _ => continue,
            };
            if failed_at.is_none_or(|at| at.elapsed() >= TRY_AGAIN_AFTER) {
                tracing::info!("this node {why}: transferring leadership");
                failed_at = (!self.hand_over().await).then(Instant::now);
            }
        }
    }

    /// Whether some voter could take over from this leader now, and would not hand leadership back.
    pub fn has_successor(&self) -> bool {
        !self.successors().is_empty()
    }

    /// Whether this leader cannot read the keys of some push services, and will or may yield to a voter that can. It then
    /// leaves wakes and fallbacks to that voter.
    pub fn yields_for_keys(&self) -> bool {
        self.own_unreadable_keys() > 0 && (!self.has_polled_voters() || self.has_successor_with_keys())
    }

    /// The successor must have fewer unreadable keys, so that leadership never goes back and forth.
    fn has_successor_with_keys(&self) -> bool {
        let own = self.own_unreadable_keys();
        let is_better = |id: &NodeId| self.unreadable_keys_of(*id).is_some_and(|count| count < own);
        own > 0 && self.successors().iter().any(is_better)
    }

    pub(super) fn would_hand_back_for_keys(&self, voter: NodeId) -> bool {
        self.is_known_to_lack_keys(voter)
            && !self.own_disk_full()
            && !self.inner.tables.is_drained(self.own().0)
    }

    /// The members that do not receive leadership in a transfer that names no target.
    pub(super) fn excluded_from_transfer(&self) -> BTreeSet<NodeId> {
        let mut excluded_from_transfer = self.inner.replicas.unfit();
        let successors = self.successors();
        let is_worse =
            |member: &Member| self.is_known_full(member.id) || self.is_known_to_lack_keys(member.id);
        let any_yields =
            self.own_disk_full() || self.own_unreadable_keys() > 0 || self.members().iter().any(is_worse);
        if !successors.is_empty() && (any_yields || !self.inner.tables.orders().drains.is_empty()) {
            excluded_from_transfer
                .extend(self.members().iter().map(|member| member.id).filter(|id| !successors.contains(id)));
        }
        excluded_from_transfer
    }

    fn successors(&self) -> BTreeSet<NodeId> {
        let drains = self.inner.tables.orders().drains;
        let unfit = self.inner.replicas.unfit();
        let own = self.own().0;
        let applied = self.inner.tables.applied().index;
        let replicas = self.replicas().borrow().clone();
        let is_full = self.own_disk_full();
        // A leader with a full disk needs a voter that has reported space, or two full members would pass leadership
        // back and forth.
        let has_room = |id| self.disk_of(id).map_or(!is_full, |space| space == DiskSpace::Enough);
        let can_lead = |member: &Member| {
            let id = member.id;
            member.voter
                && id != own
                && has_room(id)
                && !unfit.contains(&id)
                && member.matched.is_some_and(|matched| matched + BEHIND_MAX >= applied)
                && self.inner.replicas.trust_of(id).is_none_or(|trust| trust.counts())
                && !replicas.iter().any(|replica| replica.node == id && replica.silent.is_some())
        };
        let able = self.members().into_iter().filter(can_lead).map(|member| member.id);
        let (mut drained, successors): (BTreeSet<_>, BTreeSet<_>) =
            able.partition(|id| drains.contains_key(id));
        // Version 0.2.0 ignores disk space, so a drained member of that version would hand leadership back.
        drained.retain(|id| self.inner.transport.level(*id).is_some_and(|it| it.has(Feature::DiskReports)));
        // A drained leader still accepts pushes, so it is better than a leader with a full disk.
        let mut best = if successors.is_empty() && is_full { drained } else { successors };
        // A voter that has not reported its keys counts as no better and no worse than this node.
        let unreadable = |id: &NodeId| self.unreadable_keys_of(*id).unwrap_or(self.own_unreadable_keys());
        let fewest = best.iter().map(unreadable).min();
        best.retain(|id| Some(unreadable(id)) <= fewest);
        best
    }
}
