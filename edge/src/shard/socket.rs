//! A terminal's socket: TCP, optionally with TLS, optionally with WebSocket on top. Reads and writes do not block:
//! after `WouldBlock`, the caller retries when the socket is ready.

use std::{
    future::poll_fn,
    io::{self, IoSlice, Read, Write},
    net::{Shutdown, SocketAddr},
    pin::pin,
    task::{Context, Poll, Waker, ready},
};

use bytes::BytesMut;
use net::tls;
use rustls::{ServerConnection, pki_types::CertificateDer};
use tokio::{io::AsyncReadExt as _, net::TcpStream, task::coop};
use tungstenite::protocol::frame::coding::CloseCode;

use super::{transport::Transport, websocket::WebSocket};
use crate::{connection_limiter::Place, listener::Kind};

/// Plaintext rustls may hold for a socket that takes no more; the rest stays in our own, bounded, buffer.
const TLS_BUFFER_LEN_MAX: usize = 64 * 1024;
/// Reads in a row that bring frames and nothing of MQTT.
const READS_MAX: usize = 4;

/// TCP, plain or with TLS. Readiness is TCP's; TLS is driven by hand between, so that a shard can write to any
/// connection at any time without a task switch.
#[derive(Debug)]
pub(super) struct Link {
    tcp: TcpStream,
    tls: Option<Box<ServerConnection>>,
    reads: Reads,
}

#[derive(Clone, Copy, Debug, Default)]
struct Reads {
    /// The kernel is asked even if the runtime has not seen the socket readable.
    ignores_readiness: bool,
    /// Bytes of TLS records that have arrived, complete or not.
    encrypted: u32,
}

/// What MQTT is spoken over.
#[derive(Debug)]
pub(crate) struct Socket {
    link: Link,
    websocket: Option<Box<WebSocket>>,
    /// The last read stopped for its limit: there may be more than TCP knows of.
    has_more: bool,
    /// The certificate the terminal showed.
    certificate: Option<Box<tls::Shown>>,
    /// Held for as long as the connection lives.
    place: Place,
}

impl Link {
    pub(super) fn plain(tcp: TcpStream) -> Self {
        Self { tcp, tls: None, reads: Reads::default() }
    }

    /// `tls` has finished its handshake.
    pub(super) fn tls(tcp: TcpStream, mut tls: Box<ServerConnection>) -> Self {
        tls.set_buffer_limit(Some(TLS_BUFFER_LEN_MAX));
        Self { tcp, tls: Some(tls), reads: Reads::default() }
    }

    /// Appends what comes next, up to `len_max` or a little more. Nothing is the end.
    pub(super) async fn read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize> {
        loop {
            match self.try_read(buffer, len_max) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    poll_fn(|cx| self.tcp.poll_read_ready(cx)).await?;
                }
                result => return result,
            }
        }
    }

    pub(super) async fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.try_write(&[], bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => bytes = &bytes[count..],
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.tcp.writable().await?,
                Err(e) => return Err(e),
            }
        }
        while self.wants_write() {
            match self.try_flush() {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.tcp.writable().await?,
                result => result?,
            }
        }
        Ok(())
    }

    fn certificate(&self) -> Option<Box<tls::Shown>> {
        tls::Shown::of_chain(self.certificates()).map(Box::new)
    }

    fn certificates(&self) -> &[CertificateDer<'static>] {
        self.tls.as_ref().and_then(|tls| tls.peer_certificates()).unwrap_or_default()
    }

    /// Appends what can be read at once, up to `len_max` or a little more. `Ok(0)` is the end.
    fn try_read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize> {
        match &mut self.tls {
            None if self.reads.ignores_readiness => {
                let start = buffer.len();
                buffer.resize(start + len_max, 0);
                let count = Eager(&self.tcp).read(&mut buffer[start..]);
                buffer.truncate(start + count.as_ref().unwrap_or(&0));
                count
            }
            None => {
                buffer.reserve(len_max);
                // `try_read_buf` would not notice that it took all there was: each read would be followed by one in vain.
                // Nobody is woken: whoever finds nothing waits with `poll_read_ready`.
                match pin!(self.tcp.read_buf(buffer)).poll(&mut Context::from_waker(Waker::noop())) {
                    Poll::Ready(result) => result,
                    Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
                }
            }
            Some(tls) => read_tls(tls, &self.tcp, &mut self.reads, buffer, len_max),
        }
    }

    /// Writes what the socket takes at once, of both together.
    fn try_write(&mut self, head: &[u8], bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None if head.is_empty() => Nonblocking(&self.tcp).write(bytes),
            None => Nonblocking(&self.tcp).write_vectored(&[IoSlice::new(head), IoSlice::new(bytes)]),
            Some(tls) => write_tls(tls, &self.tcp, head, bytes),
        }
    }

    /// Writes what TLS still holds. `WouldBlock` when some is left.
    fn try_flush(&mut self) -> io::Result<()> {
        match &mut self.tls {
            None => Ok(()),
            Some(tls) => flush_tls(tls, &self.tcp),
        }
    }

    fn wants_write(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Says good-bye where TLS has one. Best effort: a peer that does not read does not hear it.
    pub(super) fn close(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            let _ = flush_tls(tls, &self.tcp);
        }
    }
}

impl Socket {
    /// `link` has done its handshakes; `frame_len_max` is given where it carries WebSocket frames.
    pub(super) fn new(link: Link, place: Place, frame_len_max: Option<u64>) -> Self {
        let certificate = link.certificate();
        let websocket = frame_len_max.map(|len| Box::new(WebSocket::new(len)));
        // What came with the end of a handshake is in TLS already.
        let has_more = link.tls.is_some();
        Self { link, websocket, has_more, certificate, place }
    }
}

impl Transport for Socket {
    fn kind(&self) -> Kind {
        match (self.link.tls.is_some(), self.websocket.is_some()) {
            (false, false) => Kind::Tcp,
            (true, false) => Kind::Tls,
            (false, true) => Kind::Ws,
            (true, true) => Kind::Wss,
        }
    }

    fn peer(&self) -> SocketAddr {
        self.place.peer()
    }

    fn certificate(&self) -> Option<&tls::Shown> {
        self.certificate.as_deref()
    }

    fn try_read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize> {
        self.has_more = false;
        let count = match &mut self.websocket {
            None => self.link.try_read(buffer, len_max)?,
            Some(websocket) => match read_frames(websocket, &mut self.link, buffer, len_max)? {
                Some(count) => count,
                None => {
                    self.has_more = true;
                    return Err(io::ErrorKind::WouldBlock.into());
                }
            },
        };
        self.has_more = count >= len_max && self.link.tls.is_some();
        Ok(count)
    }

    fn ignore_readiness(&mut self) {
        self.link.reads.ignores_readiness = true;
    }

    fn take_encrypted(&mut self) -> usize {
        std::mem::take(&mut self.link.reads.encrypted) as usize
    }

    fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let link = &mut self.link;
        match &mut self.websocket {
            None => link.try_write(&[], bytes),
            Some(websocket) => websocket.write(bytes, |head, bytes| link.try_write(head, bytes)),
        }
    }

    fn try_flush(&mut self) -> io::Result<()> {
        let link = &mut self.link;
        if let Some(websocket) = &mut self.websocket {
            websocket.flush(|head| link.try_write(&[], head))?;
        }
        link.try_flush()
    }

    fn close(&mut self) {
        if let Some(websocket) = &mut self.websocket {
            websocket.close(CloseCode::Normal);
            let _ = self.try_flush();
        }
        self.link.close();
    }

    fn certificates(&self) -> &[CertificateDer<'static>] {
        self.link.certificates()
    }

    fn is_plain(&self) -> bool {
        self.link.tls.is_none() && self.websocket.is_none()
    }

    fn shutdown(&mut self) {
        self.close();
        // Fails where the peer has closed already.
        let _ = socket2::SockRef::from(&self.link.tcp).shutdown(Shutdown::Write);
    }

    fn wants_write(&self) -> bool {
        self.link.wants_write() || self.websocket.as_ref().is_some_and(|websocket| websocket.wants_write())
    }

    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.has_more || self.websocket.as_ref().is_some_and(|websocket| websocket.has_ended()) {
            // Not TCP's to tell. The budget keeps one busy connection from holding up the others.
            ready!(coop::poll_proceed(cx)).made_progress();
            return Poll::Ready(Ok(()));
        }
        self.link.tcp.poll_read_ready(cx)
    }

    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.link.tcp.poll_write_ready(cx)
    }
}

/// Reads until there is something of MQTT among the frames; `None`: not yet, and others have to get their turn. What
/// control frames ask for is answered on the way.
fn read_frames(
    websocket: &mut WebSocket,
    link: &mut Link,
    buffer: &mut BytesMut,
    len_max: usize,
) -> io::Result<Option<usize>> {
    let start = buffer.len();
    for _ in 0..READS_MAX {
        let ended = websocket.has_ended() || link.try_read(buffer, len_max)? == 0;
        if ended {
            return Ok(Some(0));
        }
        let decoded = websocket.decode(&mut buffer[start..]);
        // What is left is written when the socket takes it, or the peer does not hear it: it is gone then.
        let _ = websocket.flush(|head| link.try_write(&[], head)).and_then(|()| link.try_flush());
        buffer.truncate(start + decoded.as_ref().unwrap_or(&0));
        let count = decoded?;
        if count > 0 {
            return Ok(Some(count));
        }
    }
    Ok(None)
}

fn read_tls(
    tls: &mut ServerConnection,
    tcp: &TcpStream,
    reads: &mut Reads,
    buffer: &mut BytesMut,
    len_max: usize,
) -> io::Result<usize> {
    let start = buffer.len();
    loop {
        let taken = take_plaintext(tls, buffer, len_max)?;
        match taken {
            Plaintext::Some if buffer.len() - start >= len_max => return Ok(buffer.len() - start),
            Plaintext::End => return Ok(buffer.len() - start),
            _ => {}
        }
        let read = match reads.ignores_readiness {
            true => tls.read_tls(&mut Eager(tcp)),
            false => tls.read_tls(&mut Nonblocking(tcp)),
        };
        match read {
            Ok(0) => return Ok(buffer.len() - start),
            Ok(count) => {
                reads.encrypted = reads.encrypted.saturating_add(count as u32);
                let state = tls.process_new_packets();
                // Handshake answers and alerts leave at once; what does not fit leaves on writability. An error says
                // nothing of what was received before it: reading comes to its end, too.
                let _ = flush_tls(tls, tcp);
                state.map_err(tls::io_error)?;
            }
            // An error shows itself to the next read.
            Err(_) if buffer.len() > start => return Ok(buffer.len() - start),
            Err(e) => return Err(e),
        }
    }
}

enum Plaintext {
    /// Something, or nothing more for now.
    Some,
    /// The peer said good-bye.
    End,
}

fn take_plaintext(
    tls: &mut ServerConnection,
    buffer: &mut BytesMut,
    len_max: usize,
) -> io::Result<Plaintext> {
    let mut chunk = [0; 4096];
    let start = buffer.len();
    while buffer.len() - start < len_max {
        match tls.reader().read(&mut chunk) {
            Ok(0) => return Ok(Plaintext::End),
            Ok(n) => buffer.extend_from_slice(&chunk[..n]),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
            // Gone without good-bye: MQTT has its own framing, so a cut is noticed there.
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(Plaintext::End),
            Err(e) => return Err(e),
        }
    }
    Ok(Plaintext::Some)
}

fn write_tls(tls: &mut ServerConnection, tcp: &TcpStream, head: &[u8], bytes: &[u8]) -> io::Result<usize> {
    let taken = tls.writer().write_vectored(&[IoSlice::new(head), IoSlice::new(bytes)])?;
    match flush_tls(tls, tcp) {
        Err(e) if e.kind() == io::ErrorKind::WouldBlock && taken > 0 => Ok(taken),
        Err(e) => Err(e),
        // Full, and nothing could be flushed: the same as a socket that blocks.
        Ok(()) if taken == 0 => Err(io::ErrorKind::WouldBlock.into()),
        Ok(()) => Ok(taken),
    }
}

pub(super) fn flush_tls(tls: &mut ServerConnection, tcp: &TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        if tls.write_tls(&mut Nonblocking(tcp))? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

/// Reads even if the runtime has not seen the socket readable. It tries the runtime first, which otherwise would report an
/// emptied socket as readable forever.
struct Eager<'a>(&'a TcpStream);

impl Read for Eager<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self.0.try_read(bytes) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => (&*socket2::SockRef::from(self.0)).read(bytes),
            result => result,
        }
    }
}

pub(super) struct Nonblocking<'a>(pub(super) &'a TcpStream);

impl Read for Nonblocking<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(bytes)
    }
}

/// A full socket is reported writable only when a third of its buffer is free, which takes a slow reader minutes. It takes
/// bytes much earlier, so the kernel is asked whatever the runtime has seen.
impl Write for Nonblocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.0.try_write(bytes) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => socket2::SockRef::from(self.0).send(bytes),
            result => result,
        }
    }

    /// Small records leave together, in one system call.
    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        match self.0.try_write_vectored(records) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                socket2::SockRef::from(self.0).send_vectored(records)
            }
            result => result,
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    use super::*;

    #[tokio::test]
    async fn a_socket_that_is_read_regardless_of_readiness_is_not_readable_once_it_is_empty() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut terminal = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut link = Link::plain(listener.accept().await.unwrap().0);
        link.reads.ignores_readiness = true;
        terminal.write_all(b"x").await.unwrap();
        link.tcp.readable().await.unwrap();
        let mut buffer = BytesMut::new();
        while link.try_read(&mut buffer, 16).is_ok() {}
        assert_eq!(&buffer[..], b"x");
        assert!(link.tcp.poll_read_ready(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}
