//! Asks each address of `--api` directly, and finds the addresses at which another cluster responds.
//!
//! The cluster does not know nodes without a link to it, nor any before it is bootstrapped. Node ids cannot tell
//! clusters apart, because most clusters have a node 1.

use std::error::Error;

use api::{
    diagnosis::{PROBLEM, examine},
    reason::{self, Reason},
};
use cluster_grpc::admin::{ExaminedNode, Finding, ReportRequest};
use futures_util::future::join_all;
use rustls::CertificateError;
use tonic::{Request, Response, Status, transport::Channel};

use crate::cli::client::{self, Client};

struct CheckedNode {
    node: ExaminedNode,
    /// Why the node's refusal suggests another cluster.
    mismatch: Option<&'static str>,
}

/// Returns the nodes, and a finding if they belong to several clusters. `client` then calls only the first cluster.
pub(super) async fn ask_each(client: &mut Client) -> (Vec<ExaminedNode>, Option<Finding>) {
    let asked = join_all(client.to_each(ReportRequest {}).into_iter().map(ask)).await;
    let (foreign, finding) = other_clusters(&asked).unzip();
    let foreign = foreign.unwrap_or_default();
    foreign.iter().for_each(|address| client.exclude(address));
    let mut own = asked.iter().map(|asked| &asked.node).filter(|node| !foreign.contains(&node.api));
    if let Some(node) = own.find(|node| examines_fully(node)) {
        client.prefer(&node.api);
    }
    // The reports of foreign nodes are kept, because the finding `split` is derived from them.
    let nodes = asked.into_iter().map(|asked| asked.node);
    (nodes.filter(|node| node.report.is_some() || !foreign.contains(&node.api)).collect(), finding)
}

/// A node of 0.2.0, which reports no advertised address, drops the health checks from the reports that it passes on. An
/// edge may forward the call to such a node, and a node that is not ready may not know all members.
fn examines_fully(node: &ExaminedNode) -> bool {
    let Some(report) = &node.report else { return false };
    report.control && report.not_ready.is_empty() && !report.advertised_api.is_empty()
}

async fn ask((address, channel, request): (String, Channel, Request<ReportRequest>)) -> CheckedNode {
    let mut mismatch = None;
    let report = async {
        let response = client::this_node(channel).report(request).await;
        mismatch = response.as_ref().err().and_then(mismatch_of);
        response.map(Response::into_inner)
    };
    let node = examine(address, report).await;
    CheckedNode { node, mismatch }
}

fn mismatch_of(status: &Status) -> Option<&'static str> {
    if reason::info(status).reason == Reason::TokenInvalid.name() {
        return Some("does not know the token");
    }
    // The signature is what fails if the two CAs have the same name.
    let errors = [CertificateError::UnknownIssuer, CertificateError::BadSignature];
    let errors = errors.map(|error| rustls::Error::from(error).to_string());
    std::iter::successors(Error::source(status), |error| (*error).source())
        .any(|cause| errors.iter().any(|error| cause.to_string().contains(error)))
        .then_some("has a certificate from another CA")
}

/// Returns the addresses whose cluster differs from that of the first node with a report, and the finding about them.
fn other_clusters(asked: &[CheckedNode]) -> Option<(Vec<String>, Finding)> {
    let cluster =
        |node: &ExaminedNode| node.report.as_ref().map(|report| report.cluster_id).filter(|id| *id != 0);
    let reporting = asked.iter().map(|asked| &asked.node).filter(|node| node.report.is_some());
    let first = reporting.min_by_key(|node| cluster(node).is_none())?;
    let difference = |CheckedNode { node, mismatch }: &CheckedNode| {
        let other = cluster(node).filter(|id| Some(*id) != cluster(first));
        let how =
            other.map(|id| format!("is node {} of cluster {id}", node.id)).or(mismatch.map(str::to_owned))?;
        Some((node.api.clone(), format!("{} {how}", node.api)))
    };
    let (foreign, differences): (Vec<_>, Vec<_>) = asked.iter().filter_map(difference).unzip();
    let own = cluster(first).map_or_else(|| "this cluster".to_owned(), |id| format!("cluster {id}"));
    let how = format!("{} is node {} of {own}, but {}", first.api, first.id, differences.join(", and "));
    (!foreign.is_empty()).then(|| (foreign, two_clusters(&how)))
}

/// Finds the `named` nodes that are ready, and so have a leader, but are not among those that the cluster `examined`.
/// This recognises nodes that report no cluster id, such as edges, even if both clusters have the same CA and keys.
pub(super) fn outsiders(named: &[ExaminedNode], examined: &[ExaminedNode]) -> Option<Finding> {
    let (leader, view) = examined.iter().find_map(|node| {
        let view = node.report.as_ref()?.cluster.as_ref()?;
        (view.leader == Some(node.id)).then_some((node, view))
    })?;
    let outsider = |node: &ExaminedNode| {
        let report = node.report.as_ref().filter(|report| report.not_ready.is_empty())?;
        let is_outsider = match examined.iter().find(|known| known.id == node.id) {
            Some(known) => {
                // An examining node of 0.2.0 drops this field from the reports that it passes on.
                let advertised = &known.report.as_ref()?.advertised_api;
                !advertised.is_empty() && *advertised != report.advertised_api
            }
            None => report.edge && view.nodes.iter().flat_map(|it| &it.node).all(|it| it.id != node.id),
        };
        is_outsider.then(|| format!("{} is node {} of another", node.api, node.id))
    };
    let found: Vec<_> = named.iter().filter_map(outsider).collect();
    let how = format!("{} leads the examined cluster, but {}", leader.api, found.join(", and "));
    (!found.is_empty()).then(|| two_clusters(&how))
}

fn two_clusters(how: &str) -> Finding {
    let advice = "give --api, contexts, back-ends and load balancers the addresses of one cluster only; stop the other \
                  cluster if it is left over from a restore or a second bootstrap";
    Finding {
        severity: PROBLEM.to_owned(),
        code: health::Kind::TwoClusters.code().to_owned(),
        nodes: Vec::new(),
        what: format!("more than one cluster responds at the given addresses: {how}"),
        advice: advice.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin::{ClusterStatusResponse, NodeReport};

    use super::*;

    /// Each node reports a cluster id, or refuses the token. Its address is its position.
    fn foreign(clusters: &[Option<u64>]) -> Vec<String> {
        let ask = |(position, cluster): (usize, &Option<u64>)| {
            let report = cluster.map(|cluster_id| NodeReport { id: 1, cluster_id, ..Default::default() });
            let node = ExaminedNode { id: 1, api: position.to_string(), report, ..Default::default() };
            CheckedNode { node, mismatch: cluster.is_none().then_some("refuses") }
        };
        other_clusters(&clusters.iter().enumerate().map(ask).collect::<Vec<_>>()).unwrap_or_default().0
    }

    #[test]
    fn only_a_ready_and_upgraded_control_node_is_preferred() {
        let current = NodeReport { control: true, advertised_api: "a:1".to_owned(), ..Default::default() };
        let reports = [
            None,
            Some(NodeReport { advertised_api: String::new(), ..current.clone() }),
            Some(NodeReport { control: false, ..current.clone() }),
            Some(NodeReport { not_ready: vec!["removed".to_owned()], ..current.clone() }),
            Some(current),
        ];
        let preferred = reports.map(|report| examines_fully(&ExaminedNode { report, ..Default::default() }));
        assert_eq!(preferred, [false, false, false, false, true]);
    }

    #[test]
    fn equal_node_ids_do_not_hide_another_cluster() {
        assert_eq!(foreign(&[Some(0), Some(7), Some(8), Some(7)]), ["2"]);
        assert_eq!(foreign(&[None, Some(7)]), ["0"]);
    }

    #[test]
    fn an_edge_is_foreign_if_it_is_linked_to_another_leader() {
        let node = |id: u64, advertised: &str, not_ready: Option<&str>| {
            let report = NodeReport {
                edge: true,
                advertised_api: advertised.to_owned(),
                not_ready: not_ready.into_iter().map(str::to_owned).collect(),
                cluster: (id == 1).then(|| ClusterStatusResponse { leader: Some(1), ..Default::default() }),
                ..Default::default()
            };
            ExaminedNode { id, report: Some(report), ..Default::default() }
        };
        let examined = [node(1, "a", None), node(2, "b", None)];
        let named = [node(2, "b", None), node(2, "c", None), node(3, "c", None), node(3, "c", Some("link"))];
        assert!(outsiders(&named, &examined[1..]).is_none(), "only a leader knows the edges");
        assert!(
            outsiders(&named[..1], &[node(1, "", None), node(2, "", None)]).is_none(),
            "examined by 0.2.0"
        );
        assert_eq!(named.map(|one| outsiders(&[one], &examined).is_some()), [false, true, true, false]);
    }

    #[test]
    fn neither_an_edge_nor_a_wrong_token_is_another_cluster() {
        assert!(foreign(&[Some(0), Some(7), Some(7)]).is_empty());
        assert!(foreign(&[None, None]).is_empty());
    }
}
