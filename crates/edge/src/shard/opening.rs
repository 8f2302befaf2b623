//! Takes an accepted TCP connection through the connection limits and the handshakes that come before MQTT.
//!
//! ```text
//!  accept ─► limits ─► [PROXY header] ─► limits by address ─► [TLS] ─► [WebSocket] ─► shard: CONNECT …
//!            └────────────── one timeout (`connect_timeout`), CONNECT included ───────────────┘
//! ```
//!
//! An HTTP request for the [inbox](crate::inbox) arrives in place of the WebSocket handshake, and its
//! connection never reaches a shard. For a connection from a trusted HTTP proxy, the limits by address are
//! checked after the HTTP request, whose headers have the client's address.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::BytesMut;
use cluster_proto::EdgeMs;
use net::tls::{Cause, ClientCertificate, Failure, TlsSlot};
use rustls::ServerConnection;
use tokio::{net::TcpStream, sync::mpsc, time::timeout};

use super::{
    http_stream::HttpStream,
    nonblocking::Nonblocking,
    proxy,
    socket::Socket,
    stream::Stream,
    tls_handshake,
    websocket::{Refused, Request},
};
use crate::{
    clock,
    connection_limiter::{Handshake, LimiterEntry, RejectReason},
    inbox::{InboxServer, Peer},
    listener::Kind,
    shared::EdgeShared,
};

const REQUEST_READ_LEN: usize = 2 * 1024;
/// The maximum length of a WebSocket frame, which fits the largest packet that MQTT allows. No lower limit is needed:
/// frames are not buffered, and the decoder refuses an oversized packet once it has the packet's header.
const FRAME_LEN_MAX: u64 = (1 << 28) + 4;

/// The settings and shared state with which a listener's connections are opened.
#[derive(Clone)]
pub(super) struct Entrance {
    pub(super) shared: Arc<EdgeShared>,
    pub(super) inbox_server: Arc<InboxServer>,
    pub(super) kind: Kind,
    pub(super) proxy_protocol: bool,
    pub(super) tls: Option<Arc<TlsSlot>>,
}

pub(super) struct Opened {
    pub(super) socket: Socket,
    /// When the TCP connection was accepted.
    pub(super) since_ms: EdgeMs,
    /// Keeps the connection counted against the limits until its shard counts it.
    pub(super) handshake: Handshake,
}

/// The protocol that a connection carries after its handshakes.
enum Purpose {
    Mqtt(Socket),
    Inbox(InboxConnection),
}

struct InboxConnection {
    tcp: TcpStream,
    tls: Option<Box<ServerConnection>>,
    tls_rules_no: Option<u32>,
    unread: BytesMut,
    place: LimiterEntry,
}

/// Why a connection ends before MQTT begins.
enum Stopped {
    Rejected(RejectReason),
    Tls(Failure),
}

impl From<RejectReason> for Stopped {
    fn from(why: RejectReason) -> Self {
        Self::Rejected(why)
    }
}

impl Entrance {
    pub(super) fn has_handshake(&self) -> bool {
        self.kind != Kind::Tcp || self.proxy_protocol
    }

    /// Checks the limits for a connection that has no handshake.
    pub(super) fn open_plain(&self, tcp: mio::net::TcpStream, peer: SocketAddr) -> Option<Opened> {
        let since_ms = clock::now_ms();
        let handshake = self.admit(since_ms).map_err(|why| self.record_rejection(why, peer)).ok()?;
        let place =
            self.shared.limiter.enter(peer, since_ms).map_err(|why| self.record_rejection(why, peer)).ok()?;
        Some(Opened { socket: Socket::new(tcp, None, place, None), since_ms, handshake })
    }

    /// Checks the limits, and spawns a task that sends the connection to its shard after the handshakes.
    pub(super) fn start_handshakes(&self, tcp: TcpStream, peer: SocketAddr, to_shard: &mpsc::Sender<Opened>) {
        let since_ms = clock::now_ms();
        let handshake = match self.admit(since_ms) {
            Ok(handshake) => handshake,
            Err(why) => return self.record_rejection(why, peer),
        };
        let (entrance, to_shard) = (self.clone(), to_shard.clone());
        // Health: serves one inbound connection.
        tokio::spawn(async move {
            let Some(socket) = entrance.open(tcp, peer).await else { return };
            if to_shard.send(Opened { socket, since_ms, handshake }).await.is_err() {
                // The edge is shutting down.
                entrance.record_rejection(RejectReason::Full, peer);
            }
        });
    }

    pub(super) fn failed(&self, error: &std::io::Error) {
        tracing::debug!(listener = self.kind.name(), "cannot accept a connection: {error}");
        self.shared.limiter.record_rejection(self.kind, RejectReason::Accept, None, clock::now_ms());
    }

    fn admit(&self, now_ms: EdgeMs) -> Result<Handshake, RejectReason> {
        if !self.shared.has_room() {
            return Err(RejectReason::Full);
        }
        self.shared.limiter.begin_handshake(self.kind, now_ms)
    }

    async fn open(&self, tcp: TcpStream, mut peer: SocketAddr) -> Option<Socket> {
        let within = Duration::from_millis(self.shared.limits().session.connect_timeout_ms);
        let opened = timeout(within, self.handshakes(tcp, &mut peer)).await;
        match opened.unwrap_or(Err(RejectReason::TimedOut.into())) {
            Ok(Purpose::Mqtt(socket)) => return Some(socket),
            // Boxed, so that the tasks of MQTT connections stay small.
            Ok(Purpose::Inbox(connection)) => Box::pin(self.serve_inbox(connection)).await,
            Err(Stopped::Rejected(why)) => self.record_rejection(why, peer),
            Err(Stopped::Tls(failure)) => {
                tracing::debug!(listener = self.kind.name(), %peer, "TLS handshake failed: {failure}");
                self.shared.limiter.tls_failed(self.kind, &failure, peer.ip(), clock::now_ms());
            }
        }
        None
    }

    /// Performs the handshakes and checks the limits by address. If a proxy reports the client's address, it
    /// replaces `peer`.
    async fn handshakes(&self, mut tcp: TcpStream, peer: &mut SocketAddr) -> Result<Purpose, Stopped> {
        if self.proxy_protocol {
            let reported = proxy::read(&mut tcp).await;
            *peer = reported.map_err(|e| self.broken(RejectReason::ProxyHeader, *peer, &e))?.unwrap_or(*peer);
        }
        let proxies = &self.shared.proxies;
        let is_forwarded = proxies.forwards(self.kind, *peer);
        let enter = |peer| self.shared.limiter.enter(peer, clock::now_ms());
        let mut place = if is_forwarded { LimiterEntry::uncounted(*peer) } else { enter(*peer)? };
        let (mut tls, mut tls_rules_no) = (None, None);
        if let Some(slot) = &self.tls {
            let terminals = slot.terminals().ok_or_else(|| Stopped::Tls(Cause::NotServed.into()))?;
            tls_rules_no = Some(terminals.rules_no());
            let accepted = tls_handshake::accept(&tcp, &terminals).await;
            tls = Some(accepted.map_err(Stopped::Tls)?);
        }
        let mut frame_len_max = None;
        if self.kind.is_websocket() {
            let mut stream = Stream::new(Nonblocking(&tcp), tls);
            let read = read_request(&mut stream).await;
            let (request, answer) = read.map_err(|e| self.broken(RejectReason::WebSocket, *peer, &e))?;
            // Take the client's address only from a complete request head. In a truncated one, the last
            // address may be one that the client has forged. Such a request is refused below as too long.
            if let Some(head) = request.complete().filter(|_| is_forwarded) {
                *peer = proxies.client(*peer, head);
                place = match enter(*peer) {
                    Ok(place) => place,
                    Err(why) => {
                        // The refusal is counted whether or not the proxy gets the response.
                        let _ = respond(&mut stream, Err(Refused::TOO_MANY)).await;
                        return Err(why.into());
                    }
                };
            }
            if let Some(unread) = answer.is_err().then(|| request.for_inbox()).flatten() {
                let (tls, unread) = (stream.tls, unread.into());
                return Ok(Purpose::Inbox(InboxConnection { tcp, tls, tls_rules_no, unread, place }));
            }
            respond(&mut stream, answer)
                .await
                .map_err(|e| self.broken(RejectReason::WebSocket, *peer, &e))?;
            tls = stream.tls;
            frame_len_max = Some(FRAME_LEN_MAX);
        }
        let tcp = tcp.into_std().map_err(|e| self.broken(RejectReason::Accept, *peer, &e))?;
        let mut socket = Socket::new(mio::net::TcpStream::from_std(tcp), tls, place, frame_len_max);
        socket.is_proxied = is_forwarded || proxies.public_kind(self.kind) != self.kind;
        socket.tls_rules_no = tls_rules_no.unwrap_or(0);
        Ok(Purpose::Mqtt(socket))
    }

    fn broken(&self, why: RejectReason, peer: SocketAddr, error: &dyn std::fmt::Display) -> RejectReason {
        tracing::debug!(listener = self.kind.name(), %peer, "{}: {error}", why.name());
        why
    }

    async fn serve_inbox(&self, InboxConnection { tcp, tls, tls_rules_no, unread, place }: InboxConnection) {
        let stream = Stream::new(Nonblocking(&tcp), tls);
        let certificate = ClientCertificate::of_chain(stream.certificates());
        self.inbox_server
            .serve(HttpStream { stream, unread }, Peer { address: place.peer(), certificate, tls_rules_no })
            .await;
    }

    fn record_rejection(&self, why: RejectReason, peer: SocketAddr) {
        self.shared.limiter.record_rejection(self.kind, why, Some(peer.ip()), clock::now_ms());
    }
}

type Answer = Result<Vec<u8>, Refused>;

async fn read_request(stream: &mut Stream<Nonblocking<'_>>) -> anyhow::Result<(Request, Answer)> {
    let mut request = Request::default();
    let mut buffer = BytesMut::new();
    loop {
        buffer.clear();
        let count = stream.read(&mut buffer, REQUEST_READ_LEN).await?;
        anyhow::ensure!(count > 0, "the connection closed before the WebSocket request was complete");
        if let Some(answer) = request.push(&buffer) {
            return Ok((request, answer));
        }
    }
}

/// Writes the response. A refusal is also returned as the error.
async fn respond(stream: &mut Stream<Nonblocking<'_>>, answer: Answer) -> anyhow::Result<()> {
    match answer {
        Ok(response) => Ok(stream.write_all(&response).await?),
        Err(refused) => {
            stream.write_all(&refused.response()).await?;
            stream.close();
            Err(refused.into())
        }
    }
}
