//! Helpers for push tests: a back-end that fails over to another node, and terminals that record what they receive.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use cluster_grpc::admin::{
    Audience, CancelRequest, ClusterStatusRequest, ExplainRequest, ExplainResponse, IssueCredentialsRequest,
    ListTargetsRequest, NewTerminal, PushRequest, PushResponse, RegisterRequest, RegisterResponse,
    StatusRequest, StatusResponse, TargetState, audience::Of, cluster_client::ClusterClient,
    pushes_client::PushesClient, terminals_client::TerminalsClient,
};
use rumqttc::{AsyncClient, Event, MqttOptions, Packet, QoS};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};
use tonic::{
    Code, Request, Response, Status, Streaming,
    metadata::{Ascii, MetadataValue},
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint},
};

use crate::cluster::{Cluster, Node};

/// The timeout of every call and wait. It is generous, because test machines are shared.
pub const LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(30);
/// The DNS name in every node's certificate.
const TLS_NAME: &str = "carillon";

/// Returns the gRPC endpoint of a node.
pub fn endpoint(cluster: &Cluster, node: &Node) -> Result<Endpoint> {
    let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&cluster.ca)).domain_name(TLS_NAME);
    let endpoint = Endpoint::from_shared(format!("https://{}", node.at(node.ports.api)))?;
    Ok(endpoint.tls_config(tls)?.connect_timeout(Duration::from_secs(1)))
}

/// Returns the `authorization` header with the administrator's token.
pub fn bearer(cluster: &Cluster) -> Result<MetadataValue<Ascii>> {
    format!("Bearer {}", cluster.admin_token).parse().context("the admin token is not a valid header value")
}

/// A back-end with the administrator's token.
#[derive(Debug)]
pub struct BackEnd {
    nodes: Vec<Channel>,
    token: MetadataValue<Ascii>,
    turn: AtomicUsize,
}

impl BackEnd {
    /// Creates a back-end for all nodes of `cluster`. It connects on first use.
    pub fn new(cluster: &Cluster) -> Result<Self> {
        let channel = |node: &Node| Ok(endpoint(cluster, node)?.connect_lazy());
        let nodes = cluster.nodes.iter().map(channel).collect::<Result<_>>()?;
        Ok(Self { nodes, token: bearer(cluster)?, turn: AtomicUsize::new(0) })
    }

    /// Tries the nodes in turn until the call succeeds or fails definitely. A push needs an idempotency key.
    pub async fn call<M: Clone, T, F>(
        &self,
        message: M,
        call: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let deadline = Instant::now() + LIMIT;
        loop {
            let turn = self.turn.fetch_add(1, Ordering::Relaxed) % self.nodes.len();
            let mut request = Request::new(message.clone());
            request.metadata_mut().insert("authorization", self.token.clone());
            match timeout(LIMIT, call(self.nodes[turn].clone(), request)).await {
                Ok(Err(status)) if may_repeat(&status) && Instant::now() < deadline => sleep(PAUSE).await,
                Ok(answer) => return answer.map(Response::into_inner),
                Err(_) => panic!("a node did not respond within {LIMIT:?}"),
            }
        }
    }

    /// Registers terminals, at most 100,000.
    pub async fn register(&self, terminals: Vec<NewTerminal>) -> Result<RegisterResponse, Status> {
        self.call(RegisterRequest { app: String::new(), terminals }, |channel, request| async move {
            TerminalsClient::new(channel).register(request).await
        })
        .await
    }

    /// Registers terminals, and returns their credentials by terminal id.
    pub async fn credentials(&self, ids: Vec<String>) -> Result<BTreeMap<String, String>, Status> {
        let request = IssueCredentialsRequest { ids, ..Default::default() };
        let pages = self.call(request, |channel, request| async move {
            pages(TerminalsClient::new(channel).issue_credentials(request).await?).await
        });
        let credentials = pages.await?.into_iter().flat_map(|page| page.credentials);
        Ok(credentials.map(|credential| (credential.terminal, credential.token)).collect())
    }

    /// Sends a push.
    pub async fn push(&self, request: PushRequest) -> Result<PushResponse, Status> {
        self.call(request, |channel, request| async move { PushesClient::new(channel).push(request).await })
            .await
    }

    /// Returns the status of a push.
    pub async fn status(&self, push: u64) -> Result<StatusResponse, Status> {
        self.call(StatusRequest { push, app: String::new() }, |channel, request| async move {
            PushesClient::new(channel).status(request).await
        })
        .await
    }

    /// Polls the status of a push until `is_so` accepts it, and returns it. Panics on timeout.
    pub async fn status_when(
        &self,
        push: u64,
        what: &str,
        is_so: impl Fn(&StatusResponse) -> bool,
    ) -> Result<StatusResponse, Status> {
        let deadline = Instant::now() + LIMIT;
        loop {
            let status = self.status(push).await?;
            if is_so(&status) {
                return Ok(status);
            }
            assert!(Instant::now() < deadline, "timed out waiting for: {what}: {status:?}");
            sleep(PAUSE).await;
        }
    }

    /// Recalls a push.
    pub async fn cancel(&self, push: u64) -> Result<StatusResponse, Status> {
        self.call(CancelRequest { push, ..Default::default() }, |channel, request| async move {
            PushesClient::new(channel).cancel(request).await
        })
        .await
    }

    /// Returns why a terminal has or has not received a push.
    pub async fn explain(&self, push: u64, terminal: &str) -> Result<ExplainResponse, Status> {
        let request = ExplainRequest { push, app: String::new(), terminal: terminal.to_owned() };
        self.call(
            request,
            |channel, request| async move { PushesClient::new(channel).explain(request).await },
        )
        .await
    }

    /// Returns the terminals for which a push is in `state`.
    pub async fn targets(&self, push: u64, state: TargetState) -> Result<BTreeSet<String>, Status> {
        let request = ListTargetsRequest { push, state: state.into(), ..Default::default() };
        let pages = self.call(request, |channel, request| async move {
            pages(PushesClient::new(channel).list_targets(request).await?).await
        });
        Ok(pages.await?.into_iter().flat_map(|page| page.ids).collect())
    }

    /// Waits until the cluster has a leader, and returns its id.
    pub async fn leader(&self) -> Result<u64, Status> {
        let deadline = Instant::now() + LIMIT;
        loop {
            let status = self.call(ClusterStatusRequest {}, |channel, request| async move {
                ClusterClient::new(channel).status(request).await
            });
            if let Some(leader) = status.await?.leader {
                return Ok(leader);
            }
            assert!(Instant::now() < deadline, "the cluster has no leader");
            sleep(PAUSE).await;
        }
    }
}

/// Returns the audience that an expression selects.
pub fn expression(text: &str) -> Audience {
    Audience { of: Some(Of::Expression(text.to_owned())) }
}

/// Returns a request for a QoS 1 push whose payload is also its idempotency key.
pub fn push_to(audience: &str, payload: &str) -> PushRequest {
    PushRequest {
        audience: Some(expression(audience)),
        topic: "news".to_owned(),
        payload: payload.as_bytes().to_vec(),
        qos: 1,
        idempotency_key: payload.to_owned(),
        ..Default::default()
    }
}

/// Returns whether the call had no effect or an unknown outcome, so that it can be retried.
fn may_repeat(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::DeadlineExceeded)
}

/// Collects all messages of a finite response stream.
pub async fn pages<T>(answer: Response<Streaming<T>>) -> Result<Response<Vec<T>>, Status> {
    let mut stream = answer.into_inner();
    let mut all = Vec::new();
    while let Some(page) = stream.message().await? {
        all.push(page);
    }
    Ok(Response::new(all))
}

/// Polls until `is_so` returns true. Panics on timeout.
pub async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + LIMIT;
    while !is_so().await {
        assert!(Instant::now() < deadline, "timed out waiting for: {what}");
        sleep(PAUSE).await;
    }
}

/// An anonymous terminal that acknowledges every message, and reconnects to the next node after losing its connection.
/// Dropping it closes the connection.
#[derive(Debug)]
pub struct Device {
    received: Arc<Mutex<BTreeSet<String>>>,
    task: JoinHandle<()>,
}

impl Device {
    /// Connects to one of `ports` with a persistent session, and subscribes to `filter` if one is given.
    pub fn start(id: String, ports: Vec<u16>, filter: Option<&'static str>) -> Self {
        let received = Arc::<Mutex<BTreeSet<String>>>::default();
        let task = tokio::spawn(live(id, ports, filter, Arc::clone(&received)));
        Self { received, task }
    }

    /// Returns the payloads received so far.
    pub fn received(&self) -> BTreeSet<String> {
        self.received.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn live(
    id: String,
    ports: Vec<u16>,
    filter: Option<&'static str>,
    received: Arc<Mutex<BTreeSet<String>>>,
) {
    for port in ports.into_iter().cycle() {
        let mut options = MqttOptions::new(&id, "127.0.0.1", port);
        options.set_keep_alive(Duration::from_secs(30)).set_clean_session(false);
        // Each connection gets a new client, because a client keeps its unsent requests.
        let (client, mut events) = AsyncClient::new(options, 64);
        if let Some(filter) = filter
            && client.try_subscribe(filter, QoS::AtLeastOnce).is_err()
        {
            return;
        }
        while let Ok(event) = events.poll().await {
            if let Event::Incoming(Packet::Publish(publish)) = event {
                let text = String::from_utf8_lossy(&publish.payload).into_owned();
                received.lock().unwrap_or_else(PoisonError::into_inner).insert(text);
            }
        }
        sleep(PAUSE).await;
    }
}
