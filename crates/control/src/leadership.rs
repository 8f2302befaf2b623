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
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Spawns the task that publishes the leadership. The task ends with the group.
pub(crate) fn follow(group: ControlGroup) -> watch::Receiver<Leadership> {
    let mut believed = group.leadership();
    let (told, receiver) = watch::channel(Leadership::default());
    tokio::spawn(health::task("leader_contact", async move {
        loop {
            let now = *believed.borrow_and_update();
            let sign = last_sign(&group, now);
            publish(&told, group.own().0, now, certain(now, sign));
            tokio::select! {
                changed = believed.changed() => if changed.is_err() {
                    break;
                },
                () = sleep(look_again(sign)), if now.leader.is_some() => {}
                () = told.closed() => return,
            }
        }
        told.send_modify(|last| *last = nobody(*last));
    }));
    receiver
}

/// Returns the age of the latest evidence of the node that Raft considers the leader.
fn last_sign(group: &ControlGroup, now: Leadership) -> Option<Duration> {
    let leader = now.leader?;
    if leader == group.own().0 {
        return group.last_led().filter(|(term, _)| *term == now.term).map(|(_, ago)| ago);
    }
    group.heard(leader)
}

fn certain(believed: Leadership, sign: Option<Duration>) -> Leadership {
    if sign.is_some_and(|ago| ago < LED_WITHIN) { believed } else { nobody(believed) }
}

fn nobody(now: Leadership) -> Leadership {
    Leadership { leader: None, is_leader: false, ..now }
}

/// Returns the time until the evidence expires, but at least the polling interval.
fn look_again(sign: Option<Duration>) -> Duration {
    sign.and_then(|ago| LED_WITHIN.checked_sub(ago)).map_or(LOOK_EVERY, |left| left.max(LOOK_EVERY))
}

fn publish(told: &watch::Sender<Leadership>, own: NodeId, believed: Leadership, now: Leadership) {
    let before = *told.borrow();
    if before == now {
        return;
    }
    match (before, now) {
        (Leadership { is_leader: true, term, .. }, Leadership { leader: None, .. }) if believed.is_leader => {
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
    fn it_looks_again_when_the_last_sign_grows_too_old() {
        assert_eq!(look_again(Some(Duration::from_millis(500))), LED_WITHIN - Duration::from_millis(500));
        assert_eq!(look_again(Some(LED_WITHIN)), LOOK_EVERY);
        assert_eq!(look_again(None), LOOK_EVERY);
    }
}
