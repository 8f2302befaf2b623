//! Findings about what a restore or recovery has paused or held.
//!
//! `carillon restore` and `carillon cluster status` print these findings too.

use cluster_grpc::admin::{Finding, Restored};

use super::{Findings, PROBLEM, WARNING};

const OUTBOUND: &str = "outbound traffic (bridges, webhooks, wakes, login hooks, key fetches)";
/// Held pushes that a finding names.
const NAMED_MAX: usize = 20;

/// One finding for each thing that the operator must decide. `cluster` names the restored cluster.
pub fn restored_findings(state: &Restored, cluster: &str) -> Vec<Finding> {
    let mut found = Findings::default();
    if state.old_cluster_found {
        let what = format!("{cluster} has found the old cluster running, and has not fenced it");
        let advice = "to keep the old cluster, stop the restored nodes and start them with empty data directories; to keep the restored one, stop the \
                      old nodes and run `carillon cluster resume` on a restored node, or fence them with `carillon cluster resume \
                      --replace-running-cluster`";
        found.add(PROBLEM, "old-cluster", &[], what, advice);
    }
    if state.rehearsal {
        let what = format!("this cluster is a rehearsal: {OUTBOUND} stays paused, and no old node is fenced");
        found.add(WARNING, "rehearsal", &[], what, "for production, restore without --rehearsal");
    } else if !state.outbound_paused.is_empty() {
        let what = format!("{OUTBOUND} is paused, because {}", state.outbound_paused);
        let advice = match state.old_cluster_found {
            true => "first choose one of the two clusters",
            false => "if this cluster replaces the old one, run `carillon cluster resume`",
        };
        found.add(PROBLEM, "outbound-paused", &[], what, advice);
    }
    if state.delivery_paused {
        let advice = "recall the pushes that must not go out, then run `carillon cluster resume`";
        found.add(PROBLEM, "delivery-paused", &[], "all delivery to terminals is paused", advice);
    }
    if !state.held_pushes.is_empty() {
        let mut pushes: Vec<_> = state.held_pushes.iter().take(NAMED_MAX).map(u64::to_string).collect();
        pushes.extend((state.held_pushes.len() > NAMED_MAX).then(|| "and more".to_owned()));
        let what = format!(
            "releases that became due after the end of the restored data are held, because the old cluster may have sent or \
             recalled them: push {}",
            pushes.join(", ")
        );
        let advice = "recall each push with `carillon cancel PUSH`, or release it with `carillon resume PUSH` (both take --app)";
        found.add(WARNING, "held-releases", &[], what, advice);
    }
    found.0
}
