//! Numbers and starts the edge's incarnations, and gives up one whose number an earlier process may have used.

use cluster_proto::{EdgeMs, Incarnation, link::Welcome};

use super::{EdgeLink, EdgeState, Lane, Lease, Outbox, Requests};

impl EdgeLink {
    pub fn incarnation(&self) -> Incarnation {
        self.options.incarnation
    }

    /// Returns the number for the next incarnation: `wall_ms`, raised if necessary to exceed every incarnation that
    /// this edge knows of.
    pub fn next_incarnation(&self, wall_ms: u64) -> Incarnation {
        Incarnation(wall_ms.max(self.options.incarnation.max(self.last_incarnation).0 + 1))
    }

    /// Starts `incarnation`, and discards the commands of the old one that have had no response. Call this in
    /// response to [`super::EdgeOutput::StartIncarnation`], once every connection is closed.
    pub fn start_incarnation(&mut self, now_ms: EdgeMs, incarnation: Incarnation) {
        self.options.incarnation = incarnation;
        self.was_welcomed = false;
        self.is_first_incarnation = false;
        self.publishes = Lane::new(self.options.publishes_max);
        self.outbox = Outbox::default();
        self.requests = Requests::new(self.options.requests_max);
        self.lease = Lease::default();
        self.state = EdgeState::Searching;
        self.deadline_ms = now_ms;
    }

    /// Handles `WelcomeBack`, by which the leader says that it knew this incarnation before this link.
    ///
    /// A process takes its first incarnation from the clock, which may have been set back, so an earlier
    /// process may have used the same number. If this is the first welcome that the process gets, the
    /// leader's sessions and lanes may belong to that earlier process. The edge then starts a new
    /// incarnation.
    ///
    /// The edge does this at most once per process. Otherwise it could restart forever, because a leader also
    /// sends `WelcomeBack` when the edge has merely missed its `Welcome`.
    pub(super) fn welcome_back(&mut self, now_ms: EdgeMs, welcome: Welcome) {
        if self.is_first_incarnation && !self.was_welcomed {
            let reason = "an earlier process of this edge may have used the same incarnation".to_owned();
            return self.refused(now_ms, reason, true);
        }
        self.welcome(now_ms, welcome);
    }
}
