//! Tracks the closing of all terminals' connections, and decides when an edge that shuts down may exit.

use cluster_proto::EdgeMs;
use fabric_core::link::EdgeLink;

/// How long an edge that shuts down with uncommitted commands looks for a new leader, counted from the last
/// leader's last response. This is enough for an election.
const NEXT_LEADER_WAIT_MS: u64 = 5_000;
/// The longest wait for the leader to read the exit announcement. A leader that misses the announcement
/// declares the edge dead only after the lease has ended.
const ANNOUNCEMENT_WAIT_MS: u64 = 500;

/// The hub's state from its order to close all connections until the edge exits or starts a new incarnation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ending {
    /// The number of shards that have not yet closed all their connections.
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

    /// If the edge shuts down and all shards have finished, announces the exit to the leader once all commands are
    /// committed.
    ///
    /// After the announcement, the leader treats a closed link as the edge's end and publishes the remaining wills. An
    /// earlier announcement could thus publish a will that an uncommitted DISCONNECT discards.
    pub(super) fn advance(&mut self, now_ms: EdgeMs, link: &mut EdgeLink) {
        if !self.is_last_step() {
            return;
        }
        // The usual backoff would take much of the time that is left to find a leader.
        link.reset_backoff(now_ms);
        if self.announced_ms.is_none() && link.is_idle() && link.is_live() {
            self.announced_ms = Some(now_ms);
            link.announce_exit(now_ms);
        }
    }

    /// Returns when an edge that shuts down may exit. Once its connections are closed, it waits for the commit of its
    /// commands and then briefly for the leader to read the announcement. It gives up if it finds no leader.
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

pub(super) fn warn_of_uncommitted(link: &EdgeLink) {
    if !link.is_idle() {
        let (publishes, receipt_batches, session_requests) = link.waiting();
        tracing::warn!(
            publishes,
            receipt_batches,
            session_requests,
            "the edge exits with uncommitted commands; pushes may be delivered again, and wills published despite a DISCONNECT"
        );
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::{Incarnation, NodeId, link::NodeAddresses};
    use fabric_core::link::EdgeLinkOptions;

    use super::*;

    #[test]
    fn an_edge_that_is_about_to_exit_looks_for_a_leader_without_backing_off() {
        let options = EdgeLinkOptions {
            edge: NodeId(7),
            incarnation: Incarnation(1),
            addresses: NodeAddresses::default(),
            seeds: vec!["a:1".to_owned()],
            seed: 0,
            publishes_max: 1,
            requests_max: 1,
        };
        let (mut link, mut ending) = (EdgeLink::new(options, EdgeMs(0)), Ending::new(1, true));
        let mut delay_after_failure_ms = |ending: &mut Ending| {
            let now_ms = link.poll_timeout();
            link.handle_timeout(now_ms);
            link.handle_disconnected(now_ms);
            ending.advance(now_ms, &mut link);
            link.poll_timeout().ms_since(now_ms)
        };
        assert!((0..10).map(|_| delay_after_failure_ms(&mut ending)).max() >= Some(500));
        ending.awaited = 0;
        assert!((0..10).map(|_| delay_after_failure_ms(&mut ending)).max() <= Some(50));
    }
}
