//! An edge's lease: how long it may keep delivering without a heartbeat response from the leader.

use std::collections::VecDeque;

use cluster_proto::EdgeMs;

/// The most unanswered heartbeats that are remembered. This is far more than are sent during one lease.
const UNANSWERED_MAX: usize = 128;

/// A lease that runs from when the edge *sent* the last heartbeat that got a response. The leader counts from
/// when it *received* that heartbeat, so the lease always ends at the edge first. Times come from a clock
/// that keeps running while the machine is suspended.
#[derive(Clone, Debug, Default)]
pub struct Lease {
    lease_ms: u64,
    unanswered: VecDeque<(u64, EdgeMs)>,
    next_nonce: u64,
    until_ms: EdgeMs,
}

impl Lease {
    /// Sets the lease duration of a new link, and forgets the unanswered heartbeats of the previous one.
    pub fn begin(&mut self, lease_ms: u64) {
        self.lease_ms = lease_ms;
        self.unanswered.clear();
    }

    /// Records that a heartbeat is sent, and returns its nonce.
    pub fn sent(&mut self, now_ms: EdgeMs) -> u64 {
        self.next_nonce += 1;
        if self.unanswered.len() == UNANSWERED_MAX {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back((self.next_nonce, now_ms));
        self.next_nonce
    }

    /// Renews the lease after the response to heartbeat `nonce`, and returns when that heartbeat was sent.
    /// Returns `None` for an unknown nonce.
    pub fn answered(&mut self, nonce: u64) -> Option<EdgeMs> {
        while let Some(&(oldest, sent_at)) = self.unanswered.front() {
            if oldest > nonce {
                break;
            }
            self.unanswered.pop_front();
            if oldest == nonce {
                self.until_ms = self.until_ms.max(sent_at + self.lease_ms);
                return Some(sent_at);
            }
        }
        None
    }

    pub fn unanswered(&self) -> usize {
        self.unanswered.len()
    }

    pub fn until_ms(&self) -> EdgeMs {
        self.until_ms
    }

    pub fn is_valid(&self, now_ms: EdgeMs) -> bool {
        now_ms < self.until_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_runs_from_when_the_answered_heartbeat_was_sent() {
        let mut lease = Lease::default();
        lease.begin(1_000);
        let first = lease.sent(EdgeMs(100));
        let _second = lease.sent(EdgeMs(400));
        assert!(!lease.is_valid(EdgeMs(401)), "nothing is answered yet");
        assert_eq!(lease.answered(first), Some(EdgeMs(100)));
        assert!(lease.is_valid(EdgeMs(1_099)));
        assert!(!lease.is_valid(EdgeMs(1_100)));
        assert_eq!(lease.unanswered(), 1);
    }

    #[test]
    fn an_answer_to_a_heartbeat_of_the_old_link_grants_nothing() {
        let mut lease = Lease::default();
        lease.begin(1_000);
        let old = lease.sent(EdgeMs(100));
        lease.begin(1_000);
        assert_eq!(lease.answered(old), None);
        assert!(!lease.is_valid(EdgeMs(101)));
    }

    #[test]
    fn a_late_answer_never_shortens_the_lease() {
        let mut lease = Lease::default();
        lease.begin(1_000);
        let nonce = lease.sent(EdgeMs(5_000));
        lease.answered(nonce);
        lease.begin(10);
        let nonce = lease.sent(EdgeMs(5_100));
        lease.answered(nonce);
        assert_eq!(lease.until_ms(), EdgeMs(6_000));
    }
}
