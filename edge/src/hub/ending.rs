//! Tracks the closing of all connections of a link, and decides when an edge that shuts down may exit.

use cluster_proto::EdgeMs;
use fabric_core::link::EdgeLink;

/// An edge that shuts down waits this long after its leader's last response, which is enough for an election.
const NEXT_LEADER_WAIT_MS: u64 = 5_000;
/// The longest wait for the leader to read that the edge exits. A leader that has not read it waits for the lease to end.
const ANNOUNCEMENT_WAIT_MS: u64 = 500;

/// The shards are closing all connections of the link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ending {
    /// The number of shards that have not finished.
    pub(super) awaited: usize,
    /// Whether the edge shuts down. Otherwise it starts a new incarnation.
    pub(super) is_stopping: bool,
    /// When the edge told the leader that it exits.
    announced_ms: Option<EdgeMs>,
}

impl Ending {
    pub(super) fn new(shards: usize, is_stopping: bool) -> Self {
        Self { awaited: shards, is_stopping, announced_ms: None }
    }

    /// Tells the leader that the edge exits, but only once everything is committed: from then on the leader takes a
    /// closed link for the edge's end, and publishes the wills that it still holds.
    pub(super) fn announce_exit(&mut self, now_ms: EdgeMs, link: &mut EdgeLink) {
        if self.is_last_step() && self.announced_ms.is_none() && link.is_idle() && link.is_live() {
            self.announced_ms = Some(now_ms);
            link.announce_exit(now_ms);
        }
    }

    /// Returns when the edge may exit: once its connections are closed, and their last receipts, messages and
    /// DISCONNECTs are committed or no leader can be found.
    pub(super) fn exit_at_ms(&self, link: &EdgeLink) -> EdgeMs {
        if !self.is_last_step() {
            return EdgeMs::NEVER;
        }
        match (link.is_idle(), link.is_live(), self.announced_ms) {
            (true, true, Some(at_ms)) if link.has_unanswered_heartbeat() => at_ms + ANNOUNCEMENT_WAIT_MS,
            (true, ..) => EdgeMs::PAST,
            (false, true, _) => EdgeMs::NEVER,
            (false, false, _) => link.last_led_ms() + NEXT_LEADER_WAIT_MS,
        }
    }

    fn is_last_step(&self) -> bool {
        self.is_stopping && self.awaited == 0
    }
}
