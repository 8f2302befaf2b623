//! `carillon doctor`: collects a report from every node, and prints the findings that `api::diagnosis` derives from
//! them.
//!
//! The nodes at `--api` are also asked directly, so the command works without a leader and before the cluster is
//! bootstrapped.

mod addresses;
mod bundle;

use std::path::PathBuf;

use api::diagnosis::{PROBLEM, WARNING, findings};
use clap::Args;
use cluster_grpc::admin::{self, ExaminedNode};
use net::live_trace::now_us;
use serde::Serialize;

use self::bundle::Bundle;
use crate::cli::{
    Failure,
    client::{Client, Repeat, rpc},
    output::{Out, is_hidden, table},
};

#[derive(Debug, Args)]
#[command(
    after_help = "Exit status: 0 if no problem was found, 1 if there is a problem or no node could be reached."
)]
pub(super) struct DoctorArgs {
    /// Also exit with status 1 if there are warnings
    #[arg(long)]
    pub strict: bool,
    /// Leave out the findings with these codes, separated by commas; may be repeated
    #[arg(long, value_name = "CODE", value_delimiter = ',')]
    ignore: Vec<String>,
    /// Also write what a bug report needs to this file (JSON), without secrets or payloads
    #[arg(long, value_name = "FILE")]
    bundle: Option<PathBuf>,
}

#[derive(Serialize)]
struct Diagnosis {
    problems: usize,
    warnings: usize,
    findings: Vec<Finding>,
    nodes: Vec<Node>,
}

#[derive(Serialize)]
struct Finding {
    severity: String,
    code: String,
    nodes: Vec<u64>,
    what: String,
    advice: String,
}

#[derive(Serialize)]
struct Node {
    id: u64,
    api: String,
    /// ready, not-ready, older, unreachable.
    state: &'static str,
    roles: Vec<&'static str>,
    is_leader: bool,
    release: String,
}

pub(super) async fn run(args: DoctorArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let bundle = args.bundle.as_deref().map(Bundle::create).transpose()?;
    let (named, mut other_cluster) = addresses::ask_each(client).await;
    let asked = client.call(admin::ExamineRequest {}, rpc!(diagnosis.examine).with_repeat(Repeat::Slow));
    let (nodes, failure) = match asked.await {
        Ok(answer) => {
            other_cluster = other_cluster.or_else(|| addresses::outsiders(&named, &answer.nodes));
            (joined(answer, named), None)
        }
        Err(failure) => (named, Some(failure)),
    };
    let found: Vec<_> =
        other_cluster.into_iter().chain(failure.as_ref().map(unasked)).chain(findings(&nodes)).collect();
    if let Some(bundle) = bundle {
        bundle.write(&found, &nodes, failure.is_none().then_some(client)).await?;
    }
    if let Some(failure) = failure.filter(|_| nodes.iter().all(|node| node.report.is_none())) {
        return Err(failure);
    }
    let diagnosis =
        Diagnosis::of(found.into_iter().filter(|finding| !args.ignore.contains(&finding.code)), &nodes);
    out.result(&diagnosis, || diagnosis.for_people())?;
    match diagnosis.problems > 0 || (args.strict && diagnosis.warnings > 0) {
        true => Err(Failure::Refused(diagnosis.summary())),
        false => Ok(()),
    }
}

/// Merges the nodes that the cluster examined with those of `--api` that it does not know. An address that does not
/// respond counts only while there is no leader: it may belong to a removed node, or to a node that the cluster knows
/// by another address.
fn joined(answer: admin::ExamineResponse, named: Vec<ExaminedNode>) -> Vec<ExaminedNode> {
    let ahead_ms = ((now_us() / 1_000) as i64).saturating_sub_unsigned(answer.at_ms);
    let mut nodes = answer.nodes;
    let is_led = nodes
        .iter()
        .any(|node| node.report.iter().flat_map(|it| &it.cluster).any(|view| view.leader.is_some()));
    for node in named {
        let is_new = match node.report {
            Some(_) => nodes.iter().all(|known| known.id != node.id),
            None => !is_led && nodes.iter().all(|known| known.api != node.api),
        };
        if is_new {
            nodes.push(ExaminedNode { clock_ahead_ms: node.clock_ahead_ms.saturating_add(ahead_ms), ..node });
        }
    }
    nodes.sort_by_key(|node| node.id);
    nodes
}

fn unasked(failure: &Failure) -> admin::Finding {
    admin::Finding {
        severity: PROBLEM.to_owned(),
        code: "no-control-node".to_owned(),
        nodes: Vec::new(),
        what: format!("no control node could examine the cluster: {failure}"),
        advice: "start the control nodes, or give --api the address of one that runs this release".to_owned(),
    }
}

impl Diagnosis {
    fn of(findings: impl Iterator<Item = admin::Finding>, nodes: &[ExaminedNode]) -> Self {
        let finding = |admin::Finding { severity, code, nodes, what, advice }| Finding {
            severity,
            code,
            nodes,
            what,
            advice,
        };
        let findings: Vec<_> = findings.map(finding).collect();
        let count = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
        Self {
            problems: count(PROBLEM),
            warnings: count(WARNING),
            nodes: nodes.iter().map(Node::of).collect(),
            findings,
        }
    }

    fn for_people(&self) -> String {
        let rows: Vec<_> = self.nodes.iter().map(Node::row).collect();
        let mut parts = vec![table(&["NODE", "API", "ROLES", "RELEASE", "STATE"], &rows)];
        parts.extend(self.findings.iter().map(Finding::for_people));
        if self.problems == 0 {
            parts.push(self.summary());
        }
        parts.join("\n\n")
    }

    fn summary(&self) -> String {
        let count = |count, what| format!("{count} {what}{}", if count == 1 { "" } else { "s" });
        match self.problems + self.warnings {
            0 => "nothing is wrong".to_owned(),
            _ => format!("{}, {}", count(self.problems, "problem"), count(self.warnings, "warning")),
        }
    }
}

impl Finding {
    fn for_people(&self) -> String {
        let ids: Vec<_> = self.nodes.iter().map(u64::to_string).collect();
        let place = match ids.len() {
            0 => String::new(),
            1 => format!(", node {}", ids[0]),
            _ => format!(", nodes {}", ids.join(", ")),
        };
        // Remove line breaks, so that text from a node cannot pose as a separate finding.
        let [what, advice] = [&self.what, &self.advice].map(|text| text.replace(is_hidden, " "));
        format!("{} {}{place}: {what}\n  to do: {advice}", self.severity.to_uppercase(), self.code)
    }
}

impl Node {
    fn of(node: &ExaminedNode) -> Self {
        let state = match &node.report {
            Some(report) if report.not_ready.is_empty() => "ready",
            Some(_) => "not-ready",
            None if node.is_older => "older",
            None => "unreachable",
        };
        let report = node.report.clone().unwrap_or_default();
        let roles = [(report.control, "control"), (report.edge, "edge")];
        Self {
            id: node.id,
            api: node.api.clone(),
            state,
            roles: roles.into_iter().filter_map(|(has, role)| has.then_some(role)).collect(),
            is_leader: report.cluster.is_some_and(|view| view.leader == Some(node.id)),
            release: report.release,
        }
    }

    fn row(&self) -> Vec<String> {
        let id = if self.id == 0 { "?".to_owned() } else { self.id.to_string() };
        let state = format!("{}{}", self.state, if self.is_leader { ", leads" } else { "" });
        vec![id, self.api.clone(), self.roles.join(","), self.release.clone(), state]
    }
}
