//! The state of one client: its connection phase, and its partly read and partly written data. An idle client takes a few
//! hundred bytes, including buffers.

use std::{
    io::{self, ErrorKind, Read as _, Write as _},
    mem,
};

use super::wire::Wire;

/// The time limit for the broker's response to CONNECT, SUBSCRIBE or DISCONNECT.
const PATIENCE_NS: u64 = 30_000_000_000;

/// ```text
///  Away ─► Connecting ─► Subscribing ─► Ready ─► Leaving ─► Away
///                │                        ▲
///                └────────────────────────┘  and from everywhere to Away
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Away,
    Connecting,
    Subscribing,
    Ready,
    /// DISCONNECT was sent, and the broker has not closed the connection yet.
    Leaving,
}

#[derive(Default)]
pub(super) struct Client {
    wire: Option<Wire>,
    pub(super) phase: Phase,
    /// When the phase began or, once the client is ready, when it last wrote.
    pub(super) since_ns: u64,
    /// When the client lost its connection. Cleared when it is ready again.
    pub(super) lost_ns: Option<u64>,
    pub(super) group: usize,
    /// The number of connections begun, which selects the address of the next one.
    pub(super) begun: u32,
    /// The number of consecutive attempts that failed or did not last, including the current one.
    pub(super) failures: u32,
    /// Whether the client counts towards the limit of concurrent connection attempts.
    pub(super) has_place: bool,
    /// Whether the steps so far require the client to be connected.
    pub(super) is_wanted: bool,
    /// The start of an incomplete packet, always shorter than the shared read buffer.
    unread: Vec<u8>,
    /// The bytes that the socket has not accepted: at most one batch plus responses, as publishing waits for them.
    unsent: Vec<u8>,
    /// The packet ids of QoS 2 messages that await PUBREL, at most 65,535. They outlive the connection, so that a
    /// message that the broker repeats on the next one counts once.
    unreleased: Vec<u16>,
}

/// Describes the data at the start of the buffer after a read.
pub(super) struct Taken {
    pub(super) len: usize,
    /// How many of the `len` bytes came from this read.
    pub(super) new: usize,
    /// Whether the socket is drained, so that an event will announce further data.
    pub(super) is_all: bool,
}

/// The action that a client needs after a time without activity.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    Ping,
    /// End the connection, because the broker has not responded.
    End,
}

impl Client {
    pub(super) fn new(group: usize) -> Self {
        Self { group, ..Self::default() }
    }

    pub(super) fn begin(&mut self, wire: Wire) {
        self.wire = Some(wire);
    }

    /// Reads once, and puts the kept start of a packet before the new bytes. Returns `None` if there was no data.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<Option<Taken>> {
        let Some(wire) = &mut self.wire else { return Ok(None) };
        let (before, room) = buffer.split_at_mut(self.unread.len());
        match wire.read(room) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(new) => {
                before.copy_from_slice(&self.unread);
                let is_all = new < room.len() && wire.short_read_drains();
                Ok(Some(Taken { len: before.len() + new, new, is_all }))
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Keeps the start of an incomplete packet, or frees the memory if there is none.
    pub(super) fn keep(&mut self, unread: &[u8]) {
        if unread.is_empty() {
            self.unread = Vec::new();
        } else {
            self.unread.clear();
            self.unread.extend_from_slice(unread);
        }
    }

    /// Records a QoS 2 message, and returns whether it is new.
    pub(super) fn hold(&mut self, id: u16) -> bool {
        let is_new = !self.unreleased.contains(&id);
        if is_new {
            self.unreleased.push(id);
        }
        is_new
    }

    /// Frees a packet id for another message.
    pub(super) fn release(&mut self, id: u16) {
        // Brokers release in order, so the search ends early.
        if let Some(at) = self.unreleased.iter().position(|held| *held == id) {
            self.unreleased.remove(at);
        }
    }

    /// Forgets the state of the previous session, which the broker no longer has.
    pub(super) fn begin_session(&mut self) {
        self.unreleased = Vec::new();
    }

    /// Writes as much as the socket accepts, after any unsent bytes. [`Client::flush`] sends the rest.
    pub(super) fn send(&mut self, bytes: &[u8], now_ns: u64) -> io::Result<()> {
        if self.phase == Phase::Ready {
            self.since_ns = now_ns;
        }
        let Some(wire) = &mut self.wire else { return Ok(()) };
        let taken = if self.unsent.is_empty() { write(wire, bytes)? } else { 0 };
        self.unsent.extend_from_slice(&bytes[taken..]);
        Ok(())
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        let Some(wire) = &mut self.wire else { return Ok(()) };
        if !self.unsent.is_empty() {
            let taken = write(wire, &self.unsent)?;
            self.unsent.drain(..taken);
            if self.unsent.is_empty() {
                self.unsent = Vec::new();
            }
        }
        match wire.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Resets the client to `Away`, and returns its previous phase and its connection.
    pub(super) fn end(&mut self) -> (Phase, Option<Wire>) {
        self.unread = Vec::new();
        self.unsent = Vec::new();
        (mem::take(&mut self.phase), self.wire.take())
    }

    /// Must be called at least four times per keep-alive interval. A `keep_alive_ns` of 0 disables pings.
    pub(super) fn need(&self, now_ns: u64, keep_alive_ns: u64) -> Need {
        let since_ns = now_ns.saturating_sub(self.since_ns);
        match self.phase {
            Phase::Away => Need::Nothing,
            Phase::Ready if keep_alive_ns > 0 && since_ns >= keep_alive_ns / 2 => Need::Ping,
            Phase::Ready => Need::Nothing,
            _ if since_ns >= PATIENCE_NS => Need::End,
            _ => Need::Nothing,
        }
    }
}

/// Returns the number of bytes written. After a partial write, an event announces when there is room again.
fn write(wire: &mut Wire, bytes: &[u8]) -> io::Result<usize> {
    let mut taken = 0;
    while taken < bytes.len() {
        match wire.write(&bytes[taken..]) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(len) => taken += len,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_with_qos_2_counts_once_until_it_is_released() {
        let mut client = Client::default();
        assert!(client.hold(1) && client.hold(2));
        client.end();
        assert!(!client.hold(1), "it comes again over the next connection");
        client.release(1);
        assert!(client.hold(1) && !client.hold(2));
        client.begin_session();
        assert!(client.hold(2));
    }

    #[test]
    fn a_silent_client_pings_in_time_and_one_without_an_answer_ends() {
        let need = |phase, since_s: u64, keep_alive_s: u64| {
            let client = Client { phase, ..Client::default() };
            client.need(since_s * 1_000_000_000, keep_alive_s * 1_000_000_000)
        };
        assert_eq!([need(Phase::Ready, 29, 60), need(Phase::Ready, 30, 60)], [Need::Nothing, Need::Ping]);
        assert_eq!(need(Phase::Ready, 1_000, 0), Need::Nothing);
        assert_eq!([need(Phase::Connecting, 29, 1), need(Phase::Leaving, 30, 1)], [Need::Nothing, Need::End]);
        assert_eq!(need(Phase::Away, 1_000, 1), Need::Nothing);
    }
}
