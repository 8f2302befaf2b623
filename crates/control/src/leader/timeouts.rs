//! The leader's long timeouts, which tests can shorten.

use std::time::Duration;

/// How long the leader waits for edges and for upgraded members. All control nodes must use the same values.
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// An edge may act for this long after it sent the last heartbeat that the leader responded to.
    pub lease_ms: u64,
    /// See [`raft_store::Options::level_delay`].
    pub level_delay: Duration,
}

impl Timeouts {
    /// The values of every release build.
    pub const PRODUCTION: Self = Self { lease_ms: 5_000, level_delay: raft_store::Options::LEVEL_DELAY };
    /// For tests with real processes. The lease still outlasts the silence after which a link is closed.
    pub const SHORT: Self = Self { lease_ms: 2_500, level_delay: Duration::from_secs(1) };

    /// Returns how long the leader waits for a silent edge before declaring it dead: the edge's lease plus a margin.
    pub const fn edge_lost_ms(self) -> u64 {
        self.lease_ms + 1_000
    }

    /// Returns how long a new leader waits for the edges in the tables to link again.
    pub const fn resume_grace_ms(self) -> u64 {
        2 * self.lease_ms
    }
}
