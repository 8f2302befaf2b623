//! Reports in `/readyz` whether a control node is a working member of its cluster, and if not, why and what to do.

use std::time::Duration;

use cluster_proto::{NodeId, raft_rpc::LogTrust};
use control::ControlHandle;
use raft_store::ProposeError;
use telemetry::{Condition, Health};
use tokio::time::sleep;

/// Some reasons change without a notification.
const POLL_EVERY: Duration = Duration::from_secs(1);
const LAST_RESORT: &str = "if a quorum of the nodes has lost its data, run `carillon cluster accept-loss`";

/// Updates the readiness until the control group stops. `has_joined`: the node is from `carillon setup` or `join`.
pub(super) async fn watch(control: ControlHandle, health: Health, has_joined: bool) {
    let mut leadership = control.leadership();
    let mut trust_changes = control.group().trust();
    let (own, _) = control.group().own();
    loop {
        let trust = match *trust_changes.borrow_and_update() {
            LogTrust::Trusted if control.group().is_catching_up() => LogTrust::CatchingUp,
            trust => trust,
        };
        // An operator who replaces one disk after another continues when the node is ready, so it must not be ready
        // before it votes again.
        let leader = leadership.borrow_and_update().leader.filter(|_| trust == LogTrust::Trusted);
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
                    obstacles if obstacles.is_empty() || trust == LogTrust::Removed => {
                        why_no_leader(own, trust, has_joined)
                    }
                    obstacles => format!("{}; {obstacles}", why_no_leader(own, trust, has_joined)),
                };
                health.unmet(Condition::Leader, why);
            }
        }
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() {
                return;
            },
            Ok(()) = trust_changes.changed() => {}
            () = sleep(POLL_EVERY) => {}
        }
    }
}

fn why_misplaced(own: NodeId, other: NodeId, address: &str) -> String {
    format!(
        "node {own} was started on {address}, where the cluster expects node {other}: start it on its own addresses, or \
         record the new ones with `carillon cluster add`"
    )
}

/// Explains why the node has no leader, given the trust in its log.
fn why_no_leader(own: NodeId, trust: LogTrust, has_joined: bool) -> String {
    match trust {
        LogTrust::Empty if has_joined => format!(
            "node {own} has no data, and is waiting for the leader of its cluster: `carillon doctor` on another \
             control node shows why"
        ),
        LogTrust::Empty => format!(
            "this node has no data: bootstrap a cluster with `carillon cluster init`, or add the node to one with \
             `carillon cluster add`; a former member rejoins automatically, unless node {own} already runs \
             elsewhere ({LAST_RESORT})"
        ),
        LogTrust::Lost => {
            format!("node {own} lost its data, and is rejoining its cluster ({LAST_RESORT})")
        }
        LogTrust::Suspect => format!(
            "the data directory of node {own} is a copy: the node votes again once a leader or all voters have \
             reported which entries it lacks ({LAST_RESORT})"
        ),
        LogTrust::Removed => format!(
            "node {own} was removed from the cluster: stop it, or add it again with `carillon cluster add`"
        ),
        LogTrust::CatchingUp => {
            format!("node {own} is catching up with the log, and cannot lead yet ({LAST_RESORT})")
        }
        LogTrust::Trusted => {
            "no leader is known: this node cannot reach a quorum of the control nodes".to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_says_what_to_do() {
        for (trust, what) in [
            (LogTrust::Empty, "cluster init"),
            (LogTrust::Trusted, "quorum"),
            (LogTrust::Lost, "is rejoining"),
            (LogTrust::Suspect, "accept-loss"),
            (LogTrust::Removed, "node 1 was removed"),
        ] {
            let why = why_no_leader(NodeId(1), trust, false);
            assert!(!why_no_leader(NodeId(1), trust, true).contains("cluster init"));
            assert!(why.contains(what), "{why}");
        }
    }
}
