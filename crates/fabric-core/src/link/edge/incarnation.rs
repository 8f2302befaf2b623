//! Numbers the edge's incarnations, so that no two processes share one.

use cluster_proto::{EdgeMs, Incarnation, link::Welcome};

use super::{EdgeLink, EdgeState, Lane, Lease, Outbox, Requests};

impl EdgeLink {
    /// Returns the current incarnation.
    pub fn incarnation(&self) -> Incarnation {
        self.options.incarnation
    }

    /// Returns the next incarnation: the wall clock time, but above all earlier incarnations even if the clock was
    /// ahead then.
    pub fn next_life(&self, wall_ms: u64) -> Incarnation {
        Incarnation(wall_ms.max(self.options.incarnation.max(self.last_life).0 + 1))
    }

    /// Starts `incarnation`, and discards the unanswered commands of the old one, which were never acknowledged to its
    /// terminals. Call this in response to [`super::EdgeOutput::StartNewLife`], once every connection is closed.
    pub fn start_new_life(&mut self, now_ms: EdgeMs, incarnation: Incarnation) {
        self.options.incarnation = incarnation;
        self.was_welcomed = false;
        self.is_first_life = false;
        self.publishes = Lane::new(self.options.publishes_max);
        self.outbox = Outbox::default();
        self.requests = Requests::new(self.options.requests_max);
        self.lease = Lease::default();
        self.state = EdgeState::Searching;
        self.deadline_ms = now_ms;
    }

    /// Handles `WelcomeBack`, by which the leader says that it knew this incarnation before this link.
    ///
    /// A process takes its first incarnation from the clock alone, which may have been set back. If no leader has
    /// welcomed this process yet, the sessions and lanes of that incarnation may be an earlier process's, so the edge
    /// starts a new one. Later incarnations exceed one that a leader has named and are kept, so a lost `Welcome` costs
    /// at most one incarnation, however slow commits are.
    pub(super) fn welcome_back(&mut self, now_ms: EdgeMs, welcome: Welcome) {
        if self.is_first_life && !self.was_welcomed {
            let reason = "an earlier process of this edge may have used the same incarnation".to_owned();
            return self.refused(now_ms, reason, true);
        }
        self.welcome(now_ms, welcome);
    }
}
