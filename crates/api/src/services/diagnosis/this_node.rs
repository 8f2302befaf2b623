//! The `ThisNode` service, with which every node reports on itself. Its calls are never forwarded.

use std::{sync::Arc, time::Duration};

use cluster_grpc::admin::{self, this_node_server};
use cluster_proto::{
    AppId, Feature, NodeId, PushId,
    audit::{Act, Actor, Shelf},
};
use futures_util::{
    StreamExt as _,
    future::ready,
    stream::{BoxStream, once, unfold},
};
use net::live_trace::{Event, LiveTrace, Subject, Target, now_us};
use telemetry::{Health, History};
use tonic::{Request, Response, Status};

use super::{Machine, elections::Elections};
use crate::{
    auth::Authorizer,
    reason::Reason,
    services::{Services, validate},
    status,
};

/// Events in one message.
pub(super) const EVENTS_PER_MESSAGE: usize = 256;
/// A leader that is busier than this reports the health from its previous review.
const ASK_LEADER_MAX: Duration = Duration::from_millis(500);

/// The events of one node, or of all.
pub(super) type Events = BoxStream<'static, Result<admin::TraceResponse, Status>>;

/// The service with which a node reports on itself.
#[derive(Clone, Debug)]
pub(crate) struct ThisNode {
    pub(super) machine: Arc<dyn Machine>,
    pub(super) control: Option<(Services, Elections)>,
    authorizer: Authorizer,
    health: Health,
    pub(super) history: History,
}

impl ThisNode {
    pub(crate) fn new(
        machine: Arc<dyn Machine>,
        authorizer: Authorizer,
        health: Health,
        history: History,
    ) -> Self {
        Self { machine, control: None, authorizer, health, history }
    }

    pub(super) async fn own_report(&self) -> Result<admin::NodeReport, Status> {
        let tables = self.control.as_ref().map(|(services, _)| &services.tables);
        let settings =
            tables.filter(|tables| tables.has(Feature::ClusterSettings)).map(|tables| tables.settings());
        let machine = Arc::clone(&self.machine);
        let report = tokio::task::spawn_blocking(move || machine.report(settings));
        let mut report = report.await.map_err(|_| status::going_down())?;
        if let Some((services, elections)) = &self.control {
            report.cluster = Some(services.cluster_status().await);
            report.cluster_id = services.tables.lineage().map_or(0, |lineage| lineage.id.0);
            report.apps = services.tables.apps().len() as u64;
            let tables = &services.tables;
            let has_service = |app: &AppId| !tables.wake_settings(*app).services.is_empty();
            let waking = tables.waking_apps().into_iter().filter(has_service);
            report.apps_with_wakes = waking.filter_map(|app| tables.app_name(app)).take(10).collect();
            // A repair shows at once, unless the leader is too busy.
            let _ = tokio::time::timeout(ASK_LEADER_MAX, services.review_health()).await;
            report.elections_ago_ms = elections.ago_ms();
        }
        Ok(admin::NodeReport {
            id: self.machine.id().0,
            release: net::version::full().to_owned(),
            now_ms: self.authorizer.now_ms(),
            not_ready: self.health.reasons(),
            health: health::readings().iter().filter_map(failing).collect(),
            log: Some(self.machine.log()),
            ..report
        })
    }

    /// Those too that are draining, or have lost their link a moment ago.
    pub(super) async fn own_edges(&self) -> Vec<admin::Node> {
        let Some((services, _)) = &self.control else { return Vec::new() };
        let edges = services.control.edge_infos().await.into_iter();
        edges
            .map(|edge| admin::Node { id: edge.node.0, api: edge.addresses.api, ..Default::default() })
            .collect()
    }

    pub(super) fn own_log(&self, request: &admin::LogRequest) -> Result<admin::NodeLogLevel, Status> {
        self.is_meant(request.node)?;
        if let Some(admin::SetLogLevelRequest { filter, for_ms, .. }) = &request.change {
            let change = (!filter.is_empty()).then(|| (filter.as_str(), Duration::from_millis(*for_ms)));
            self.machine
                .change_log(change)
                .map_err(|why| validate::wrong(Reason::FieldInvalid, "filter", why))?;
        }
        Ok(self.machine.log())
    }

    pub(super) fn own_counts(&self, asked: admin::CountedRequest) -> Result<admin::CountedResponse, Status> {
        self.is_meant(asked.node)?;
        Ok(admin::CountedResponse {
            steps: self.history.between(asked.since_ms, asked.until_ms, asked.step_ms),
        })
    }

    pub(super) fn own_events(&self, request: admin::FollowRequest) -> Result<Events, Status> {
        self.is_meant(request.node)?;
        let trace = request.trace.unwrap_or_default();
        let subject = Subject { app: AppId(request.app_id), target: target(&trace)?, app_name: trace.app };
        let live_traces = self.machine.live_traces();
        let live_trace = live_traces
            .open(subject)
            .map_err(|full| Reason::TooManyTraces.status(format!("{full}: end another trace first")))?;
        request.waves.into_iter().for_each(|wave| live_traces.wave(PushId(wave), PushId(trace.push)));
        let events = unfold(live_trace, move |mut live_trace| async move {
            Some((Ok(next(&mut live_trace, request.node).await), live_trace))
        });
        Ok(once(ready(Ok(admin::TraceResponse::default()))).chain(events).boxed())
    }

    pub(super) async fn own_record(&self, act: Act) -> Result<(), Status> {
        let (services, _) =
            self.control.as_ref().ok_or_else(|| status::unavailable("this node is not the leader"))?;
        services.record(act).await
    }

    fn is_meant(&self, node: u64) -> Result<(), Status> {
        match self.machine.id().0 {
            own if own == node => Ok(()),
            own => Err(Reason::NodeNotFound
                .status(format!("node {own} responds at the address of the requested node"))),
        }
    }

    /// Checks the calling node's certificate. That node has already authorised its own caller.
    fn control_node<T>(&self, request: Request<T>) -> Result<T, Status> {
        self.authorizer.allow_node(&request)?;
        Ok(request.into_inner())
    }
}

/// Describes a subject unless it is healthy. The texts come from this node, so that any version can show a new kind.
fn failing(reading: &health::Reading) -> Option<admin::HealthCheck> {
    (reading.severity != health::Severity::Ok || !reading.why.is_empty()).then(|| admin::HealthCheck {
        code: reading.kind.code().to_owned(),
        app: reading.app.clone(),
        name: reading.name.clone(),
        severity: reading.severity.name().to_owned(),
        subject: reading.subject(),
        error: reading.why.clone(),
        failing_ms: reading.lasted.as_millis() as u64,
        advice: net::egress::advice(&reading.why).map_or_else(|| reading.advice(), str::to_owned),
    })
}

/// What a request wants followed.
pub(super) fn target(request: &admin::TraceRequest) -> Result<Target, Status> {
    match (request.terminal.as_str(), request.push) {
        ("", 0) => Err(validate::invalid(Reason::FieldMissing, "terminal", "name a terminal or a push")),
        ("", push) => Ok(Target::Push(PushId(push))),
        (terminal, 0) => validate::id("terminal", terminal.to_owned()).map(Target::Terminal),
        _ => Err(validate::invalid(
            Reason::FieldsConflict,
            "push",
            "terminal and push are both given: leave one out",
        )),
    }
}

/// What is done in one app is routine.
fn act(record: admin::AuditRecord) -> Act {
    let admin::AuditRecord { actor: name, token_id, certificate, from, via, action, app, what, .. } = record;
    let is_operator = token_id.is_empty();
    let id = if is_operator { certificate } else { token_id };
    let shelf = if app.is_empty() { Shelf::Administration } else { Shelf::Routine };
    Act { actor: Actor { name, id, is_operator, from, via: Some(NodeId(via)) }, action, app, what, shelf }
}

async fn next(live_trace: &mut LiveTrace, node: u64) -> admin::TraceResponse {
    let told = |Event { at_us, kind, terminal, push, detail }| admin::TraceEvent {
        at_us,
        node,
        kind: kind.to_owned(),
        terminal: terminal.map(String::from).unwrap_or_default(),
        push: push.unwrap_or_default().0,
        detail,
        lost: 0,
    };
    let mut events: Vec<_> = live_trace.next(EVENTS_PER_MESSAGE).await.into_iter().map(told).collect();
    let lost = live_trace.take_lost();
    if lost > 0 {
        let detail = format!("{lost} events were discarded, because they arrived faster than they were read");
        events.push(admin::TraceEvent { lost, ..remark(node, "lost", detail) });
    }
    admin::TraceResponse { events }
}

/// An event that is about the trace itself.
pub(super) fn remark(node: u64, kind: &str, detail: String) -> admin::TraceEvent {
    admin::TraceEvent { at_us: now_us(), node, kind: kind.to_owned(), detail, ..Default::default() }
}

#[tonic::async_trait]
impl this_node_server::ThisNode for ThisNode {
    type FollowStream = Events;

    async fn report(
        &self,
        request: Request<admin::ReportRequest>,
    ) -> Result<Response<admin::NodeReport>, Status> {
        self.authorizer.allow_node(&request)?;
        self.own_report().await.map(Response::new)
    }

    async fn check_certificate(
        &self,
        request: Request<admin::CheckCertificateRequest>,
    ) -> Result<Response<admin::CheckCertificateResponse>, Status> {
        let chain = login::certificate::read(&self.control_node(request)?.certificate)
            .map_err(|why| validate::wrong(Reason::FieldInvalid, "certificate", why))?;
        Ok(Response::new(self.machine.check_certificate(&chain)))
    }

    async fn edges(
        &self,
        request: Request<admin::EdgesRequest>,
    ) -> Result<Response<admin::EdgesResponse>, Status> {
        self.control_node(request)?;
        Ok(Response::new(admin::EdgesResponse { edges: self.own_edges().await }))
    }

    async fn log(
        &self,
        request: Request<admin::LogRequest>,
    ) -> Result<Response<admin::NodeLogLevel>, Status> {
        self.own_log(&self.control_node(request)?).map(Response::new)
    }

    async fn counted(
        &self,
        request: Request<admin::CountedRequest>,
    ) -> Result<Response<admin::CountedResponse>, Status> {
        self.own_counts(self.control_node(request)?).map(Response::new)
    }

    async fn collected(
        &self,
        request: Request<admin::CollectedRequest>,
    ) -> Result<Response<admin::CollectedResponse>, Status> {
        let admin::CollectedRequest { node, after_ms } = self.control_node(request)?;
        self.is_meant(node)?;
        Ok(Response::new(admin::CollectedResponse { steps: self.history.archive().page(after_ms) }))
    }

    async fn record(
        &self,
        request: Request<admin::AuditRecord>,
    ) -> Result<Response<admin::RecordResponse>, Status> {
        self.own_record(act(self.control_node(request)?)).await?;
        Ok(Response::new(admin::RecordResponse {}))
    }

    async fn follow(&self, request: Request<admin::FollowRequest>) -> Result<Response<Events>, Status> {
        self.own_events(self.control_node(request)?).map(Response::new)
    }
}
