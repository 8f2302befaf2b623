//! The member's side of rejoining: probes the voters while this member has no leader or a suspect log.
//!
//! Every entry that a suspect member helped to commit is also on another voter. So once all voters have reported their
//! last entry and their vote, the member can safely vote as if it had the most up-to-date of those logs: no candidate
//! that lacks a committed entry gets its vote.
//!
//! The member also probes its own address, to detect a second process with the same id. It learns here that it was
//! removed while it was down, and it admits the other of two voters if that voter lost its log.

use std::{cmp::Ordering, sync::Arc, time::Duration};

use cluster_proto::{
    Feature, NodeId,
    raft_rpc::{LogTrust, LogTrustRequest},
};
use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::error::Obstacle;
use crate::{
    Leadership,
    catch_up::CatchUp,
    clock::Clock,
    consistency::Replicas,
    leadership,
    log_throttle::{LogAction, LogThrottle},
    log_trust::{LEADER_CALLS_WITHIN, LeaderContact, LocalLogTrust, ProbeResponse, probe, send_request},
    membership::{self, Member},
    state_machine::Raft,
    transport::Transport,
    type_config::Vote,
    wire::VoteRequest,
};

const EVERY: Duration = Duration::from_secs(1);
/// The interval while the log is suspect. It is short because the group may be waiting for this member's vote.
const WHILE_SUSPECT_EVERY: Duration = Duration::from_millis(100);
/// A member counts as leaderless after this long without a leader or a quorum. A normal election is faster.
const LEADERLESS_AFTER: Duration = Duration::from_secs(2);

/// The task that probes the voters, and publishes the obstacles that it finds.
pub(crate) struct VoterCheck {
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) replicas: Replicas,
    pub(crate) trust: LocalLogTrust,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) clock: Clock,
    /// See [`crate::Options::has_peers`].
    pub(crate) has_peers: bool,
    /// Describes what the last round found wrong; empty if nothing.
    pub(crate) obstacles: watch::Sender<String>,
}

impl VoterCheck {
    /// Runs until Raft stops.
    pub(crate) async fn run(self) {
        let mut throttle = LogThrottle::after(LEADERLESS_AFTER);
        let check = health::Check::new(health::Kind::Task, "voter_check");
        while self.leadership.has_changed().is_ok() {
            let _step = check.step();
            sleep(if self.trust.now() == LogTrust::Suspect { WHILE_SUSPECT_EVERY } else { EVERY }).await;
            let why = self.round().await.err().map(|obstacle| obstacle.to_string()).unwrap_or_default();
            self.replicas.trust_changed();
            if let Some(LogAction::Failing { seconds, .. }) = throttle.look(Instant::now(), !why.is_empty()) {
                tracing::warn!(seconds, why, "this node has no leader");
            }
            self.obstacles.send_replace(why);
        }
    }

    async fn round(&self) -> Result<(), Obstacle> {
        if self.leadership.borrow().is_leader {
            // An elected leader holds every committed entry, so it has caught up.
            self.trust.advance(|_| CatchUp::Done).await?;
        }
        let needs_floor = self.trust.now() == LogTrust::Suspect && self.trust.floor().is_none();
        self.trust.settle().await?;
        let mut voters = membership::members(&self.raft, &*self.transport);
        voters.retain(|member| member.voter);
        if voters.is_empty() || !(needs_floor || self.is_leaderless()) {
            return Ok(());
        }
        // A copy in which this node is the only voter may predate the cluster's growth. Give a leader time to make
        // contact.
        if needs_floor && voters.len() == 1 && self.leader_contact.silence() < LEADER_CALLS_WITHIN {
            return Ok(());
        }
        let responses = self.probe_voters(&voters).await?;
        if needs_floor {
            self.adopt_latest_vote(&responses).await?;
        }
        Ok(self.trust.settle().await?)
    }

    fn is_leaderless(&self) -> bool {
        let led = leadership::last_led(&self.raft.metrics().borrow_watched(), &self.clock);
        led.map_or(self.leader_contact.silence(), |(_, ago)| ago) > LEADERLESS_AFTER
    }

    /// Returns the state of every voter's log, or the obstacles if any voter is unreachable or has no usable log.
    async fn probe_voters(&self, voters: &[Member]) -> Result<Vec<ProbeResponse>, Obstacle> {
        let own = NodeId(*self.raft.node_id());
        let local = self.trust.probe_response();
        if matches!(voters, [only] if only.id == own) {
            if local.trust == LogTrust::Suspect && self.has_peers {
                return Err(Obstacle::OnlyVoterWithSeeds);
            }
            if local.trust == LogTrust::Suspect && self.leader_contact.was_called() {
                return Err(Obstacle::OnlyVoterWithLeader);
            }
            return Ok(vec![local]);
        }
        let asked = voters.iter().map(|voter| probe(&*self.transport, (voter.id, &voter.addresses), None));
        let mut logs = vec![local];
        let mut obstacles = Vec::new();
        for (voter, response) in voters.iter().zip(join_all(asked).await) {
            match response {
                Ok(remote) if voter.id == own && remote.process != local.process => {
                    self.trust.mark_suspect().await?;
                    return Err(Obstacle::DuplicateProcess {
                        node: own,
                        address: voter.addresses.link.clone(),
                    });
                }
                Ok(_) if voter.id == own => {}
                Err(_) if voter.id == own => {
                    obstacles.push(Obstacle::OwnAddressUnreachable(voter.addresses.link.clone()))
                }
                Ok(remote) => {
                    let is_the_other = voters.len() == 2 && voters.iter().any(|voter| voter.id == own);
                    match self.check_voter(voter, remote, is_the_other).await {
                        Ok(()) => logs.push(remote),
                        Err(why) => obstacles.push(why),
                    }
                }
                Err(error) => obstacles.push(error.into()),
            }
        }
        if obstacles.is_empty() { Ok(logs) } else { Err(Obstacle::Several(obstacles)) }
    }

    /// Asks a voter whether this member was removed, and checks the voter's log trust. `is_the_other` means that the
    /// voter and this member are the only two voters.
    async fn check_voter(
        &self,
        voter: &Member,
        remote: ProbeResponse,
        is_the_other: bool,
    ) -> Result<(), Obstacle> {
        let send = |request| {
            send_request(&*self.transport, (voter.id, &voter.addresses), Feature::LogTrust.level(), request)
        };
        // A member that was down when it was removed is never informed, so it has to ask.
        if send(LogTrustRequest::Asks { members_at: membership::index(&self.raft) }).await?
            == Some(LogTrust::Removed)
        {
            self.trust.mark_removed().await?;
        }
        match remote.trust {
            LogTrust::Trusted | LogTrust::CatchingUp | LogTrust::Suspect => Ok(()),
            LogTrust::Removed => Err(Obstacle::VoterRemoved(voter.id)),
            // With two voters, every committed entry is on both. So the other voter may vote with an empty log, and it
            // must: without its vote no leader can be elected to repair it.
            LogTrust::Empty | LogTrust::Lost if is_the_other && self.trust.is_complete() => {
                send(LogTrustRequest::Admit).await?;
                Ok(())
            }
            LogTrust::Empty | LogTrust::Lost => Err(Obstacle::VoterLostData(voter.id)),
        }
    }

    /// Adopts the latest vote among the voters, which this member may have cast and forgotten. Then sets the end of the
    /// most up-to-date log as its floor.
    async fn adopt_latest_vote(&self, logs: &[ProbeResponse]) -> Result<(), Obstacle> {
        let floor = logs.iter().filter_map(|log| log.last).max();
        let votes = logs.iter().filter_map(|log| log.vote);
        // Votes for different candidates in one term are not ordered, so either may be adopted.
        if let Some(latest) = votes.max_by(|a, b| a.partial_cmp(b).unwrap_or(Ordering::Equal)) {
            let vote = Vote { committed: false, ..latest };
            let request = VoteRequest { vote, last_log_id: floor, leadership_transfer: true }
                .for_voter(&self.raft)
                .await;
            let now = self.raft.vote(request).await.map_err(|e| Obstacle::Raft(e.to_string()))?.vote;
            if now.leader_id.term < latest.leader_id.term {
                return Err(Obstacle::TermNotAdopted(latest.leader_id.term));
            }
        }
        self.trust.set_floor(floor);
        Ok(())
    }
}
