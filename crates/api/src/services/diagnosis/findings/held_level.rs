//! The finding about a node that holds the cluster's level.

use cluster_grpc::admin::NodeReport;

use super::{Findings, NOTE, WARNING};

pub(super) fn judge(report: &NodeReport, found: &mut Findings) {
    if report.changed_settings.get("cluster.hold_level").is_none_or(|value| value != "true") {
        return;
    }
    let Some(view) = &report.cluster else {
        let what = "the node is set to hold the level, but only a control node can do that";
        return found.add(
            NOTE,
            "level-held",
            &[report.id],
            what,
            "set CARILLON_HOLD_LEVEL=true on a control node",
        );
    };
    let own = view.nodes.iter().find(|status| status.node.as_ref().is_some_and(|node| node.id == report.id));
    // A node that is no member reports no level of its own.
    let Some(newest) = own.map(|status| status.level).filter(|level| *level > 0) else { return };
    let level = view.level;
    if level < newest {
        let what = format!(
            "the node holds the cluster at level {level}: all nodes can be rolled back, and the features of level \
             {newest} are off"
        );
        let advice =
            "to finish the upgrade, remove CARILLON_HOLD_LEVEL or cluster.hold_level, and restart the node";
        found.add(WARNING, "level-held", &[report.id], what, advice);
    } else {
        let what = format!(
            "the node is set to hold the level, but the cluster already has level {level}, and cannot be rolled back to \
             a version without it"
        );
        let advice = "remove CARILLON_HOLD_LEVEL or cluster.hold_level, or keep it to hold the next upgrade";
        found.add(NOTE, "level-held", &[report.id], what, advice);
    }
}
