//! Asks each address of `--api` directly, and finds the addresses at which another cluster responds.
//!
//! The cluster does not know nodes without a link to it, nor any before it is bootstrapped. Node ids cannot tell
//! clusters apart, because most clusters have a node 1.

use std::error::Error;

use api::{
    diagnosis::{PROBLEM, examine},
    reason::{self, Reason},
};
use cluster_proto::admin::{ExaminedNode, Finding, ReportRequest};
use futures_util::future::join_all;
use rustls::CertificateError;
use tonic::{Request, Response, Status, transport::Channel};

use crate::cli::client::{self, Client};

struct Asked {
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
    // The reports of foreign nodes are kept, because the finding `split` is derived from them.
    let nodes = asked.into_iter().map(|asked| asked.node);
    (nodes.filter(|node| node.report.is_some() || !foreign.contains(&node.api)).collect(), finding)
}

async fn ask((address, channel, request): (String, Channel, Request<ReportRequest>)) -> Asked {
    let mut mismatch = None;
    let report = async {
        let response = client::this_node(channel).report(request).await;
        mismatch = response.as_ref().err().and_then(mismatch_of);
        response.map(Response::into_inner)
    };
    let node = examine(address, report).await;
    Asked { node, mismatch }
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
fn other_clusters(asked: &[Asked]) -> Option<(Vec<String>, Finding)> {
    let cluster = |node: &ExaminedNode| node.report.as_ref().map(|report| report.cluster_id).filter(|id| *id != 0);
    let reporting = asked.iter().map(|asked| &asked.node).filter(|node| node.report.is_some());
    let first = reporting.min_by_key(|node| cluster(node).is_none())?;
    let difference = |Asked { node, mismatch }: &Asked| {
        let other = cluster(node).filter(|id| Some(*id) != cluster(first));
        let how = other.map(|id| format!("is node {} of cluster {id}", node.id)).or(mismatch.map(str::to_owned))?;
        Some((node.api.clone(), format!("{} {how}", node.api)))
    };
    let (foreign, differences): (Vec<_>, Vec<_>) = asked.iter().filter_map(difference).unzip();
    let own = cluster(first).map_or_else(|| "this cluster".to_owned(), |id| format!("cluster {id}"));
    let finding = Finding {
        severity: PROBLEM.to_owned(),
        code: health::Kind::TwoClusters.code().to_owned(),
        nodes: Vec::new(),
        what: format!(
            "more than one cluster responds at the given addresses: {} is node {} of {own}, but {}",
            first.api,
            first.id,
            differences.join(", and ")
        ),
        advice: "give --api, contexts, back-ends and load balancers the addresses of one cluster only; stop the other \
                 cluster if it is left over from a restore or a second bootstrap".to_owned(),
    };
    (!foreign.is_empty()).then_some((foreign, finding))
}

#[cfg(test)]
mod tests {
    use cluster_proto::admin::NodeReport;

    use super::*;

    /// Each node reports a cluster id, or refuses the token. Its address is its position.
    fn foreign(clusters: &[Option<u64>]) -> Vec<String> {
        let ask = |(position, cluster): (usize, &Option<u64>)| {
            let report = cluster.map(|cluster_id| NodeReport { id: 1, cluster_id, ..Default::default() });
            let node = ExaminedNode { id: 1, api: position.to_string(), report, ..Default::default() };
            Asked { node, mismatch: cluster.is_none().then_some("refuses") }
        };
        other_clusters(&clusters.iter().enumerate().map(ask).collect::<Vec<_>>()).unwrap_or_default().0
    }

    #[test]
    fn equal_node_ids_do_not_hide_another_cluster() {
        assert_eq!(foreign(&[Some(0), Some(7), Some(8), Some(7)]), ["2"]);
        assert_eq!(foreign(&[None, Some(7)]), ["0"]);
    }

    #[test]
    fn neither_an_edge_nor_a_wrong_token_is_another_cluster() {
        assert!(foreign(&[Some(0), Some(7), Some(7)]).is_empty());
        assert!(foreign(&[None, None]).is_empty());
    }
}
