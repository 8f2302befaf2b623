//! An edge's estimate of the leader's clock, which converts the expiry times of pushes to the edge's own clock.

use std::collections::VecDeque;

use cluster_proto::{EdgeMs, LeaderMs, PushHead};

/// Answers remembered: some seconds of heartbeats. Old ones go, so that a leader's clock that is set does not mislead
/// for longer.
const ANSWERS_MAX: usize = 8;

/// The leader's clock, never behind what it really says: what expires by it is not handed out late (I3), also when the
/// process was stopped while a frame waited in its socket.
///
/// The leader read its clock somewhere between our question and its answer, so at the time of the question it said at
/// most that much. Of the last answers the fastest is the closest; an answer that took long, because a process stood
/// still, is only further ahead.
#[derive(Clone, Debug, Default)]
pub struct LeaderClock {
    /// Leader's milliseconds minus ours, at most.
    ahead_ms: VecDeque<i64>,
}

impl LeaderClock {
    /// Another leader has another clock.
    pub(super) fn forget(&mut self) {
        self.ahead_ms.clear();
    }

    /// The leader answered with its time a question asked at `asked_ms` of ours.
    pub(super) fn answered(&mut self, asked_ms: EdgeMs, leader_ms: LeaderMs) {
        if self.ahead_ms.len() == ANSWERS_MAX {
            self.ahead_ms.pop_front();
        }
        self.ahead_ms.push_back(leader_ms.0.wrapping_sub(asked_ms.0) as i64);
    }

    /// When, by our clock, the leader's says `leader_ms`; never later than it really does. Before any answer: at once.
    pub fn edge_ms(&self, leader_ms: LeaderMs) -> EdgeMs {
        let Some(ahead_ms) = self.ahead_ms.iter().min() else { return EdgeMs::PAST };
        u64::try_from(i128::from(leader_ms.0) - i128::from(*ahead_ms)).map_or(EdgeMs::PAST, EdgeMs)
    }

    /// The same push, expiring by our clock.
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
        // Its clock is 1,000,000 ahead; the first answer took 400 ms to read the clock, the second 10 ms.
        clock.answered(EdgeMs(100), LeaderMs(1_000_500));
        assert_eq!(clock.edge_ms(LeaderMs(1_002_000)), EdgeMs(1_600));
        clock.answered(EdgeMs(600), LeaderMs(1_000_610));
        assert_eq!(clock.edge_ms(LeaderMs(1_002_000)), EdgeMs(1_990));
        // A process stood still for four seconds: the estimate does not follow.
        clock.answered(EdgeMs(1_000), LeaderMs(1_005_000));
        assert_eq!(clock.edge_ms(LeaderMs(1_002_000)), EdgeMs(1_990));
    }

    #[test]
    fn a_clock_that_was_set_is_followed_after_some_answers() {
        let mut clock = LeaderClock::default();
        clock.answered(EdgeMs(0), LeaderMs(1_000));
        for n in 1..=ANSWERS_MAX as u64 {
            clock.answered(EdgeMs(n), LeaderMs(9_000 + n));
        }
        assert_eq!(clock.edge_ms(LeaderMs(10_000)), EdgeMs(1_000));
    }

    #[test]
    fn what_expires_before_our_clock_began_or_is_not_known_has_expired() {
        let mut clock = LeaderClock::default();
        assert_eq!(clock.edge_ms(LeaderMs(u64::MAX)), EdgeMs(0));
        clock.answered(EdgeMs(5), LeaderMs(1_000_000));
        assert_eq!(clock.edge_ms(LeaderMs(10)), EdgeMs(0));
    }

    #[test]
    fn of_a_head_only_the_expiry_changes() {
        let mut clock = LeaderClock::default();
        clock.answered(EdgeMs(0), LeaderMs(1_000));
        let head = clock.edge_head(PushHead::new(PushId(7), LeaderMs(1_500)).with_urgency(true));
        assert_eq!((head.id(), head.expires_at_ms(), head.is_urgent()), (PushId(7), EdgeMs(500), true));
    }
}
