//! What other members ask of this one, and whether it may answer.

use std::time::Duration;

use bytes::Bytes;
use cluster_proto::{
    Level, NodeId,
    raft_rpc::{Part, PartRequest, RaftCall, ReportRequest},
};
use openraft::{async_runtime::watch::WatchReceiver as _, raft::VoteRequest};

use super::ControlGroup;
use crate::{network, transport::SnapshotStream, type_config::TypeConfig};

const HEARD_LATELY: Duration = Duration::from_secs(1);

impl ControlGroup {
    /// The receiving side of [`crate::transport::Transport::call`]; `level` is spoken on the connection.
    pub async fn handle_call(
        &self,
        from: NodeId,
        level: Level,
        call: RaftCall,
        body: Bytes,
    ) -> Result<Bytes, String> {
        let answer = match call {
            RaftCall::Report => self.report(from, &body).await,
            RaftCall::Part => self.turn_part(from, &body).await,
            RaftCall::Look => self.show_log(&body).await,
            _ => self.serve_raft(from, level, call, &body).await,
        };
        answer.inspect_err(|error| tracing::debug!(%from, ?call, %error, "a raft call failed"))
    }

    /// The receiving side of [`crate::transport::Transport::open_snapshot`].
    pub async fn receive_snapshot(&self, stream: SnapshotStream) -> Result<(), String> {
        self.takes_part(false).await?;
        let differs = self.inner.replicas.differs();
        network::serve_snapshot(&self.inner.raft, &self.inner.snapshots, differs, stream).await
    }

    async fn serve_raft(
        &self,
        from: NodeId,
        level: Level,
        call: RaftCall,
        body: &Bytes,
    ) -> Result<Bytes, String> {
        self.takes_part(level < Level::SETTINGS && leads_or_founds(call, body)).await?;
        match call {
            RaftCall::AppendEntries => self.inner.heard.note(from),
            RaftCall::Vote | RaftCall::PreVote => {
                self.check_candidate(from, &network::request(body)?).await?
            }
            RaftCall::TransferLeader if self.inner.replicas.refuses_lead(body) => {
                return Err("its tables differ, or its log is in doubt".to_owned());
            }
            _ => {}
        }
        network::serve(&self.inner.raft, call, body).await
    }

    async fn check_candidate(
        &self,
        candidate: NodeId,
        request: &VoteRequest<TypeConfig>,
    ) -> Result<(), String> {
        if self.inner.part.floor().is_some_and(|floor| request.last_log_id < floor) {
            return Err("another voter has more, which this one may have promised to keep".to_owned());
        }
        let had = self.inner.witness.index(self.own().0);
        if self.inner.part.now() == Part::Returning && request.last_log_id.map(|last| last.index) < had {
            return Err("it had more than that before it lost its log".to_owned());
        }
        self.inner.witness.check(candidate, request.last_log_id).await
    }

    async fn report(&self, from: NodeId, question: &Bytes) -> Result<Bytes, String> {
        let (question, witness): (ReportRequest, _) = (network::request(question)?, &self.inner.witness);
        // A leader that does not know of its successor knows less than this member.
        if self.inner.leadership.borrow().leader.is_none_or(|leader| leader == from) {
            witness.log.set_had(&question.had);
        }
        self.inner.part.had(witness.index(self.own().0)).await?;
        network::answer(&self.inner.replicas.answer(&question))
    }

    async fn show_log(&self, had: &Bytes) -> Result<Bytes, String> {
        self.inner.part.had(network::request(had)?).await?;
        self.inner.replicas.part_turned();
        network::answer(&self.inner.part.looked())
    }

    async fn turn_part(&self, from: NodeId, request: &Bytes) -> Result<Bytes, String> {
        if network::request::<PartRequest>(request)? == PartRequest::Asks {
            // Who has no leader itself, or is still catching up, may have missed that it was added.
            let leads = self.last_led().is_some_and(|(_, ago)| ago < HEARD_LATELY);
            let leader = self.inner.leadership.borrow().leader;
            let is_led = leader.and_then(|leader| self.heard(leader)).is_some_and(|ago| ago < HEARD_LATELY);
            let is_listed = self.members().iter().any(|member| member.id == from)
                || self.inner.witness.index(from).is_some();
            return network::answer(&if (leads || is_led) && !is_listed {
                Part::Removed
            } else {
                Part::Full
            });
        }
        let term = self.inner.raft.metrics().borrow_watched().current_term;
        let answer = self.inner.part.answer(request, term).await;
        self.inner.replicas.part_turned();
        answer
    }

    async fn takes_part(&self, is_old_leader: bool) -> Result<(), String> {
        if self.inner.part.now().counts() {
            return Ok(());
        }
        let admitted = self.inner.part.admits(is_old_leader).await;
        self.inner.replicas.part_turned();
        admitted
    }
}

/// A founder asks for votes with nothing in its log but the members.
fn leads_or_founds(call: RaftCall, body: &Bytes) -> bool {
    match call {
        RaftCall::AppendEntries => true,
        RaftCall::Vote | RaftCall::PreVote => network::request::<VoteRequest<TypeConfig>>(body)
            .is_ok_and(|request| request.last_log_id.is_some_and(|last| last.index == 0)),
        _ => false,
    }
}
