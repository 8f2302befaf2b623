//! Publishes which node is the leader, but only while there is recent evidence of it.
//!
//! Raft's own view does not expire: a partitioned leader stays leader until it hears of another, and a follower keeps
//! its leader however long that leader is silent. This module reports no leader once there has been no evidence for
//! [`LED_WITHIN`]. Evidence is a quorum's response on the leader, and the leader's message on the other nodes.

use std::time::Duration;

use cluster_proto::NodeId;
use raft_store::{ControlGroup, LED_WITHIN, Leadership};
use tokio::{sync::watch, time::sleep};

/// The polling interval while there is no recent evidence of the leader.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Spawns the task that publishes the leadership. The task ends with the group.
pub(crate) fn follow(group: ControlGroup) -> watch::Receiver<Leadership> {
    let mut raft_view = group.leadership();
    let (told, receiver) = watch::channel(Leadership::default());
    tokio::spawn(health::task("leader_contact", async move {
        loop {
            let now = *raft_view.borrow_and_update();
            let age = evidence_age(&group, now);
            publish(&told, group.own().0, now, certain(now, age));
            tokio::select! {
                changed = raft_view.changed() => if changed.is_err() {
                    break;
                },
                () = sleep(next_check_in(age)), if now.leader.is_some() => {}
                () = told.closed() => return,
            }
        }
        told.send_modify(|last| *last = nobody(*last));
    }));
    receiver
}

/// Returns the age of the latest evidence of the node that Raft considers the leader.
fn evidence_age(group: &ControlGroup, now: Leadership) -> Option<Duration> {
    let leader = now.leader?;
    if leader == group.own().0 {
        return group.last_led().filter(|(term, _)| *term == now.term).map(|(_, ago)| ago);
    }
    group.heard(leader)
}

fn certain(raft_view: Leadership, age: Option<Duration>) -> Leadership {
    if age.is_some_and(|ago| ago < LED_WITHIN) { raft_view } else { nobody(raft_view) }
}

fn nobody(now: Leadership) -> Leadership {
    Leadership { leader: None, is_leader: false, ..now }
}

/// Returns the time until the evidence expires, but at least the polling interval.
fn next_check_in(age: Option<Duration>) -> Duration {
    age.and_then(|ago| LED_WITHIN.checked_sub(ago)).map_or(POLL_INTERVAL, |left| left.max(POLL_INTERVAL))
}

fn publish(told: &watch::Sender<Leadership>, own: NodeId, raft_view: Leadership, now: Leadership) {
    let before = *told.borrow();
    if before == now {
        return;
    }
    match (before, now) {
        (Leadership { is_leader: true, term, .. }, Leadership { leader: None, .. })
            if raft_view.is_leader =>
        {
            tracing::warn!(
                term,
                "the leader cannot reach a quorum; it accepts no edges and no API calls until a quorum responds"
            );
        }
        (Leadership { leader: Some(leader), .. }, Leadership { leader: None, .. }) if leader != own => {
            tracing::warn!(%leader, "this node has stopped hearing from the leader");
        }
        _ => {}
    }
    told.send_replace(now);
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADS: Leadership = Leadership { term: 3, leader: Some(NodeId(1)), is_leader: true };

    #[test]
    fn nobody_leads_of_whom_there_was_no_sign_for_a_while() {
        let nobody = Leadership { term: 3, leader: None, is_leader: false };
        let just = LED_WITHIN - Duration::from_millis(1);
        assert_eq!(certain(LEADS, Some(just)), LEADS);
        assert_eq!(certain(LEADS, Some(LED_WITHIN)), nobody);
        assert_eq!(certain(LEADS, None), nobody);
    }

    #[test]
    fn the_next_check_is_when_the_evidence_expires() {
        assert_eq!(next_check_in(Some(Duration::from_millis(500))), LED_WITHIN - Duration::from_millis(500));
        assert_eq!(next_check_in(Some(LED_WITHIN)), POLL_INTERVAL);
        assert_eq!(next_check_in(None), POLL_INTERVAL);
    }
}
