//! Handles connections that make no progress, because their packets wait for the leader or their terminal does not
//! read.

use bytes::BytesMut;
use fabric_core::mqtt::{CloseCause, Packet};

use super::{READ_LEN, Shard, Transport};
use crate::log_limiter::Limit;

/// How far a stalled connection is read in search of PINGREQ or DISCONNECT.
const READ_AHEAD_MAX: usize = 4 * READ_LEN;
/// A connection whose output is full is closed after so long without progress.
const NO_PROGRESS_MS: u64 = 30_000;
const PINGREQ: [u8; 2] = [0xc0, 0];

impl<T: Transport> Shard<T> {
    /// Called once a second while the connection is stalled.
    pub(super) fn look_after_stalled(&mut self, slot: u32) {
        let now_ms = self.now_ms;
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if !connection.is_output_full() {
            return self.answer_pings(slot);
        }
        // The socket takes bytes long before it is reported writable, and that shows the terminal's progress.
        (connection.blocked, connection.dirty) = (false, true);
        self.write(slot);
        let Some(connection) = self.connections.get(slot as usize) else { return };
        let is_strict = self.shared.limits.disconnect_on_full_output && connection.is_output_full();
        if is_strict || now_ms.ms_since(connection.progress_ms) >= NO_PROGRESS_MS {
            let terminal = connection.session.grant().map(|grant| &grant.terminal);
            self.notices.limited(now_ms, Limit::Output, terminal);
            self.with_session(slot, |session, _, out| session.close(CloseCause::TooSlow, out));
        }
    }

    /// Answers PINGREQ ahead of the packets that wait, so that the terminal does not give up the connection.
    fn answer_pings(&mut self, slot: u32) {
        let pings = self.read_ahead(slot, take_pings).unwrap_or(0);
        self.stats.packets_received += pings;
        for _ in 0..pings {
            self.with_session(slot, |session, at, out| session.handle_packet(at, Packet::PingReq, out));
        }
    }

    /// Reads what has arrived without decoding it, and calls `look` with all of the connection's undecoded bytes.
    pub(super) fn read_ahead<R>(&mut self, slot: u32, look: impl FnOnce(&mut BytesMut) -> R) -> Option<R> {
        let connection = self.connections.get_mut(slot as usize)?;
        let mut unread = connection.unread.take().unwrap_or_default();
        let before = unread.len();
        while unread.len() < READ_AHEAD_MAX {
            unread.reserve(READ_LEN / 16);
            // The end of the connection shows again when reading goes on.
            let Ok(1..) = connection.socket.try_read(&mut unread, READ_LEN) else { break };
        }
        let count = (unread.len() - before) as u64;
        let result = look(&mut unread);
        connection.unread = (!unread.is_empty()).then_some(unread);
        self.counters.bytes_in.add(count);
        self.stats.bytes_received += count;
        Some(result)
    }
}

/// Removes every PINGREQ from bytes that begin with a packet, and returns how many there were. Stops at a packet that is
/// incomplete or has no valid length: the decoder deals with that in its turn.
fn take_pings(bytes: &mut BytesMut) -> u64 {
    let mut read = 0;
    let mut kept = 0;
    let mut pings = 0;
    while let Some(len) = packet_len(&bytes[read..]) {
        if bytes[read..read + len] == PINGREQ {
            pings += 1;
        } else {
            bytes.copy_within(read..read + len, kept);
            kept += len;
        }
        read += len;
    }
    let rest = bytes.len() - read;
    bytes.copy_within(read.., kept);
    bytes.truncate(kept + rest);
    pings
}

/// The length of the first packet, if it is complete.
pub(super) fn packet_len(bytes: &[u8]) -> Option<usize> {
    let digits = bytes.iter().skip(1).take(4).position(|byte| byte & 0x80 == 0)? + 1;
    let remaining = bytes[1..=digits].iter().rev().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
    Some(1 + digits + remaining).filter(|len| *len <= bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_pingreq_packets_are_taken_out() {
        let publish = [&[0x30, 0x82, 1][..], &PINGREQ.repeat(65)].concat();
        let begun = [0x30, 5, 0xc0, 0];
        let mut bytes = BytesMut::from(&[&PINGREQ[..], &publish, &PINGREQ, &publish, &begun].concat()[..]);
        assert_eq!(take_pings(&mut bytes), 2);
        assert_eq!(bytes[..], [&publish[..], &publish, &begun].concat());
    }
}
