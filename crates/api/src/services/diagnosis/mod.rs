//! The `Diagnosis` service: queries all nodes for problems, history, log filters and live traces.
//!
//! ```text
//!  caller ── token ──► any control node ── its own certificate ──► every node, at once
//!                      (`Diagnosis`)                               (`ThisNode`)
//! ```
//! The service needs no leader (but see `audit`), and a caller's token never reaches an edge this way. `nodes` finds
//! and calls the nodes, and [`findings`] evaluates their reports.

mod audit;
mod elections;
mod findings;
mod history;
mod log_level;
mod nodes;
mod this_node;
mod trace;

use std::{fmt::Debug, time::Duration};

use cluster_grpc::admin::{self, diagnosis_server, this_node_server::ThisNodeServer};
use cluster_proto::{NodeId, credential::Scope};
use futures_util::{StreamExt as _, future::join_all, stream::BoxStream};
use net::live_trace::LiveTraces;
use raft_store::ClusterSettings;
use rustls::pki_types::CertificateDer;
use tokio::task::JoinSet;
use tonic::{Request, Response, Status, service::Routes};

pub(crate) use self::this_node::ThisNode;
use self::{elections::Elections, nodes::Nodes};
pub use self::{
    findings::{PROBLEM, WARNING, findings, restored_findings},
    log_level::FOR_MAX_MS as LOG_LEVEL_FOR_MAX_MS,
    nodes::examine,
};
use super::{Services, page, setting_rules::SettingRules};
use crate::forward::channels::Channels;

/// How long one page of a trace is gathered.
const TRACE_PAGE_FOR: Duration = Duration::from_secs(10);

/// What only the program around the API knows of its node, or can do.
pub trait Machine: Debug + Send + Sync {
    /// Which node.
    fn id(&self) -> NodeId;

    /// Who follows terminals and pushes through it.
    fn live_traces(&self) -> &LiveTraces;

    /// Its roles, certificates, disk, files and settings; `cluster`: those that hold for all nodes. May block.
    fn report(&self, cluster: Option<ClusterSettings>) -> admin::NodeReport;

    /// Returns the rules for the cluster settings, if the program has a configuration.
    fn setting_rules(&self) -> Option<&(dyn SettingRules + Sync)> {
        None
    }

    /// What its listeners for terminals make of a client's certificates.
    fn check_certificate(&self, chain: &[CertificateDer<'_>]) -> admin::CheckCertificateResponse;

    /// What it logs.
    fn log(&self) -> admin::NodeLogLevel;

    /// Why a filter cannot be logged by.
    fn check_log(&self, filter: &str) -> Result<(), String>;

    /// Logs by a filter for a while; `None`: as it is configured.
    fn change_log(&self, change: Option<(&str, Duration)>) -> Result<(), String>;
}

/// The services of a node: `services` if it has the control role. What they need done meanwhile goes into `tasks`.
pub(crate) fn routes(
    mut here: ThisNode,
    services: Option<Services>,
    channels: Channels,
    tasks: &mut JoinSet<()>,
) -> Routes {
    let Some(services) = services else { return Routes::new(ThisNodeServer::new(here)) };
    let elections = Elections::default();
    tasks.spawn(health::task("elections", elections.clone().count(services.control.leadership())));
    here.control = Some((services.clone(), elections));
    let nodes = Nodes::new(here.clone(), services.clone(), channels);
    tasks.spawn(health::task(
        "deferred_audit",
        audit::record_once_led(nodes.clone(), services.loss_accepted.subscribe()),
    ));
    tasks.spawn(::health::task("history_collection", history::keep_collecting(nodes.clone())));
    Routes::new(ThisNodeServer::new(here))
        .add_service(diagnosis_server::DiagnosisServer::new(Diagnosis { services, nodes }))
}

#[derive(Clone, Debug)]
struct Diagnosis {
    services: Services,
    nodes: Nodes,
}

#[tonic::async_trait]
impl diagnosis_server::Diagnosis for Diagnosis {
    type TraceStream = BoxStream<'static, Result<admin::TraceResponse, Status>>;

    async fn examine(
        &self,
        request: Request<admin::ExamineRequest>,
    ) -> Result<Response<admin::ExamineResponse>, Status> {
        self.services.authorizer.allow(&request)?;
        let known = self.nodes.known().await;
        let nodes = join_all(known.iter().map(|node| self.nodes.examine(node))).await;
        let at_ms = self.services.authorizer.now_ms();
        Ok(Response::new(admin::ExamineResponse { findings: findings(&nodes), nodes, at_ms }))
    }

    async fn history(
        &self,
        request: Request<admin::HistoryRequest>,
    ) -> Result<Response<admin::HistoryResponse>, Status> {
        self.services.authorizer.allow(&request)?;
        let (nodes, asked) = (self.nodes.clone(), request.into_inner());
        let now_ms = self.services.authorizer.now_ms();
        self.services.read_long(move |_| history::of_all(&nodes, &asked, now_ms)).await?.map(Response::new)
    }

    async fn get_log_level(
        &self,
        request: Request<admin::GetLogLevelRequest>,
    ) -> Result<Response<admin::LogLevels>, Status> {
        self.services.authorizer.allow(&request)?;
        let nodes = self.chosen(request.get_ref().node).await?;
        Ok(Response::new(self.log_levels(&nodes, None).await))
    }

    async fn set_log_level(
        &self,
        request: Request<admin::SetLogLevelRequest>,
    ) -> Result<Response<admin::LogLevels>, Status> {
        let caller = self.services.authorizer.allow(&request)?;
        self.change_log_level(&caller, request.into_inner()).await.map(Response::new)
    }

    async fn trace(
        &self,
        request: Request<admin::TraceRequest>,
    ) -> Result<Response<Self::TraceStream>, Status> {
        let scope = if request.get_ref().terminal.is_empty() { Scope::Send } else { Scope::Terminals };
        let (caller, request) = self.services.authorizer.allow_stream(request)?;
        self.begin_trace(caller.also_needing(scope)?, request).await.map(Response::new)
    }

    async fn trace_page(
        &self,
        request: Request<admin::TraceRequest>,
    ) -> Result<Response<admin::TraceResponse>, Status> {
        let mut stream =
            self.trace(request).await?.into_inner().take_until(Box::pin(tokio::time::sleep(TRACE_PAGE_FOR)));
        let mut events = Vec::new();
        while events.len() < page::ITEMS_MAX
            && let Some(message) = stream.next().await
        {
            events.extend(message?.events);
        }
        Ok(Response::new(admin::TraceResponse { events }))
    }
}
