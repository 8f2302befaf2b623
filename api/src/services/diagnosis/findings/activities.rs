//! Findings about the background activities and outbound connections that nodes report through the `health` crate.

use std::collections::BTreeMap;

use cluster_proto::admin::{ExaminedNode, HealthCheck};
use health::Kind;

use super::{Findings, PROBLEM, WARNING, group, reports, span};

/// The leader reports these for the cluster, so their findings do not name it.
const OF_CLUSTER: [Kind; 10] = [
    Kind::Bridge,
    Kind::BridgeLoss,
    Kind::ReceiptWebhook,
    Kind::EventWebhook,
    Kind::FallbackWebhook,
    Kind::WakeService,
    Kind::EdgeLost,
    Kind::TokenExpiry,
    Kind::BackupAge,
    Kind::TwoClusters,
];

/// Leaves out the nodes that a leader has found to be of another cluster, whose reports would put the blame on healthy
/// nodes. If two leaders name each other, neither is believed.
pub(super) fn without_foreign(nodes: &[ExaminedNode]) -> Vec<ExaminedNode> {
    let mut named: Vec<(u64, u64)> = Vec::new();
    for report in reports(nodes) {
        let checks = report.health.iter().filter(|check| check.code == Kind::TwoClusters.code());
        named.extend(checks.filter_map(|check| Some((report.id, check.name.parse::<u64>().ok()?))));
    }
    let is_named = |id: u64| named.iter().any(|(_, foreign)| *foreign == id);
    let is_foreign = |id: u64| named.iter().any(|(leader, foreign)| *foreign == id && !is_named(*leader));
    nodes.iter().filter(|node| !is_foreign(node.id)).cloned().collect()
}

/// Adds one finding for each failing subject, in the words of the node where it is worst.
pub(super) fn judge(nodes: &[ExaminedNode], found: &mut Findings) {
    let rank = |check: &HealthCheck| (check.severity == PROBLEM, check.failing_ms);
    let mut subjects = BTreeMap::new();
    let may_have_leader = group::may_have_leader(nodes);
    for report in reports(nodes) {
        let could_link = group::could_link(report, may_have_leader);
        for check in report.health.iter().filter(|check| is_finding(check, nodes, could_link)) {
            // Each edge has a link of its own, so one edge's cause says nothing about another's.
            let cause = (check.code == Kind::Link.code()).then_some(&check.error);
            let (worst, ids) =
                subjects.entry((&check.code, &check.app, &check.name, cause)).or_insert((check, Vec::new()));
            if rank(check) > rank(worst) {
                *worst = check;
            }
            if OF_CLUSTER.iter().all(|kind| check.code != kind.code()) {
                ids.push(report.id);
            }
        }
    }
    for (HealthCheck { code, severity, subject, error, failing_ms, advice, .. }, ids) in
        subjects.into_values()
    {
        let what = match failing_ms / 1_000 {
            0 => format!("{subject}: {error}"),
            seconds => format!("{subject}: {error} (for {})", span(seconds)),
        };
        found.add(severity, code, &ids, what, advice);
    }
}

/// Leaves out what only follows from a finding of `group`: a missing leader, or a node that does not respond at all.
fn is_finding(check: &HealthCheck, nodes: &[ExaminedNode], could_link: bool) -> bool {
    let is_down =
        |node: &ExaminedNode| node.report.is_none() && !node.is_older && node.id.to_string() == check.name;
    let names_node =
        [Kind::Peer, Kind::Snapshot, Kind::Readmission].iter().any(|kind| check.code == kind.code());
    let is_repeated =
        (check.code == Kind::Link.code() && !could_link) || (names_node && nodes.iter().any(is_down));
    [PROBLEM, WARNING].contains(&check.severity.as_str()) && !is_repeated
}
