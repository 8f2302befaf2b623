//! Promotes learners when the group then survives the loss of one more voter.
//!
//! An even number of voters survives no more losses than the odd number below it, and needs a larger quorum. So an odd
//! group gains two voters in one change, or none.

use cluster_proto::{NodeId, raft_rpc::LogTrust};

use super::ControlGroup;
use crate::membership::{self, Member, MembershipError, PROMOTE_LAG_MAX};

/// More voters slow every commit down, so that choice is left to the operator.
const VOTERS_MAX: usize = 5;

impl ControlGroup {
    /// On the leader: promotes healthy learners among `candidates` if that makes the group safer, and returns them.
    pub async fn promote_if_safer(&self, candidates: &[NodeId]) -> Result<Vec<NodeId>, MembershipError> {
        let raft = &self.inner.raft;
        let checked = membership::newest(raft);
        let (voters, learners): (Vec<_>, Vec<_>) =
            self.members().into_iter().partition(|member| member.voter);
        // A voter that is being repaired is a learner for a while, and gets its vote back.
        let is_repairing = learners.iter().any(|learner| self.inner.high_water_marks.had_vote(learner.id));
        if is_repairing || membership::is_joint(raft) {
            return Ok(Vec::new());
        }
        let ready: Vec<_> = learners
            .iter()
            .filter(|learner| candidates.contains(&learner.id) && self.is_fit_to_vote(learner))
            .map(|learner| learner.id)
            .collect();
        let chosen = choose(voters.len(), &ready);
        if !chosen.is_empty() {
            membership::promote_together(raft, chosen, checked).await?;
        }
        Ok(chosen.to_vec())
    }

    fn is_fit_to_vote(&self, learner: &Member) -> bool {
        let recent = self.inner.tables.applied().index.saturating_sub(PROMOTE_LAG_MAX);
        let responds = self.replicas().borrow().iter().any(|it| it.node == learner.id && it.silent.is_none());
        responds
            && learner.matched >= membership::index(&self.inner.raft).max(Some(recent))
            && learner.level >= Some(self.inner.tables.level())
            && self.inner.replicas.trust_of(learner.id) == Some(LogTrust::Trusted)
            && !self.inner.replicas.unfit().contains(&learner.id)
    }
}

/// Returns the learners that bring the group to the next odd number of voters, or none.
fn choose(voters: usize, ready: &[NodeId]) -> &[NodeId] {
    let needed = 1 + voters % 2;
    ready.get(..needed).filter(|_| voters + needed <= VOTERS_MAX).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promotion_leads_only_to_three_or_five_voters() {
        let ready = [7, 8, 9].map(NodeId);
        let after = |voters: usize| [0, 1, 2, 3].map(|len| voters + choose(voters, &ready[..len]).len());
        assert_eq!(after(1), [1, 1, 3, 3]);
        assert_eq!(after(2), [2, 3, 3, 3]);
        assert_eq!(after(3), [3, 3, 5, 5]);
        assert_eq!(after(4), [4, 5, 5, 5]);
        assert_eq!((after(5), after(6)), ([5; 4], [6; 4]));
    }
}
