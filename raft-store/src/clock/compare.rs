//! Compares the members' wall clocks. The time on which a majority of the voters agrees is the true time. Performs no
//! I/O.

use std::collections::BTreeSet;

use cluster_proto::{
    NodeId,
    raft_rpc::{CLOCKS_SAME_WITHIN_MS, Clocks},
};

/// 1 January 2025. An earlier time comes from a clock that has not been set: without a battery, a clock starts in 1970.
const SET_AFTER_MS: u64 = 1_735_689_600_000;

fn is_off(ahead_ms: i64) -> bool {
    ahead_ms.unsigned_abs() > CLOCKS_SAME_WITHIN_MS
}

/// A reading of a member's wall clock, taken between the leader's request and the response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockSample {
    pub(crate) node: NodeId,
    /// The member's wall-clock time.
    pub(crate) wall_ms: u64,
    /// When the request was sent, on the leader's boot clock.
    pub(crate) asked_ms: u64,
    /// When the response arrived, on the leader's boot clock.
    pub(crate) answered_ms: u64,
}

/// The result of comparing the clocks.
#[derive(Debug)]
pub(super) struct ClockComparison {
    /// The true time minus the leader's boot clock; `None` unless a majority of the voters agrees.
    pub(super) epoch_ms: Option<i64>,
    /// Like `epoch_ms`, but a lower bound of every voter's clock; `None` unless all voters responded.
    pub(super) earliest_epoch_ms: Option<i64>,
    pub(super) clocks: Clocks,
}

/// Compares the samples. `own` is the leader.
pub(super) fn compare(samples: &[ClockSample], voters: &BTreeSet<NodeId>, own: NodeId) -> ClockComparison {
    // Ignore samples with a very long round trip, during which a process was probably stalled.
    let samples: Vec<_> = samples.iter().filter(|sample| !is_off(sample.width_ms())).collect();
    let votes: Vec<_> =
        samples.iter().filter(|sample| sample.is_set() && voters.contains(&sample.node)).copied().collect();
    let same_as = |epoch_ms| {
        let same = votes.iter().filter(|vote| !is_off(vote.ahead_ms(epoch_ms)));
        same.copied().collect::<Vec<_>>()
    };
    let most = votes.iter().map(|vote| same_as(vote.epoch_ms())).max_by_key(Vec::len).unwrap_or_default();
    let epoch_ms = (2 * most.len() > voters.len()).then(|| middle(&most, own)).flatten();
    let own_ms = samples.iter().find(|sample| sample.node == own).map(|sample| sample.epoch_ms());
    let right_ms = epoch_ms.or(own_ms).unwrap_or_default();
    let ahead_ms = samples.iter().map(|sample| (sample.node, sample.ahead_ms(right_ms))).collect();
    let earliest = votes.iter().map(|vote| vote.wall_ms as i64 - vote.answered_ms as i64).min();
    let earliest_epoch_ms = earliest.filter(|_| votes.len() == voters.len());
    ClockComparison { epoch_ms, earliest_epoch_ms, clocks: Clocks { agreed: epoch_ms.is_some(), ahead_ms } }
}

/// The time of a group of agreeing clocks: the leader's if it is among them, because that sample is exact, or else the
/// median.
fn middle(same: &[&ClockSample], own: NodeId) -> Option<i64> {
    let own = same.iter().find(|sample| sample.node == own).map(|sample| sample.epoch_ms());
    let mut all: Vec<_> = same.iter().map(|sample| sample.epoch_ms()).collect();
    all.sort_unstable();
    own.or_else(|| all.get(all.len() / 2).copied())
}

impl ClockSample {
    fn is_set(&self) -> bool {
        self.wall_ms >= SET_AFTER_MS
    }

    fn width_ms(&self) -> i64 {
        self.answered_ms.saturating_sub(self.asked_ms) as i64
    }

    /// The member's wall-clock time at the moment when the leader's boot clock was zero.
    fn epoch_ms(&self) -> i64 {
        self.wall_ms as i64 - self.asked_ms.midpoint(self.answered_ms) as i64
    }

    /// How far the clock is certainly ahead of `epoch_ms`, after allowing for the round trip. Negative if it is behind.
    fn ahead_ms(&self, epoch_ms: i64) -> i64 {
        let ahead_ms = self.epoch_ms() - epoch_ms;
        let unsure_ms = self.width_ms() / 2;
        ahead_ms.signum() * (ahead_ms.abs() - unsure_ms).max(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const DAY: i64 = 86_400_000;

    /// Node 1 leads, and booted 5 s ago. The others respond within 10 ms; `None` is a silent node.
    fn found(voters: u64, ahead: &[Option<i64>]) -> ClockComparison {
        let sample = |(node, ahead): (u64, &Option<i64>)| {
            let wall_ms = NOW.checked_add_signed((*ahead)?)?;
            let (asked_ms, answered_ms) = if node == 1 { (5_005, 5_005) } else { (5_000, 5_010) };
            Some(ClockSample { node: NodeId(node), wall_ms, asked_ms, answered_ms })
        };
        let samples: Vec<_> = (1..).zip(ahead).filter_map(sample).collect();
        compare(&samples, &(1..=voters).map(NodeId).collect(), NodeId(1))
    }

    fn off(found: &ClockComparison) -> Vec<u64> {
        found.clocks.off().map(|(node, _)| node.0).collect()
    }

    #[test]
    fn the_earliest_clock_is_a_lower_bound_and_needs_every_voter() {
        let earliest = found(3, &[Some(900), Some(0), Some(300)]).earliest_epoch_ms;
        assert_eq!(earliest, Some(NOW as i64 - 5_010));
        assert_eq!(found(3, &[Some(900), None, Some(300)]).earliest_epoch_ms, None);
    }

    #[test]
    fn what_most_voters_say_is_the_time_and_who_says_another_is_off() {
        let true_ms = Some(NOW as i64 - 5_005);
        for (ahead, wrong) in [
            ([0, 0, 0], vec![]),
            ([0, 1_500, -1_500], vec![]),
            ([400 * DAY, 0, 0], vec![1]),
            ([0, -3_000, 0], vec![2]),
            ([0, 0, 2_100], vec![3]),
        ] {
            let found = found(3, &ahead.map(Some));
            assert_eq!((found.epoch_ms, found.clocks.agreed), (true_ms, true), "{ahead:?}");
            assert_eq!(off(&found), wrong, "{ahead:?}");
        }
        let wrong = found(3, &[Some(400 * DAY), Some(0), Some(0)]);
        assert_eq!(wrong.clocks.ahead_ms[0], (NodeId(1), 400 * DAY));
    }

    #[test]
    fn two_of_three_decide_if_they_have_the_same_and_nobody_else_does() {
        assert!(found(3, &[Some(0), Some(20), None]).clocks.agreed);
        let two = found(3, &[Some(0), Some(5_000), None]);
        assert_eq!((two.epoch_ms, two.clocks.agreed), (None, false));
        assert_eq!(two.clocks.ahead_ms, [(NodeId(1), 0), (NodeId(2), 4_995)]);
        assert!(!found(3, &[Some(0), Some(5_000), Some(-5_000)]).clocks.agreed);
        assert!(!found(3, &[Some(0), None, None]).clocks.agreed);
        assert!(!found(4, &[Some(0), Some(0), Some(DAY), Some(DAY)]).clocks.agreed);
    }

    #[test]
    fn the_clock_of_a_single_voter_is_right_and_learners_do_not_count() {
        assert!(found(1, &[Some(0)]).clocks.agreed);
        let learners = found(1, &[Some(0), Some(DAY), Some(DAY)]);
        assert_eq!(off(&learners), [2, 3]);
    }

    #[test]
    fn a_clock_that_nobody_has_set_says_nothing() {
        let unset = Some(-(NOW as i64) + 60_000);
        let one = found(3, &[unset, Some(0), Some(0)]);
        assert_eq!((one.clocks.agreed, off(&one)), (true, vec![1]));
        let all = found(3, &[unset, unset, unset]);
        assert_eq!((all.clocks.agreed, off(&all)), (false, vec![]));
        assert!(!found(3, &[unset, unset, Some(0)]).clocks.agreed);
    }

    #[test]
    fn an_answer_that_took_long_blames_nobody() {
        let sample = |node, wall_ms, answered_ms| ClockSample {
            node: NodeId(node),
            wall_ms,
            asked_ms: 0,
            answered_ms,
        };
        let voters = [1, 2, 3].map(NodeId).into();
        let late = [sample(1, NOW, 0), sample(2, NOW, 0), sample(3, NOW + 2_700, 1_800)];
        assert!(off(&compare(&late, &voters, NodeId(1))).is_empty());
        // The process was stopped for an hour, with the responses waiting in its sockets.
        let stopped = [sample(1, NOW, 0), sample(2, NOW, 3_600_000), sample(3, NOW, 3_600_000)];
        assert!(!compare(&stopped, &voters, NodeId(1)).clocks.agreed);
    }
}
