//! Serves a call on this node, or forwards it to the leader, as the method's policy declares.
//!
//! If the leader is lost during a call, the result depends on whether any of the request's message has left this node:
//!
//! | | read | write |
//! |---|---|---|
//! | not sent, or refused with "not the leader" | retried for `ROUTE_WITHIN`, then UNAVAILABLE | the same |
//! | sent, and no response | the same | UNKNOWN: it may have taken effect |
//!
//! A stream of requests is forwarded as it arrives, to one leader, and is never retried. Its caller gets the same
//! status codes, and opens another stream.

mod admit;
pub(crate) mod answering;
pub(crate) mod body;
pub(crate) mod channels;
pub(crate) mod gate;
mod merger;
pub(crate) mod probe;
mod pushes;
pub(crate) mod target;
pub(crate) mod token_check;
pub(crate) mod version_guard;

use std::{
    borrow::Cow,
    convert::Infallible,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header::AUTHORIZATION, request::Parts};
use metrics::{counter, histogram};
use telemetry::metrics::{API_CALL_SECONDS, API_CALLS_TOTAL, API_FORWARDED_TOTAL, API_UNKNOWN_TOTAL};
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};
use tonic::{Code, Status, body::Body, transport::Channel};
use tower::{Layer, Service, ServiceExt as _};

pub(crate) use self::admit::Admitted;
use self::{
    answering::Answering,
    body::{Sent, Watched},
    channels::{Channels, READY_WITHIN},
    gate::Gate,
    merger::Merger,
    pushes::{Merged, Waiting},
    target::{Remote, Target},
    token_check::{Peers, TokenCheck},
    version_guard::VersionGuard,
};
pub(crate) use crate::intake::REQUEST_LEN_MAX;
use crate::{
    auth::{Authorizer, OPERATOR_HEADER, OPERATOR_UNTIL_HEADER},
    intake::{self, Intake, Memory},
    methods::{self, Kind, Method},
    origin::{self, Arrival, HOPS_HEADER},
    reason::Reason,
    revision, status,
};

/// How long a call looks for a leader: longer than an election takes.
const ROUTE_WITHIN: Duration = Duration::from_secs(5);
/// Between two tries at the same leader.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// A leader that was replaced while it had a call may still answer it within this.
const REPLACED_GRACE: Duration = Duration::from_millis(500);
/// A node without the control role to a control node, and from there to the leader, and once more for a leader that
/// has just changed.
const HOPS_MAX: u8 = 3;
/// In the metadata of a refusal: the addresses, with commas, at which an operator is to call instead.
pub const CONTROL_API: &str = "control_api";
/// Asks for the answer of this very node.
pub const LOCAL_HEADER: &str = "carillon-local";
/// Has a digit for each push of a call: `1` where JSON has left out `qos`.
pub(crate) const QOS_ABSENT_HEADER: &str = "carillon-qos-unsaid";
/// Marks a batch that consists of single calls.
pub(crate) const MERGED_HEADER: &str = "carillon-merged";

/// The tower layer that admits each call, and then serves it on this node or forwards it.
#[derive(Clone, Debug)]
pub(crate) struct Forward {
    target: watch::Receiver<Target>,
    channels: Channels,
    answering: Answering,
    authorizer: Authorizer,
    version_guard: VersionGuard,
    gate: Gate,
    token_check: TokenCheck,
    memory: Memory,
    /// Absent if each push is sent alone.
    merger: Option<Merger<Waiting>>,
}

impl Forward {
    pub(crate) fn new(
        target: watch::Receiver<Target>,
        channels: Channels,
        authorizer: Authorizer,
        version_guard: VersionGuard,
        peers: Peers,
    ) -> Self {
        let answering = Answering::new(channels.clone());
        let token_check = TokenCheck::new(authorizer.clone(), channels.clone(), peers);
        Self {
            target,
            channels,
            answering,
            authorizer,
            version_guard,
            gate: Gate::Open,
            token_check,
            memory: Memory::new(),
            merger: Some(Merger::default()),
        }
    }

    /// Chooses whether concurrent pushes are [sent together](pushes), as they are by default.
    pub(crate) fn merging_pushes(self, is_on: bool) -> Self {
        Self { merger: is_on.then(Merger::default), ..self }
    }

    pub(crate) fn behind(self, gate: Gate) -> Self {
        Self { gate, ..self }
    }

    pub(crate) fn token_check(&self) -> TokenCheck {
        self.token_check.clone()
    }
}

impl<S> Layer<S> for Forward {
    type Service = Forwarding<S>;

    fn layer(&self, inner: S) -> Self::Service {
        Forwarding { forward: self.clone(), inner }
    }
}

/// The services of this node, with [`Forward`] before them.
#[derive(Clone, Debug)]
pub(crate) struct Forwarding<S> {
    forward: Forward,
    inner: S,
}

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

impl<S> Service<Request<Body>> for Forwarding<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Self { forward, inner } = self.clone();
        Box::pin(async move {
            let method = methods::find(request.uri().path());
            if let Some(method) = method {
                // The handler checks the caller against this.
                request.extensions_mut().insert(method);
            }
            let Some(method) = method.filter(|method| method.kind != Kind::Local) else {
                return match forward.local(method, request).await {
                    Ok(request) => inner.oneshot(request).await,
                    Err(refused) => Ok(refused.into_http()),
                };
            };
            let began = Instant::now();
            let is_counted = !is_periodic(&method.path, request.headers());
            let answer = forward.route(request, method, inner).await;
            let response = answer.unwrap_or_else(Status::into_http);
            if is_counted {
                record(&method.path, began, &response);
            }
            Ok(response)
        })
    }
}

/// One call, kept so that it can be made again.
struct Call {
    parts: Parts,
    bytes: Bytes,
    method: &'static Method,
    /// The end of its caller's certificate, if that is an operator.
    operator: Option<u64>,
    hops: u8,
    intake: Intake,
    /// The memory that decoding the request takes.
    cost: usize,
    /// How many calls of clients it stands for.
    count: u64,
}

/// What became of one try.
enum Try {
    Answer(Response<Body>),
    /// Certainly not done; why.
    NotDone(Status),
    /// It may have been done.
    Lost,
}

impl Forward {
    async fn route<S>(
        mut self,
        request: Request<Body>,
        method: &'static Method,
        inner: S,
    ) -> Result<Response<Body>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        let kind = method.kind;
        let (mut parts, body) = request.into_parts();
        let body = self.pass_gate(Some(method), &parts.headers, &parts.extensions, body).await?;
        let operator = self.authorizer.operator(&parts.headers, &parts.extensions);
        let target = self.target.borrow().clone();
        let admitted = parts
            .extensions
            .remove()
            .or_else(|| self.admit_at_once(method, &parts.headers, &parts.extensions));
        if admitted.is_none() {
            // An unauthenticated caller is refused here, before it costs the leader's time or this node's memory.
            self.token_check.know(&parts.headers, &parts.extensions).await?;
        }
        if let Target::Any(remotes) = &target
            && operator.is_some()
            && !remotes.is_empty()
            && !parts.headers.contains_key(AUTHORIZATION)
        {
            return Err(send_on(remotes));
        }
        let admitted = match admitted {
            Some(Admitted(intake)) => Ok(intake),
            None => self.admit(Some(method), &parts.headers, &parts.extensions).await,
        };
        let intake = match admitted {
            Err(refused) if kind != Kind::Stream => {
                intake::discard(body).await;
                return Err(refused);
            }
            admitted => admitted?,
        };
        let local = parts.headers.contains_key(LOCAL_HEADER) || target == Target::Nowhere;
        let hops = hops(&parts.headers);
        let mut call = Call { parts, bytes: Bytes::new(), method, operator, hops, intake, cost: 0, count: 1 };
        if kind == Kind::Stream {
            return self.stream(call, body, inner).await;
        }
        call.receive(body).await?;
        if (kind == Kind::AnyControlNode || kind == Kind::LeaderPreferred && local)
            && !matches!(target, Target::Any(_))
        {
            self.token_check.confirm(&call.parts.headers, &call.parts.extensions).await?;
            return call.answer(inner).await;
        }
        if call.check_level(&self.version_guard).await.is_err() {
            self.gate.confirm_level().await?;
            call.check_level(&self.version_guard).await?;
        }
        let deadline = Instant::now() + call.patience();
        let _in_flight = match self.merge(&call, deadline, inner.clone()).await {
            Merged::Done(response) => return response,
            Merged::Alone(in_flight) => in_flight,
        };
        match self.try_until_answered(&call, deadline, inner.clone()).await {
            Err(_) if kind == Kind::LeaderPreferred && !matches!(target, Target::Any(_)) => {
                self.token_check.confirm(&call.parts.headers, &call.parts.extensions).await?;
                call.answer(inner).await
            }
            answer => answer,
        }
    }

    /// A stream cannot be sent again: a leader is looked for before any of it is taken.
    async fn stream<S>(&mut self, call: Call, body: Body, inner: S) -> Result<Response<Body>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        if call.hops >= HOPS_MAX {
            return Err(status::unavailable("the nodes do not agree on the leader yet"));
        }
        let deadline = Instant::now() + call.patience();
        loop {
            let target = self.target.borrow_and_update().clone();
            let remote = match &target {
                Target::Here => return answer_here(inner, call.streamed(body)).await,
                Target::Leader(remote) => Ok(remote.clone()),
                Target::Any(remotes) => self.any_of(remotes, None).await,
                Target::Nowhere => Err(status::unavailable("there is no leader now")),
            };
            let mut last = remote.as_ref().err().cloned();
            if let Ok(remote) = &remote {
                match self.ready(remote).await {
                    Ok(mut channel) => {
                        counter!(API_FORWARDED_TOTAL).increment(1);
                        let sent = Sent::default();
                        let body = body::watched(body, sent.clone());
                        let mut request = Request::from_parts(call.parts.clone(), body);
                        call.mark(request.headers_mut());
                        let answer = tokio::select! {
                            answer = channel.call(request) => answer.map_err(|error| net::error_chain(&error)),
                            () = replaced(self.target.clone(), remote) => Err("another node became the leader".to_owned()),
                        };
                        let answer = answer
                            .map(|response| response.map(|body| body::answer(body, call.broken())))
                            .map_err(|why| {
                                let why = format!("the leader at {}: {why}", remote.api);
                                if sent.is_sent() { status::unknown(&why) } else { status::unavailable(&why) }
                            });
                        return understood(&call, answer?, remote);
                    }
                    Err(why) => {
                        self.answering.failed(remote);
                        last = Some(why);
                    }
                }
            }
            if let Some(why) = last.filter(|_| Instant::now() >= deadline) {
                return Err(why);
            }
            self.pause(&target, deadline).await;
        }
    }

    /// A control node that answers.
    async fn any_of(&self, remotes: &[Remote], failed: Option<&Remote>) -> Result<Remote, Status> {
        if remotes.is_empty() {
            return Err(status::unavailable(
                "this node does not know a control node: set cluster.control_api in its config",
            ));
        }
        self.answering.one_of(remotes, failed).await.ok_or_else(|| {
            let asked: Vec<_> = remotes.iter().map(|remote| remote.api.as_str()).collect();
            status::unavailable(&format!("no control node responds (tried: {})", asked.join(", ")))
        })
    }

    /// A connection to another node.
    async fn ready(&self, remote: &Remote) -> Result<Channel, Status> {
        let unreached = |why: String| status::unavailable(&format!("the leader at {}: {why}", remote.api));
        let mut channel = self.channels.to(&remote.api).map_err(|error| unreached(error.to_string()))?;
        match timeout(READY_WITHIN, channel.ready()).await {
            Ok(Ok(_)) => Ok(channel),
            Ok(Err(error)) => Err(unreached(net::error_chain(&error))),
            Err(_) => {
                self.channels.forget(&remote.api);
                Err(unreached("the node does not respond".to_owned()))
            }
        }
    }

    async fn try_until_answered<S>(
        &mut self,
        call: &Call,
        deadline: Instant,
        inner: S,
    ) -> Result<Response<Body>, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
        S::Future: Send,
    {
        let (mut last, mut failed) = (None, None);
        loop {
            let target = self.target.borrow_and_update().clone();
            match self.try_once(call, &target, &mut failed, inner.clone()).await? {
                Try::Answer(response) => return Ok(response),
                // An earlier reason says more.
                Try::NotDone(why) if target == Target::Nowhere => last = last.or(Some(why)),
                Try::NotDone(why) => last = Some(why),
                Try::Lost if call.method.kind == Kind::Write => return Err(call.lost()),
                Try::Lost => last = Some(status::unavailable("the leader was lost")),
            }
            if let Some(why) = last.take_if(|_| Instant::now() >= deadline) {
                return Err(why);
            }
            self.pause(&target, deadline).await;
        }
    }

    /// `failed` is the control node that an edge has last tried in vain.
    async fn try_once<S>(
        &self,
        call: &Call,
        target: &Target,
        failed: &mut Option<Remote>,
        inner: S,
    ) -> Result<Try, Status>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send + 'static,
        S::Future: Send,
    {
        Ok(match target {
            Target::Here => self.here(call, inner).await,
            Target::Leader(remote) => self.there(call, remote).await?,
            Target::Any(remotes) => match self.any_of(remotes, failed.as_ref()).await {
                Ok(remote) => {
                    let tried = self.there(call, &remote).await.unwrap_or_else(Try::NotDone);
                    if !matches!(tried, Try::Answer(_)) {
                        // Another one may do better.
                        self.answering.failed(&remote);
                        *failed = Some(remote);
                    } else if !matches!(call.method.kind, Kind::LeaderPreferred | Kind::AnyControlNode) {
                        // A node that was removed or has no leader answers those too, and must not stay chosen for it.
                        self.answering.heard(&remote);
                    }
                    tried
                }
                Err(why) => Try::NotDone(why),
            },
            Target::Nowhere => Try::NotDone(status::unavailable("there is no leader now")),
        })
    }

    /// Until another node leads; or, where this target may do better the next time, a moment.
    async fn pause(&mut self, tried: &Target, deadline: Instant) {
        let pause = match tried {
            Target::Nowhere => deadline,
            _ => deadline.min(Instant::now() + RETRY_PAUSE),
        };
        // Both ends of this wait mean the same: look again.
        let _ = timeout_at(pause, self.target.changed()).await;
    }

    async fn here<S>(&self, call: &Call, inner: S) -> Try
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send + 'static,
        S::Future: Send,
    {
        // All else that a replaced leader does fails for want of a majority.
        if call.method.kind == Kind::LeaderPreferred
            && let Err(refused) = self.token_check.confirm(&call.parts.headers, &call.parts.extensions).await
        {
            return judge(refused.into_http());
        }
        let revision = match &self.version_guard {
            VersionGuard::Read(tables) if call.method.kind == Kind::Read => revision::current(tables),
            _ => None,
        };
        let mut response = call.answer(inner).await.unwrap_or_else(Status::into_http);
        if let Some(revision) = revision {
            response.headers_mut().insert(revision::HEADER, revision);
        }
        judge(response)
    }

    async fn there(&self, call: &Call, remote: &Remote) -> Result<Try, Status> {
        if call.hops >= HOPS_MAX {
            return Ok(Try::NotDone(status::unavailable("the nodes do not agree on the leader yet")));
        }
        counter!(API_FORWARDED_TOTAL).increment(call.count);
        let sent = Sent::default();
        let body = Body::new(Watched::new(call.bytes.clone(), sent.clone()));
        let mut request = call.request(body);
        call.mark(request.headers_mut());
        let answered = async {
            let mut channel = self.ready(remote).await?;
            let answer = channel.call(request).await;
            answer.map_err(|error| {
                status::unavailable(&format!("the leader at {}: {}", remote.api, net::error_chain(&error)))
            })
        };
        let answer = tokio::select! {
            answer = answered => answer,
            () = replaced(self.target.clone(), remote) => {
                Err(status::unavailable(&format!("the leader at {} was replaced", remote.api)))
            }
        };
        Ok(match answer {
            Ok(response) => {
                judge(understood(call, response, remote)?.map(|body| body::answer(body, call.broken())))
            }
            Err(_) if sent.is_sent() => Try::Lost,
            Err(why) => Try::NotDone(why),
        })
    }
}

impl Call {
    /// How long it looks for a leader: its caller must still be there to hear that there is none.
    fn patience(&self) -> Duration {
        // Only the node that was called waits; the others say at once that they know none.
        if self.hops > 0 {
            return Duration::ZERO;
        }
        let afterwards = if self.method.kind == Kind::LeaderPreferred {
            token_check::ANSWERS_WITHIN
        } else {
            Duration::ZERO
        };
        let given =
            grpc_timeout(&self.parts.headers).map(|given| (given - given / 4).saturating_sub(afterwards));
        given.map_or(ROUTE_WITHIN, |given| given.min(ROUTE_WITHIN))
    }

    fn request(&self, body: Body) -> Request<Body> {
        Request::from_parts(self.parts.clone(), body)
    }

    /// What the next node must know.
    fn mark(&self, headers: &mut HeaderMap) {
        let Parts { uri, headers: came_with, extensions, .. } = &self.parts;
        let origin = (!methods::is_frequent(uri.path())).then(|| Arrival::of(came_with, extensions).origin());
        origin::mark(headers, self.hops.saturating_add(1), origin.as_ref());
        headers.remove(OPERATOR_HEADER);
        if let Some(until_s) = self.operator {
            headers.insert(HeaderName::from_static(OPERATOR_UNTIL_HEADER), HeaderValue::from(until_s));
            headers.insert(HeaderName::from_static(OPERATOR_HEADER), HeaderValue::from_static("1"));
        }
    }

    /// Counts a write that got no response, and returns its status.
    fn lost(&self) -> Status {
        counter!(API_UNKNOWN_TOTAL).increment(self.count);
        status::unknown("the leader was lost while the call was in flight")
    }

    /// The call's status where its answer breaks off.
    fn broken(&self) -> Status {
        match self.method.kind {
            Kind::Write | Kind::Stream => {
                status::unknown("the leader was lost while it was sending the response")
            }
            _ => status::leader_changed("the rest of the response is lost; retry the call"),
        }
    }
}

async fn answer_here<S>(inner: S, request: Request<Body>) -> Result<Response<Body>, Status>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send + 'static,
    S::Future: Send,
{
    match inner.oneshot(request).await {
        Ok(response) => Ok(response),
        Err(never) => match never {},
    }
}

/// Edges face the world: if their word made a caller an operator, whoever takes one would own the cluster.
fn send_on(remotes: &[Remote]) -> Status {
    let addresses = remotes.iter().map(|remote| remote.api.as_str()).collect::<Vec<_>>().join(",");
    let why = format!(
        "an edge does not accept operator certificates: present the certificate at {addresses}, or send \
             a token to this node"
    );
    Reason::TokenMissing.status_with([(CONTROL_API, addresses)], why)
}

/// A node that does not know a method which came after the first version may be of that one.
fn understood(call: &Call, response: Response<Body>, asked: &Remote) -> Result<Response<Body>, Status> {
    match Status::from_header_map(response.headers()) {
        Some(status)
            if status.code() == Code::Unimplemented && version_guard::is_new(call.parts.uri.path()) =>
        {
            Err(status::older_node(&asked.api))
        }
        _ => Ok(response),
    }
}

/// UNAVAILABLE means that nothing was done: another try, at whoever leads then, is right.
fn judge(response: Response<Body>) -> Try {
    match Status::from_header_map(response.headers()) {
        Some(status) if status.code() == Code::Unavailable => Try::NotDone(status),
        _ => Try::Answer(response),
    }
}

/// Resolves some time after another node became the leader: a stopped machine never answers, and never closes.
async fn replaced(mut target: watch::Receiver<Target>, by_then: &Remote) {
    let other = |now: &Target| match now {
        Target::Leader(remote) => remote != by_then,
        Target::Here => true,
        Target::Any(_) | Target::Nowhere => false,
    };
    let told = target.wait_for(other).await.is_ok();
    if !told {
        // This node goes down; the call ends with its connection.
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(REPLACED_GRACE).await;
}

fn hops(headers: &HeaderMap) -> u8 {
    let value = headers.get(HOPS_HEADER).and_then(|value| value.to_str().ok());
    value.map_or(0, |value| value.parse().unwrap_or(HOPS_MAX))
}

/// How long the caller waits, if it says so.
fn grpc_timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3_600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(count.parse().ok()?)
}

/// Marks the calls with which control nodes collect history every few seconds. The metrics leave them out, because they
/// would hide the error ratio of a quiet cluster.
pub(crate) const PERIODIC_HEADER: &str = "carillon-periodic";

fn is_periodic(path: &str, headers: &HeaderMap) -> bool {
    matches!(path, "/carillon.v1.ThisNode/Counted" | "/carillon.v1.ThisNode/Edges")
        && headers.contains_key(PERIODIC_HEADER)
}

/// Counts a call that was refused before it became a gRPC call.
pub(crate) fn record_refusal(path: &str, began: Instant, refused: &Status) {
    record(methods::find(path).map_or("", |method| &method.path), began, &refused.clone().into_http());
}

fn record(method: &'static str, began: Instant, response: &Response<Body>) {
    // A streamed answer's last word comes later; counted is how it began.
    let code = Status::from_header_map(response.headers()).map_or(Code::Ok, |status| status.code());
    let code = if code == Code::Ok { Cow::Borrowed("Ok") } else { format!("{code:?}").into() };
    counter!(API_CALLS_TOTAL, "method" => method, "code" => code).increment(1);
    histogram!(API_CALL_SECONDS, "method" => method).record(began.elapsed());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_read_in_its_unit_or_not_at_all() {
        let read = |value: &'static str| {
            let header = (HeaderName::from_static("grpc-timeout"), HeaderValue::from_static(value));
            grpc_timeout(&HeaderMap::from_iter([header])).map(|given| given.as_millis())
        };
        assert_eq!(["2M", "2S", "2m", "2000u"].map(read), [120_000, 2_000, 2, 2].map(Some));
        assert_eq!(["", "S", "2", "2s", "-2S", "99999999999H"].map(read), [None; 6]);
    }

    #[test]
    fn only_the_collection_of_history_is_left_out_of_the_metrics() {
        let mut headers = HeaderMap::new();
        assert!(!is_periodic("/carillon.v1.ThisNode/Edges", &headers));
        headers.insert(PERIODIC_HEADER, HeaderValue::from_static("1"));
        assert!(is_periodic("/carillon.v1.ThisNode/Edges", &headers));
        assert!(!is_periodic("/carillon.v1.Diagnosis/History", &headers));
    }

    #[test]
    fn hops_that_cannot_be_read_end_the_call() {
        let headers = |value: &'static str| {
            HeaderMap::from_iter([(HeaderName::from_static(HOPS_HEADER), HeaderValue::from_static(value))])
        };
        assert_eq!(hops(&HeaderMap::new()), 0);
        assert_eq!(hops(&headers("2")), 2);
        assert_eq!(hops(&headers("x")), HOPS_MAX);
        assert_eq!(hops(&headers("300")), HOPS_MAX);
    }
}
