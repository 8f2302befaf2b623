//! Findings about the background activities and outbound connections that nodes report through the `health` crate.

use std::collections::BTreeMap;

use cluster_grpc::admin::{ExaminedNode, HealthCheck, NodeReport};
use health::Kind;

use super::{Findings, PROBLEM, WARNING, group, reports, span};

/// These concern the cluster, so their findings do not name the node that reports them.
const OF_CLUSTER: &[Kind] = &[
    Kind::Acme,
    Kind::BacklogDrops,
    Kind::BacklogFull,
    Kind::Bridge,
    Kind::BridgeLoss,
    Kind::ReceiptWebhook,
    Kind::EventWebhook,
    Kind::FallbackWebhook,
    Kind::FallbackBudget,
    Kind::FallbackPaused,
    Kind::FallbackHeld,
    Kind::WakeService,
    Kind::WakeForbidden,
    Kind::EdgeLost,
    Kind::TokenExpiry,
    Kind::TokenExpired,
    Kind::BackupAge,
    Kind::TwoClusters,
];

/// Leaves out the nodes that a leader has found to be of another cluster, whose reports would put the blame on healthy
/// nodes. If two leaders name each other, neither is believed.
pub(super) fn without_foreign(nodes: &[ExaminedNode]) -> Vec<ExaminedNode> {
    let leaders: Vec<_> = reports(nodes).filter(|report| foreign_ids(report).next().is_some()).collect();
    let is_believed =
        |leader: &NodeReport| !leaders.iter().any(|other| names(other, leader.id, leader.cluster_id));
    let is_foreign = |node: &ExaminedNode| {
        let cluster_id = node.report.as_ref().map_or(0, |report| report.cluster_id);
        leaders.iter().any(|leader| names(leader, node.id, cluster_id) && is_believed(leader))
    };
    nodes.iter().filter(|node| !is_foreign(node)).cloned().collect()
}

fn foreign_ids(leader: &NodeReport) -> impl Iterator<Item = u64> {
    let checks = leader.health.iter().filter(|check| check.code == Kind::TwoClusters.code());
    checks.filter_map(|check| check.name.parse().ok())
}

/// Whether `leader` reports this node as foreign. The real member has the same id, but reports the leader's cluster.
fn names(leader: &NodeReport, id: u64, cluster_id: u64) -> bool {
    (cluster_id == 0 || cluster_id != leader.cluster_id) && foreign_ids(leader).any(|foreign| foreign == id)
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
