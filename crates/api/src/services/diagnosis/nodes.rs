//! Lists the cluster's nodes, and calls their `ThisNode` service. No call waits longer than [`ANSWER_WITHIN`].

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use cluster_grpc::admin::{self, this_node_client::ThisNodeClient};
use cluster_proto::{NodeId, join::Enrolment};
use futures_util::StreamExt as _;
use net::live_trace::now_us;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::{Code, Request, Response, Status, metadata::MetadataValue, transport::Channel};

use super::this_node::{Events, ThisNode};
use crate::{
    forward::{PERIODIC_HEADER, channels::Channels},
    reason::Reason,
    services::Services,
};

/// Time for a new connection over a long way, and for a control node to miss another.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// A node, and the address of its API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) id: u64,
    pub(super) api: String,
}

/// All nodes, as a control node reaches them. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Nodes {
    pub(super) here: ThisNode,
    pub(super) services: Services,
    /// Whether the calls are for the collection of history rather than for a caller.
    pub(super) is_periodic: bool,
    channels: Channels,
    /// As the last leader that was asked named them: nobody else knows them.
    edges: Arc<Mutex<Vec<admin::Node>>>,
}

impl Nodes {
    pub(super) fn new(here: ThisNode, services: Services, channels: Channels) -> Self {
        Self { here, services, is_periodic: false, channels, edges: Arc::default() }
    }

    /// This one, the members and the edges, by id.
    pub(super) async fn known(&self) -> Vec<Known> {
        let named = self.edges_of_leader().await;
        let mut edges = self.edges.lock();
        if let Some(mut named) = named {
            let tables = self.services.group().tables();
            named.retain(|edge| tables.enrolment(NodeId(edge.id)) != Some(Enrolment::Removed));
            *edges = with_addresses(named, &edges);
        }
        let mut all: BTreeMap<_, _> = edges.iter().map(|edge| (edge.id, edge.api.clone())).collect();
        let group = self.services.group();
        let members = group.members().into_iter().map(|member| (member.id, member.addresses));
        all.extend(members.chain([group.own()]).map(|(id, addresses)| (id.0, addresses.api)));
        all.into_iter().map(|(id, api)| Known { id, api }).collect()
    }

    /// Who leads, if this node knows.
    pub(super) fn leader(&self) -> Option<Known> {
        let leader = self.services.control.leadership().borrow().leader?;
        let member = self.services.group().members().into_iter().find(|member| member.id == leader)?;
        Some(Known { id: leader.0, api: member.addresses.api })
    }

    async fn edges_of_leader(&self) -> Option<Vec<admin::Node>> {
        let leader = self.leader()?;
        if self.is_here(&leader) {
            return timeout(ANSWER_WITHIN, self.here.own_edges()).await.ok();
        }
        let request = self.request(admin::EdgesRequest {});
        let answer = self.call(&leader, |mut node| async move { node.edges(request).await });
        answer.await.ok().map(|answer| answer.edges)
    }

    pub(super) async fn examine(&self, node: &Known) -> admin::ExaminedNode {
        let report = async {
            match self.is_here(node) {
                true => self.here.own_report().await,
                false => {
                    self.call(node, |mut node| async move { node.report(admin::ReportRequest {}).await })
                        .await
                }
            }
        };
        let examined = examine(node.api.clone(), report).await;
        match examined.id {
            other if examined.report.is_some() && other != node.id => {
                let error = format!("node {other} responds at this address");
                admin::ExaminedNode { id: node.id, report: None, error, ..examined }
            }
            _ => admin::ExaminedNode { id: node.id, ..examined },
        }
    }

    pub(super) async fn log(
        &self,
        node: &Known,
        change: Option<admin::SetLogLevelRequest>,
    ) -> Result<admin::NodeLogLevel, Status> {
        let request = admin::LogRequest { node: node.id, change };
        if self.is_here(node) {
            return self.here.own_log(&request);
        }
        self.call(node, |mut node| async move { node.log(request).await }).await
    }

    pub(super) async fn counted(
        &self,
        node: &Known,
        request: admin::CountedRequest,
    ) -> Result<admin::CountedResponse, Status> {
        let request = admin::CountedRequest { node: node.id, ..request };
        if self.is_here(node) {
            return self.here.own_counts(request);
        }
        let request = self.request(request);
        self.call(node, |mut node| async move { node.counted(request).await }).await
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self.is_periodic {
            request.metadata_mut().insert(PERIODIC_HEADER, MetadataValue::from_static("1"));
        }
        request
    }

    /// The node's live trace has started when this returns.
    pub(super) async fn follow(&self, node: &Known, request: admin::FollowRequest) -> Result<Events, Status> {
        let request = admin::FollowRequest { node: node.id, ..request };
        if self.is_here(node) {
            return self.here.own_events(request);
        }
        Ok(self.call(node, |mut node| async move { node.follow(request).await }).await?.boxed())
    }

    pub(super) fn is_here(&self, node: &Known) -> bool {
        node.id == self.here.machine.id().0
    }

    pub(super) async fn call<T, F>(
        &self,
        node: &Known,
        send: impl FnOnce(ThisNodeClient<Channel>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let channel =
            self.channels.to(&node.api).map_err(|error| Reason::NodeNotReady.status(error.to_string()))?;
        let answer = timeout(ANSWER_WITHIN, send(ThisNodeClient::new(channel))).await.unwrap_or_else(|_| {
            self.channels.forget(&node.api);
            Err(silent())
        });
        answer.map(Response::into_inner)
    }
}

/// A new leader has no address for an edge that has not linked to it yet. Such an edge keeps the address that it had
/// `before`, or is left out; if it never links, the leader reports it as lost.
fn with_addresses(named: Vec<admin::Node>, before: &[admin::Node]) -> Vec<admin::Node> {
    let complete = |edge: admin::Node| match edge.api.is_empty() {
        true => before.iter().find(|known| known.id == edge.id).cloned(),
        false => Some(edge),
    };
    named.into_iter().filter_map(complete).collect()
}

/// What comes of asking the node at `api` for its report. Its clock is compared with this machine's.
pub async fn examine(
    api: String,
    report: impl Future<Output = Result<admin::NodeReport, Status>>,
) -> admin::ExaminedNode {
    let began = Instant::now();
    let answer =
        timeout(ANSWER_WITHIN + Duration::from_millis(100), report).await.unwrap_or_else(|_| Err(silent()));
    let round_trip_ms = began.elapsed().as_millis() as u64;
    let examined = admin::ExaminedNode { api, round_trip_ms, ..Default::default() };
    match answer {
        Ok(report) => {
            let halfway_ms = (now_us() / 1_000).saturating_sub(round_trip_ms / 2);
            let clock_ahead_ms = (report.now_ms as i64).saturating_sub_unsigned(halfway_ms);
            admin::ExaminedNode { id: report.id, clock_ahead_ms, report: Some(report), ..examined }
        }
        Err(status) => admin::ExaminedNode {
            is_older: status.code() == Code::Unimplemented,
            error: why(&status),
            ..examined
        },
    }
}

/// Why a node did not answer as it should: of the transport's errors, the last cause says most.
pub(super) fn why(status: &Status) -> String {
    if status.code() == Code::Unimplemented {
        return "the node's release does not support this call: upgrade the node".to_owned();
    }
    let causes = std::iter::successors(std::error::Error::source(status), |error| error.source());
    net::tls::plain(&causes.last().map_or_else(|| status.message().to_owned(), ToString::to_string))
}

fn silent() -> Status {
    Reason::NodeNotReady.status(format!("no response in {} s", ANSWER_WITHIN.as_secs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edge_that_a_new_leader_awaits_is_never_called_at_an_empty_address() {
        let edge = |id, api: &str| admin::Node { id, api: api.to_owned(), ..Default::default() };
        let named = vec![edge(1, ""), edge(2, ""), edge(3, "new:1")];
        let before = [edge(1, "a:1"), edge(3, "old:1"), edge(4, "gone:1")];
        assert_eq!(with_addresses(named, &before), [edge(1, "a:1"), edge(3, "new:1")]);
    }
}
