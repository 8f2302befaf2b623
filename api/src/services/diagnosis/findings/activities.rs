//! Findings about the background activities and outbound connections that nodes report through the `health` crate.

use std::collections::BTreeMap;

use cluster_proto::admin::{ExaminedNode, HealthCheck};
use health::Kind;

use super::{Findings, PROBLEM, WARNING, reports, span};

/// Adds one finding for each failing subject, in the words of the node where it is worst.
pub(super) fn judge(nodes: &[ExaminedNode], found: &mut Findings) {
    let rank = |check: &HealthCheck| (check.severity == PROBLEM, check.failing_ms);
    let mut subjects = BTreeMap::new();
    for report in reports(nodes) {
        for check in report.health.iter().filter(|check| is_finding(check, nodes)) {
            let (worst, ids) =
                subjects.entry((&check.code, &check.app, &check.name)).or_insert((check, Vec::new()));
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

/// Leaves out what `group` reports for nodes of every version: a missing link, and a node that does not respond at all.
fn is_finding(check: &HealthCheck, nodes: &[ExaminedNode]) -> bool {
    let is_down =
        |node: &ExaminedNode| node.report.is_none() && !node.is_older && node.id.to_string() == check.name;
    let is_repeated =
        check.code == Kind::Link.code() || (check.code == Kind::Peer.code() && nodes.iter().any(is_down));
    [PROBLEM, WARNING].contains(&check.severity.as_str()) && !is_repeated
}
