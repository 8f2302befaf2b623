//! MQTT over WebSocket. Each write is one binary frame, and the boundaries of received frames are ignored.

use std::{
    io::{self, ErrorKind, Read, Write},
    mem,
    net::SocketAddr,
};

use tungstenite::{
    Bytes, ClientHandshake, Error, HandshakeError, Message, client::IntoClientRequest as _,
    error::ProtocolError, handshake::MidHandshake, http::HeaderValue, protocol::WebSocketConfig,
};

/// Each connection keeps a buffer of this size for its lifetime.
const READ_BUFFER_LEN: usize = 4 * 1024;

pub(super) struct WebSocket<S: Read + Write> {
    state: State<S>,
    /// The rest of the last frame, which did not fit into the caller's buffer.
    unread: Bytes,
}

enum State<S: Read + Write> {
    Opening(MidHandshake<ClientHandshake<S>>),
    Open(tungstenite::WebSocket<S>),
    /// The handshake failed.
    Closed,
}

impl<S: Read + Write> WebSocket<S> {
    /// Starts the handshake, which later reads and writes continue.
    pub(super) fn begin(wire: S, address: SocketAddr) -> io::Result<Self> {
        let mut request = format!("ws://{address}/mqtt").into_client_request().map_err(io_error)?;
        request.headers_mut().insert("Sec-WebSocket-Protocol", HeaderValue::from_static("mqtt"));
        // Without a write buffer, each frame is sent immediately.
        let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER_LEN).write_buffer_size(0);
        let handshake = ClientHandshake::start(wire, request, Some(config)).map_err(io_error)?;
        Ok(Self { state: State::Opening(handshake), unread: Bytes::new() })
    }

    pub(super) fn wire(&self) -> Option<&S> {
        match &self.state {
            State::Opening(handshake) => Some(handshake.get_ref().get_ref()),
            State::Open(socket) => Some(socket.get_ref()),
            State::Closed => None,
        }
    }

    /// Continues the handshake, and fails with `WouldBlock` until it is complete.
    fn open(&mut self) -> io::Result<&mut tungstenite::WebSocket<S>> {
        if matches!(self.state, State::Opening(_))
            && let State::Opening(handshake) = mem::replace(&mut self.state, State::Closed)
        {
            self.state = match handshake.handshake() {
                Ok((socket, _)) => State::Open(socket),
                Err(HandshakeError::Interrupted(handshake)) => State::Opening(handshake),
                Err(HandshakeError::Failure(error)) => return Err(io_error(error)),
            };
        }
        match &mut self.state {
            State::Open(socket) => Ok(socket),
            State::Opening(_) => Err(ErrorKind::WouldBlock.into()),
            State::Closed => Err(ErrorKind::NotConnected.into()),
        }
    }
}

impl<S: Read + Write> Read for WebSocket<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            match self.open()?.read().map_err(io_error)? {
                Message::Binary(bytes) => self.unread = bytes,
                Message::Close(_) => return Ok(0),
                _ => {}
            }
        }
        let bytes = self.unread.split_to(self.unread.len().min(buffer.len()));
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}

impl<S: Read + Write> Write for WebSocket<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let socket = self.open()?;
        // Flushing first keeps at most one frame buffered.
        socket.flush().map_err(io_error)?;
        match socket.write(Message::binary(bytes.to_vec())).map_err(io_error) {
            // After `WouldBlock`, the frame is still buffered, and so counts as written.
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(bytes.len()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.open()?.flush().map_err(io_error)
    }
}

fn io_error(error: Error) -> io::Error {
    match error {
        Error::Io(error) => error,
        Error::ConnectionClosed
        | Error::AlreadyClosed
        | Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => ErrorKind::UnexpectedEof.into(),
        error => io::Error::new(ErrorKind::InvalidData, error),
    }
}
