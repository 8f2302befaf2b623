//! A terminal's socket: TCP, optionally with TLS, optionally with WebSocket on top. Reads and writes do not block:
//! after `WouldBlock`, the caller retries when the socket is ready.

use std::{io, net::SocketAddr};

use bytes::BytesMut;
use mio::net::TcpStream;
use net::tls;
use rustls::{ServerConnection, pki_types::CertificateDer};
use tungstenite::protocol::frame::coding::CloseCode;

use super::{stream::Stream, tcp::Tcp, transport::Transport, websocket::WebSocket};
use crate::{connection_limiter::LimiterEntry, listener::Kind};

/// The maximum number of consecutive reads that yield WebSocket frames but no MQTT bytes.
const READS_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Socket {
    stream: Stream<Tcp>,
    websocket: Option<Box<WebSocket>>,
    /// Whether input may remain even if TCP is not readable, as after a read that stopped at its limit.
    has_more: bool,
    pub(super) is_proxied: bool,
    certificate: Option<Box<tls::ClientCertificate>>,
    /// The version of the client certificate rules that the TLS handshake used, if there was one.
    pub(super) tls_rules_no: u32,
    /// The connection's entry in the connection limiter, which is released on drop.
    place: LimiterEntry,
}

impl Socket {
    /// Wraps a connection whose handshakes are done. `frame_len_max` is `Some` for a WebSocket.
    pub(super) fn new(
        tcp: TcpStream,
        tls: Option<Box<ServerConnection>>,
        place: LimiterEntry,
        frame_len_max: Option<u64>,
    ) -> Self {
        let stream = Stream::new(Tcp::new(tcp), tls);
        let certificate = tls::ClientCertificate::of_chain(stream.certificates()).map(Box::new);
        let websocket = frame_len_max.map(|len| Box::new(WebSocket::new(len)));
        // rustls may already hold data that arrived with the end of the handshake.
        let has_more = stream.tls.is_some();
        Self { stream, websocket, has_more, is_proxied: false, certificate, tls_rules_no: 0, place }
    }

    pub(super) fn tcp(&mut self) -> &mut Tcp {
        &mut self.stream.tcp
    }
}

impl Transport for Socket {
    fn kind(&self) -> Kind {
        match (self.stream.tls.is_some(), self.websocket.is_some()) {
            (false, false) => Kind::Tcp,
            (true, false) => Kind::Tls,
            (false, true) => Kind::Ws,
            (true, true) => Kind::Wss,
        }
    }

    fn peer(&self) -> SocketAddr {
        self.place.peer()
    }

    fn certificate(&self) -> Option<&tls::ClientCertificate> {
        self.certificate.as_deref()
    }

    fn try_read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize> {
        self.has_more = false;
        let count = match &mut self.websocket {
            None => self.stream.try_read(buffer, len_max)?,
            Some(websocket) => match read_frames(websocket, &mut self.stream, buffer, len_max)? {
                Some(count) => count,
                None => {
                    self.has_more = true;
                    return Err(io::ErrorKind::WouldBlock.into());
                }
            },
        };
        self.has_more = count >= len_max && self.stream.tls.is_some();
        Ok(count)
    }

    fn take_encrypted(&mut self) -> usize {
        std::mem::take(&mut self.stream.records.len) as usize
    }

    fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let stream = &mut self.stream;
        match &mut self.websocket {
            None => stream.try_write(&[], bytes),
            Some(websocket) => websocket.write(bytes, |head, bytes| stream.try_write(head, bytes)),
        }
    }

    fn try_flush(&mut self) -> io::Result<()> {
        let stream = &mut self.stream;
        if let Some(websocket) = &mut self.websocket {
            websocket.flush(|head| stream.try_write(&[], head))?;
        }
        stream.try_flush()
    }

    fn ping(&mut self) -> bool {
        self.is_proxied && self.websocket.as_mut().is_some_and(|websocket| websocket.ping())
    }

    fn close(&mut self) {
        if let Some(websocket) = &mut self.websocket {
            websocket.close(CloseCode::Normal);
            let _ = self.try_flush();
        }
        self.stream.close();
    }

    fn certificates(&self) -> &[CertificateDer<'static>] {
        self.stream.certificates()
    }

    fn tls_rules_no(&self) -> Option<u32> {
        self.stream.tls.as_ref().map(|_| self.tls_rules_no)
    }

    fn is_plain(&self) -> bool {
        self.stream.tls.is_none() && self.websocket.is_none()
    }

    fn shutdown(&mut self) {
        self.close();
        self.stream.tcp.shutdown();
    }

    fn wants_write(&self) -> bool {
        self.stream.wants_write() || self.websocket.as_ref().is_some_and(|websocket| websocket.wants_write())
    }

    fn is_readable(&self) -> bool {
        self.stream.tcp.is_readable
            || self.has_more
            || self.stream.records.has_ended
            || self.websocket.as_ref().is_some_and(|websocket| websocket.has_ended())
    }

    fn is_writable(&self) -> bool {
        self.stream.tcp.is_writable
    }
}

/// Reads until the frames yield MQTT bytes, and responds to control frames. Returns `None` after `READS_MAX` reads
/// without any, so that other connections get their turn.
fn read_frames(
    websocket: &mut WebSocket,
    stream: &mut Stream<Tcp>,
    buffer: &mut BytesMut,
    len_max: usize,
) -> io::Result<Option<usize>> {
    let start = buffer.len();
    for _ in 0..READS_MAX {
        let ended = websocket.has_ended() || stream.try_read(buffer, len_max)? == 0;
        if ended {
            return Ok(Some(0));
        }
        let decoded = websocket.decode(&mut buffer[start..]);
        // Errors are ignored. After `WouldBlock`, the rest is written when the socket becomes writable. Any
        // other error means that the peer is gone, which a read detects.
        let _ = websocket.flush(|head| stream.try_write(&[], head)).and_then(|()| stream.try_flush());
        buffer.truncate(start + decoded.as_ref().unwrap_or(&0));
        let count = decoded?;
        if count > 0 {
            return Ok(Some(count));
        }
    }
    Ok(None)
}
