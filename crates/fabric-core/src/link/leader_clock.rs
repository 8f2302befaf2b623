//! An edge's estimate of the leader's clock, which converts the expiry times of pushes to the edge's own clock.

use std::collections::VecDeque;

use cluster_proto::{EdgeMs, LeaderMs, PushHead};

/// The number of samples kept, which covers some seconds of heartbeats. After the leader's clock jumps, the estimate
/// is wrong for at most that long.
const SAMPLES_MAX: usize = 8;

/// An estimate of the leader's clock. It errs ahead of that clock, except just after the clock has jumped forward. So a
/// push does not expire late (I3), even if the edge was paused while the push waited in the link's socket.
///
/// The leader reads its clock when it responds to a request (`Hello` or a heartbeat). The reported time is therefore an
/// upper bound on what the leader's clock showed when the request was sent. The estimate uses the tightest of the
/// recent bounds. A delayed request only gives a looser bound, and a delayed response does not affect the bound.
#[derive(Clone, Debug, Default)]
pub struct LeaderClock {
    /// Upper bounds on how far the leader's clock is ahead of the edge's, oldest first.
    ahead_ms: VecDeque<i64>,
}

impl LeaderClock {
    /// Discards all samples, because a new link may lead to another leader's clock.
    pub(super) fn forget(&mut self) {
        self.ahead_ms.clear();
    }

    /// Adds a sample: the leader reported `leader_ms` in response to a request that was sent at `sent_ms`.
    pub(super) fn add_sample(&mut self, sent_ms: EdgeMs, leader_ms: LeaderMs) {
        if self.ahead_ms.len() == SAMPLES_MAX {
            self.ahead_ms.pop_front();
        }
        self.ahead_ms.push_back(leader_ms.0.wrapping_sub(sent_ms.0) as i64);
    }

    /// Converts `leader_ms` to the edge's clock, erring on the early side. Without a sample, returns `EdgeMs::PAST`.
    pub fn edge_ms(&self, leader_ms: LeaderMs) -> EdgeMs {
        let Some(ahead_ms) = self.ahead_ms.iter().min() else { return EdgeMs::PAST };
        u64::try_from(i128::from(leader_ms.0) - i128::from(*ahead_ms)).map_or(EdgeMs::PAST, EdgeMs)
    }

    /// Returns `head` with its expiry converted to the edge's clock.
    #[inline]
    pub fn edge_head(&self, head: PushHead<LeaderMs>) -> PushHead<EdgeMs> {
        head.with_expiry(self.edge_ms(head.expires_at_ms()))
    }
}

#[cfg(test)]
mod tests {
    use cluster_proto::PushId;

    use super::*;

    #[test]
    fn the_fastest_of_the_last_answers_counts() {
        let mut clock = LeaderClock::default();
        // The leader is 1,000,000 ms ahead. It reads its clock 400 ms after the first request, 10 ms after the second.
        clock.add_sample(EdgeMs(100), LeaderMs(1_000_500));
        assert_eq!(clock.edge_ms(LeaderMs(1_002_000)), EdgeMs(1_600));
        clock.add_sample(EdgeMs(600), LeaderMs(1_000_610));
        assert_eq!(clock.edge_ms(LeaderMs(1_002_000)), EdgeMs(1_990));
        // A request that took four seconds to reach the leader does not change the estimate.
        clock.add_sample(EdgeMs(1_000), LeaderMs(1_005_000));
        assert_eq!(clock.edge_ms(LeaderMs(1_002_000)), EdgeMs(1_990));
    }

    #[test]
    fn a_clock_that_was_set_is_followed_after_some_answers() {
        let mut clock = LeaderClock::default();
        clock.add_sample(EdgeMs(0), LeaderMs(1_000));
        for n in 1..=SAMPLES_MAX as u64 {
            clock.add_sample(EdgeMs(n), LeaderMs(9_000 + n));
        }
        assert_eq!(clock.edge_ms(LeaderMs(10_000)), EdgeMs(1_000));
    }

    #[test]
    fn what_expires_before_our_clock_began_or_is_not_known_has_expired() {
        let mut clock = LeaderClock::default();
        assert_eq!(clock.edge_ms(LeaderMs(u64::MAX)), EdgeMs(0));
        clock.add_sample(EdgeMs(5), LeaderMs(1_000_000));
        assert_eq!(clock.edge_ms(LeaderMs(10)), EdgeMs(0));
    }

    #[test]
    fn of_a_head_only_the_expiry_changes() {
        let mut clock = LeaderClock::default();
        clock.add_sample(EdgeMs(0), LeaderMs(1_000));
        let head = clock.edge_head(PushHead::new(PushId(7), LeaderMs(1_500)).with_urgency(true));
        assert_eq!((head.id(), head.expires_at_ms(), head.is_urgent()), (PushId(7), EdgeMs(500), true));
    }
}
