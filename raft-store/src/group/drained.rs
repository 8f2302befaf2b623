//! Moves leadership away from a member that is drained or whose disk is full. Such a member leads only while no other
//! voter can.

use std::{collections::BTreeSet, time::Duration};

use cluster_proto::{Level, NodeId, raft_rpc::DiskSpace};
use tokio::time::{Instant, sleep};

use super::{ControlGroup, poll::TablesPoll};
use crate::membership::Member;

const POLL_EVERY: Duration = Duration::from_millis(250);
/// Just under the second between two idle polls.
const ASK_DISKS_EVERY: Duration = Duration::from_millis(900);
/// After the leader falls silent, a yielding member waits this long before it campaigns, so that another voter is
/// elected. The others cannot win if only the yielding member has the end of the log.
const HEAD_START: Duration = Duration::from_millis(1_500);
/// The delay after a failed leadership transfer. Nothing is committed during a transfer, so retries must be rare.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// A member that lags by more entries would not catch up in time to take over.
const BEHIND_MAX: u64 = 10_000;

impl ControlGroup {
    /// While this member is drained or its disk is full, transfers leadership away and lets other voters campaign
    /// first. Never returns.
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
                }
            }
            let now = *self.inner.leadership.borrow();
            let is_drained = self.inner.tables.is_drained(self.own().0);
            let is_full = self.own_disk_full();
            yields = is_drained || is_full;
            let heard = now.leader.and_then(|leader| self.heard(leader));
            self.inner.replicas.set_yielding(yields && heard.is_some_and(|ago| ago < HEAD_START));
            if !now.is_leader {
                asked_at = None;
                self.forget_disks();
                continue;
            }
            if asked_at.is_none_or(|at| at.elapsed() >= ASK_DISKS_EVERY) {
                self.ask_disks().await;
                asked_at = Some(Instant::now());
            }
            if yields && failed_at.is_none_or(|at| at.elapsed() >= TRY_AGAIN_AFTER) && self.has_successor() {
                let why = if is_drained { "is drained" } else { "has a full disk" };
                tracing::info!("this node {why}: transferring leadership");
                failed_at = (!self.hand_over().await).then(Instant::now);
            }
        }
    }

    /// Whether some voter could take over from this leader now, and would not hand leadership back.
    pub fn has_successor(&self) -> bool {
        !self.successors().is_empty()
    }

    /// The members that do not receive leadership in a transfer that names no target.
    pub(super) fn excluded_from_transfer(&self) -> BTreeSet<NodeId> {
        let mut excluded_from_transfer = self.inner.replicas.unfit();
        let successors = self.successors();
        let any_full =
            self.own_disk_full() || self.members().iter().any(|member| self.is_known_full(member.id));
        if !successors.is_empty() && (any_full || !self.inner.tables.orders().drains.is_empty()) {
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
        drained.retain(|id| self.inner.transport.level(*id) >= Some(Level::V0_3));
        // A drained leader still accepts pushes, so it is better than a leader with a full disk.
        if successors.is_empty() && is_full { drained } else { successors }
    }
}
