//! Findings about the control group: quorum, leadership, reachability, readiness and diverged replicas.

use std::collections::BTreeMap;

use cluster_grpc::admin::{self, ClusterStatusResponse, ExaminedNode, Finding, NodeReport, NodeStatus};
use health::Kind;

use super::{Findings, NOTE, PROBLEM, WARNING, named, renews, reports, restored_findings};

/// A single missed response to the leader is not worth a finding.
const SILENT_AFTER_MS: u64 = 3_000;
/// A lag of up to this many entries is replicated in a moment.
const BEHIND_MAX: u64 = 1_000;
/// More new leaders than restarting five nodes in turn brings, within the time below.
const ELECTIONS_MAX: usize = 5;
const ELECTIONS_WITHIN_MS: u64 = 10 * 60_000;
const WAITING_ADVICE: &str = "check that the other control nodes run, and reach this node's API port (TCP) and link \
    port (UDP); if their leader neither adds the node nor reports `join` within minutes, use `carillon cluster add`; \
    if all data is lost, see docs/operate/backup-restore.md";

pub(super) fn judge(nodes: &[ExaminedNode], found: &mut Findings) {
    let view = best_view(nodes);
    let is_bootstrapped = view.is_none_or(|(_, view)| members(view).next().is_some());
    let leader = view.and_then(|(_, view)| view.leader);
    match view {
        // The cluster exists elsewhere, and `unready` reports the nodes that wait for it.
        Some(_) if !is_bootstrapped && reports(nodes).any(is_waiting) => {}
        Some(_) if !is_bootstrapped => {
            let advice = "bootstrap a new cluster with `carillon cluster init`; if the cluster had data before, see \
                          docs/operate/backup-restore.md instead";
            found.add(
                PROBLEM,
                "not-founded",
                &[],
                "none of the responding control nodes belongs to a cluster",
                advice,
            );
        }
        Some((of, view)) => {
            match leader {
                None => leaderless(nodes, view, found),
                Some(leader) if leader == of => led(nodes, view, found),
                Some(_) => {}
            }
            voters(view, reports(nodes).any(renews), found);
            restored(view, found);
        }
        None => {}
    }
    nodes
        .iter()
        .filter(|node| node.report.is_none())
        .for_each(|node| silent(node, view.map(|(_, view)| view), found));
    let may_have_leader = may_have_leader(nodes);
    reports(nodes).for_each(|report| unready(report, is_bootstrapped, may_have_leader, found));
    split(nodes, found);
    digests(nodes, found);
    elections(nodes, found);
}

/// The old cluster and the restored one may share addresses, so the view need not be of the cluster that was asked.
fn restored(view: &ClusterStatusResponse, found: &mut Findings) {
    let nodes: Vec<_> = members(view).map(id).collect();
    let name = |node: &admin::Node| format!("node {} at {}", node.id, node.api);
    let names: Vec<_> = members(view).filter_map(|member| member.node.as_ref().map(name)).collect();
    let cluster = format!("the restored cluster ({})", names.join(", "));
    let findings = view.restored.iter().flat_map(|state| restored_findings(state, &cluster));
    found.0.extend(findings.map(|finding| Finding { nodes: nodes.clone(), ..finding }));
}

/// Returns the best view of the cluster and the node that has it: the leader's own, else one that knows a leader, else
/// that of the node which has applied most.
fn best_view(nodes: &[ExaminedNode]) -> Option<(u64, &ClusterStatusResponse)> {
    let views = reports(nodes).filter_map(|report| Some((report.id, report.cluster.as_ref()?)));
    views.max_by_key(|(of, view)| {
        (view.leader.map(|leader| (view.term, leader == *of)), members(view).next().is_some(), applied(view))
    })
}

fn id(node: &NodeStatus) -> u64 {
    node.node.as_ref().map_or(0, |node| node.id)
}

fn members(view: &ClusterStatusResponse) -> impl Iterator<Item = &NodeStatus> {
    view.nodes.iter().filter(|node| node.member != "none")
}

fn voter_ids(view: &ClusterStatusResponse) -> Vec<u64> {
    members(view).filter(|node| node.member == "voter").map(id).collect()
}

/// Returns the applied index of the node that has this view.
fn applied(view: &ClusterStatusResponse) -> u64 {
    view.nodes.iter().map(|node| node.applied).max().unwrap_or(0)
}

fn answers(nodes: &[ExaminedNode], id: u64) -> bool {
    nodes.iter().any(|node| node.id == id && (node.report.is_some() || node.is_older))
}

fn leaderless(nodes: &[ExaminedNode], view: &ClusterStatusResponse, found: &mut Findings) {
    let (here, away): (Vec<_>, Vec<_>) = voter_ids(view).into_iter().partition(|id| answers(nodes, *id));
    if here.len() <= away.len() {
        let what = format!(
            "only {} of {} voters respond: without a quorum, the cluster accepts no pushes or changes",
            here.len(),
            here.len() + away.len()
        );
        let advice = format!(
            "start {}; if the data is permanently lost, see \"Recover from a lost quorum\" in docs/operate/backup-restore.md",
            named(&away)
        );
        return found.add(PROBLEM, "no-majority", &[], what, advice);
    }
    let seen = if view.members.is_empty() { String::new() } else { format!(" ({})", view.members) };
    let what = format!(
        "a quorum of voters is running, but there is no leader: the cluster accepts no pushes or changes{seen}"
    );
    let advice = "an election takes a few seconds; if this persists, check that the nodes reach each other's link.address over UDP";
    found.add(PROBLEM, "no-leader", &[], what, advice);
}

/// Finds leaders that are not members of another leader's cluster. A leader that was merely replaced is still a member.
fn split(nodes: &[ExaminedNode], found: &mut Findings) {
    let views = reports(nodes).filter_map(|report| Some((report.id, report.cluster.as_ref()?)));
    let leaders: Vec<_> = views.filter(|(of, view)| view.leader == Some(*of)).collect();
    let is_stranger = |of: u64| leaders.iter().any(|(_, view)| members(view).all(|member| id(member) != of));
    let ids: Vec<_> = leaders.iter().map(|(of, _)| *of).filter(|of| is_stranger(*of)).collect();
    if !ids.is_empty() {
        let what =
            "split brain: these nodes lead separate clusters, for example after a restore on several nodes";
        let advice = "keep one cluster; stop the other nodes, move their data directories away, start them, and add \
                      them with `carillon cluster add`";
        found.add(PROBLEM, "split", &ids, what, advice);
    }
}

/// Adds the findings that need the leader's own view.
fn led(nodes: &[ExaminedNode], view: &ClusterStatusResponse, found: &mut Findings) {
    for member in members(view).filter(|member| answers(nodes, id(member))) {
        let behind = applied(view).saturating_sub(member.matched);
        if member.silent_ms >= SILENT_AFTER_MS {
            let link = member.node.as_ref().map_or("", |node| &node.link);
            let what = format!("the node is running, but the leader cannot reach it at {link}");
            let advice =
                "allow UDP to that address, and check the node's cluster.advertise_link and certificate";
            found.add(PROBLEM, "link", &[id(member)], what, advice);
        } else if behind > BEHIND_MAX && view.leader != Some(id(member)) {
            let advice =
                "if the lag does not shrink, check the node's disk and its network path to the leader";
            found.add(
                WARNING,
                "behind",
                &[id(member)],
                format!("the node is {behind} log entries behind the leader"),
                advice,
            );
        }
    }
    if !view.nodes.iter().any(|node| node.edge_linked) {
        let advice = "start a node with the role edge, and check its cluster.seeds";
        found.add(
            PROBLEM,
            "no-edge",
            &[],
            "no edge is linked to the leader, so terminals cannot connect",
            advice,
        );
    }
    if !view.tables.is_empty() {
        let differs = |node: &&NodeStatus| matches!(node.tables.as_str(), "differ" | "undecided");
        let ids: Vec<_> = members(view).filter(differs).map(id).collect();
        found.add(PROBLEM, "digests", &ids, &view.tables, Kind::Digests.advice());
    }
    if !view.upgrade.is_empty() {
        found.add(WARNING, "upgrade", &[], &view.upgrade, "finish the upgrade; see docs/operate/upgrade.md");
    }
}

fn voters(view: &ClusterStatusResponse, accepts_joins: bool, found: &mut Findings) {
    let count = voter_ids(view).len();
    let advice = match accepts_joins {
        true => "grow to three or five control nodes: `carillon join-token create` prints the command",
        false => "grow to three or five voters with `carillon cluster add` and `carillon cluster promote`",
    };
    if count < 3 {
        let what =
            format!("the cluster has only {count} of the 3 voters that it needs to survive the loss of one");
        found.add(WARNING, "voters", &[], what, advice);
    } else if count.is_multiple_of(2) {
        let what = format!("{count} voters tolerate no more failures than {} would", count - 1);
        found.add(WARNING, "voters", &[], what, "add a voter, or remove one with `carillon cluster remove`");
    }
    for learner in members(view).filter(|node| node.member == "learner") {
        let mut advice = format!("to make it a voter, run `carillon cluster promote {}`", id(learner));
        if accepts_joins {
            advice
                .insert_str(0, "a joined node is promoted when that makes three or five voters; otherwise, ");
        }
        found.add(
            NOTE,
            "learner",
            &[id(learner)],
            "the node is a learner: it receives the log but does not vote",
            advice,
        );
    }
}

fn silent(node: &ExaminedNode, view: Option<&ClusterStatusResponse>, found: &mut Findings) {
    // An address that the caller named: who listens there is not known.
    let ids: &[u64] = if node.id == 0 { &[] } else { &[node.id] };
    if node.is_older {
        let what = format!("the node at {} runs an older version that cannot be examined", node.api);
        return found.add(WARNING, "release", ids, what, "upgrade the node; see docs/operate/upgrade.md");
    }
    // Without a leader nobody can be removed.
    let is_member =
        view.is_some_and(|view| view.leader.is_some() && members(view).any(|member| id(member) == node.id));
    let gone = if is_member {
        format!("; if it is permanently gone, run `carillon cluster remove {}`", node.id)
    } else {
        String::new()
    };
    let advice = format!(
        "start the node; if it is running, make that address reachable from the control nodes, or correct \
         cluster.advertise_api{gone}"
    );
    found.add(PROBLEM, "unreachable", ids, format!("no report from {}: {}", node.api, node.error), advice);
}

pub(super) fn may_have_leader(nodes: &[ExaminedNode]) -> bool {
    best_view(nodes).is_none_or(|(_, view)| view.leader.is_some())
}

/// Whether the node has joined a cluster whose leader has not added it yet.
fn is_waiting(report: &NodeReport) -> bool {
    renews(report) && report.cluster.as_ref().is_some_and(|view| members(view).next().is_none())
}

/// Whether a missing link would be a fault of its own, rather than the result of having no leader or no cluster.
pub(super) fn could_link(report: &NodeReport, may_have_leader: bool) -> bool {
    may_have_leader
        && !is_waiting(report)
        && !report.not_ready.iter().any(|reason| reason.starts_with("leader: this node has no data"))
}

/// Reports the reasons of `/readyz`, except those that only repeat a health check or a finding about the whole cluster.
///
/// The reasons are matched by their first words, which nodes of older versions send too.
fn unready(report: &NodeReport, is_bootstrapped: bool, may_have_leader: bool, found: &mut Findings) {
    let has_check = |kind: Kind| report.health.iter().any(|check| check.code == kind.code());
    for reason in &report.not_ready {
        let (condition, why) = reason.split_once(": ").unwrap_or(("", reason));
        let (code, advice) = match condition {
            "leader" if is_waiting(report) => ("not-ready", WAITING_ADVICE),
            "leader" if !is_bootstrapped || (!may_have_leader && why.starts_with("no leader is known")) => {
                continue;
            }
            "link" if has_check(Kind::Link) || !could_link(report, may_have_leader) => continue,
            "guard" if has_check(Kind::Guard) => continue,
            "tables" if has_check(Kind::Digests) => continue,
            "drain" => {
                let advice =
                    format!("when the maintenance is over, run `carillon cluster undrain {}`", report.id);
                found.add(
                    WARNING,
                    "drained",
                    &[report.id],
                    "the node is drained and accepts no terminals",
                    advice,
                );
                continue;
            }
            "link" => ("link", Kind::Link.advice()),
            "certificate" if renews(report) => {
                ("link", "see the finding `renewal`; if the node has missed a CA rotation, let it join again")
            }
            "certificate" => {
                ("link", "give the node a certificate from this cluster's CA, and send it SIGHUP")
            }
            "apply" => (
                "not-ready",
                "check the node's disk and CPU; if they do not explain this, save `carillon doctor --bundle FILE` for a bug report",
            ),
            "tables" => ("digests", Kind::Digests.advice()),
            _ => ("not-ready", "if this persists, read the node's log"),
        };
        found.add(PROBLEM, code, &[report.id], format!("the node is not ready: {why}"), advice);
    }
}

/// The leader compares digests continuously. This check needs no leader, but compares only nodes that happen to have
/// applied the same index.
fn digests(nodes: &[ExaminedNode], found: &mut Findings) {
    let mut at: BTreeMap<u64, Vec<(u64, &str)>> = BTreeMap::new();
    for node in reports(nodes).flat_map(|report| &report.cluster).flat_map(|view| &view.nodes) {
        if node.applied > 0 {
            at.entry(node.applied).or_default().push((id(node), &node.digest));
        }
    }
    for (position, there) in at {
        if there.iter().any(|(_, digest)| *digest != there[0].1) {
            let ids: Vec<_> = there.iter().map(|(id, _)| *id).collect();
            let what = format!("the replicas have diverged: their digests differ at log index {position}");
            found.add(PROBLEM, "digests", &ids, what, Kind::Digests.advice());
        }
    }
}

fn elections(nodes: &[ExaminedNode], found: &mut Findings) {
    let lately = |report: &NodeReport| {
        report.elections_ago_ms.iter().filter(|ago| **ago < ELECTIONS_WITHIN_MS).count()
    };
    let count = reports(nodes).map(lately).max().unwrap_or(0);
    if count > ELECTIONS_MAX {
        let what = format!(
            "{count} leader elections in {} minutes; each one delays pushes",
            ELECTIONS_WITHIN_MS / 60_000
        );
        let advice = "check the control nodes for slow disks, busy CPUs and packet loss; if they are far \
                      apart, raise raft.election_timeout_min and raft.election_timeout_max";
        found.add(WARNING, "elections", &[], what, advice);
    }
}
