//! The leader's side of rejoining: readmits members that lost their logs, and admits new ones.
//!
//! The leader takes at most one step per member each second. A voter that lost its log is excluded, demoted to a
//! learner, sent the log, promoted, and confirmed. The function `step` holds the whole decision table. The task also
//! completes a joint-consensus change that was left half done.

use std::{sync::Arc, time::Duration};

use cluster_proto::{
    Feature, NodeId,
    raft_rpc::{LogTrust, LogTrustRequest},
};
use health::{Checks, Kind};
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval, timeout},
};

use super::error::StepError;
use crate::{
    Leadership,
    consistency::Replicas,
    log_trust::{Acknowledged, HighWaterMarks, probe, send_request},
    membership::{self, Member},
    state_machine::Raft,
    transport::Transport,
};

const EVERY: Duration = Duration::from_secs(1);
/// The timeout of one step. A step may be waiting for a quorum that only another member's step can restore.
const STEP_MAX: Duration = Duration::from_secs(4);

/// The task that admits and readmits members while this node leads.
pub(crate) struct Readmission {
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) replicas: Replicas,
    pub(crate) acknowledged: Acknowledged,
    pub(crate) high_water_marks: HighWaterMarks,
    pub(crate) leadership: watch::Receiver<Leadership>,
}

/// A member's role in the quorum, which determines how it can be repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Learner,
    /// A learner that was a voter according to the high-water marks, whatever its own disk says.
    Demoted,
    /// A voter without which the intact voters still form a quorum.
    Spare,
    /// A voter without which there is no quorum of intact voters, so it cannot be demoted.
    Needed,
    /// One of exactly two voters. Every committed entry was stored on both.
    OfTwo,
}

/// The leader's next action for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Sets the member's log trust to `Lost`, so that it stops voting and acknowledging entries.
    Exclude,
    /// Changes the membership to make the member a learner.
    Demote,
    /// Restarts replication to the member from the beginning, and gives it this log trust.
    Admit(LogTrust),
    /// Sets the log trust of a promoted member to `Trusted`, which completes the repair.
    Confirm,
    /// Changes the membership to make the learner a voter again.
    Promote,
}

impl Readmission {
    /// Runs until Raft stops.
    pub(crate) async fn run(self) {
        let mut tick = interval(EVERY);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut was_joint = false;
        let mut checks = Checks::default();
        while self.leadership.has_changed().is_ok() {
            tick.tick().await;
            let now = *self.leadership.borrow();
            let is_joint = now.is_leader && membership::is_joint(&self.raft);
            if is_joint && was_joint {
                // The membership was joint on two ticks in a row, so the task that began the change is presumably gone.
                let result = in_time(membership::finish(&self.raft)).await;
                checks.get(Kind::Maintenance, "", "finish_membership_change").record(&result);
                if let Err(error) = result {
                    tracing::debug!(%error, "completing a half-finished membership change failed; retrying");
                }
            }
            was_joint = is_joint;
            if now.is_leader {
                let members = membership::members(&self.raft, &*self.transport);
                self.advance_members(now.term, &members, &mut checks).await;
            }
            checks.sweep();
        }
    }

    async fn advance_members(&self, term: u64, members: &[Member], checks: &mut Checks) {
        let own = NodeId(*self.raft.node_id());
        for member in members.iter().filter(|member| member.id != own) {
            let Some(trust) = self.replicas.trust_of(member.id) else { continue };
            let has_lost = self.acknowledged.has_lost(member.id);
            let Some(step) = step(self.role(member, members), trust, has_lost) else { continue };
            let result = in_time(self.take(step, term, member)).await;
            checks.get(Kind::Readmission, "", member.id.0).record(&result);
            if let Err(reason) = result {
                tracing::debug!(node = %member.id, ?step, %reason, "a step of readmitting a member failed; retrying");
            }
        }
    }

    fn role(&self, member: &Member, members: &[Member]) -> Role {
        let is_intact = |voter: &&Member| {
            let counts = self
                .replicas
                .trust_of(voter.id)
                .map_or(voter.level.is_some_and(|it| !it.has(Feature::LogTrust)), LogTrust::counts);
            voter.id != member.id && counts && !self.acknowledged.has_lost(voter.id)
        };
        let voters = members.iter().filter(|member| member.voter);
        match voters.clone().count() {
            _ if !member.voter && self.high_water_marks.had_vote(member.id) => Role::Demoted,
            _ if !member.voter => Role::Learner,
            2 => Role::OfTwo,
            all if 2 * voters.filter(is_intact).count() > all => Role::Spare,
            _ => Role::Needed,
        }
    }

    async fn take(&self, step: Step, term: u64, member: &Member) -> Result<(), StepError> {
        match step {
            Step::Exclude => {
                let now = probe(&*self.transport, (member.id, &member.addresses), None).await?;
                if now.is_checked && !self.acknowledged.has_lost(member.id) {
                    return Err(StepError::AlreadyChecked);
                }
                tracing::warn!(
                    node = %member.id,
                    "a control node lost its log because its data directory was emptied or rolled back; \
                     repairing it"
                );
                self.send(member, LogTrustRequest::Leads { term, trust: LogTrust::Lost }).await.map(drop)
            }
            Step::Demote => membership::demote(&self.raft, member.id).await.map_err(StepError::from),
            Step::Admit(trust) => {
                // Let openraft lower the member's match index, whatever the member acknowledged before.
                let allowed = self.raft.trigger().allow_next_revert(&member.id.0, true).await;
                allowed
                    .map_err(|e| StepError::ResetProgress(e.to_string()))?
                    .map_err(|e| StepError::ResetProgress(e.to_string()))?;
                self.acknowledged.forget(member.id);
                let request = match trust {
                    LogTrust::Trusted if member.voter => LogTrustRequest::Admit,
                    trust => LogTrustRequest::Leads { term, trust },
                };
                self.send(member, request).await.map(drop)
            }
            Step::Confirm => {
                tracing::info!(node = %member.id, "a control node that had lost its log is repaired and votes again");
                self.send(member, LogTrustRequest::Leads { term, trust: LogTrust::Trusted }).await.map(drop)
            }
            Step::Promote if member.matched < self.high_water_marks.index(member.id) => {
                Err(StepError::BelowHighWaterMark)
            }
            Step::Promote => membership::promote(&self.raft, member.id).await.map_err(StepError::from),
        }
    }

    async fn send(&self, member: &Member, request: LogTrustRequest) -> Result<Option<LogTrust>, StepError> {
        // Without a connection the member's level, and so the requests that it understands, are unknown.
        let level = member.level.ok_or(StepError::NotConnected)?;
        send_request(&*self.transport, (member.id, &member.addresses), level, request)
            .await
            .map_err(StepError::from)
    }
}

async fn in_time<T, E: Into<StepError>>(step: impl Future<Output = Result<T, E>>) -> Result<T, StepError> {
    timeout(STEP_MAX, step).await.map_err(|_| StepError::TimedOut)?.map_err(Into::into)
}

/// Returns the next step for a member, if any. `has_lost` means that the member accepts entries, but reported a
/// conflict for one that it had acknowledged.
fn step(role: Role, trust: LogTrust, has_lost: bool) -> Option<Step> {
    use LogTrust::{CatchingUp, Empty, Lost, Removed, Suspect, Trusted};
    match (trust, role) {
        (Empty | Lost | Suspect, Role::OfTwo) | (Empty | Suspect, Role::Learner) | (Removed, _) => {
            Some(Step::Admit(Trusted))
        }
        (Empty | Suspect, Role::Spare | Role::Demoted) => Some(Step::Exclude),
        (Trusted | CatchingUp, Role::Spare) if has_lost => Some(Step::Exclude),
        (Trusted | CatchingUp | Suspect, _) if has_lost => Some(Step::Admit(trust)),
        (Lost, Role::Spare) => Some(Step::Demote),
        (Lost, Role::Learner | Role::Demoted) => Some(Step::Admit(CatchingUp)),
        (CatchingUp, Role::Learner) | (CatchingUp | Trusted, Role::Demoted) => Some(Step::Promote),
        (CatchingUp, _) => Some(Step::Confirm),
        (Empty | Lost | Suspect, Role::Needed) | (Trusted, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes steps until none is left.
    fn steps(mut role: Role, mut trust: LogTrust, mut has_lost: bool) -> Vec<Step> {
        let mut taken = Vec::new();
        while let Some(step) = step(role, trust, has_lost) {
            taken.push(step);
            match step {
                Step::Exclude => trust = LogTrust::Lost,
                Step::Demote => role = Role::Demoted,
                Step::Admit(then) => (trust, has_lost) = (then, false),
                Step::Confirm => trust = LogTrust::Trusted,
                Step::Promote => role = Role::Spare,
            }
            assert!(taken.len() < 10, "{taken:?}");
        }
        taken
    }

    #[test]
    fn a_voter_that_lost_its_log_is_no_voter_while_it_gets_it_back() {
        let way =
            [Step::Exclude, Step::Demote, Step::Admit(LogTrust::CatchingUp), Step::Promote, Step::Confirm];
        assert_eq!(steps(Role::Spare, LogTrust::Empty, false), way, "emptied");
        assert_eq!(steps(Role::Spare, LogTrust::Trusted, true), way, "set back");
    }

    #[test]
    fn a_learner_stays_one_whatever_it_lost() {
        assert_eq!(steps(Role::Learner, LogTrust::Empty, false), [Step::Admit(LogTrust::Trusted)]);
        assert_eq!(steps(Role::Learner, LogTrust::Trusted, true), [Step::Admit(LogTrust::Trusted)]);
    }

    #[test]
    fn of_two_voters_the_other_has_everything_and_needs_the_vote() {
        assert_eq!(steps(Role::OfTwo, LogTrust::Empty, false), [Step::Admit(LogTrust::Trusted)]);
    }

    #[test]
    fn a_member_with_a_trusted_log_needs_no_step() {
        for role in [Role::Learner, Role::Spare, Role::Needed, Role::OfTwo] {
            assert_eq!(steps(role, LogTrust::Trusted, false), []);
        }
    }

    #[test]
    fn a_vote_that_is_needed_waits_for_an_operator_and_is_not_taken_away_after_that() {
        assert_eq!(steps(Role::Needed, LogTrust::Empty, false), []);
        assert_eq!(steps(Role::Needed, LogTrust::Trusted, true), [Step::Admit(LogTrust::Trusted)]);
    }

    #[test]
    fn a_member_that_loses_its_disk_again_during_readmission_is_still_promoted() {
        for trust in [LogTrust::Empty, LogTrust::Suspect, LogTrust::Trusted] {
            assert!(steps(Role::Demoted, trust, false).contains(&Step::Promote), "{trust:?}");
        }
    }
}
