//! Implements the proposer's `Log` trait on openraft: submits entries, and maps openraft's results to outcomes.

use std::time::{Duration, Instant};

use cluster_proto::NodeId;
use futures_util::future::{self, BoxFuture, FutureExt, TryFutureExt};
use openraft::{
    async_runtime::watch::WatchReceiver as _,
    errors::{ClientWriteError, ForwardReason},
    impls::ProgressResponder,
    raft::ClientWriteResult,
};
use tables::{Applied, Tables};
use tokio::sync::watch;

use crate::{
    clock::Clock,
    leadership::{self, LED_WITHIN, Leadership},
    proposal::Proposal,
    proposer::{Log, NoResult, Outcome, Refused},
    state_machine::Raft,
    telemetry,
    type_config::TypeConfig,
};

/// An entry that is not applied within this time gets an unknown outcome, whatever the reason.
const APPLY_MAX: Duration = Duration::from_secs(10);
/// The longest that a proposal waits for a new leader to establish the log time. After that it uses the local estimate.
const TIME_MAX: Duration = Duration::from_secs(8);
const LEADER_LOST: Refused = Refused::Unknown(NoResult::LeaderLost);

pub(crate) struct RaftLog {
    pub(crate) raft: Raft,
    pub(crate) tables: Tables,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) clock: Clock,
}

impl Log for RaftLog {
    async fn submit(&self, proposal: Proposal, pushes: usize) -> BoxFuture<'static, Outcome> {
        let began = Instant::now();
        let (responder, answer) = if pushes == 0 {
            ProgressResponder::complete_only()
        } else {
            let (responder, committed, answer) = ProgressResponder::<TypeConfig, _>::new();
            // A separate task, because the proposer polls an entry only after the previous one is applied.
            // Health: waits for one event and cannot fail.
            tokio::spawn(committed.map_ok(move |_| telemetry::pushes_on_disk(pushes, began.elapsed())));
            (responder, answer)
        };
        let leadership = self.leadership.clone();
        let term = leadership.borrow().term;
        if self.raft.client_write_ff(proposal, Some(responder)).await.is_err() {
            return future::ready(Err(Refused::Stopped)).boxed();
        }
        let (raft, clock) = (self.raft.clone(), self.clock.clone());
        let outcome = async move {
            tokio::select! {
                biased;
                answered = answer => answered.map_or(Err(LEADER_LOST), outcome),
                // The entry may be in the log, and the next leader may keep or overwrite it.
                () = deposed(leadership, term) => Err(LEADER_LOST),
                () = tokio::time::sleep(APPLY_MAX) => {
                    let last_led = leadership::last_led(&raft.metrics().borrow_watched(), &clock);
                    let leads = last_led.is_some_and(|(_, ago)| ago < LED_WITHIN);
                    Err(if leads { Refused::Unknown(NoResult::Slow) } else { LEADER_LOST })
                }
            }
        };
        let is_new = |answer: &&Applied| matches!(answer, Applied::Accepted { repeated: false, .. });
        let count = move |answers: &Vec<Applied>| {
            telemetry::pushes_applied(
                pushes,
                answers.iter().flat_map(Applied::each).filter(is_new).count(),
                began.elapsed(),
            );
        };
        outcome.inspect_ok(count).boxed()
    }

    async fn now_ms(&self) -> u64 {
        let mut is_known = self.clock.is_known();
        if !*is_known.borrow_and_update() {
            let own = NodeId(*self.raft.node_id());
            let mut leadership = self.leadership.clone();
            tokio::select! {
                _ = is_known.wait_for(|is_known| *is_known) => {}
                // Another node leads, so the entry will be refused whatever its time.
                _ = leadership.wait_for(|now| now.leader.is_some_and(|leader| leader != own)) => {}
                () = tokio::time::sleep(TIME_MAX) => {}
            }
        }
        self.clock.written(self.tables.applied().at_ms);
        self.clock.now_ms()
    }
}

/// Resolves when a later term begins. Any immediate refusal by openraft has been delivered before that.
async fn deposed(mut leadership: watch::Receiver<Leadership>, term: u64) {
    let ended = leadership.wait_for(|now| now.term > term).await.is_err();
    if ended {
        // Raft has stopped and dropped the responder, which the caller notices.
        future::pending::<()>().await;
    }
}

fn outcome(result: ClientWriteResult<TypeConfig>) -> Outcome {
    match result {
        Ok(response) => Ok(response.data.0),
        // Refused before it was appended, so the entry is certainly not in the log.
        Err(ClientWriteError::ForwardToLeader(forward)) if forward.reason == ForwardReason::LeaseExpired => {
            Err(Refused::Retry)
        }
        Err(ClientWriteError::ForwardToLeader(forward)) => {
            Err(Refused::NotLeader(forward.leader_id.map(NodeId)))
        }
        // Appended here and then overwritten by another leader, but a copy may still survive and be committed.
        Err(ClientWriteError::LogEntryDiscarded(_)) => Err(LEADER_LOST),
        // These errors belong to membership changes, which do not use this path.
        Err(ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)) => {
            Err(LEADER_LOST)
        }
    }
}
