//! The inbox: HTTP routes on the WebSocket listeners, which a woken app uses without taking over its MQTT connection.
//!
//! Requests run on the handshake threads and count as handshakes, so no shard sees them. The edge checks their syntax
//! and the signature of a credential; the leader checks the rest.
//!
//! - [`request`]: parses routes, queries and bodies.
//! - [`response`]: builds responses, including their CORS headers.
//! - [`sources`]: limits requests per source address.

mod request;
mod response;
mod sources;

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use cluster_proto::{
    AppId, Feature, TerminalId, TerminalNo,
    link::{INBOX_REQUESTS_MAX, InboxCall, InboxCaller, InboxRefusal, InboxReply, InboxRequest},
};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::{Request, Response, body::Incoming, header::ORIGIN, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use metrics::counter;
use net::tls::ClientCertificate;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Semaphore, SemaphorePermit, mpsc, oneshot},
    time::timeout,
};

use self::{request::Route, response::Failure, sources::Sources};
use crate::{clock, metrics::INBOX_REQUESTS, shared::EdgeShared};

const BODY_LEN_MAX: usize = 16 * 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than the leader's own timeout.
const LEADER_TIMEOUT: Duration = Duration::from_secs(8);
/// The time allowed from the end of a request's head to the end of its response.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(30);
/// A longer response holds one large push, and may wait in memory for a slow reader.
const LARGE_RESPONSE_LEN: usize = 128 * 1024;
const LARGE_RESPONSES_MAX: usize = 64;

/// A request for the hub to forward. The hub drops it if there is no link or no room.
#[derive(Debug)]
pub(crate) struct Forward {
    pub(crate) request: Box<InboxRequest>,
    pub(crate) reply: oneshot::Sender<InboxReply>,
}

/// The other end of a connection.
pub(crate) struct Peer {
    pub(crate) address: SocketAddr,
    pub(crate) certificate: Option<ClientCertificate>,
    /// See [`net::tls::Terminals::rules_no`].
    pub(crate) tls_rules_no: Option<u32>,
}

#[derive(Debug)]
pub(crate) struct InboxServer {
    shared: Arc<EdgeShared>,
    hub: mpsc::Sender<Forward>,
    large_responses: Semaphore,
    sources: Sources,
}

impl InboxServer {
    /// Also returns the queue that the hub reads.
    pub(crate) fn new(shared: Arc<EdgeShared>) -> (Arc<Self>, mpsc::Receiver<Forward>) {
        let (hub, forwards) = mpsc::channel(INBOX_REQUESTS_MAX);
        let large_responses = Semaphore::new(LARGE_RESPONSES_MAX);
        (Arc::new(Self { shared, hub, large_responses, sources: Sources::default() }), forwards)
    }

    /// Serves one request. The connection is not kept alive, because a proxy might reuse it for a WebSocket.
    pub(crate) async fn serve(&self, io: impl AsyncRead + AsyncWrite + Unpin, peer: Peer) {
        let large = OnceLock::new();
        let service = service_fn(|request| self.respond(request, &peer, &large));
        let connection = http1::Builder::new()
            .keep_alive(false)
            .half_close(true)
            .serve_connection(TokioIo::new(io), service);
        match timeout(TOTAL_TIMEOUT, connection).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!("an inbox request failed: {error}"),
            Err(_) => tracing::debug!("an inbox request timed out"),
        }
    }

    /// `large` keeps the permit for a large response until that is written.
    async fn respond<'a>(
        &'a self,
        request: Request<Incoming>,
        peer: &Peer,
        large: &OnceLock<SemaphorePermit<'a>>,
    ) -> Result<Response<Full<Bytes>>, Infallible> {
        let route = Route::of(request.method(), request.uri().path());
        let origin = request.headers().get(ORIGIN).cloned();
        let response = match self.call(route, request, peer).await {
            Ok(None) => response::preflight(),
            Ok(Some(json)) if json.len() <= LARGE_RESPONSE_LEN => response::success(json, origin),
            Ok(Some(json)) => match self.large_responses.try_acquire() {
                Ok(permit) => {
                    let _ = large.set(permit);
                    response::success(json, origin)
                }
                Err(_) => Failure::from(InboxRefusal::Unavailable).response(),
            },
            Err(failure) => failure.response(),
        };
        counter!(INBOX_REQUESTS, "route" => route.name(), "status" => response.status().as_str().to_owned())
            .increment(1);
        Ok(response.map(Full::from))
    }

    /// Returns the JSON of the response, or `None` for a preflight.
    async fn call(
        &self,
        route: Route,
        request: Request<Incoming>,
        peer: &Peer,
    ) -> Result<Option<String>, Failure> {
        let (head, body) = request.into_parts();
        // The body is read first, because closing a connection with unread input may discard the response.
        let body = read_body(body).await?;
        let Some(mut call) = route.parse(head.uri.query().unwrap_or_default(), &body)? else {
            return Ok(None);
        };
        let caller = self.authenticate(request::bearer(&head.headers)?, peer)?;
        if !self.shared.link.cluster_has(Feature::NativeWakes) {
            call = call.to_level_8()?;
        }
        let mut secret = None;
        if let (InboxCall::SetAddress(_, secret_hash), InboxCaller::Credential { no, .. }) =
            (&mut call, &caller)
        {
            let (text, hash) = wake::inbox_secret::generate(*no);
            (secret, *secret_hash) = (Some(text), Some(hash));
        }
        let origin =
            head.headers.get(ORIGIN).map(|origin| String::from_utf8_lossy(origin.as_bytes()).into_owned());
        let reply = self.forward_from(peer, InboxRequest { caller, origin, call }).await?;
        Ok(Some(response::to_json(reply, secret)?.to_string()))
    }

    fn authenticate(&self, token: &str, peer: &Peer) -> Result<InboxCaller, InboxRefusal> {
        let shared = &self.shared;
        // Without a lease, the edge may have missed a new key or a revocation list.
        if !shared.link.has_lease(clock::now_ms()) || shared.keyring.is_empty() {
            return Err(InboxRefusal::Unavailable);
        }
        // Checked after the lease, which implies that the leader's settings apply. A retry makes a new handshake.
        if shared.is_handshake_outdated(peer.tls_rules_no) {
            return Err(InboxRefusal::Unavailable);
        }
        if !shared.link.cluster_has(Feature::Inbox) {
            return Err(InboxRefusal::Level);
        }
        if shared.logins.policy().is_revoked(peer.certificate.as_ref()) {
            return Err(InboxRefusal::Unauthorized);
        }
        if let Some(access) = wake::inbox_secret::parse(token) {
            return Ok(InboxCaller::Secret(access));
        }
        let claims =
            shared.keyring.verify_terminal(token, clock::wall_s()).map_err(|_| InboxRefusal::Unauthorized)?;
        Ok(InboxCaller::Credential {
            app: AppId(claims.app_id),
            terminal: TerminalId::new(claims.sub).map_err(|_| InboxRefusal::Unauthorized)?,
            no: TerminalNo(claims.no),
            issued_at: claims.iat,
            kid: net::tokens::key_id(token).ok_or(InboxRefusal::Unauthorized)?,
        })
    }

    async fn forward_from(&self, peer: &Peer, request: InboxRequest) -> Result<InboxReply, InboxRefusal> {
        use InboxRefusal::{NotEnabled, Origin, TooOften, Unauthorized, Unavailable};
        let enter = |source| self.sources.enter(source, clock::now_ms().0).ok_or(TooOften { wait_ms: 1 });
        let slot = self.shared.limiter.source(peer.address).map(enter).transpose()?;
        let reply = self.forward(request).await.ok_or(Unavailable)?;
        if let (Some(slot), InboxReply::Refused(Unauthorized | Origin | NotEnabled | TooOften { .. })) =
            (slot, &reply)
        {
            slot.refused(clock::now_ms().0);
        }
        Ok(reply)
    }

    async fn forward(&self, request: InboxRequest) -> Option<InboxReply> {
        let (reply, replied) = oneshot::channel();
        self.hub.try_send(Forward { request: Box::new(request), reply }).ok()?;
        timeout(LEADER_TIMEOUT, replied).await.ok()?.ok()
    }
}

async fn read_body(body: Incoming) -> Result<Bytes, Failure> {
    match timeout(BODY_TIMEOUT, Limited::new(body, BODY_LEN_MAX).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Failure::TooLarge(BODY_LEN_MAX)),
        Ok(Err(_)) | Err(_) => Err(Failure::Incomplete),
    }
}
