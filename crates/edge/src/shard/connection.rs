//! The state that a shard keeps for one terminal's connection.

use bytes::BytesMut;
use cluster_proto::{EdgeMs, Epoch, TerminalNo};
use fabric_core::mqtt::Session;

use super::{OUT_PAUSE, meter::Meter, out_buffer::OutBuffer, publishing::Published, transport::Transport};
use crate::codec::Outgoing;

/// A terminal's connection. While idle it holds its session and socket, and no buffers.
#[derive(Debug)]
pub(crate) struct Connection<T> {
    /// Never given twice: tells this connection from a later one in the same slot.
    pub(super) serial: u64,
    pub(super) socket: T,
    pub(super) session: Session<Outgoing>,
    pub(super) epoch: Option<Epoch>,
    /// What the leader knows it by (`Bind::bind_no`), once it is bound.
    pub(super) bind_no: u64,
    /// Kept here too: the last receipts are told when the session has ended.
    pub(super) no: Option<TerminalNo>,
    /// Bytes received and not decoded: part of a packet, or what must wait for an answer. Never empty.
    pub(super) unread: Option<Box<BytesMut>>,
    pub(super) out: OutBuffer,
    /// From the first PUBLISH on, where there are limits, or from the first large packet on.
    pub(super) meter: Option<Box<Meter>>,
    /// In the count of terminals connected.
    pub(super) counted: bool,
    /// The socket took less than there was: it is waited for until it takes more.
    pub(super) blocked: bool,
    /// The last write left output behind.
    pub(super) is_behind: bool,
    /// Up to when its output has moved fast enough.
    pub(super) progress_ms: EdgeMs,
    /// Packets in `unread` wait until there is less output.
    pub(super) is_paused_by_output: bool,
    /// A tick has found the connection stalled, and it has not been read in turn since.
    pub(super) has_stalled_long: bool,
    /// It is about to be closed, and is read so many more times, whatever its rate and output.
    pub(super) last_reads: Option<u8>,
    pub(super) published: Published,
    /// The terminal hears nothing any more: nothing is written, and the connection ends when everything it said is read.
    pub(super) write_failed: bool,
    /// Its CONNECT has waited through the loss of a link.
    pub(super) outlived_link: bool,
    /// The leader of this link has assigned the terminal a push of a share.
    pub(super) has_had_shared: bool,
    /// Has output that no write was tried for yet; then it is listed in [`Shard::dirty`].
    pub(super) dirty: bool,
    /// The session is over; what was said is still being written, until this time.
    pub(super) closing_until_ms: Option<EdgeMs>,
    /// The wheel looks at it no later than this.
    pub(super) armed_ms: EdgeMs,
}

/// What a socket is ready for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ready {
    Read,
    Write,
}

impl<T: Transport> Connection<T> {
    /// Whether bytes may be taken from the socket. Not while packets have to wait for the leader or because the terminal
    /// publishes too fast, nor while so many answers are unread that more would only pile up: then TCP slows the
    /// terminal down. A closing connection is read, and what comes is dropped, to see the end.
    pub(super) fn wants_read(&self) -> bool {
        let may_hang_up = self.outlived_link && self.session.is_binding() && self.unread.is_none();
        self.closing_until_ms.is_some() || may_hang_up || self.may_decode()
    }

    /// Whether the next packet may be taken.
    pub(super) fn may_decode(&self) -> bool {
        let is_paused = self.paused_until_ms().is_some() || self.is_output_full();
        self.closing_until_ms.is_none()
            && (!is_paused || self.last_reads.is_some())
            && self.session.may_read()
    }

    /// A large payload does not count, so the terminal's pings and acknowledgements are read while it is written.
    pub(super) fn is_output_full(&self) -> bool {
        self.out.tail_len() >= OUT_PAUSE
    }

    /// Whether a live connection is not read from.
    pub(super) fn is_stalled(&self) -> bool {
        !self.may_decode() && self.session.is_live()
    }

    /// Returns whether acknowledgements may have arrived behind packets that have been waiting for long.
    pub(super) fn may_have_acknowledged(&self) -> bool {
        self.has_stalled_long
            && self.is_stalled()
            && !self.is_output_full()
            && self.socket.is_readable()
            && self.session.in_flight().next().is_some()
    }

    /// It published too fast, or its large packet waits for memory, and it is not read from until then.
    pub(super) fn paused_until_ms(&self) -> Option<EdgeMs> {
        self.meter.as_ref().and_then(|meter| meter.paused_until_ms())
    }

    /// When the wheel has to look at it. While it is not read from, its silence is not the terminal's: the session's own
    /// deadlines wait for the end of the pause.
    pub(super) fn deadline(&self) -> Option<EdgeMs> {
        self.closing_until_ms.or_else(|| self.paused_until_ms()).or_else(|| {
            let of_session = self.session.deadline();
            let Some(due_ms) = self.large_packet_due_ms() else { return of_session };
            Some(of_session.map_or(due_ms, |other_ms| other_ms.min(due_ms)))
        })
    }

    /// Returns when more of a large packet must have arrived, if one is being read.
    #[inline]
    pub(super) fn large_packet_due_ms(&self) -> Option<EdgeMs> {
        let arriving = self.meter.as_ref()?.arriving.as_ref().filter(|_| self.may_decode())?;
        Some(arriving.due_ms(self.unread.as_ref().map_or(0, |unread| unread.len())))
    }

    pub(super) fn wants_write(&self) -> bool {
        !self.write_failed && (self.blocked || self.socket.wants_write())
    }

    /// Returns what the connection wants and its socket is ready for.
    pub(super) fn readiness(&self) -> Option<Ready> {
        if self.wants_write() && self.socket.is_writable() {
            return Some(Ready::Write);
        }
        (self.wants_read() && self.socket.is_readable()).then_some(Ready::Read)
    }
}
