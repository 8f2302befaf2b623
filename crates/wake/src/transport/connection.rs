//! One HTTP/2 or HTTP/1.1 connection.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{HeaderMap, Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::{
    net::TcpStream,
    sync::{Mutex, OwnedSemaphorePermit},
    task::JoinHandle,
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_rustls::client::TlsStream;

use super::connector::Peer;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The limit of a response's headers, and that of its body.
const RESPONSE_LEN_MAX: usize = 16 * 1024;
/// Also the most wakes whose outcome one broken connection leaves unknown.
const STREAMS_MAX: usize = 128;

/// Why a request has no response.
pub(super) enum Lost {
    /// The server certainly did not process the request.
    Unprocessed,
    Broken,
    TimedOut,
}

pub(crate) struct Reply {
    pub(crate) status: u16,
    headers: HeaderMap,
    /// Empty if it was too long or too late. The status counts nevertheless.
    body: Bytes,
    flags: Arc<Flags>,
}

impl Reply {
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(crate) fn has_header(&self, name: &str, value: &str) -> bool {
        self.headers.get(name).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(value.as_bytes()))
    }

    /// Returns `Retry-After`, limited to between a second and a day.
    pub(crate) fn retry_after(&self, now_ms: u64) -> Option<Duration> {
        let text = self.headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
        let seconds = text.parse().ok().or_else(|| {
            let date = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
            Some(date.as_secs().saturating_sub(now_ms / 1000))
        })?;
        Some(Duration::from_secs(seconds.clamp(1, 24 * 3600)))
    }

    /// Makes later requests use another connection than the one that carried this reply.
    pub(crate) fn retire_connection(&self) {
        self.flags.retired.store(true, Relaxed);
    }
}

#[derive(Default)]
struct Flags {
    /// Takes no more requests. Those in flight may finish.
    retired: AtomicBool,
    used_since_check: AtomicBool,
}

enum Sender {
    Http2(h2::client::SendRequest<Bytes>),
    Http1(Mutex<http1::SendRequest<Full<Bytes>>>),
}

/// Closes when dropped.
pub(super) struct Connection {
    sender: Sender,
    flags: Arc<Flags>,
    driver: JoinHandle<()>,
    /// The [`net::egress::version`] under which the connection was opened.
    route_version: u64,
}

impl Connection {
    /// Starts HTTP. `permit` is held while the socket is open.
    pub(super) async fn start(
        tls: TlsStream<TcpStream>,
        peer: Peer,
        permit: Option<OwnedSemaphorePermit>,
        route_version: u64,
    ) -> Option<Self> {
        let (sender, pings, io) = if tls.get_ref().1.alpn_protocol() == Some(b"h2") {
            let mut builder = h2::client::Builder::new();
            // APNs allows one stream until the first valid request.
            builder
                .initial_max_send_streams(1)
                .enable_push(false)
                .max_header_list_size(RESPONSE_LEN_MAX as u32);
            builder.initial_connection_window_size(256 * 1024);
            let (sender, mut io) = builder.handshake(tls).await.ok()?;
            (Sender::Http2(sender), io.ping_pong(), io.map(drop).boxed())
        } else {
            let mut builder = http1::Builder::new();
            let (sender, io) =
                builder.max_buf_size(RESPONSE_LEN_MAX).handshake(TokioIo::new(tls)).await.ok()?;
            (Sender::Http1(Mutex::new(sender)), None, io.map(drop).boxed())
        };
        let flags = Arc::new(Flags::default());
        let watched = watch(flags.clone(), pings, peer);
        // Health: reported as `Kind::WakeService`.
        let driver = tokio::spawn(async move {
            let _permit = permit;
            tokio::select! { () = io => {}, () = watched => {} }
        });
        Some(Self { sender, flags, driver, route_version })
    }

    pub(super) fn is_usable(&self) -> bool {
        !self.flags.retired.load(Relaxed)
            && !self.driver.is_finished()
            && self.route_version == net::egress::version()
    }

    pub(super) fn is_http2(&self) -> bool {
        matches!(self.sender, Sender::Http2(_))
    }

    /// Returns how many requests may be in flight, by the server's latest SETTINGS.
    pub(super) fn capacity(&self) -> usize {
        match &self.sender {
            Sender::Http2(sender) => sender.current_max_send_streams().min(STREAMS_MAX),
            Sender::Http1(_) => 1,
        }
    }

    pub(super) async fn send(&self, request: Request<()>, body: Bytes) -> Result<Reply, Lost> {
        self.flags.used_since_check.store(true, Relaxed);
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let response = match &self.sender {
            Sender::Http2(sender) => send_http2(sender.clone(), request, body, deadline).await,
            Sender::Http1(sender) => send_http1(&mut *sender.lock().await, request, body, deadline).await,
        };
        if !matches!(response, Ok((_, Some(_)))) {
            self.flags.retired.store(true, Relaxed);
        }
        let (head, body) = response?;
        let (status, flags) = (head.status.as_u16(), self.flags.clone());
        Ok(Reply { status, headers: head.headers, body: body.unwrap_or_default(), flags })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Returns when the connection should be closed. Firewalls forget idle connections without telling either end.
async fn watch(flags: Arc<Flags>, mut pings: Option<h2::PingPong>, peer: Peer) {
    while !flags.retired.load(Relaxed) {
        sleep(CHECK_INTERVAL).await;
        let keep = match &mut pings {
            _ if flags.used_since_check.swap(false, Relaxed) => true,
            Some(pings) if peer == Peer::Configured => {
                matches!(timeout(RESPONSE_TIMEOUT, pings.ping(h2::Ping::opaque())).await, Ok(Ok(_)))
            }
            _ => false,
        };
        flags.retired.fetch_or(!keep, Relaxed);
    }
    // A request may have started just now.
    sleep(RESPONSE_TIMEOUT).await;
}

type HeadAndBody = (http::response::Parts, Option<Bytes>);

async fn send_http2(
    mut sender: h2::client::SendRequest<Bytes>,
    request: Request<()>,
    body: Bytes,
    deadline: Instant,
) -> Result<HeadAndBody, Lost> {
    // A fresh clone of the sender is always ready, or fails here.
    let (response, mut stream) = sender.send_request(request, false).map_err(|_| Lost::Unprocessed)?;
    // If the stream is closed already, the response says why.
    let _ = stream.send_data(body, true);
    let response = timeout_at(deadline, response).await.map_err(|_| Lost::TimedOut)?.map_err(|error| {
        // h2 reports GOAWAY only to the streams above its last stream id.
        let is_refused = error.is_go_away() || error.reason() == Some(h2::Reason::REFUSED_STREAM);
        if error.is_remote() && is_refused { Lost::Unprocessed } else { Lost::Broken }
    })?;
    let (head, mut stream) = response.into_parts();
    let read = async {
        let mut body = Vec::new();
        while let Some(chunk) = stream.data().await {
            let chunk = chunk.ok().filter(|chunk| body.len() + chunk.len() <= RESPONSE_LEN_MAX)?;
            stream.flow_control().release_capacity(chunk.len()).ok()?;
            body.extend_from_slice(&chunk);
        }
        Some(body.into())
    };
    Ok((head, timeout_at(deadline, read).await.ok().flatten()))
}

async fn send_http1(
    sender: &mut http1::SendRequest<Full<Bytes>>,
    mut request: Request<()>,
    body: Bytes,
    deadline: Instant,
) -> Result<HeadAndBody, Lost> {
    let uri = std::mem::take(request.uri_mut()).into_parts();
    let host = uri.authority.and_then(|host| host.as_str().parse().ok()).ok_or(Lost::Unprocessed)?;
    request.headers_mut().insert(header::HOST, host);
    *request.uri_mut() = uri.path_and_query.map(Into::into).unwrap_or_default();
    timeout_at(deadline, sender.ready()).await.ok().and_then(Result::ok).ok_or(Lost::Unprocessed)?;
    let response = timeout_at(deadline, sender.try_send_request(request.map(|()| Full::new(body))))
        .await
        .map_err(|_| Lost::TimedOut)?
        .map_err(|mut error| if error.take_message().is_some() { Lost::Unprocessed } else { Lost::Broken })?;
    let (head, body) = response.into_parts();
    let body = timeout_at(deadline, Limited::new(body, RESPONSE_LEN_MAX).collect()).await;
    Ok((head, body.ok().and_then(Result::ok).map(|body| body.to_bytes())))
}
