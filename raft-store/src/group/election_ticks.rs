//! Pauses openraft's ticks while they cannot start an election.
//!
//! A tick only checks the election timeout, because [`super::heartbeat`] triggers the heartbeats. Each one wakes Raft's
//! thread and publishes its metrics. openraft keeps the phase of its ticks across a pause, so an election starts at the
//! same tick as without the pause.

use std::time::Duration;

use openraft::{Instant as _, RaftState};
use tokio::{sync::watch, time::sleep};

use crate::{Leadership, state_machine::Raft};

/// Runs until Raft stops. `timeout` is the minimum election timeout.
pub(crate) async fn pause_while_led(
    raft: Raft,
    mut leadership: watch::Receiver<Leadership>,
    timeout: Duration,
) {
    loop {
        let now = *leadership.borrow_and_update();
        let Ok(renewed) = raft.with_raft_state(RaftState::vote_last_modified).await else { return };
        let pause = pause(now, renewed.map(|at| at.elapsed()), timeout);
        raft.runtime_config().tick(pause.is_none() && !now.is_leader);
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            () = sleep(pause.unwrap_or(timeout)), if !now.is_leader => {}
        }
    }
}

/// How long a follower certainly starts no election, if its vote was last renewed `age` ago.
fn pause(now: Leadership, age: Option<Duration>, timeout: Duration) -> Option<Duration> {
    // Without a leader, an only voter campaigns at once.
    now.leader.and(age).and_then(|age| timeout.checked_sub(age)).filter(|left| !left.is_zero())
}

#[cfg(test)]
mod tests {
    use cluster_proto::NodeId;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(300);
    const FOLLOWS: Leadership = Leadership { term: 1, leader: Some(NodeId(2)), is_leader: false };

    #[test]
    fn ticks_resume_when_the_shortest_election_timeout_ends() {
        let after = |ms| pause(FOLLOWS, Some(Duration::from_millis(ms)), TIMEOUT);
        assert_eq!([after(20), after(300)], [Some(Duration::from_millis(280)), None]);
    }

    #[test]
    fn ticks_continue_without_a_leader_or_a_renewed_vote() {
        assert_eq!(pause(Leadership::default(), Some(Duration::ZERO), TIMEOUT), None);
        assert_eq!(pause(FOLLOWS, None, TIMEOUT), None);
    }
}
