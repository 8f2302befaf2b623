//! An edge's lease: how long it may keep delivering without a heartbeat response from the leader.

use std::collections::VecDeque;

use cluster_proto::EdgeMs;

/// Unanswered heartbeats remembered. More than these in one lease would mean a lease of a hundred heartbeats.
const UNANSWERED_MAX: usize = 128;

/// The lease: it runs from when the last *answered* heartbeat was *sent*, so that the leader, which counts from
/// when it received it, always waits longer. Times are milliseconds of a clock that counts suspended time.
#[derive(Clone, Debug, Default)]
pub struct Lease {
    lease_ms: u64,
    unanswered: VecDeque<(u64, EdgeMs)>,
    next_nonce: u64,
    until_ms: EdgeMs,
}

impl Lease {
    /// A new link grants leases of `lease_ms`; heartbeats of the old link will not be answered any more.
    pub fn begin(&mut self, lease_ms: u64) {
        self.lease_ms = lease_ms;
        self.unanswered.clear();
    }

    /// A heartbeat is being sent: its nonce.
    pub fn sent(&mut self, now_ms: EdgeMs) -> u64 {
        self.next_nonce += 1;
        if self.unanswered.len() == UNANSWERED_MAX {
            self.unanswered.pop_front();
        }
        self.unanswered.push_back((self.next_nonce, now_ms));
        self.next_nonce
    }

    /// A heartbeat was answered; says when it had been sent, unless it is not one of this link.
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

    /// Heartbeats sent and not answered.
    pub fn unanswered(&self) -> usize {
        self.unanswered.len()
    }

    /// The edge may act before this.
    pub fn until_ms(&self) -> EdgeMs {
        self.until_ms
    }

    /// Whether the edge may act.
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
