//! Handles the RPCs of other members.
//!
//! A Raft RPC reaches openraft only if this member's log trust allows it to participate. Vote requests must also pass
//! the checks that protect against lost and rolled-back logs. Errors travel to the caller as text.

use std::time::Duration;

use bytes::Bytes;
use cluster_proto::{
    Feature, Level, NodeId,
    raft_rpc::{LogTrust, LogTrustRequest, RaftCall, ReportRequest},
};
use openraft::{
    async_runtime::watch::WatchReceiver as _,
    raft::{self, AppendEntriesRequest},
};

use super::ControlGroup;
use crate::{
    Failure,
    catch_up::CatchUp,
    log_trust::TrustError,
    membership, network, old_cluster, peers,
    transport::SnapshotStream,
    type_config::TypeConfig,
    wire::{AppendEntriesResponse, VoteRequest},
};

/// A leader counts as alive for this long after its last contact.
const RECENT_CONTACT: Duration = Duration::from_secs(1);
const CONFLICTING_LOG: &str = "the data directory holds committed entries that conflict with the \
     leader's log, as happens after `carillon cluster accept-loss`: empty it and restart this node";

impl ControlGroup {
    /// The server side of [`crate::transport::Transport::call`]. `level` is the level negotiated on the connection.
    pub async fn handle_call(
        &self,
        from: NodeId,
        level: Level,
        call: RaftCall,
        body: Bytes,
    ) -> Result<Bytes, String> {
        let answer = match call {
            RaftCall::Report => self.report(from, &body).await,
            RaftCall::LogTrust => self.change_trust(from, &body).await,
            RaftCall::Disk => peers::answer(&self.inner.disks.own()),
            RaftCall::Fitness => peers::answer(&self.own_fitness()),
            RaftCall::Probe => self.handle_probe(&body).await,
            _ => self.serve_raft(from, level, call, &body).await,
        };
        answer.inspect_err(
            |error| tracing::debug!(%from, ?call, %error, "a Raft RPC from another member failed"),
        )
    }

    /// The server side of [`crate::transport::Transport::open_snapshot`].
    pub async fn receive_snapshot(&self, stream: SnapshotStream) -> Result<(), String> {
        self.participates(false).await?;
        self.advance_catch_up(CatchUp::before_snapshot).await?;
        let differs = self.inner.replicas.differs();
        network::serve_snapshot(&self.inner.raft, &self.inner.snapshots, differs, stream).await?;
        old_cluster::introduce(&self.inner.tables, &*self.inner.transport);
        Ok(())
    }

    async fn serve_raft(
        &self,
        from: NodeId,
        level: Level,
        call: RaftCall,
        body: &Bytes,
    ) -> Result<Bytes, String> {
        self.inner.leader_contact.record_call();
        self.participates(!level.has(Feature::LogTrust) && leads_or_bootstraps(call, body)).await?;
        let raft = &self.inner.raft;
        match call {
            RaftCall::AppendEntries => self.append(from, peers::request(body)?).await,
            RaftCall::Vote => {
                let request = self.check_vote_request(from, peers::request(body)?).await?;
                peers::reply(raft.vote(request).await)
            }
            // Fast failover ended the lease of a leader that turned out to be alive, and openraft cannot restore a
            // lease.
            RaftCall::PreVote if self.inner.leader_contact.is_back(self.inner.lease) => {
                Err(TrustError::LeaderIsAlive.into())
            }
            RaftCall::PreVote => {
                let request = self.check_vote_request(from, peers::request(body)?).await?;
                peers::reply(raft.pre_vote(request).await)
            }
            RaftCall::TransferLeader if self.inner.replicas.refuses_lead(body) => {
                Err(TrustError::UnfitToLead.into())
            }
            RaftCall::TransferLeader => {
                peers::reply(raft.handle_transfer_leader(peers::request(body)?).await)
            }
            _ => Err("a snapshot must be sent on its own stream, not as an RPC".to_owned()),
        }
    }

    async fn append(&self, from: NodeId, append: AppendEntriesRequest<TypeConfig>) -> Result<Bytes, String> {
        let committed = self.inner.raft.metrics().borrow_watched().local_committed;
        let mut theirs =
            append.prev_log_id.into_iter().chain(append.entries.iter().map(|entry| entry.log_id));
        // An entry with a later term at an index that is committed here means that the two logs have forked. Only a
        // deposed leader may send one legitimately.
        let is_deposed = || self.inner.high_water_marks.log.vote().is_some_and(|vote| vote > append.vote);
        if committed.is_some_and(|ours| theirs.any(|theirs| theirs > ours && theirs.index <= ours.index))
            && !is_deposed()
        {
            self.inner.failed.send_replace(Some(Failure::Broken(CONFLICTING_LOG.to_owned())));
            return Err(CONFLICTING_LOG.to_owned());
        }
        self.inner.leader_contact.record_leader(from);
        if self.inner.trust.catch_up() == CatchUp::Done || is_deposed() {
            return peers::reply(
                self.inner.raft.append_entries(append).await.map(AppendEntriesResponse::from),
            );
        }
        self.advance_catch_up(|state| state.before_append(append.vote, append.leader_commit)).await?;
        let response = self.inner.raft.append_entries(append).await;
        // These entries may have completed the catch-up, which allows this member to campaign.
        self.inner.replicas.trust_changed();
        peers::reply(response.map(AppendEntriesResponse::from))
    }

    async fn advance_catch_up(&self, next: impl FnOnce(CatchUp) -> CatchUp) -> Result<(), TrustError> {
        self.inner.trust.advance(next).await?;
        self.inner.replicas.trust_changed();
        Ok(())
    }

    /// Whether the current leader has contacted this member within [`RECENT_CONTACT`].
    pub(super) fn hears_leader(&self) -> bool {
        let leader = self.inner.leadership.borrow().leader;
        leader.and_then(|leader| self.heard(leader)).is_some_and(|ago| ago < RECENT_CONTACT)
    }

    /// Applies the conditions for a vote that openraft does not know about, and returns the request if they hold.
    async fn check_vote_request(
        &self,
        candidate: NodeId,
        request: VoteRequest,
    ) -> Result<raft::VoteRequest<TypeConfig>, TrustError> {
        if self.inner.trust.floor().is_some_and(|floor| request.last_log_id < floor) {
            return Err(TrustError::CandidateBelowFloor);
        }
        if !self.inner.trust.catch_up().may_vote_for(request.last_log_id) {
            return Err(TrustError::CandidateMayLackEntries);
        }
        self.inner.high_water_marks.check(candidate, request.last_log_id).await?;
        Ok(request.for_voter(&self.inner.raft).await)
    }

    async fn report(&self, from: NodeId, request: &Bytes) -> Result<Bytes, String> {
        let request: ReportRequest = peers::request(request)?;
        let high_water_marks = &self.inner.high_water_marks;
        // The request carries no term, so the caller may be a deposed leader whose marks are older than this member's.
        let leader = self.inner.leadership.borrow().leader;
        if leader == Some(from) {
            high_water_marks.log.set_marks(&request.marks);
            self.inner.clock.hear(&request.time);
        } else if leader.is_none() {
            high_water_marks.raise(&request.marks);
        }
        self.inner.trust.check_high_water_mark(high_water_marks.index(self.own().0)).await?;
        peers::answer(&self.inner.replicas.report(&request))
    }

    async fn handle_probe(&self, request: &Bytes) -> Result<Bytes, String> {
        self.inner.trust.check_high_water_mark(peers::request(request)?).await?;
        self.inner.replicas.trust_changed();
        peers::answer(&self.inner.trust.probe_response())
    }

    async fn change_trust(&self, from: NodeId, request: &Bytes) -> Result<Bytes, String> {
        if let LogTrustRequest::Asks { members_at } = peers::request(request)? {
            // Only a member with a live leader can report a removal. Any other may have missed that the caller was
            // added.
            let leads = self.last_led().is_some_and(|(_, ago)| ago < RECENT_CONTACT);
            // A member that is catching up knows only an old membership.
            let is_led = self.hears_leader() && self.inner.trust.is_complete();
            let is_listed = membership::index(&self.inner.raft) <= members_at
                || self.members().iter().any(|member| member.id == from);
            return peers::answer(&if (leads || is_led) && !is_listed {
                LogTrust::Removed
            } else {
                LogTrust::Trusted
            });
        }
        let term = self.inner.raft.metrics().borrow_watched().current_term;
        let answer = self.inner.trust.handle_request(request, term).await;
        self.inner.replicas.trust_changed();
        answer
    }

    async fn participates(&self, is_old_leader: bool) -> Result<(), TrustError> {
        if self.inner.trust.now().counts() {
            return Ok(());
        }
        let admitted = self.inner.trust.check_participation(is_old_leader).await;
        self.inner.replicas.trust_changed();
        admitted
    }
}

/// Whether the RPC comes from a leader or from a node that is bootstrapping. The latter requests votes with only the
/// initial membership, at index 0, in its log.
fn leads_or_bootstraps(call: RaftCall, body: &Bytes) -> bool {
    match call {
        RaftCall::AppendEntries => true,
        RaftCall::Vote | RaftCall::PreVote => peers::request::<VoteRequest>(body)
            .is_ok_and(|request| request.last_log_id.is_some_and(|last| last.index == 0)),
        _ => false,
    }
}
