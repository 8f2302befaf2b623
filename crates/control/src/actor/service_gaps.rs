//! Tells an outage from an ordinary failover, by how long this node has known no leader with a quorum.
//!
//! The log cannot tell them apart, because an idle cluster writes no entries.

use std::time::Duration;

use raft_store::{ControlGroup, LED_WITHIN};

use crate::leader::Leader;

/// A shorter time without a leader is an ordinary failover, during which CONNECTs wait instead of failing.
const OUTAGE_MIN_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct ServiceGaps {
    /// When this node last led with a quorum, in monotonic time.
    led_ms: Option<u64>,
}

impl ServiceGaps {
    /// Tells the leader whether it has a quorum, and whether that ends an outage.
    pub(super) fn tick(&mut self, group: &ControlGroup, leader: &mut Leader, now_ms: u64) {
        let is_cut_off = group.last_led().is_none_or(|(_, ago)| ago >= LED_WITHIN);
        leader.set_quorum_lost(is_cut_off);
        if !is_cut_off && self.ends_outage(now_ms, group.heard_any_leader()) {
            leader.end_outage();
        }
    }

    /// Records that this node leads with a quorum, and returns whether that ends an outage. `heard` is the time since
    /// another leader made contact. The first leader after a restart of all nodes knows neither time.
    fn ends_outage(&mut self, now_ms: u64, heard: Option<Duration>) -> bool {
        let led_ago_ms = self.led_ms.replace(now_ms).map(|led_ms| now_ms.saturating_sub(led_ms));
        let heard_ago_ms = heard.map(|ago| ago.as_millis() as u64);
        led_ago_ms.into_iter().chain(heard_ago_ms).all(|ago_ms| ago_ms >= OUTAGE_MIN_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ago(seconds: u64) -> Option<Duration> {
        (seconds > 0).then(|| Duration::from_secs(seconds))
    }

    #[test]
    fn a_restart_of_all_nodes_and_a_long_election_are_outages_but_a_failover_is_not() {
        let found = [0, 60, 1].map(|seconds| ServiceGaps::default().ends_outage(100_000, ago(seconds)));
        assert_eq!(found, [true, true, false]);
    }

    #[test]
    fn a_leader_that_regains_its_quorum_ends_an_outage_unless_another_has_led_meanwhile() {
        let mut gaps = ServiceGaps::default();
        let ticks = [(0, 1), (100, 600), (60_000, 660), (60_100, 660), (900_000, 1)];
        let found = ticks.map(|(now_ms, seconds)| gaps.ends_outage(now_ms, ago(seconds)));
        assert_eq!(found, [false, false, true, false, false]);
    }
}
