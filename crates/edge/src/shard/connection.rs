//! The state that a shard keeps for one terminal's connection.

use bytes::BytesMut;
use cluster_proto::{EdgeMs, Epoch, TerminalNo};
use fabric_core::mqtt::Session;

use super::{OUT_PAUSE, meter::Meter, out_buffer::OutBuffer, publishing::Published, transport::Transport};
use crate::codec::Outgoing;

/// A terminal's connection. While idle it holds its session and socket, and no buffers.
#[derive(Debug)]
pub(crate) struct Connection<T> {
    /// A unique number, which distinguishes this connection from others that use the same slot.
    pub(super) serial: u64,
    pub(super) socket: T,
    pub(super) session: Session<Outgoing>,
    pub(super) epoch: Option<Epoch>,
    /// The connection's `Bind::bind_no`, once it is bound.
    pub(super) bind_no: u64,
    /// A copy of the session's terminal number, for the receipts that are sent after the session has closed.
    pub(super) no: Option<TerminalNo>,
    /// Bytes received but not decoded: an incomplete packet, or packets that have to wait. Never an empty buffer.
    pub(super) unread: Option<Box<BytesMut>>,
    pub(super) out: OutBuffer,
    /// The state of the rate limits, and of a large packet that is being read. Allocated at the first large packet, or
    /// at the first PUBLISH while a rate limit is set.
    pub(super) meter: Option<Box<Meter>>,
    /// Whether the connection is included in `Stats::connected`.
    pub(super) counted: bool,
    /// Whether writing waits until the socket is reported writable.
    pub(super) blocked: bool,
    /// Whether the last write left output unwritten.
    pub(super) is_behind: bool,
    /// The time of the last progress in writing. While the socket is full, it advances only in proportion to
    /// the bytes written: see [`fabric_core::mqtt::credit`].
    pub(super) progress_ms: EdgeMs,
    /// Whether decoding has paused for a full output, and must be resumed once the output shrinks.
    pub(super) is_paused_by_output: bool,
    /// Whether a tick found the connection waiting for the leader, and `read_once` has not run since. A pause
    /// for a rate limit, a large packet or a full output does not set this.
    pub(super) has_stalled_long: bool,
    /// Set while the last packets are handled after a takeover, kick or redirect: how many more reads the connection
    /// gets. The rate limit and a full output are then ignored. See [`super::last_packets`].
    pub(super) last_reads: Option<u8>,
    pub(super) published: Published,
    /// Whether a write has failed. Nothing more is written, and the connection ends once its input has been read.
    pub(super) write_failed: bool,
    /// Whether the CONNECT was waiting for its binding when the edge prepared its resume on a new link.
    pub(super) outlived_link: bool,
    /// Whether a push of a shared subscription has arrived for the terminal on the current link.
    pub(super) has_had_shared: bool,
    /// Whether there may be new output to write. If so, the slot is in `Shard::dirty`.
    pub(super) dirty: bool,
    /// The deadline for writing the remaining output, once the session has closed.
    pub(super) closing_until_ms: Option<EdgeMs>,
    /// The time of the connection's earliest timer.
    pub(super) armed_ms: EdgeMs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ready {
    Read,
    Write,
}

impl<T: Transport> Connection<T> {
    /// Returns whether `read_ready` should read the socket. It does not while decoding is paused, so that TCP flow
    /// control slows the terminal down. Two kinds of connection are still read, to detect their end: a closing one, and
    /// one with `outlived_link` that waits for its CONNACK and has no `unread` bytes.
    pub(super) fn wants_read(&self) -> bool {
        let may_hang_up = self.outlived_link && self.session.is_binding() && self.unread.is_none();
        self.closing_until_ms.is_some() || may_hang_up || self.may_decode()
    }

    pub(super) fn may_decode(&self) -> bool {
        let is_paused = self.paused_until_ms().is_some() || self.is_output_full();
        self.closing_until_ms.is_none()
            && (!is_paused || self.last_reads.is_some())
            && self.session.may_read()
    }

    /// Returns whether so much output waits that reading pauses. Output up to the end of the last large payload does
    /// not count, so that the terminal's pings and acknowledgements are still read while that payload is written.
    pub(super) fn is_output_full(&self) -> bool {
        self.out.tail_len() >= OUT_PAUSE
    }

    /// Returns whether the session is live but decoding is paused.
    pub(super) fn is_stalled(&self) -> bool {
        !self.may_decode() && self.session.is_live()
    }

    /// Returns whether a stalled connection should be searched for acknowledgements: it has been stalled
    /// since a tick, its output is not full, it has pushes in flight, and more bytes have arrived.
    pub(super) fn may_have_acknowledged(&self) -> bool {
        self.has_stalled_long
            && self.is_stalled()
            && !self.is_output_full()
            && self.socket.is_readable()
            && self.session.in_flight().next().is_some()
    }

    /// Returns the end of a pause in reading, imposed by the rate limit or because a large packet waits for memory.
    pub(super) fn paused_until_ms(&self) -> Option<EdgeMs> {
        self.meter.as_ref().and_then(|meter| meter.paused_until_ms())
    }

    /// Returns the connection's next deadline. The session's deadlines are ignored while `paused_until_ms` is set,
    /// because the terminal is not to blame for that silence.
    pub(super) fn deadline(&self) -> Option<EdgeMs> {
        self.closing_until_ms.or_else(|| self.paused_until_ms()).or_else(|| {
            let of_session = self.session.deadline();
            let Some(due_ms) = self.large_packet_due_ms() else { return of_session };
            Some(of_session.map_or(due_ms, |other_ms| other_ms.min(due_ms)))
        })
    }

    /// Returns the deadline for the next bytes of a large packet, if one is being read.
    #[inline]
    pub(super) fn large_packet_due_ms(&self) -> Option<EdgeMs> {
        let arriving = self.meter.as_ref()?.arriving.as_ref().filter(|_| self.may_decode())?;
        Some(arriving.due_ms(self.unread.as_ref().map_or(0, |unread| unread.len())))
    }

    pub(super) fn wants_write(&self) -> bool {
        !self.write_failed && (self.blocked || self.socket.wants_write())
    }

    /// Returns an operation that the connection needs and its socket is ready for. Writing comes first.
    pub(super) fn readiness(&self) -> Option<Ready> {
        if self.wants_write() && self.socket.is_writable() {
            return Some(Ready::Write);
        }
        (self.wants_read() && self.socket.is_readable()).then_some(Ready::Read)
    }
}
