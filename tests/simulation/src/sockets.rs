//! The TCP connections between terminals and edges. What an edge writes is decoded strictly.

use std::{cell::RefCell, io, net::SocketAddr, rc::Rc};

use bytes::BytesMut;
use edge::{Kind, stepped::Transport};
use harness::{
    Version,
    packet::{self, Packet},
};

use crate::{
    context::Context,
    coverage::Branch,
    event::{Arrival, Conn, Event, Segment, TerminalEvent},
    scheduler::{Fifo, Micros},
};

#[derive(Debug, Default)]
pub(crate) struct Sockets {
    connections: Vec<Connection>,
    /// The connections that edges have written to or closed since the last [`Self::collect`].
    touched: Rc<RefCell<Vec<Conn>>>,
}

#[derive(Debug)]
struct Connection {
    terminal: usize,
    edge: usize,
    version: Version,
    kernel: Rc<RefCell<Kernel>>,
    up: Fifo,
    down: Fifo,
    /// Since when the edge has had more to write than the socket took.
    full_since: Option<Micros>,
    has_told_end: bool,
}

/// The edge's end of a connection.
#[derive(Debug, Default)]
struct Kernel {
    received: Vec<u8>,
    has_ended: bool,
    /// Written, and not yet decoded as a packet.
    written: Vec<u8>,
    /// The bytes that may still be written before the terminal reads.
    room: usize,
    was_full: bool,
    is_shut_down: bool,
    /// The shard has found the socket not ready, and nothing has arrived since.
    is_awaited: bool,
}

/// The [`Transport`] that a shard gets.
#[derive(Debug)]
pub(crate) struct Socket {
    conn: Conn,
    kernel: Rc<RefCell<Kernel>>,
    touched: Rc<RefCell<Vec<Conn>>>,
}

impl Sockets {
    pub(crate) fn open(&mut self, cx: &mut Context, terminal: usize, edge: usize) -> Conn {
        let kernel = Kernel { room: cx.profile.limits.socket_bytes, ..Kernel::default() };
        self.connections.push(Connection {
            terminal,
            edge,
            version: cx.profile.terminals[terminal].version,
            kernel: Rc::new(RefCell::new(kernel)),
            up: Fifo::default(),
            down: Fifo::default(),
            full_since: None,
            has_told_end: false,
        });
        let conn = self.connections.len() - 1;
        self.send(cx, conn, 0, Segment::Open);
        conn
    }

    /// Sends from the terminal, `late` after the usual delay.
    pub(crate) fn send(&mut self, cx: &mut Context, conn: Conn, late: Micros, segment: Segment) {
        let connection = &mut self.connections[conn];
        let delay = late + cx.network_delay(("to edge", connection.terminal));
        cx.time.send(&mut connection.up, delay, Event::ToSocket(conn, segment));
    }

    pub(crate) fn edge_of(&self, conn: Conn) -> usize {
        self.connections[conn].edge
    }

    pub(crate) fn terminal_of(&self, conn: Conn) -> usize {
        self.connections[conn].terminal
    }

    /// Returns whether the edge's end is closed, which the terminal may not know.
    pub(crate) fn is_shut_down(&self, conn: Conn) -> bool {
        self.connections[conn].kernel.borrow().is_shut_down
    }

    /// Returns the edge's end. Dropping it closes the connection.
    pub(crate) fn accept(&self, conn: Conn) -> Socket {
        Socket { conn, kernel: Rc::clone(&self.connections[conn].kernel), touched: Rc::clone(&self.touched) }
    }

    /// Returns whether the edge waits for the socket.
    pub(crate) fn arrive(&self, conn: Conn, segment: Segment) -> bool {
        let kernel = &mut *self.connections[conn].kernel.borrow_mut();
        match segment {
            Segment::Open => {}
            Segment::Bytes(bytes) => kernel.received.extend(bytes),
            Segment::Read(len) => kernel.room += len,
            Segment::End => kernel.has_ended = true,
        }
        std::mem::take(&mut kernel.is_awaited)
    }

    /// Forgets that the sockets of a machine were closed: it has failed, and sends nothing.
    pub(crate) fn silence(&mut self) {
        self.touched.borrow_mut().clear();
    }

    /// Sends the terminals what the edges have written.
    pub(crate) fn collect(&mut self, cx: &mut Context) {
        for conn in self.touched.take() {
            self.connections[conn].collect(cx, conn);
        }
    }
}

impl Connection {
    fn collect(&mut self, cx: &mut Context, conn: Conn) {
        let kernel = &mut *self.kernel.borrow_mut();
        let handed = (self.full_since.unwrap_or(cx.now()), cx.now());
        self.full_since = kernel.was_full.then_some(handed.0);
        if kernel.was_full {
            cx.reach(Branch::BackPressure);
        }
        let mut send = |cx: &mut Context, arrival| {
            let event = Event::Terminal(self.terminal, TerminalEvent::Arrival(conn, arrival));
            let delay = cx.network_delay(("to terminal", self.terminal));
            cx.time.send(&mut self.down, delay, event);
        };
        let mut rest = &kernel.written[..];
        loop {
            let read = |(first, body, len)| Ok((Packet::read(self.version, first, body)?, len));
            match packet::split(rest).and_then(|raw| raw.map(read).transpose()) {
                Ok(Some((packet, len))) => {
                    cx.trace.mix(cx.time.now(), &rest[..len]);
                    rest = &rest[len..];
                    send(cx, Arrival::Packet { packet, len, handed });
                }
                Ok(None) => break,
                Err(wrong) => {
                    return cx.oracle.fail("MQTT", format!("an edge wrote a malformed packet: {wrong}"));
                }
            }
        }
        kernel.written = rest.to_vec();
        if kernel.is_shut_down && !std::mem::replace(&mut self.has_told_end, true) {
            send(cx, Arrival::End);
        }
    }
}

impl Socket {
    fn poll(&self, is_ready: impl FnOnce(&Kernel) -> bool) -> bool {
        let kernel = &mut *self.kernel.borrow_mut();
        let is_ready = kernel.has_ended || is_ready(kernel);
        kernel.is_awaited |= !is_ready;
        is_ready
    }
}

impl Transport for Socket {
    fn kind(&self) -> Kind {
        Kind::Tcp
    }

    fn peer(&self) -> SocketAddr {
        ([192, 0, 2, 1], self.conn as u16).into()
    }

    fn try_read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize> {
        let kernel = &mut *self.kernel.borrow_mut();
        let len = kernel.received.len().min(len_max);
        if len == 0 && !kernel.has_ended {
            kernel.is_awaited = true;
            return Err(io::ErrorKind::WouldBlock.into());
        }
        buffer.extend_from_slice(kernel.received.drain(..len).as_slice());
        Ok(len)
    }

    fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let kernel = &mut *self.kernel.borrow_mut();
        if kernel.has_ended {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let len = bytes.len().min(kernel.room);
        kernel.was_full = len < bytes.len();
        kernel.room -= len;
        kernel.written.extend_from_slice(&bytes[..len]);
        self.touched.borrow_mut().push(self.conn);
        if len == 0 { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(len) }
    }

    fn shutdown(&mut self) {
        self.kernel.borrow_mut().is_shut_down = true;
        self.touched.borrow_mut().push(self.conn);
    }

    fn is_readable(&self) -> bool {
        self.poll(|kernel| !kernel.received.is_empty())
    }

    fn is_writable(&self) -> bool {
        self.poll(|kernel| kernel.room > 0)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.shutdown();
    }
}
