//! Findings about values that should be the same on all nodes: versions, clocks and some settings.

use std::collections::{BTreeMap, BTreeSet};

use cluster_grpc::admin::{ExaminedNode, NodeReport};

use super::{Findings, PROBLEM, WARNING, named, reports, span};

/// As much as the leader tolerates among control nodes.
const CLOCKS_DIFFER_MAX_MS: u64 = 2_000;

pub(super) fn judge(nodes: &[ExaminedNode], found: &mut Findings) {
    clocks(nodes, found);
    if let Some(values) = differing(nodes, |report| Some(&report.release)) {
        let advice = "upgrade all nodes to the same version; see docs/operate/upgrade.md";
        found.add(WARNING, "release", &[], format!("the nodes run different versions: {values}"), advice);
    }
    for key in reports(nodes).flat_map(|report| report.settings.keys()).collect::<BTreeSet<_>>() {
        if let Some(values) = differing(nodes, |report| report.settings.get(key)) {
            let advice = "give the key the same value in all nodes' configurations or, if `carillon cluster \
                          settings` lists it, set it there and remove it from all; until then, behaviour depends on which node a client reaches, \
                          or which node is the leader";
            found.add(
                WARNING,
                "setting-differs",
                &[],
                format!("{key} differs between nodes: {values}"),
                advice,
            );
        }
    }
}

/// Lists which nodes have which value, or returns `None` if all agree.
fn differing(nodes: &[ExaminedNode], value: impl Fn(&NodeReport) -> Option<&String>) -> Option<String> {
    let mut having: BTreeMap<&String, Vec<u64>> = BTreeMap::new();
    for report in reports(nodes) {
        if let Some(value) = value(report) {
            having.entry(value).or_default().push(report.id);
        }
    }
    let each: Vec<_> = having.iter().map(|(value, ids)| format!("{value} on {}", named(ids))).collect();
    (each.len() > 1).then(|| each.join("; "))
}

/// Compares each clock with the median; of two medians, with the one nearer to the examining node's clock. Half of each
/// round trip is tolerated, because a slow response proves nothing.
fn clocks(nodes: &[ExaminedNode], found: &mut Findings) {
    let mut all: Vec<_> = nodes.iter().filter(|node| node.report.is_some()).collect();
    all.sort_by_key(|node| node.clock_ahead_ms);
    let middle = [all.len().saturating_sub(1) / 2, all.len() / 2].into_iter().filter_map(|at| all.get(at));
    let Some(middle) = middle.min_by_key(|node| node.clock_ahead_ms.unsigned_abs()) else { return };
    for node in &all {
        let apart_ms = node.clock_ahead_ms.abs_diff(middle.clock_ahead_ms);
        if apart_ms > CLOCKS_DIFFER_MAX_MS + node.round_trip_ms / 2 + middle.round_trip_ms / 2 {
            let how = if node.clock_ahead_ms > middle.clock_ahead_ms { "ahead of" } else { "behind" };
            let what = format!(
                "the system clock is {} {how} the clock of node {}",
                span(apart_ms.saturating_add(500) / 1_000),
                middle.id
            );
            let advice = "correct the clock and synchronise it with NTP: credentials and certificates are checked against it";
            found.add(PROBLEM, "clock", &[node.id], what, advice);
        }
    }
}
