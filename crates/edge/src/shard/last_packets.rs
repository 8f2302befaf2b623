//! Reads the last packets of a connection that is taken over, kicked or redirected, because they may end in a
//! DISCONNECT that discards its will.

use cluster_proto::link::UnbindReason;
use fabric_core::mqtt::CloseCause;

use super::{
    Shard, Transport,
    stalled::{DISCONNECT, packet_len},
};

/// The maximum number of reads after a takeover, which is more than enough to empty a socket's buffers.
const LAST_READS_MAX: u8 = u8::MAX;

impl<T: Transport> Shard<T> {
    /// Handles the packets that have arrived before a kick or redirect, but only if they include a
    /// DISCONNECT. A terminal that has not disconnected will resend its unacknowledged messages, so handling
    /// them now would publish them twice.
    pub(super) fn handle_waiting_disconnect(&mut self, slot: u32) {
        let is_live = self.connections.get(slot as usize).is_some_and(|it| it.session.is_live());
        if !is_live || self.read_ahead(slot, |bytes| has_disconnect(bytes)) != Some(true) {
            return;
        }
        self.connections[slot as usize].last_reads.get_or_insert(0);
        self.with_session(slot, |session, at, out| session.stop_deferring(at, out));
        self.resume_reading(slot);
        self.deliver_burst();
    }

    /// Closes a connection that is taken over. The packets that have already arrived are handled first, because
    /// the last may be a DISCONNECT. A second call closes the connection at once, because the leader may have
    /// stopped waiting for those packets.
    pub(super) fn take_over(&mut self, slot: u32, serial: u64) {
        let Some(connection) = self.connection(slot, serial) else { return };
        let is_first = connection.last_reads.replace(LAST_READS_MAX).is_none();
        if is_first
            && self.with_session(slot, |session, at, out| session.stop_deferring(at, out)) == Some(true)
        {
            self.resume_reading(slot);
            self.read_after_takeover(slot, serial);
        } else {
            self.close_taken_over(slot, serial);
        }
    }

    /// Reads from a connection that was taken over, only once per call so that other connections get their
    /// turn. Closes the connection once nothing more can be read or decoded, or after `LAST_READS_MAX` reads.
    pub(super) fn read_after_takeover(&mut self, slot: u32, serial: u64) {
        let Some(connection) = self.connection(slot, serial) else { return };
        let left =
            connection.last_reads.and_then(|left| left.checked_sub(1)).filter(|_| connection.may_decode());
        connection.last_reads = left.or(Some(0));
        let before = self.stats.bytes_received;
        let goes_on = left.is_some() && (self.read_once(slot, serial) || self.stats.bytes_received > before);
        match self.connection(slot, serial) {
            Some(_) if goes_on => self.ready.push(slot),
            _ => self.close_taken_over(slot, serial),
        }
    }

    fn close_taken_over(&mut self, slot: u32, serial: u64) {
        self.deliver_burst();
        if self.connection(slot, serial).is_some() {
            let cause = CloseCause::Unbound(UnbindReason::TakenOver);
            self.with_session(slot, |session, _, out| session.close(cause, out));
        }
    }
}

/// Returns whether bytes that begin with a packet contain a complete DISCONNECT.
fn has_disconnect(mut bytes: &[u8]) -> bool {
    while let Some(len) = packet_len(bytes) {
        if bytes[0] == DISCONNECT {
            return true;
        }
        bytes = &bytes[len..];
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_packet_counts_as_a_disconnect() {
        let publish = [0x30, 5, 0, 1, b'a', DISCONNECT, 0];
        assert!(has_disconnect(&[&publish[..], &[DISCONNECT, 1, 0]].concat()));
        assert!(!has_disconnect(&[&publish[..], &[DISCONNECT, 1]].concat()));
        assert!(!has_disconnect(&publish));
    }
}
