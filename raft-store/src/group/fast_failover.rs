//! Replaces a leader whose process has exited, without waiting for the election timeout.
//!
//! A silent leader may only be busy, so Raft waits for the lease and an election timeout. But if the leader's machine
//! refuses a connection on a port where the leader listened earlier, the process is gone. A follower that observes this
//! ends the leader's lease and starts a pre-vote. It is elected if a quorum has observed the same and has not heard
//! from the leader since. Followers take turns by id, half a heartbeat apart, so that votes are not split. Members of
//! version 0.1.0 do not probe.
//!
//! openraft cannot restore a lease. A follower that was mistaken therefore starts pre-votes after a shorter silence
//! than usual, until the term ends.

use std::{sync::Arc, time::Duration};

use cluster_proto::{NodeId, link::NodeAddresses};
use openraft::{async_runtime::watch::WatchReceiver as _, raft::TransferLeaderRequest};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    Leadership,
    consistency::Replicas,
    log_trust::LeaderContact,
    state_machine::Raft,
    transport::{PortState, Transport},
    type_config::Vote,
};

/// The longest delay between two probes of the leader's port.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The number of turns that each follower gets before Raft's election timeout takes over. A follower with a shorter log
/// is refused in every turn.
const TURNS: u32 = 4;

pub(crate) struct FastFailover {
    pub(crate) raft: Raft,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) replicas: Replicas,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) heartbeat: Duration,
}

impl FastFailover {
    /// Runs until Raft stops.
    pub(crate) async fn run(self, mut leadership: watch::Receiver<Leadership>) {
        loop {
            let now = *leadership.borrow_and_update();
            let follow = async {
                if let Some(leader) = now.leader.filter(|leader| leader.0 != *self.raft.node_id()) {
                    self.wait_until_listening(leader).await;
                    // Repeats if the leader was only unreachable and makes contact again.
                    loop {
                        self.wait_until_gone(leader).await;
                        self.elect_replacement(leader, now.term).await;
                        while !self.leader_contact.is_back(Duration::MAX) {
                            sleep(self.heartbeat).await;
                        }
                    }
                }
                std::future::pending().await
            };
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() { return },
                () = follow => {}
            }
        }
    }

    /// Returns once the leader's port was seen listening. Before that a refusal proves nothing: the address may be
    /// wrong, or a firewall may refuse.
    async fn wait_until_listening(&self, leader: NodeId) {
        let mut pause = self.heartbeat / 2;
        while self.probe_port(leader).await != PortState::Listening {
            sleep(pause).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }

    /// Returns when the leader's heartbeat is overdue and its port refuses connections.
    async fn wait_until_gone(&self, leader: NodeId) {
        let overdue = self.heartbeat * 3 / 2;
        loop {
            let silent = self.leader_contact.silence();
            if silent < overdue {
                // A contact wakes this thread anyway. Restarting the timer then saves the wake-up at its expiry.
                let _ = timeout(overdue - silent, self.leader_contact.next()).await;
            } else if self.probe_port(leader).await == PortState::Refused
                && self.leader_contact.silence() >= overdue
            {
                return;
            } else {
                // Probe less often as the silence grows, because there is less failover time left to save.
                sleep((silent / 2).min(PAUSE_MAX)).await;
            }
        }
    }

    async fn probe_port(&self, leader: NodeId) -> PortState {
        let addresses: Option<NodeAddresses> =
            self.raft.metrics().borrow_watched().membership_config.get_node(&leader.0).cloned();
        match addresses {
            Some(addresses) => self.transport.probe_port(leader, &addresses).await,
            None => PortState::Unknown,
        }
    }

    async fn elect_replacement(&self, leader: NodeId, term: u64) {
        tracing::info!(
            %leader,
            "the leader's port refuses connections: starting an election without waiting for the timeout"
        );
        self.leader_contact.mark_gone(leader);
        // openraft ends a lease early only for a leadership transfer. A transfer to the leader itself makes no member a
        // candidate.
        let transfer = TransferLeaderRequest::new(Vote::new_committed(term, leader.0), leader.0, None);
        if self.raft.handle_transfer_leader(transfer).await.is_err() {
            return;
        }
        let voters: Vec<u64> = self.raft.metrics().borrow_watched().membership_config.voter_ids().collect();
        let candidates = voters.into_iter().filter(|voter| *voter != leader.0).collect::<Vec<_>>();
        // Followers campaign one after the other, to avoid a split vote.
        for candidate in (0..TURNS).flat_map(|_| &candidates) {
            sleep(self.heartbeat / 2).await;
            if self.leader_contact.is_back(Duration::MAX) {
                return;
            }
            if candidate == self.raft.node_id() && self.replicas.may_campaign() {
                // This fails only when Raft has stopped.
                let _ = self.raft.trigger().elect(true).await;
            }
        }
    }
}
