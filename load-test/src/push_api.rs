//! The client of Carillon's gRPC API.
//!
//! Calls go to the leader, which saves a hop, and to the next node if the leader does not respond. A call that was not
//! executed, or whose outcome is unknown, is retried.

use std::{
    cell::Cell,
    path::PathBuf,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_grpc::admin::{
    Audience, ClusterStatusRequest, CreateAppRequest, Credential, DeleteTerminalsRequest, DrainRequest,
    Drains, GetDrainsRequest, IssueCredentialsRequest, NewTerminal, NodeRequest, OptOutRequest,
    PushBatchRequest, PushRequest, PushResponse, PushResult, ReceiptsRequest, ReceiptsResponse,
    RegisterRequest, StatusRequest, StatusResponse, apps_client::AppsClient,
    audiences_client::AudiencesClient, cluster_client::ClusterClient, pushes_client::PushesClient,
    terminals_client::TerminalsClient,
};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Request, Response, Status, Streaming,
    metadata::{Ascii, MetadataValue},
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint},
};

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// The time limit of one attempt, which is as long as a node waits for a commit.
const TRY_WITHIN: Duration = Duration::from_secs(15);
/// The time limit for all attempts of a call, which is longer than any election.
const CALL_WITHIN: Duration = Duration::from_secs(60);
/// The time limit of the first call, which is short because the address may be wrong.
const FIRST_WITHIN: Duration = Duration::from_secs(8);
/// The time limit of a deletion, which may cover millions of terminals.
const DELETE_WITHIN: Duration = Duration::from_secs(3_600);
const PAUSE: Duration = Duration::from_millis(20);
/// The name in every node's certificate.
const TLS_NAME: &str = "carillon";
/// The most terminals in one call. The response is held in memory, at a few kilobytes per terminal with many edges.
pub(crate) const TERMINALS_PER_CALL: usize = 10_000;
/// A page of credentials can be large, because each credential lists all edges.
const PAGE_LEN_MAX: usize = 64 * 1024 * 1024;

/// How the API is reached: over TLS if a CA is given.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    pub(crate) addresses: Vec<String>,
    pub(crate) token: Option<String>,
    pub(crate) ca: Option<PathBuf>,
}

impl Access {
    /// Returns `HOST:PORT` of an address that may be a URL.
    pub(crate) fn bare(address: &str) -> &str {
        address.trim_start_matches("http://").trim_start_matches("https://").trim_end_matches('/')
    }
}

/// Clones share their connections.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    nodes: Rc<[Node]>,
    /// The index of the node that gets the next call.
    at: Rc<Cell<usize>>,
    token: Option<MetadataValue<Ascii>>,
    /// The number of retries so far.
    repeated: Rc<Cell<u64>>,
    /// The time limit for all attempts of a call.
    patience: Duration,
}

#[derive(Debug)]
struct Node {
    address: String,
    channel: Channel,
}

impl Api {
    pub(crate) async fn connect(access: &Access) -> Result<Self> {
        let tls = access.ca.as_ref().map(|path| {
            let ca = carillon_text::read(path)
                .with_context(|| format!("read the CA certificate {}", path.display()))?;
            let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
            Ok::<_, anyhow::Error>(tls.domain_name(TLS_NAME))
        });
        let tls = tls.transpose()?;
        let nodes: Rc<[Node]> =
            access.addresses.iter().map(|address| Node::new(address, tls.as_ref())).collect::<Result<_>>()?;
        let bearer = |token: &String| format!("Bearer {token}").parse::<MetadataValue<Ascii>>();
        let token = access.token.as_ref().map(bearer).transpose();
        let token = token.context("the API token contains invalid characters; check --token")?;
        let at = Rc::default();
        let repeated = Rc::default();
        let patience = FIRST_WITHIN;
        let mut api = Self { nodes, at, token, repeated, patience };
        let found = api.turn_to_leader().await;
        found.context(
            "connect to Carillon's API; except for `carillon dev`, it needs --ca with the cluster's CA",
        )?;
        api.patience = CALL_WITHIN;
        Ok(api)
    }

    pub(crate) async fn leader(&self) -> Result<u64> {
        Ok(self.find_leader().await?.0)
    }

    /// Starts draining a node, without waiting for the drain to finish.
    pub(crate) async fn drain(&self, id: u64) -> Result<Drains> {
        self.call("drain a node", DrainRequest { id, rate: 0 }, async |channel, request| {
            ClusterClient::new(channel).drain(request).await
        })
        .await
    }

    pub(crate) async fn undrain(&self, id: u64) -> Result<Drains> {
        self.call("undrain a node", NodeRequest { id }, async |channel, request| {
            ClusterClient::new(channel).undrain(request).await
        })
        .await
    }

    pub(crate) async fn drains(&self) -> Result<Drains> {
        self.call("query the drains", GetDrainsRequest {}, async |channel, request| {
            ClusterClient::new(channel).get_drains(request).await
        })
        .await
    }

    pub(crate) fn repeated(&self) -> u64 {
        self.repeated.get()
    }

    /// Creates an app, unless it exists.
    pub(crate) async fn create_app(&self, name: String) -> Result<()> {
        self.create_app_with(CreateAppRequest { name, ..Default::default() }).await
    }

    pub(crate) async fn create_app_with(&self, request: CreateAppRequest) -> Result<()> {
        let created = self.call("create an app", request, async |channel, request| {
            AppsClient::new(channel).create(request).await
        });
        created.await.map(drop)
    }

    /// Registers the terminals if necessary, and returns their credentials. Takes at most [`TERMINALS_PER_CALL`] ids.
    pub(crate) async fn issue_credentials(&self, app: String, ids: Vec<String>) -> Result<Vec<Credential>> {
        let terminals = ids.len();
        let request = IssueCredentialsRequest { app, ids, ..Default::default() };
        let issued = self.call("issue credentials", request, async |channel, request| {
            let mut client = TerminalsClient::new(channel).max_decoding_message_size(PAGE_LEN_MAX);
            let mut stream = client.issue_credentials(request).await?.into_inner();
            let mut credentials = Vec::new();
            while let Some(page) = stream.message().await? {
                credentials.extend(page.credentials);
            }
            Ok::<_, Status>(Response::new(credentials))
        });
        let issued = issued.await?;
        ensure!(
            issued.len() == terminals,
            "{} credentials were issued for {terminals} terminals",
            issued.len()
        );
        Ok(issued)
    }

    /// Registers terminals in the default app.
    pub(crate) async fn register(&self, ids: impl Iterator<Item = String>) -> Result<()> {
        self.register_in("", ids.map(|id| NewTerminal { id, ..Default::default() })).await
    }

    pub(crate) async fn register_in(
        &self,
        app: &str,
        mut all: impl Iterator<Item = NewTerminal>,
    ) -> Result<()> {
        loop {
            let terminals: Vec<_> = all.by_ref().take(TERMINALS_PER_CALL).collect();
            if terminals.is_empty() {
                return Ok(());
            }
            let request = RegisterRequest { app: app.to_owned(), terminals };
            let registered = self.call("register terminals", request, async |channel, request| {
                TerminalsClient::new(channel).register(request).await
            });
            registered.await?;
        }
    }

    pub(crate) async fn opt_out(&self, request: OptOutRequest) -> Result<()> {
        let added = self.call("add opt-outs", request, async |channel, request| {
            AudiencesClient::new(channel).opt_out(request).await
        });
        added.await.map(drop)
    }

    /// A call that times out is repeated, and continues where it was interrupted.
    pub(crate) async fn delete_terminals(&self, app: &str, audience: Audience) -> Result<()> {
        let request =
            DeleteTerminalsRequest { app: app.to_owned(), ids: Vec::new(), audience: Some(audience) };
        let patient = Self { patience: DELETE_WITHIN, ..self.clone() };
        let deleted = patient.call("delete terminals", request, async |channel, request| {
            TerminalsClient::new(channel).delete(request).await
        });
        deleted.await.map(drop)
    }

    pub(crate) async fn push(&self, request: PushRequest) -> Result<PushResponse> {
        self.call("push", request, async |channel, request| PushesClient::new(channel).push(request).await)
            .await
    }

    /// Returns one result for each request, in the same order.
    pub(crate) async fn push_batch(&self, requests: Vec<PushRequest>) -> Result<Vec<PushResult>> {
        let answer = self.call("push a batch", PushBatchRequest { requests }, async |channel, request| {
            PushesClient::new(channel).push_batch(request).await
        });
        Ok(answer.await?.results)
    }

    /// Streams the requests from the channel. Results arrive as they become ready.
    pub(crate) async fn push_stream(
        &self,
        requests: mpsc::Receiver<PushRequest>,
    ) -> Result<Streaming<PushResult>> {
        let node = &self.nodes[self.at.get()];
        let mut client = PushesClient::new(node.channel.clone());
        let answers = client.push_stream(self.request(ReceiverStream::new(requests))).await;
        Ok(answers.with_context(|| format!("open a stream of pushes to {}", node.address))?.into_inner())
    }

    pub(crate) async fn status(&self, push: u64) -> Result<StatusResponse> {
        self.status_in("", push).await
    }

    pub(crate) async fn status_in(&self, app: &str, push: u64) -> Result<StatusResponse> {
        let request = StatusRequest { push, app: app.to_owned() };
        self.call("query the status of a push", request, async |channel, request| {
            PushesClient::new(channel).status(request).await
        })
        .await
    }

    /// Follows the receipts from now on.
    pub(crate) async fn receipts(&self) -> Result<Streaming<ReceiptsResponse>> {
        let request = ReceiptsRequest { from_now: true, ..Default::default() };
        self.call("follow receipts", request, async |channel, request| {
            PushesClient::new(channel).receipts(request).await
        })
        .await
    }

    /// Tries the nodes in turn, until one responds, one refuses the call for good, or `patience` runs out.
    async fn call<M, T, F>(&self, what: &str, message: M, send: F) -> Result<T>
    where
        M: Clone,
        F: AsyncFn(Channel, Request<M>) -> Result<Response<T>, Status>,
    {
        let began = Instant::now();
        loop {
            let place = self.at.get();
            let node = &self.nodes[place];
            let tried = Box::pin(send(node.channel.clone(), self.request(message.clone())));
            let failure = match timeout(TRY_WITHIN, tried).await {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status)) if is_refusal(status.code()) => {
                    bail!("{what}: refused by {}: {} ({:?})", node.address, status.message(), status.code())
                }
                Ok(Err(status)) => status.message().to_owned(),
                Err(_) => format!("no response within {} s", TRY_WITHIN.as_secs()),
            };
            ensure!(
                began.elapsed() < self.patience,
                "{what}: giving up; the last error, from {}: {failure}",
                node.address
            );
            self.repeated.set(self.repeated.get() + 1);
            // A concurrent call may already have moved on to the next node.
            if self.at.get() == place {
                self.at.set((place + 1) % self.nodes.len());
            }
            sleep(PAUSE).await;
        }
    }

    async fn turn_to_leader(&self) -> Result<()> {
        let (_, address) = self.find_leader().await?;
        if let Some(place) = self.nodes.iter().position(|node| node.address == address) {
            self.at.set(place);
        }
        Ok(())
    }

    /// Returns the leader's id, and the address of its API.
    pub(crate) async fn find_leader(&self) -> Result<(u64, String)> {
        let began = Instant::now();
        while began.elapsed() < self.patience {
            let status = self.call("find the leader", ClusterStatusRequest {}, async |channel, request| {
                ClusterClient::new(channel).status(request).await
            });
            let status = status.await?;
            let nodes = status.nodes.into_iter().filter_map(|node| node.node);
            let mut leading = nodes.filter(|node| Some(node.id) == status.leader);
            if let Some(leader) = leading.next() {
                return Ok((leader.id, leader.api));
            }
            sleep(PAUSE).await;
        }
        bail!("the cluster has no leader; check it with `carillon cluster status`")
    }

    fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("authorization", token.clone());
        }
        request
    }
}

impl Node {
    fn new(address: &str, tls: Option<&ClientTlsConfig>) -> Result<Self> {
        let bare = Access::bare(address);
        let scheme = if tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{bare}"))
            .with_context(|| format!("{address:?} is not a valid API address; expected HOST:PORT"))?;
        let mut endpoint = endpoint.connect_timeout(CONNECT_WITHIN);
        if let Some(tls) = tls {
            endpoint = endpoint.tls_config(tls.clone()).context("use the CA of --ca")?;
        }
        Ok(Self { address: bare.to_owned(), channel: endpoint.connect_lazy() })
    }
}

/// Returns whether a retry would fail the same way. Other codes mean that nothing was done, or the outcome is unknown.
fn is_refusal(code: Code) -> bool {
    matches!(
        code,
        Code::InvalidArgument
            | Code::Unauthenticated
            | Code::PermissionDenied
            | Code::NotFound
            | Code::AlreadyExists
            | Code::FailedPrecondition
            | Code::Unimplemented
    )
}
