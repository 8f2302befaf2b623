//! Detects voters whose round-trip time is too long for the Raft timeouts, and suggests settings that fit.
//!
//! Only one heartbeat is in flight at a time, so the last acknowledged one is up to two round trips old. That time must
//! fit into the leader's lease, or the leader accepts no writes.

use std::{collections::BTreeMap, time::Duration};

use cluster_proto::NodeId;
use tokio::time::Instant;

use crate::log_throttle::{LogAction, LogThrottle};

/// A long round trip is reported only after this long, so that a briefly busy machine is not.
const FAR_AFTER: Duration = Duration::from_secs(4);
/// The minimum and maximum election timeouts in heartbeats, as in the default settings.
const ELECTION: (u32, u32) = (6, 8);

/// Tracks which members have had a long round-trip time, and for how long.
#[derive(Debug)]
pub(super) struct Distance {
    round_trip_max: Duration,
    far: BTreeMap<NodeId, LogThrottle>,
}

impl Distance {
    pub(super) fn new(election_timeout: Duration) -> Self {
        Self { round_trip_max: election_timeout / 2, far: BTreeMap::new() }
    }

    /// Records a member's round-trip time. Returns the settings that it needs, if a warning is due.
    pub(super) fn look(&mut self, now: Instant, member: NodeId, round_trip: Duration) -> Option<Needed> {
        let far = self.far.entry(member).or_insert_with(|| LogThrottle::after(FAR_AFTER));
        let action = far.look(now, round_trip > self.round_trip_max);
        matches!(action, Some(LogAction::Failing { .. })).then(|| Needed::for_round_trip(round_trip))
    }
}

/// Raft settings that fit a round-trip time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Needed {
    pub(super) heartbeat: Duration,
    pub(super) election: (Duration, Duration),
}

impl Needed {
    /// Leaves a margin of 50%, and rounds the heartbeat up to a multiple of 10 ms.
    fn for_round_trip(round_trip: Duration) -> Self {
        let heartbeat = Duration::from_millis((round_trip.as_millis() as u64 / 2).next_multiple_of(10));
        Self { heartbeat, election: (heartbeat * ELECTION.0, heartbeat * ELECTION.1) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBER: NodeId = NodeId(3);
    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_distant_member_is_reported_with_the_timeouts_that_it_needs() {
        let (mut distance, begin) = (Distance::new(300 * MS), Instant::now());
        let mut told = Vec::new();
        for second in 0..60 {
            if let Some(needed) = distance.look(begin + second * 1_000 * MS, MEMBER, 350 * MS) {
                told.push((second, needed));
            }
        }
        let needed = Needed { heartbeat: 180 * MS, election: (1_080 * MS, 1_440 * MS) };
        assert_eq!(told, [(4, needed), (34, needed)]);
    }

    #[test]
    fn a_busy_moment_is_no_distance() {
        let (mut distance, begin) = (Distance::new(300 * MS), Instant::now());
        for second in 0..100 {
            let round_trip = if second % 5 == 0 { 10 * MS } else { 190 * MS };
            assert_eq!(distance.look(begin + second * 1_000 * MS, MEMBER, round_trip), None);
        }
    }
}
