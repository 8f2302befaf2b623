//! The gRPC client of a chaos run. It calls any node, and retries a call whose outcome is unknown.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error as _,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use cluster_grpc::admin::{
    CancelRequest, ClusterStatusRequest, ClusterStatusResponse, IssueCredentialsRequest, ListTargetsRequest,
    NewTerminal, PushBatchRequest, PushRequest, PushResponse, RegisterRequest, StatusRequest, StatusResponse,
    TargetState, cluster_client::ClusterClient, pushes_client::PushesClient,
    terminals_client::TerminalsClient,
};
use harness::{
    back_end::{bearer, endpoint},
    cluster::{Cluster, Node},
};
use tokio::time::{sleep, timeout};
use tonic::{
    Code, Request, Response, Status,
    metadata::{Ascii, MetadataValue},
    transport::Channel,
};

use crate::{
    evidence::{Counts, Digest, FinalStatus, State, Terminal, now_ms},
    terminal::{GROUP, group},
};

/// One attempt of one call; a paused node answers nothing.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(3);
/// A call is repeated for this long: longer than any fault lasts, restart included.
const CALL_LIMIT: Duration = Duration::from_secs(90);
const BETWEEN_ATTEMPTS: Duration = Duration::from_millis(50);
/// Longer than any clock jumps, so that a node whose clock does keeps its terminals.
const CREDENTIAL_TTL_S: u64 = 365 * 86_400;
/// Asks a node for its own view instead of the leader's.
const LOCAL_HEADER: &str = "carillon-local";

/// An attempt of a call that had to be made again.
#[derive(Clone, Debug)]
pub struct Failure {
    /// When it ended, ms since the epoch.
    pub at_ms: u64,
    /// Which node was asked.
    pub node: u64,
    /// For what.
    pub call: &'static str,
    /// Whether the node answered so; otherwise it was not reached, or the connection broke.
    pub is_answer: bool,
    /// What became of it.
    pub status: Status,
}

/// What callers saw.
#[derive(Clone, Debug, Default)]
pub struct Experience {
    /// Calls that were answered.
    pub answered: u64,
    /// The longest time from a call to its answer, all attempts together.
    pub longest: Duration,
    /// What had to be made again.
    pub failures: Vec<Failure>,
}

/// How a client reaches the nodes, and who it is there.
#[derive(Debug)]
struct Access {
    nodes: Vec<(u64, Channel)>,
    token: MetadataValue<Ascii>,
    send_token: MetadataValue<Ascii>,
}

impl Access {
    fn new(cluster: &Cluster, attempt_limit: Duration, is_wanted: impl Fn(u64) -> bool) -> Result<Arc<Self>> {
        let channel = |node: &Node| {
            let endpoint = endpoint(cluster, node)?.timeout(attempt_limit);
            Ok((node.id, endpoint.connect_lazy()))
        };
        let nodes =
            cluster.machines().filter(|node| is_wanted(node.id)).map(channel).collect::<Result<_>>()?;
        let send_token =
            format!("Bearer {}", cluster.send_token.as_ref().unwrap_or(&cluster.admin_token)).parse()?;
        Ok(Arc::new(Self { nodes, token: bearer(cluster)?, send_token }))
    }
}

/// A client of all nodes, spares included.
#[derive(Debug)]
pub struct Api {
    access: Mutex<Arc<Access>>,
    turn: AtomicUsize,
    attempt_limit: Duration,
    experience: Mutex<Experience>,
}

impl Api {
    /// Connects when it is first used, and again whenever a node came back.
    pub fn new(cluster: &Cluster) -> Result<Self> {
        Self::patient(cluster, ATTEMPT_LIMIT)
    }

    /// The same, but gives a node this long to answer.
    pub fn patient(cluster: &Cluster, attempt_limit: Duration) -> Result<Self> {
        let access = Mutex::new(Access::new(cluster, attempt_limit, |_| true)?);
        Ok(Self { access, turn: AtomicUsize::new(0), attempt_limit, experience: Mutex::default() })
    }

    /// Switches to the cluster's current token and CAs.
    pub(crate) fn refresh(&self, cluster: &Cluster) -> Result<()> {
        let access = Access::new(cluster, self.attempt_limit, |_| true)?;
        *self.access.lock().unwrap_or_else(PoisonError::into_inner) = access;
        Ok(())
    }

    fn access(&self) -> Arc<Access> {
        self.access.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// A client of the node that leads now, for very many calls: no other has to pass them on.
    pub(crate) async fn of_leader(cluster: &Cluster) -> Result<Self> {
        let api = Self::new(cluster)?;
        let leader = api.leader().await?;
        Ok(Self { access: Mutex::new(Access::new(cluster, ATTEMPT_LIMIT, |id| id == leader)?), ..api })
    }

    /// What callers saw until now.
    pub fn experience(&self) -> MutexGuard<'_, Experience> {
        self.experience.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The place of the node with this id.
    pub(crate) fn place_of(&self, id: u64) -> Option<usize> {
        self.access().nodes.iter().position(|(node, _)| *node == id)
    }

    /// One attempt of a push at one node (by place, not id).
    pub async fn push_at(&self, place: usize, request: PushRequest) -> Result<PushResponse, Status> {
        let access = self.access();
        let channel = access.nodes[place % access.nodes.len()].1.clone();
        Ok(PushesClient::new(channel).push(self.request(request)).await?.into_inner())
    }

    /// Pushes, repeating under the request's idempotency key until an answer says what became of it.
    pub async fn push(&self, request: PushRequest) -> Result<PushResponse> {
        self.repeat("push", |channel| {
            let mut request = Request::new(request.clone());
            request.metadata_mut().insert("authorization", self.access().send_token.clone());
            async move { Ok(PushesClient::new(channel).push(request).await?.into_inner()) }
        })
        .await
    }

    /// Like [`Self::push`], in a batch that has the request twice.
    #[expect(clippy::disallowed_methods, reason = "it rebuilds a status that a node has returned")]
    pub(crate) async fn push_in_batch(&self, request: PushRequest) -> Result<Vec<PushResponse>> {
        self.repeat("push", |channel| {
            let mut request = Request::new(PushBatchRequest { requests: vec![request.clone(); 2] });
            request.metadata_mut().insert("authorization", self.access().send_token.clone());
            async move {
                let results = PushesClient::new(channel).push_batch(request).await?.into_inner().results;
                let failure = |code: u32, message| Status::new(Code::from_i32(code.cast_signed()), message);
                results
                    .into_iter()
                    .map(|it| it.response.ok_or_else(|| failure(it.code, it.message)))
                    .collect()
            }
        })
        .await
    }

    /// Recalls a push, unless a rollback has lost it.
    pub(crate) async fn recall(&self, push: u64) -> Result<()> {
        let recalled = self.repeat("recall", |channel| {
            let request = self.request(CancelRequest { push, ..Default::default() });
            async move { found(PushesClient::new(channel).cancel(request).await) }
        });
        recalled.await.map(drop)
    }

    /// The counts of a push.
    pub async fn status(&self, push: u64) -> Result<Counts> {
        self.find(push).await?.with_context(|| format!("push {push} is not found"))
    }

    /// The counts of a push; none if it is not found.
    pub async fn find(&self, push: u64) -> Result<Option<Counts>> {
        Ok(self.status_response(push).await?.as_ref().map(counts))
    }

    /// All that `Status` says of a push; none if it is not found.
    pub(crate) async fn status_response(&self, push: u64) -> Result<Option<StatusResponse>> {
        let request = StatusRequest { push, app: String::new() };
        self.repeat("status", |channel| {
            let request = self.request(request.clone());
            async move { found(PushesClient::new(channel).status(request).await) }
        })
        .await
    }

    /// The terminals of a push in one state; none if it is not found.
    pub async fn targets(&self, push: u64, state: State) -> Result<Option<BTreeSet<Terminal>>> {
        let request = ListTargetsRequest { push, state: wire(state).into(), ..Default::default() };
        let ids = self.repeat("list targets", |channel| {
            let request = self.request(request.clone());
            async move {
                let Some(mut stream) = found(PushesClient::new(channel).list_targets(request).await)? else {
                    return Ok(None);
                };
                let mut ids = Vec::new();
                while let Some(page) = stream.message().await? {
                    ids.extend(page.ids);
                }
                Ok(Some(ids))
            }
        });
        let known = |id: String| Terminal::from_id(&id).with_context(|| format!("push {push} lists {id:?}"));
        ids.await?.map(|ids| ids.into_iter().map(known).collect()).transpose()
    }

    /// Counts and lists of a push nothing happens to any more; none if it is not found.
    pub async fn final_status(&self, push: u64) -> Result<Option<FinalStatus>> {
        let Some(counts) = self.find(push).await? else { return Ok(None) };
        let mut terminals = BTreeMap::new();
        for state in counts.by_state.iter().filter(|(_, count)| **count > 0).map(|(state, _)| *state) {
            terminals.insert(state, self.targets(push, state).await?.unwrap_or_default());
        }
        Ok(Some(FinalStatus { counts, terminals }))
    }

    /// Registers terminals with their tags.
    pub async fn register(&self, terminals: &[Terminal]) -> Result<()> {
        let new = |terminal: &Terminal| {
            let tags = [(GROUP.to_owned(), group(*terminal).to_string())].into();
            NewTerminal { id: terminal.to_string(), tags, alias: None, ..Default::default() }
        };
        let request = RegisterRequest { app: String::new(), terminals: terminals.iter().map(new).collect() };
        self.repeat("register", |channel| {
            let request = self.request(request.clone());
            async move { TerminalsClient::new(channel).register(request).await }
        })
        .await?;
        Ok(())
    }

    /// Registers terminals and returns their tokens, in order.
    pub async fn credentials(&self, terminals: &[Terminal]) -> Result<Vec<String>> {
        let ids = terminals.iter().map(Terminal::to_string).collect();
        let request = IssueCredentialsRequest {
            app: String::new(),
            ids,
            ttl_s: CREDENTIAL_TTL_S,
            publish: None,
            subscribe: None,
        };
        let credentials = self.repeat("issue credentials", |channel| {
            let request = self.request(request.clone());
            async move {
                let mut stream = TerminalsClient::new(channel).issue_credentials(request).await?.into_inner();
                let mut all = Vec::new();
                while let Some(page) = stream.message().await? {
                    all.extend(page.credentials);
                }
                Ok(all)
            }
        });
        let tokens: BTreeMap<String, String> = credentials
            .await?
            .into_iter()
            .map(|credential| (credential.terminal, credential.token))
            .collect();
        let token = |terminal: &Terminal| {
            tokens
                .get(&terminal.to_string())
                .cloned()
                .with_context(|| format!("no credential for {terminal}"))
        };
        terminals.iter().map(token).collect()
    }

    /// The node that leads, as soon as one does.
    #[expect(clippy::disallowed_methods, reason = "the API did not respond")]
    pub async fn leader(&self) -> Result<u64> {
        let leader = self.repeat("find the leader", |channel| {
            let request = self.request(ClusterStatusRequest {});
            async move {
                cluster_status(channel, request).await?.leader.ok_or_else(|| Status::unavailable("no leader"))
            }
        });
        leader.await
    }

    /// The cluster as its leader sees it.
    pub async fn cluster_status(&self) -> Result<ClusterStatusResponse> {
        self.repeat("cluster status", |channel| {
            cluster_status(channel, self.request(ClusterStatusRequest {}))
        })
        .await
    }

    /// Position and digest of every node that tells its own.
    pub async fn digests(&self) -> Vec<Digest> {
        let mut digests = Vec::new();
        for (id, channel) in &self.access().nodes {
            let Ok(status) = cluster_status(channel.clone(), self.local()).await else {
                continue;
            };
            let own =
                status.nodes.into_iter().find(|node| node.node.as_ref().is_some_and(|node| node.id == *id));
            let told = own.filter(|node| !node.digest.is_empty());
            digests.extend(told.map(|node| Digest { node: *id, applied: node.applied, digest: node.digest }));
        }
        digests
    }

    /// The message with the token.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.access().token.clone());
        request
    }

    /// A status as the very node that is asked sees it.
    fn local(&self) -> Request<ClusterStatusRequest> {
        let mut request = self.request(ClusterStatusRequest {});
        request.metadata_mut().insert(LOCAL_HEADER, MetadataValue::from_static("1"));
        request
    }

    /// Tries node after node until one answers, or refuses for a reason that another try would not change.
    #[expect(clippy::disallowed_methods, reason = "the API did not respond")]
    pub(crate) async fn repeat<T, F>(&self, what: &'static str, call: impl Fn(Channel) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let started = Instant::now();
        loop {
            let access = self.access();
            let (id, channel) = &access.nodes[self.turn.fetch_add(1, Ordering::Relaxed) % access.nodes.len()];
            let failure = match timeout(self.attempt_limit, call(channel.clone())).await {
                Ok(Ok(answer)) => {
                    self.answered(started.elapsed());
                    return Ok(answer);
                }
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("the call timed out"),
            };
            // A token may be replaced and voided during an attempt.
            if is_refusal(failure.code()) && access.token == self.access().token {
                bail!("{what} refused by node {id}: {failure}");
            }
            if started.elapsed() > CALL_LIMIT {
                bail!("{what}: no response within {CALL_LIMIT:?}; last error, from node {id}: {failure}");
            }
            self.failed(what, *id, failure);
            sleep(BETWEEN_ATTEMPTS).await;
        }
    }

    fn answered(&self, after: Duration) {
        let mut experience = self.experience();
        experience.answered += 1;
        experience.longest = experience.longest.max(after);
    }

    fn failed(&self, call: &'static str, node: u64, status: Status) {
        // What a node says has no cause on this side.
        let is_answer = status.source().is_none() && status.code() != Code::DeadlineExceeded;
        self.experience().failures.push(Failure { at_ms: now_ms(), node, call, is_answer, status });
    }
}

/// Codes that the API's documentation calls an answer. Everything else is nothing done, or unknown.
pub(crate) fn is_refusal(code: Code) -> bool {
    matches!(
        code,
        Code::InvalidArgument
            | Code::Unauthenticated
            | Code::PermissionDenied
            | Code::NotFound
            | Code::AlreadyExists
            | Code::Unimplemented
    )
}

fn found<T>(answer: Result<Response<T>, Status>) -> Result<Option<T>, Status> {
    match answer {
        Err(status) if status.code() == Code::NotFound => Ok(None),
        answer => Ok(Some(answer?.into_inner())),
    }
}

async fn cluster_status(
    channel: Channel,
    request: Request<ClusterStatusRequest>,
) -> Result<ClusterStatusResponse, Status> {
    Ok(ClusterClient::new(channel).status(request).await?.into_inner())
}

fn counts(answer: &StatusResponse) -> Counts {
    let by_state = [
        (State::Pending, answer.pending),
        (State::Delivered, answer.delivered),
        (State::Sent, answer.sent),
        (State::Expired, answer.expired),
        (State::Cancelled, answer.cancelled),
        (State::Collapsed, answer.collapsed),
        (State::Dropped, answer.dropped),
    ];
    Counts { audience: answer.audience, by_state: by_state.into() }
}

fn wire(state: State) -> TargetState {
    match state {
        State::Pending => TargetState::Pending,
        State::Delivered => TargetState::Delivered,
        State::Sent => TargetState::Sent,
        State::Expired => TargetState::Expired,
        State::Cancelled => TargetState::Cancelled,
        State::Collapsed => TargetState::Collapsed,
        State::Dropped => TargetState::Dropped,
    }
}
