//! Takes an accepted TCP connection through the connection limits and the handshakes that come before MQTT.
//!
//! ```text
//!  accept ─► limits ─► [PROXY header] ─► limits by address ─► [TLS] ─► [WebSocket] ─► shard: CONNECT …
//!            └────────────── one timeout (`connect_timeout`), CONNECT included ───────────────┘
//! ```

use std::{cell::RefCell, net::SocketAddr, rc::Rc, sync::Arc, time::Duration};

use bytes::BytesMut;
use cluster_proto::EdgeMs;
use net::tls::{Failure, TlsSlot};
use tokio::{net::TcpStream, task::spawn_local, time::timeout};

use super::{
    Shard, proxy,
    socket::{Link, Socket},
    tls_handshake,
    websocket::Request,
};
use crate::{
    clock,
    connection_limiter::{Handshake, Turned},
    listener::Kind,
    shared::EdgeShared,
};

/// Bytes of a WebSocket's request read at once.
const REQUEST_READ_LEN: usize = 2 * 1024;
/// Frames up to this length are taken, however small packets have to be: a frame may hold many.
const FRAME_LEN_MIN: u64 = 64 * 1024;

/// The way of a listener's connections into a shard.
#[derive(Clone)]
pub(super) struct Entrance {
    pub(super) shard: Rc<RefCell<Shard<Socket>>>,
    pub(super) shared: Arc<EdgeShared>,
    pub(super) kind: Kind,
    pub(super) proxy_protocol: bool,
    pub(super) tls: Option<Arc<TlsSlot>>,
}

/// Why a connection ends before MQTT begins.
enum Stopped {
    Turned(Turned),
    /// With the client's address, as a proxy tells it.
    Tls(Failure, SocketAddr),
}

impl From<Turned> for Stopped {
    fn from(why: Turned) -> Self {
        Self::Turned(why)
    }
}

impl Entrance {
    /// A connection was accepted.
    pub(super) fn admit(&self, tcp: TcpStream, peer: SocketAddr) {
        let since_ms = clock::now_ms();
        if let Err(why) = self.try_admit(tcp, peer, since_ms) {
            self.turned(why, peer);
        }
    }

    /// No connection could be accepted.
    pub(super) fn failed(&self, error: &std::io::Error) {
        tracing::debug!(listener = self.kind.name(), "cannot accept a connection: {error}");
        self.shared.limiter.turned(self.kind, Turned::Accept, None, clock::now_ms());
    }

    fn try_admit(&self, tcp: TcpStream, peer: SocketAddr, since_ms: EdgeMs) -> Result<(), Turned> {
        if !self.shared.has_room() {
            return Err(Turned::Full);
        }
        let handshake = self.shared.limiter.begin_handshake(self.kind, since_ms)?;
        if self.kind == Kind::Tcp && !self.proxy_protocol {
            let place = self.shared.limiter.enter(peer, since_ms)?;
            return self.seat(Socket::new(Link::plain(tcp), place, None), since_ms);
        }
        spawn_local(self.clone().open(tcp, peer, since_ms, handshake));
        Ok(())
    }

    async fn open(self, tcp: TcpStream, peer: SocketAddr, since_ms: EdgeMs, handshake: Handshake) {
        let within = Duration::from_millis(self.shared.session_config.connect_timeout_ms);
        let opened =
            timeout(within, self.handshakes(tcp, peer)).await.unwrap_or(Err(Turned::TimedOut.into()));
        drop(handshake);
        match opened.and_then(|socket| Ok(self.seat(socket, since_ms)?)) {
            Ok(()) => {}
            Err(Stopped::Turned(why)) => self.turned(why, peer),
            Err(Stopped::Tls(failure, peer)) => {
                tracing::debug!(listener = self.kind.name(), %peer, "TLS handshake failed: {failure}");
                self.shared.limiter.tls_failed(self.kind, &failure, peer.ip(), clock::now_ms());
            }
        }
    }

    async fn handshakes(&self, mut tcp: TcpStream, peer: SocketAddr) -> Result<Socket, Stopped> {
        let failed = |why: Turned, error: &dyn std::fmt::Display| {
            tracing::debug!(listener = self.kind.name(), %peer, "{}: {error}", why.name());
            why
        };
        let peer = match self.proxy_protocol {
            true => proxy::read(&mut tcp).await.map_err(|e| failed(Turned::ProxyHeader, &e))?.unwrap_or(peer),
            false => peer,
        };
        let place = self.shared.limiter.enter(peer, clock::now_ms())?;
        let mut link = match &self.tls {
            Some(tls) => {
                let terminals = tls.terminals().ok_or(Turned::Tls)?;
                tls_handshake::accept(tcp, &terminals).await.map_err(|failure| Stopped::Tls(failure, peer))?
            }
            None => Link::plain(tcp),
        };
        if !self.kind.is_websocket() {
            return Ok(Socket::new(link, place, None));
        }
        upgrade(&mut link).await.map_err(|e| failed(Turned::WebSocket, &e))?;
        let frame_len_max = u64::from(self.shared.session_config.packet_len_max).max(FRAME_LEN_MIN);
        Ok(Socket::new(link, place, Some(frame_len_max)))
    }

    /// Hands it to the shard; its session waits for CONNECT from here on.
    fn seat(&self, socket: Socket, since_ms: EdgeMs) -> Result<(), Turned> {
        self.shard.borrow_mut().insert(clock::now(), socket, since_ms).map(|_| ()).ok_or(Turned::Full)
    }

    fn turned(&self, why: Turned, peer: SocketAddr) {
        self.shared.limiter.turned(self.kind, why, Some(peer.ip()), clock::now_ms());
    }
}

/// The HTTP request that begins a WebSocket, and its answer.
async fn upgrade(link: &mut Link) -> anyhow::Result<()> {
    let mut request = Request::default();
    let mut buffer = BytesMut::new();
    loop {
        buffer.clear();
        let count = link.read(&mut buffer, REQUEST_READ_LEN).await?;
        anyhow::ensure!(count > 0, "the connection closed before the WebSocket request was complete");
        match request.push(&buffer) {
            None => {}
            Some(Ok(answer)) => return Ok(link.write_all(&answer).await?),
            Some(Err(refused)) => {
                link.write_all(&refused.response()).await?;
                link.close();
                return Err(refused.into());
            }
        }
    }
}
