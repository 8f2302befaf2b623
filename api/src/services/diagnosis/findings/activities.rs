//! Findings about the background activities and outbound connections that nodes report through the `health` crate.

use std::collections::BTreeMap;

use cluster_proto::admin::{ExaminedNode, HealthCheck};
use health::Kind;

use super::{Findings, PROBLEM, WARNING, group, reports, span};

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
            ids.push(report.id);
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
