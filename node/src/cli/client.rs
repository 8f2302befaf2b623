//! The gRPC client of the command line.
//!
//! [`Client::call`] fails over between the addresses of `--api` until `--timeout` expires. A request that certainly was
//! not applied is always retried. One whose response was lost is retried only if the method's policy ([`Repeat`])
//! allows it; otherwise the command ends with "the outcome is unknown".

pub(super) mod args;
pub(super) mod level;
mod members;
mod method;
pub(super) mod revision;
pub(super) mod target;

use std::{
    future::Future,
    path::{Path, PathBuf},
    time::Duration,
};

use api::{CONTROL_API, NODE_NAME, first_to_answer, reason, status};
use net::pem;
use tokio::time::{Instant, timeout};
use tonic::{
    Code, Request, Response, Status, TimeoutExpired,
    metadata::{Ascii, MetadataValue},
    transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity},
};

pub(super) use self::method::{Repeat, Rpc, rpc};
use self::{args::ClientArgs, target::Target};
use super::{
    Failure,
    contexts::{Context, Entry},
    input::files,
};

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// The timeout of one attempt. It is longer than a node waits for a leader.
const TRY_WITHIN: Duration = Duration::from_secs(8);
/// The shortest timeout of an attempt, even if less of `--timeout` remains.
const TRY_AT_LEAST: Duration = Duration::from_secs(1);
/// How long to retry if no address accepts a connection. A restarting cluster accepts one within this time.
const UNREACHED_WITHIN: Duration = Duration::from_secs(3);
/// The delay before the same addresses are tried again.
const PAUSE: Duration = Duration::from_millis(50);
/// The interval and timeout of HTTP/2 pings, which detect a node that hangs.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The largest response: a page of a list, or 1,000 credentials with many edges.
const ANSWER_LEN_MAX: usize = 64 * 1024 * 1024;

const OLDER_NODE: &str = "the node runs an older release that does not have this method: upgrade it, or list only upgraded nodes in --api";

impl Repeat {
    /// Returns how long one attempt may take when `time_left` of `--timeout` remains.
    fn attempt_timeout(self, time_left: Duration) -> Duration {
        match self {
            Self::Never => Duration::MAX,
            Self::Slow => time_left.max(TRY_AT_LEAST),
            Self::Read | Self::Same => time_left.clamp(TRY_AT_LEAST, TRY_WITHIN),
        }
    }
}

/// A connection to the cluster that the client options describe.
pub(super) struct Client {
    pub app: String,
    nodes: Vec<Node>,
    /// The index of the node that receives the calls.
    at: usize,
    /// Whether that node responded to the last call.
    is_responding: bool,
    token: Option<MetadataValue<Ascii>>,
    within: Duration,
    tls: Option<ClientTlsConfig>,
    shows_certificate: bool,
    /// Whether `nodes` was replaced by the control nodes that an edge named.
    was_redirected: bool,
    /// The name and entry of the context whose addresses are called.
    stored: Option<(String, Entry)>,
    /// The current context, if a `carillon dev` is called instead.
    overridden: Option<String>,
}

struct Node {
    address: String,
    endpoint: Endpoint,
    channel: Option<Channel>,
}

/// The outcome of one attempt.
enum Attempt<T> {
    Done(T),
    NotReached(String),
    NotDone(String),
    Lost(String),
    Refused(Status),
}

impl Client {
    pub(super) fn new(shared: &ClientArgs) -> Result<Self, Failure> {
        let Target { context, stored, overridden } = Target::find(shared)?;
        match (Self::to(&context, shared.timeout), stored) {
            (Err(Failure::Refused(why)), Some((name, _))) => {
                Err(Failure::Refused(format!("{why} (in the context {name:?}: see `carillon context`)")))
            }
            (client, stored) => Ok(Self { stored, overridden, ..client? }),
        }
    }

    /// Creates a client with exactly these addresses and credentials, which retries for `within`.
    pub(super) fn to(context: &Context, within: Duration) -> Result<Self, Failure> {
        let tls = tls(context)?;
        if context.api.is_empty() {
            return Err(Failure::Usage("--api is empty: give at least one address".to_owned()));
        }
        let nodes =
            context.api.iter().map(|address| node(address, tls.as_ref())).collect::<Result<_, _>>()?;
        let token = token(context)?;
        let token = token.map(|token| format!("Bearer {token}").parse()).transpose();
        Ok(Self {
            app: context.app.clone().unwrap_or_else(|| "default".to_owned()),
            nodes,
            at: 0,
            is_responding: false,
            token: token.map_err(|_| Failure::Usage("the token contains invalid characters".to_owned()))?,
            within,
            tls,
            shows_certificate: context.cert.is_some(),
            was_redirected: false,
            stored: None,
            overridden: None,
        })
    }

    /// Calls a method, retrying as its policy allows, until a node responds or `--timeout` expires.
    pub(super) async fn call<M, T, F, Fut>(
        &mut self,
        message: M,
        Rpc { repeat, send }: Rpc<F>,
    ) -> Result<T, Failure>
    where
        M: Clone,
        F: Fn(Channel, Request<M>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let began = Instant::now();
        let mut failures = 0;
        // Whether any node has accepted a connection.
        let mut was_reached = false;
        // The error of the last attempt whose response was lost.
        let mut lost = None;
        // The last "unavailable" response. It is reported too, because the final attempt may be too short to get one.
        let mut unavailable = None;
        loop {
            if !self.is_responding {
                self.find(failures > 0).await;
            }
            let time_left = self.within.saturating_sub(began.elapsed());
            let request = self.request(message.clone());
            let attempt = self.attempt(repeat.attempt_timeout(time_left), request, &send).await;
            self.is_responding = matches!(attempt, Attempt::Done(_) | Attempt::Refused(_));
            was_reached |= matches!(attempt, Attempt::Lost(_) | Attempt::NotDone(_));

            let error = match attempt {
                Attempt::Done(response) => return Ok(response),
                Attempt::Refused(status) if self.follow(&status)? => continue,
                Attempt::Refused(status) => return Err(refused(&status)),
                Attempt::Lost(why) if repeat == Repeat::Never => return Err(unknown(&why)),
                Attempt::Lost(why) => {
                    let why = match &unavailable {
                        Some(earlier) => format!("{why}; before that, {earlier}"),
                        None => why,
                    };
                    lost = Some(why.clone());
                    why + &self.advice()
                }
                Attempt::NotDone(why) => {
                    unavailable = Some(why.clone());
                    why
                }
                Attempt::NotReached(why) => why + &self.advice(),
            };
            failures += 1;

            // Give up early if nothing listens at any address.
            let timeout = if was_reached { self.within } else { self.within.min(UNREACHED_WITHIN) };
            if began.elapsed() >= timeout {
                return Err(match lost {
                    Some(why) if repeat != Repeat::Read => unknown(&why),
                    _ => Failure::Refused(error),
                });
            }
            if failures % self.nodes.len() == 0 {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Follows the redirect of an edge, which cannot forward an operator's certificate and names the control nodes
    /// instead. Returns whether `refusal` was such a redirect.
    fn follow(&mut self, refusal: &Status) -> Result<bool, Failure> {
        let named = reason::info(refusal).metadata.remove(CONTROL_API).filter(|_| !self.was_redirected);
        let Some(named) = named.filter(|named| !named.is_empty() && self.tls.is_some()) else {
            return Ok(false);
        };
        self.nodes =
            named.split(',').map(|address| node(address, self.tls.as_ref())).collect::<Result<_, _>>()?;
        self.at = 0;
        self.is_responding = false;
        self.was_redirected = true;
        Ok(true)
    }

    /// Selects the first of several nodes that responds, because a frozen machine accepts connections but never
    /// responds. With `elsewhere`, skips the node of the last call.
    async fn find(&mut self, elsewhere: bool) {
        if self.nodes.len() == 1 {
            return;
        }
        let asked = self.nodes.iter().enumerate().filter(|(at, _)| !elsewhere || *at != self.at);
        let connected = asked.map(|(at, node)| {
            let channel = node.endpoint.connect_lazy();
            ((at, channel.clone()), channel)
        });
        if let Some((at, channel)) = first_to_answer(connected.collect()).await {
            self.nodes[at].channel = Some(channel);
            self.at = at;
        } else {
            // No node responded. The call that follows will report the error.
            self.at = (self.at + usize::from(elsewhere)) % self.nodes.len();
        }
    }

    /// Records that a stream from the current node broke, so that the next call looks for a node that responds.
    pub(super) fn broken(&mut self) {
        self.is_responding = false;
        self.nodes[self.at].channel = None;
    }

    /// Fails if a context would choose the node for a command that acts on one particular node.
    pub(super) fn require_named_node(&self) -> Result<(), Failure> {
        if self.stored.is_none() || self.nodes.len() == 1 {
            return Ok(());
        }
        let addresses: Vec<_> = self.nodes.iter().map(|node| node.address.as_str()).collect();
        Err(Failure::Usage(format!(
            "this command is for one node: give --api with one of {}",
            addresses.join(", ")
        )))
    }

    /// Sends the next call to an address that has just responded. The others remain for failover.
    pub(super) fn prefer(&mut self, address: &str) {
        if let Some(at) = self.nodes.iter().position(|node| node.address == address) {
            self.at = at;
            self.is_responding = true;
        }
    }

    /// Stops calling an address, unless no other would remain.
    pub(super) fn exclude(&mut self, address: &str) {
        if self.nodes.iter().any(|node| node.address != address) {
            self.nodes.retain(|node| node.address != address);
            self.at = 0;
            self.is_responding = false;
        }
    }

    /// Returns the value of `--timeout`.
    pub(super) fn within(&self) -> Duration {
        self.within
    }

    /// Calls every address once, without failover, and returns all responses.
    pub(super) async fn each<M, T, F, Fut>(&mut self, message: M, send: F) -> Result<Vec<T>, Failure>
    where
        M: Clone,
        F: Fn(Channel, Request<M>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let mut responses = Vec::new();
        for at in 0..self.nodes.len() {
            self.at = at;
            let request = self.request(message.clone());
            match self.attempt(TRY_WITHIN, request, &send).await {
                Attempt::Done(answer) => responses.push(answer),
                Attempt::Refused(status) => return Err(refused(&status)),
                Attempt::NotReached(why) | Attempt::NotDone(why) | Attempt::Lost(why) => {
                    return Err(Failure::Refused(format!("{why}{}", self.advice())));
                }
            }
        }
        self.at = 0;
        Ok(responses)
    }

    /// Returns, for each address, a channel that connects on first use and a request.
    pub(super) fn to_each<M: Clone>(&self, message: M) -> Vec<(String, Channel, Request<M>)> {
        let to =
            |node: &Node| (node.address.clone(), node.endpoint.connect_lazy(), self.request(message.clone()));
        self.nodes.iter().map(to).collect()
    }

    async fn attempt<M, T, F, Fut>(
        &mut self,
        within: Duration,
        mut request: Request<M>,
        send: &F,
    ) -> Attempt<T>
    where
        F: Fn(Channel, Request<M>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let node = &mut self.nodes[self.at];
        let channel = match node.channel().await {
            Ok(channel) => channel,
            Err(why) => return Attempt::NotReached(why),
        };
        if within < TRY_WITHIN {
            // Send the deadline. Otherwise the node would still wait for a leader when it expires, and would seem to
            // hang.
            request.set_timeout(within);
        }
        let tried = match timeout(within, send(channel, request)).await {
            Ok(Ok(response)) => return Attempt::Done(response.into_inner()),
            Ok(Err(status)) if status.message() != TimeoutExpired(()).to_string() => {
                classify(&node.address, status)
            }
            _ => Attempt::Lost(format!(
                "{} did not respond within {:.0} s",
                node.address,
                within.as_secs_f32()
            )),
        };
        if !matches!(tried, Attempt::Refused(_)) {
            node.channel = None;
        }
        tried
    }

    fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("authorization", token.clone());
        }
        request
    }

    fn advice(&self) -> String {
        if let Some((name, _)) = &self.stored {
            format!(" (the address is from the context {name:?}: see `carillon context`)")
        } else if let Some(name) = &self.overridden {
            format!(
                " (the call was for `carillon dev`: `carillon context use {name}` returns to that cluster)"
            )
        } else if self.tls.is_none() {
            " (the call was made without TLS: a cluster other than `carillon dev` needs --ca, or a context; after `sudo \
             carillon setup`, only root has one)".to_owned()
        } else if self.shows_certificate {
            " (check that the node runs, and that --cert is from its CA)".to_owned()
        } else {
            String::new()
        }
    }
}

impl Node {
    async fn channel(&mut self) -> Result<Channel, String> {
        if let Some(channel) = &self.channel {
            return Ok(channel.clone());
        }
        let failed = |why: &str| format!("cannot connect to {}: {why}", self.address);
        // The endpoint's own timeout does not cover the TLS handshake.
        let channel = timeout(CONNECT_WITHIN, self.endpoint.connect()).await;
        let channel = channel
            .map_err(|_| failed(&format!("no response within {} s", CONNECT_WITHIN.as_secs())))?
            .map_err(|error| failed(&net::error_chain(&error)))?;
        self.channel = Some(channel.clone());
        Ok(channel)
    }
}

/// Classifies an error. A status from the server is trusted, but a connection error leaves the outcome unknown.
fn classify<T>(address: &str, status: Status) -> Attempt<T> {
    let from_here = std::error::Error::source(&status).is_some();
    let why = || match from_here {
        true => format!("{address}: {}", status.message()),
        false => format!("{address}: {}", in_words(&status)),
    };
    match status.code() {
        Code::Unavailable if !from_here => Attempt::NotDone(why()),
        Code::Unknown | Code::DeadlineExceeded | Code::Cancelled => Attempt::Lost(why()),
        _ if from_here => Attempt::Lost(why()),
        _ => Attempt::Refused(status),
    }
}

/// Converts an error status of the server to a failure.
pub(super) fn refused(status: &Status) -> Failure {
    Failure::Refused(in_words(status))
}

/// Returns whether a stream ended because of its connection rather than its request.
pub(super) fn is_broken(code: Code) -> bool {
    matches!(code, Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Internal)
}

fn in_words(status: &Status) -> String {
    // A gRPC server returns this, without a message, for a method that it does not know.
    if status.code() == Code::Unimplemented && status.message().is_empty() {
        return describe(OLDER_NODE, "UNIMPLEMENTED", "");
    }
    describe(status.message(), status::code_name(status.code()), &reason::info(status).reason)
}

/// Formats the server's message with its code and reason, which users can look up in the error reference.
pub(super) fn describe(message: &str, code: &str, reason: &str) -> String {
    match reason {
        // A status from the gRPC library has no reason.
        "" => format!("{message} ({code})"),
        reason => format!("{message} ({code}, {reason})"),
    }
}

fn unknown(why: &str) -> Failure {
    Failure::Unknown(format!("the outcome is unknown: {why}"))
}

fn tls(context: &Context) -> Result<Option<ClientTlsConfig>, Failure> {
    let Some(ca) = &context.ca else {
        if context.cert.is_some() {
            return Err(Failure::Usage("--cert needs --ca, the CA certificate of the cluster".to_owned()));
        }
        return Ok(None);
    };
    // Every node's certificate carries this name, so that an address may change.
    let mut tls = ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(pem::Authorities::read(ca)?.text))
        .domain_name(NODE_NAME);
    if let (Some(cert), Some(key)) = (&context.cert, &context.key) {
        let pair = pem::Pair::read(cert, key)?;
        // A node would only close the connection, without saying that the certificate has expired.
        pair.validity.check_now()?;
        tls = tls.identity(Identity::from_pem(pair.cert_text, pair.key_text));
    }
    Ok(Some(tls))
}

fn node(address: &str, tls: Option<&ClientTlsConfig>) -> Result<Node, Failure> {
    let bare = address.trim_start_matches("http://").trim_start_matches("https://").trim_end_matches('/');
    let scheme = if tls.is_some() { "https" } else { "http" };
    let wrong = |error: tonic::transport::Error| {
        Failure::Usage(format!("--api {address:?}: {}", net::error_chain(&error)))
    };
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{bare}"))
        .map_err(wrong)?
        .connect_timeout(CONNECT_WITHIN)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(1 << 22);
    if let Some(tls) = tls {
        endpoint = endpoint.tls_config(tls.clone()).map_err(wrong)?;
    }
    Ok(Node { address: bare.to_owned(), endpoint, channel: None })
}

/// Returns the token, reading it from a file if it is given as `@FILE`.
fn token(context: &Context) -> Result<Option<String>, Failure> {
    let Some(token) = context.token.as_deref() else { return Ok(None) };
    match token.strip_prefix('@') {
        Some(path) => Ok(Some(files::read_secret(&PathBuf::from(path))?)),
        // The error does not quote the value, which may be a secret after all.
        None if context.cert.is_none() && (token.contains('/') || Path::new(token).is_file()) => {
            Err(Failure::Refused(
                "the token looks like a path: to read it from a file, give --token or CARILLON_TOKEN as @FILE".to_owned(),
            ))
        }
        None => Ok(Some(token.trim_start_matches('\u{feff}').trim().to_owned())),
    }
}

macro_rules! clients {
    ($($name:ident: $client:path;)*) => {$(
        pub(super) fn $name(channel: Channel) -> $client {
            <$client>::new(channel).max_decoding_message_size(ANSWER_LEN_MAX)
        }
    )*};
}

type Pushes = cluster_grpc::admin::pushes_client::PushesClient<Channel>;
type Terminals = cluster_grpc::admin::terminals_client::TerminalsClient<Channel>;
type Diagnosis = cluster_grpc::admin::diagnosis_client::DiagnosisClient<Channel>;
type ThisNode = cluster_grpc::admin::this_node_client::ThisNodeClient<Channel>;
type Apps = cluster_grpc::admin::apps_client::AppsClient<Channel>;
type Access = cluster_grpc::admin::access_client::AccessClient<Channel>;
type Audiences = cluster_grpc::admin::audiences_client::AudiencesClient<Channel>;
type Bridges = cluster_grpc::admin::bridges_client::BridgesClient<Channel>;
type Topics = cluster_grpc::admin::topics_client::TopicsClient<Channel>;
type Wakes = cluster_grpc::admin::wakes_client::WakesClient<Channel>;
type Fallbacks = cluster_grpc::admin::fallbacks_client::FallbacksClient<Channel>;
type Events = cluster_grpc::admin::events_client::EventsClient<Channel>;
type Archive = cluster_grpc::admin::archive_client::ArchiveClient<Channel>;
type Logins = cluster_grpc::admin::logins_client::LoginsClient<Channel>;
type Cluster = cluster_grpc::admin::cluster_client::ClusterClient<Channel>;
type Configurations = cluster_grpc::admin::configurations_client::ConfigurationsClient<Channel>;
type Joins = cluster_grpc::admin::joins_client::JoinsClient<Channel>;

clients! {
    joins: Joins;
    pushes: Pushes;
    terminals: Terminals;
    diagnosis: Diagnosis;
    this_node: ThisNode;
    apps: Apps;
    access: Access;
    logins: Logins;
    bridges: Bridges;
    topics: Topics;
    events: Events;
    wakes: Wakes;
    fallbacks: Fallbacks;
    archive: Archive;
    audiences: Audiences;
    cluster: Cluster;
    configurations: Configurations;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_of_the_server_says_that_nothing_was_done() {
        let judged = |status| classify::<()>("a:1", status);
        assert!(matches!(judged(status::unavailable("x")), Attempt::NotDone(_)));
        assert!(matches!(judged(status::unknown("x")), Attempt::Lost(_)));
        assert!(matches!(judged(status::no_app("x")), Attempt::Refused(_)));
        let broken = Status::from_error(Box::new(std::io::Error::other("connection reset")));
        assert!(matches!(judged(broken), Attempt::Lost(_)));
    }
}
