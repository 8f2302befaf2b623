//! Finds the leader: dials the seeds in turn with a backoff, follows redirects, and pauses after a refusal.

use cluster_proto::EdgeMs;

use super::{EdgeLink, EdgeOutput, EdgeState};

/// The time limit for establishing a QUIC connection.
pub(super) const DIAL_TIMEOUT_MS: u64 = 1_000;
/// The first and the highest ceiling of the delay between attempts. They are low, because terminals wait while no
/// leader is known.
pub(super) const BACKOFF_MS: (u64, u64) = (50, 1_000);
/// The delay before a refused edge retries. An edge is refused, for example, while another process runs with
/// its node id. The delay is long, so that this other process reaches a new leader first after a failover.
pub(super) const REFUSED_PAUSE_MS: u64 = 5_000;
/// The most redirects that are followed without delay until the link is live again. The limit prevents a fast loop
/// while control nodes disagree on the leader.
pub(super) const REDIRECTS_MAX: u32 = 3;

impl EdgeLink {
    /// Restarts the backoff at its shortest delay, and cuts a running backoff delay to that length.
    pub fn reset_backoff(&mut self, now_ms: EdgeMs) {
        self.backoff.reset();
        // Does not shorten a remaining wait that exceeds the longest backoff, because such a wait follows a refusal.
        if self.state == EdgeState::Searching && self.deadline_ms <= now_ms + BACKOFF_MS.1 {
            self.deadline_ms = self.deadline_ms.min(now_ms + BACKOFF_MS.0);
        }
    }

    /// Replaces the addresses at which the edge looks for the leader. An empty list is ignored.
    pub fn set_seeds(&mut self, seeds: Vec<String>) {
        if !seeds.is_empty() {
            self.options.seeds = seeds;
        }
    }

    pub(super) fn dial(&mut self, now_ms: EdgeMs) {
        self.state = EdgeState::Dialing;
        self.deadline_ms = now_ms + DIAL_TIMEOUT_MS;
        let address = self.redirect.take().unwrap_or_else(|| self.next_seed());
        self.dialled.clone_from(&address);
        self.outputs.push_back(EdgeOutput::Dial { address });
    }

    fn next_seed(&mut self) -> String {
        let address = self.options.seeds[self.next_seed % self.options.seeds.len()].clone();
        self.next_seed = (self.next_seed + 1) % self.options.seeds.len();
        address
    }

    pub(super) fn search(&mut self, now_ms: EdgeMs) {
        self.state = EdgeState::Searching;
        self.deadline_ms = now_ms + self.backoff.next_ms();
    }

    pub(super) fn hang_up(&mut self, now_ms: EdgeMs) {
        self.outputs.push_back(EdgeOutput::Hangup);
        self.search(now_ms);
    }

    pub(super) fn follow(&mut self, now_ms: EdgeMs, leader: Option<String>) {
        self.redirects += 1;
        let at_once = leader.is_some() && self.redirects <= REDIRECTS_MAX;
        self.redirect = leader;
        self.hang_up(now_ms);
        if at_once {
            self.deadline_ms = now_ms;
        }
    }

    pub(super) fn refused(&mut self, now_ms: EdgeMs, reason: String, incarnation_over: bool) {
        let was_resumed = matches!(self.state, EdgeState::Resuming | EdgeState::Live);
        self.outputs.push_back(EdgeOutput::Hangup);
        if was_resumed {
            self.outputs.push_back(EdgeOutput::Lost);
        }
        self.state = EdgeState::Searching;
        if incarnation_over {
            // Nothing is dialled before `start_incarnation`, because the old incarnation must not reach a leader again.
            self.deadline_ms = EdgeMs::NEVER;
            self.outputs.push_back(EdgeOutput::StartIncarnation { reason });
        } else {
            self.deadline_ms = now_ms + REFUSED_PAUSE_MS;
            self.outputs.push_back(EdgeOutput::Refused { reason });
        }
    }
}
