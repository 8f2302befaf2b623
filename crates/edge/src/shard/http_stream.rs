//! Lets an HTTP server use a connection whose first bytes the WebSocket handshake has read.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::BytesMut;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use super::{nonblocking::Nonblocking, stream::Stream};

pub(super) struct HttpStream<'a> {
    pub(super) stream: Stream<Nonblocking<'a>>,
    /// The bytes that were received but not yet passed to the server.
    pub(super) unread: BytesMut,
}

impl HttpStream<'_> {
    /// Runs `operation`, and retries it whenever the socket is ready, until it no longer returns `WouldBlock`.
    fn poll<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll_ready: fn(&TcpStream, &mut Context<'_>) -> Poll<io::Result<()>>,
        operation: impl Fn(&mut Self) -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            match operation(self) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    ready!(poll_ready(self.stream.tcp.0, cx))?
                }
                result => return Poll::Ready(result),
            }
        }
    }
}

impl AsyncRead for HttpStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        if self.unread.is_empty() {
            ready!(self.poll(cx, TcpStream::poll_read_ready, |it| it.stream.try_read(&mut it.unread, room)))?;
        }
        let count = room.min(self.unread.len());
        buffer.put_slice(&self.unread.split_to(count));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for HttpStream<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if bytes.is_empty() {
            // `write_tls` would mistake an empty write for a full buffer.
            return Poll::Ready(Ok(0));
        }
        self.poll(cx, TcpStream::poll_write_ready, |it| it.stream.try_write(&[], bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(cx, TcpStream::poll_write_ready, |it| it.stream.try_flush())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.close();
        self.poll_flush(cx)
    }
}
