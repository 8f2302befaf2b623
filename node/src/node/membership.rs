//! Whether a control node takes part in its cluster, as `/readyz` tells.

use std::time::Duration;

use api::telemetry::{Condition, Health};
use cluster_proto::{NodeId, raft_rpc::Part};
use control::ControlHandle;
use raft_store::ProposeError;
use tokio::time::sleep;

/// Some reasons change without a notification.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const LAST_RESORT: &str = "if no majority has its data any more: `carillon cluster accept-loss`";

/// Ends with the control group.
pub(super) async fn watch(control: ControlHandle, health: Health) {
    let mut leadership = control.leadership();
    let mut parts = control.group().part();
    let (own, _) = control.group().own();
    loop {
        let part = match *parts.borrow_and_update() {
            Part::Full if control.group().is_catching_up() => Part::Returning,
            part => part,
        };
        // Who replaces one disk after the other goes on when the node is ready: not before it votes again.
        let leader = leadership.borrow_and_update().leader.filter(|_| part == Part::Full);
        let misplaced = control.group().misplaced();
        match (leader, &misplaced) {
            (_, Some((other, address))) => {
                health.unmet(Condition::Leader, why_misplaced(own, *other, address))
            }
            _ if control.group().displaces_old_voter() => {
                health.unmet(Condition::Leader, ProposeError::OldClusterRuns.to_string())
            }
            (Some(_), None) => health.met(Condition::Leader),
            (None, None) => {
                let why = match control.group().obstacles() {
                    obstacles if obstacles.is_empty() || part == Part::Removed => why_no_leader(own, part),
                    obstacles => format!("{}; {obstacles}", why_no_leader(own, part)),
                };
                health.unmet(Condition::Leader, why);
            }
        }
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() {
                return;
            },
            Ok(()) = parts.changed() => {}
            () = sleep(LOOK_EVERY) => {}
        }
    }
}

fn why_misplaced(own: NodeId, other: NodeId, address: &str) -> String {
    format!(
        "node {own} was started on {address}, where the cluster expects node {other}: start it on its own addresses, or \
         record the new ones with `carillon cluster add`"
    )
}

/// `part`: what the log of this node counts for.
fn why_no_leader(own: NodeId, part: Part) -> String {
    match part {
        Part::Empty => format!(
            "this node has no data: `carillon cluster init` founds a cluster, `carillon cluster add` takes it into one, and a \
             cluster that it belonged to brings it back by itself, unless node {own} runs elsewhere already ({LAST_RESORT})"
        ),
        Part::Lost => {
            format!("node {own} lost its data, and its cluster is bringing it back ({LAST_RESORT})")
        }
        Part::Doubted => format!(
            "the data directory of node {own} is a copy: it votes when a leader or all voters have told it what it lacks \
             ({LAST_RESORT})"
        ),
        Part::Removed => format!(
            "node {own} was removed from the cluster: stop it, or add it again with `carillon cluster add`"
        ),
        Part::Returning => {
            format!("node {own} is catching up with the log, and cannot lead yet ({LAST_RESORT})")
        }
        Part::Full => "no leader is known: no majority of the control nodes is reached".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_says_what_to_do() {
        for (part, what) in [
            (Part::Empty, "cluster init"),
            (Part::Full, "no majority"),
            (Part::Lost, "is bringing it back"),
            (Part::Doubted, "accept-loss"),
            (Part::Removed, "node 1 was removed"),
        ] {
            let why = why_no_leader(NodeId(1), part);
            assert!(why.contains(what), "{why}");
        }
    }
}
