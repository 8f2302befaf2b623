//! A drained member leads only while no other can.

use std::{collections::BTreeSet, time::Duration};

use cluster_proto::NodeId;
use tokio::time::{Instant, sleep};

use super::ControlGroup;
use crate::membership::Member;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// When the leader falls silent, the others have so long to elect one of themselves. They cannot if the drained member
/// alone has the end of the log.
const HEAD_START: Duration = Duration::from_millis(1_500);
/// After a transfer that failed: during each, nothing is committed.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(5);
/// A member that lacks more entries would not catch up in time to take over.
const BEHIND_MAX: u64 = 10_000;

impl ControlGroup {
    /// Whenever this member is drained, hands the lead over, and lets others go first in elections. Never returns.
    pub async fn yield_while_drained(self) {
        let mut failed_at: Option<Instant> = None;
        loop {
            sleep(LOOK_EVERY).await;
            let is_drained = self.inner.tables.is_drained(self.own().0);
            let now = *self.inner.leadership.borrow();
            let heard = now.leader.and_then(|leader| self.heard(leader));
            self.inner.replicas.set_yielding(is_drained && heard.is_some_and(|ago| ago < HEAD_START));
            let may_try = failed_at.is_none_or(|at| at.elapsed() >= TRY_AGAIN_AFTER);
            if is_drained && now.is_leader && may_try && self.has_heir() {
                tracing::info!("this node is drained: it hands the lead over");
                failed_at = (!self.hand_over().await).then(Instant::now);
            }
        }
    }

    /// Whether a voter that is not drained could take over from this leader now.
    pub fn has_heir(&self) -> bool {
        !self.heirs().is_empty()
    }

    /// Whom the lead is not handed to, unless somebody names them.
    pub(super) fn passed_over(&self) -> BTreeSet<NodeId> {
        let mut passed_over = self.inner.replicas.unfit();
        let heirs = self.heirs();
        if !heirs.is_empty() && !self.inner.tables.orders().drains.is_empty() {
            passed_over
                .extend(self.members().iter().map(|member| member.id).filter(|id| !heirs.contains(id)));
        }
        passed_over
    }

    fn heirs(&self) -> BTreeSet<NodeId> {
        let (drains, unfit) = (self.inner.tables.orders().drains, self.inner.replicas.unfit());
        let (own, applied) = (self.own().0, self.inner.tables.applied().index);
        let replicas = self.replicas().borrow().clone();
        let is_heir = |member: &Member| {
            let id = member.id;
            member.voter
                && id != own
                && !drains.contains_key(&id)
                && !unfit.contains(&id)
                && member.matched.is_some_and(|matched| matched + BEHIND_MAX >= applied)
                && self.inner.replicas.part_of(id).is_none_or(|part| part.counts())
                && !replicas.iter().any(|replica| replica.node == id && replica.silent.is_some())
        };
        self.members().into_iter().filter(is_heir).map(|member| member.id).collect()
    }
}
