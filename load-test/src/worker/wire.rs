//! One non-blocking interface for reading and writing a client's transport: TCP, TLS or WebSocket.

use std::{
    io::{self, Read, Write},
    time::Duration,
};

use mio::net::TcpStream;
use socket2::SockRef;

use super::{tls::TlsStream, websocket::WebSocket};

pub(super) enum Wire {
    Tcp(TcpStream),
    Tls(Box<TlsStream>),
    /// Runs over one of the other two variants.
    WebSocket(Box<WebSocket<Self>>),
}

impl Wire {
    /// Returns whether a read that does not fill its buffer has drained the socket, so that an event will announce more
    /// data. TLS and WebSocket may still hold buffered data after such a read.
    pub(super) fn short_read_drains(&self) -> bool {
        matches!(self, Self::Tcp(_))
    }

    /// Closes the connection with a reset, which frees its port at once instead of after a minute.
    pub(super) fn reset(self) {
        if let Some(tcp) = self.tcp() {
            // If this fails, the connection closes normally.
            let _ = SockRef::from(tcp).set_linger(Some(Duration::ZERO));
        }
    }

    pub(super) fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Tcp(tcp) => Some(tcp),
            Self::Tls(tls) => Some(tls.tcp()),
            Self::WebSocket(websocket) => websocket.wire()?.tcp(),
        }
    }
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(tcp) => tcp.read(buffer),
            Self::Tls(tls) => tls.read(buffer),
            Self::WebSocket(websocket) => websocket.read(buffer),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(tcp) => tcp.write(bytes),
            Self::Tls(tls) => tls.write(bytes),
            Self::WebSocket(websocket) => websocket.write(bytes),
        }
    }

    /// Writes the data that TLS or WebSocket has buffered. Fails with `WouldBlock` if some remains.
    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Tcp(_) => Ok(()),
            Self::Tls(tls) => tls.flush(),
            Self::WebSocket(websocket) => websocket.flush(),
        }
    }
}
