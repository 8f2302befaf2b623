//! The findings and advice of `carillon doctor`, computed only from the reports of the nodes.
//!
//! `group` checks the control group, `differences` compares the nodes with each other, and `machine` checks each node by
//! itself. `restored` reports what a restore or recovery has paused, and `activities` which
//! background activities and outbound connections fail.

mod activities;
mod differences;
mod group;
mod held_level;
mod inbox;
mod machine;
mod restored;
#[cfg(test)]
mod tests;

use cluster_grpc::admin::{ExaminedNode, Finding, NodeReport};

pub use self::restored::restored_findings;

/// Something does not work, or soon will not.
pub const PROBLEM: &str = "problem";
/// It works, and somebody should act.
pub const WARNING: &str = "warning";
/// Worth knowing.
const NOTE: &str = "note";

/// These ask for production's keys or a public certificate, which a rehearsal never uses.
const NOT_FOR_REHEARSALS: [&str; 3] = ["setting-missing", "wake-key", "inbox-certificate"];

/// Returns the findings, the most severe first. Equal findings of several nodes are merged into one.
pub fn findings(nodes: &[ExaminedNode]) -> Vec<Finding> {
    let nodes: &[ExaminedNode] = &activities::without_foreign(nodes);
    let mut found = Findings::default();
    group::judge(nodes, &mut found);
    activities::judge(nodes, &mut found);
    differences::judge(nodes, &mut found);
    inbox::judge(nodes, &mut found);
    reports(nodes).for_each(|report| machine::judge(report, &mut found));
    reports(nodes).for_each(|report| held_level::judge(report, &mut found));
    if found.0.iter().any(|finding| finding.code == "rehearsal") {
        found.0.retain(|finding| !NOT_FOR_REHEARSALS.contains(&finding.code.as_str()));
    }
    found.0.sort_by_key(|finding| {
        [PROBLEM, WARNING, NOTE].iter().position(|severity| *severity == finding.severity)
    });
    found.0
}

#[derive(Debug, Default)]
struct Findings(Vec<Finding>);

impl Findings {
    fn add(
        &mut self,
        severity: &str,
        code: &str,
        nodes: &[u64],
        what: impl Into<String>,
        advice: impl Into<String>,
    ) {
        let what = what.into();
        let advice = advice.into();
        let is_same =
            |other: &&mut Finding| other.code == code && other.what == what && other.advice == advice;
        if let Some(same) = self.0.iter_mut().find(is_same) {
            same.nodes.extend(nodes);
            return same.nodes.dedup();
        }
        let severity = severity.to_owned();
        let code = code.to_owned();
        self.0.push(Finding { severity, code, nodes: nodes.to_vec(), what, advice });
    }
}

fn reports(nodes: &[ExaminedNode]) -> impl Iterator<Item = &NodeReport> {
    nodes.iter().filter_map(|node| node.report.as_ref())
}

/// Whether the node renews its own certificate, as those from `carillon setup` and `carillon join` do.
fn renews(report: &NodeReport) -> bool {
    report.changed_settings.get("tls.renew").is_some_and(|value| value == "true")
}

/// Formats node ids as `node 1` or `nodes 1, 2`.
fn named(ids: &[u64]) -> String {
    let all: Vec<_> = ids.iter().map(u64::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, all.join(", "))
}

/// Formats a duration in the largest unit that fits at least twice.
fn span(seconds: u64) -> String {
    let units = [("days", 86_400), ("h", 3_600), ("min", 60)];
    let (name, unit) = units.into_iter().find(|(_, unit)| seconds >= 2 * unit).unwrap_or(("s", 1));
    format!("{} {name}", seconds / unit)
}
