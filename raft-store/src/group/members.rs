//! Bootstraps the control group, changes its membership, and implements `accept-loss`.
//!
//! A node must respond before it is made a member, so that a wrong address cannot cost the group its quorum. The Raft
//! operations themselves are in `crate::membership`.

use std::{future::Future, time::Duration};

use cluster_proto::{
    Feature, Level, NodeId,
    link::NodeAddresses,
    raft_rpc::{LogTrust, LogTrustRequest},
};
use fabric_core::era::Era;
use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep, timeout_at};

use super::ControlGroup;
use crate::{
    log_trust::{self, TrustError},
    membership::{self, Member, MembershipError},
    type_config::Vote,
    wire::VoteRequest,
};

const ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);

impl ControlGroup {
    /// See [`crate::Options::answer_within`].
    pub fn answer_within(&self) -> Duration {
        self.inner.answer_within
    }

    /// Bootstraps the control group. Call it once, on one node.
    ///
    /// Nothing is changed on any node until all nodes have responded and confirmed that their logs are empty.
    pub async fn initialize(&self, nodes: Vec<(NodeId, NodeAddresses)>) -> Result<(), MembershipError> {
        let (own, advertised) = self.own();
        // This node's advertised address may be unreachable from its own machine, so only a different address is
        // checked.
        if let Some((_, named)) = nodes.iter().find(|(id, named)| *id == own && named.link != advertised.link)
        {
            self.wait_for_level(own, named).await?;
        }
        let others: Vec<_> = nodes.iter().filter(|(id, _)| *id != own).collect();
        let levels =
            try_join_all(others.iter().map(|(id, addresses)| self.wait_for_level(*id, addresses))).await?;
        for request in [LogTrustRequest::MayBootstrap, LogTrustRequest::Bootstrap] {
            for ((id, addresses), level) in others.iter().zip(&levels) {
                self.send_trust(*id, addresses, *level, request).await?;
            }
            self.inner.trust.bootstrap(request).await.map_err(|_| MembershipError::AlreadyInitialized)?;
        }
        self.inner.replicas.trust_changed();
        membership::initialize(&self.inner.raft, nodes).await?;
        self.note_bootstrap();
        Ok(())
    }

    /// Adds a learner, which receives the log and does not vote. For an existing member, replaces its addresses.
    pub async fn add_learner(&self, id: NodeId, addresses: NodeAddresses) -> Result<(), MembershipError> {
        if id != self.own().0 {
            self.check_own_address()
                .await
                .map_err(|reason| MembershipError::Declined { node: id, reason })?;
        }
        let level = self.check_level(id, &addresses).await?;
        let known = self.members().into_iter().find(|member| member.id == id);
        if level.has(Feature::LogTrust) {
            let checked = self.check_newcomer(id, &addresses, known.as_ref()).await;
            checked.map_err(declined(id))?;
        }
        if known.is_none() {
            self.inner.high_water_marks.forget(id);
        }
        let raft = self.inner.raft.clone();
        let to = addresses.clone();
        finished(async move { membership::add_learner(&raft, id, to).await }).await?;
        if known.is_none() {
            let term = self.inner.leadership.borrow().term;
            let request = LogTrustRequest::Leads { term, trust: LogTrust::Trusted };
            // If this fails, `Readmission` sends the request again.
            if let Err(error) = self.send_trust(id, &addresses, level, request).await {
                tracing::debug!(%error, "admitting the new member failed; retrying");
            }
        }
        Ok(())
    }

    /// Checks that the node accepts this cluster's RPCs, which a node of another cluster does not. For an existing
    /// member, also checks that no other process responds at its previous address.
    async fn check_newcomer(
        &self,
        id: NodeId,
        addresses: &NodeAddresses,
        known: Option<&Member>,
    ) -> Result<(), TrustError> {
        let transport = &*self.inner.transport;
        let new = log_trust::probe(transport, (id, addresses), None).await?;
        let Some(before) = known.map(|member| &member.addresses) else { return Ok(()) };
        match log_trust::probe(transport, (id, before), None).await {
            Ok(old) if old.process != new.process => {
                Err(TrustError::AlreadyRunning { node: id, address: before.link.clone() })
            }
            _ => Ok(()),
        }
    }

    /// Promotes a learner that has caught up to a voter. Waits for any membership change in progress.
    pub async fn promote(&self, id: NodeId) -> Result<(), MembershipError> {
        let members = membership::members(&self.inner.raft, &*self.inner.transport);
        if let Some(member) = members.into_iter().find(|member| member.id == id && !member.voter) {
            self.check_level(id, &member.addresses).await?;
        }
        let until = Instant::now() + membership::CHANGE_MAX;
        loop {
            let raft = self.inner.raft.clone();
            match timeout_at(until, finished(async move { membership::promote(&raft, id).await })).await {
                // The change in progress may be the second half of this promotion, which the leader completes by itself
                // if it is slow.
                Ok(Err(MembershipError::InProgress)) if Instant::now() + 2 * ASK_AGAIN_AFTER < until => {
                    sleep(ASK_AGAIN_AFTER).await;
                }
                promoted => return promoted.unwrap_or(Err(MembershipError::Unknown)),
            }
        }
    }

    /// Lets this member vote although its log is lost or incomplete, for a group that has no quorum without it. Entries
    /// that only the lost disks held are gone for good.
    pub async fn accept_loss(&self) -> Result<(), MembershipError> {
        let trust = &self.inner.trust;
        if trust.now().counts() && !trust.is_complete() && self.hears_leader() {
            let reason =
                "the leader is already sending the log to this node: wait until the node is ready".to_owned();
            return Err(MembershipError::Declined { node: self.own().0, reason });
        }
        if !trust.is_complete() && trust.now() != LogTrust::Removed {
            self.skip_lost_terms().await?;
        }
        let accepted = trust.accept_loss().await;
        self.inner.replicas.trust_changed();
        accepted.map_err(declined(self.own().0))
    }

    /// Advances this member's term to a new [`Era`], by which apply and the edges recognise the loss.
    ///
    /// A lost disk may also reappear with a later term than the survivors know, and its node must not win an election.
    /// This member votes for no real node in the era's first term, and the other members continue from it.
    async fn skip_lost_terms(&self) -> Result<(), MembershipError> {
        let log = self.inner.trust.probe_response();
        let era = Era::of(log.vote.map_or(0, |vote| vote.leader_id.term));
        let vote = Vote::new(era.next(self.inner.clock.read().wall_ms).first_term(), 0);
        let request = VoteRequest { vote, last_log_id: log.last, leadership_transfer: true };
        let raft = &self.inner.raft;
        raft.vote(request.for_voter(raft).await).await.map(drop).map_err(|_| MembershipError::Stopped)
    }

    /// Whether a quorum of the remaining voters responds with usable logs. Without one, the removal of `id` could be
    /// neither completed nor undone.
    async fn can_spare(&self, id: NodeId) -> bool {
        let others = self.members().into_iter().filter(|member| member.voter && member.id != id);
        let helps = |voter: Member| async move {
            let probe_response = log_trust::probe(&*self.inner.transport, (voter.id, &voter.addresses), None);
            voter.id == self.own().0
                || voter.level.is_some_and(|it| !it.has(Feature::LogTrust))
                || probe_response.await.is_ok_and(|log| log.trust.counts())
        };
        let others = join_all(others.map(helps)).await;
        others.is_empty() || 2 * others.iter().filter(|helps| **helps).count() > others.len()
    }

    async fn send_trust(
        &self,
        node: NodeId,
        addresses: &NodeAddresses,
        level: Level,
        request: LogTrustRequest,
    ) -> Result<(), MembershipError> {
        let sent = log_trust::send_request(&*self.inner.transport, (node, addresses), level, request).await;
        sent.map(drop).map_err(declined(node))
    }

    /// Returns a node's level. Retries for [`Self::answer_within`], because the node may still be starting.
    async fn wait_for_level(
        &self,
        node: NodeId,
        addresses: &NodeAddresses,
    ) -> Result<Level, MembershipError> {
        let until = Instant::now() + self.inner.answer_within;
        loop {
            match self.inner.transport.ask_level(node, addresses).await {
                Ok(level) => return Ok(level),
                Err(_) if Instant::now() < until => sleep(ASK_AGAIN_AFTER).await,
                Err(error) => return Err(MembershipError::Silent { node, reason: error.to_string() }),
            }
        }
    }

    /// Checks once that the node responds at its link address.
    pub async fn check_link(&self, node: NodeId, addresses: &NodeAddresses) -> Result<(), MembershipError> {
        let level = self.inner.transport.ask_level(node, addresses).await;
        level.map(drop).map_err(|error| MembershipError::Silent { node, reason: error.to_string() })
    }

    /// Refuses a node that does not support the cluster's level. Such a node would store entries that it cannot apply:
    /// it would count towards quorums, and crash at every start.
    async fn check_level(&self, node: NodeId, addresses: &NodeAddresses) -> Result<Level, MembershipError> {
        let reached = self.inner.tables.level();
        match self.wait_for_level(node, addresses).await? {
            known if known < reached => Err(MembershipError::TooOld { node, known, reached }),
            known => Ok(known),
        }
    }

    /// Whether this node has learned of its removal. Its own membership may still list it.
    pub fn was_removed(&self) -> bool {
        self.inner.trust.now() == LogTrust::Removed
    }

    /// Removes a member. Waits for any membership change in progress.
    pub async fn remove(&self, id: NodeId) -> Result<(), MembershipError> {
        let until = Instant::now() + membership::CHANGE_MAX;
        let was_member = self.members().iter().any(|member| member.id == id);
        let mut removed = self.try_remove(id).await;
        // Repeat all checks: the other change may have made the member a learner, or made it necessary for the quorum.
        while removed == Err(MembershipError::InProgress) && Instant::now() + 2 * ASK_AGAIN_AFTER < until {
            sleep(ASK_AGAIN_AFTER).await;
            removed = match timeout_at(until, self.try_remove(id)).await {
                Ok(Err(MembershipError::UnknownNode(_))) if was_member => Ok(()),
                Ok(removed) => removed,
                Err(_) => Err(MembershipError::Unknown),
            };
        }
        removed
    }

    async fn try_remove(&self, id: NodeId) -> Result<(), MembershipError> {
        let checked = membership::newest(&self.inner.raft);
        let can_spare = self.can_spare(id).await;
        // The membership changed during the check, so the result describes a different set of voters.
        if membership::newest(&self.inner.raft) != checked {
            return Err(MembershipError::InProgress);
        }
        if !can_spare {
            let reason =
                "the remaining voters would have no responding quorum: first remove the voters that are \
                 down"
                    .to_owned();
            return Err(MembershipError::Declined { node: id, reason });
        }
        let raft = self.inner.raft.clone();
        let unfit = self.inner.replicas.unfit();
        finished(async move { membership::remove(&raft, id, checked, &unfit).await }).await
    }
}

/// Runs a membership change to completion even if the caller is cancelled. A change of voters takes two log entries,
/// and openraft proposes the second only while its future is being polled.
async fn finished<F>(change: F) -> Result<(), MembershipError>
where
    F: Future<Output = Result<(), MembershipError>> + Send + 'static,
{
    // Health: the caller gets the outcome.
    tokio::spawn(change).await.unwrap_or(Err(MembershipError::Unknown))
}

fn declined(node: NodeId) -> impl FnOnce(TrustError) -> MembershipError {
    move |error| MembershipError::Declined { node, reason: error.to_string() }
}
