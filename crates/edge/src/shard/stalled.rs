//! Handles *stalled* connections: live ones whose decoding is paused. They wait for the leader, for a rate limit,
//! for memory or for their terminal to read.

use bytes::BytesMut;
use fabric_core::mqtt::CloseCause;

use super::{READ_LEN, Shard, Transport};
use crate::{codec, log_limiter::Limit};

/// How many bytes are read ahead in search of PINGREQ, acknowledgements or DISCONNECT.
const READ_AHEAD_MAX: usize = 4 * READ_LEN;
/// A connection whose output is full is closed after this long without progress.
const NO_PROGRESS_MS: u64 = 30_000;
const PINGREQ: [u8; 2] = [0xc0, 0];
/// The first bytes of PUBACK, PUBREC and PUBCOMP.
const ACKNOWLEDGEMENTS: [u8; 3] = [0x40, 0x50, 0x70];
/// The first byte of a DISCONNECT packet.
pub(super) const DISCONNECT: u8 = 0xe0;

impl<T: Transport> Shard<T> {
    /// Checks a stalled connection. If its output is not full, handles its pings and acknowledgements. Otherwise tries
    /// a write, and closes the connection after `NO_PROGRESS_MS` without progress. With `disconnect_on_full_output`,
    /// also closes it if the output is still full after the write.
    pub(super) fn poll_stalled(&mut self, slot: u32) {
        let now_ms = self.now_ms;
        let Some(connection) = self.connections.get_mut(slot as usize) else { return };
        if !connection.is_output_full() {
            // The flag lets the shard look for acknowledgements between ticks. It stays unset during a pause
            // for a rate limit or for memory, which is meant to slow down reading.
            connection.has_stalled_long = connection.paused_until_ms().is_none();
            return self.handle_out_of_turn(slot);
        }
        // Try a write to detect progress, because a full socket accepts bytes long before it is reported writable.
        (connection.blocked, connection.dirty) = (false, true);
        self.write(slot);
        let Some(connection) = self.connections.get(slot as usize) else { return };
        let is_strict = self.limits.disconnect_on_full_output && connection.is_output_full();
        if is_strict || now_ms.ms_since(connection.progress_ms) >= NO_PROGRESS_MS {
            let terminal = connection.session.grant().map(|grant| &grant.terminal);
            self.notices.limited(now_ms, Limit::Output, terminal);
            self.with_session(slot, |session, _, out| session.close(CloseCause::TooSlow, out));
        }
    }

    /// Handles PINGREQ, PUBACK, PUBREC and PUBCOMP ahead of the packets that wait. Without a PINGRESP the
    /// terminal would time out. The acknowledgements prevent a deadlock: a terminal that subscribes to its
    /// own messages may be unable to publish until its backlog shrinks.
    pub(super) fn handle_out_of_turn(&mut self, slot: u32) {
        let Some(mut taken) = self.read_ahead(slot, take_out_of_turn) else { return };
        let version = self.connections[slot as usize].session.decode_version();
        let len_max = self.connections[slot as usize].session.packet_len_max() as usize;
        while !taken.is_empty() {
            match codec::decode(&mut taken, version, len_max) {
                Ok(Some(packet)) => {
                    self.stats.packets_received += 1;
                    if self.is_traced {
                        self.trace_packet(slot, &packet);
                    }
                    self.with_session(slot, |session, at, out| session.handle_packet(at, packet, out));
                }
                Ok(None) => return,
                Err(malformed) => {
                    self.with_session(slot, |session, _, out| session.handle_malformed(malformed, out));
                    return;
                }
            }
        }
    }

    /// Reads without decoding until about `READ_AHEAD_MAX` bytes wait or no more have arrived. Then calls `look`
    /// with all of the connection's undecoded bytes.
    pub(super) fn read_ahead<R>(&mut self, slot: u32, look: impl FnOnce(&mut BytesMut) -> R) -> Option<R> {
        let connection = self.connections.get_mut(slot as usize)?;
        let mut unread = connection.unread.take().unwrap_or_default();
        let before = unread.len();
        while unread.len() < READ_AHEAD_MAX {
            unread.reserve(READ_LEN / 16);
            // EOF and errors are ignored here. A later regular read detects that the connection has ended.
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

/// Removes and returns every PINGREQ, PUBACK, PUBREC and PUBCOMP from bytes that begin with a packet. Stops at a
/// DISCONNECT, and at a packet that is incomplete or has an invalid length, which the decoder handles later.
fn take_out_of_turn(bytes: &mut BytesMut) -> BytesMut {
    let mut read = 0;
    let mut kept = 0;
    let mut taken = BytesMut::new();
    while let Some(len) = packet_len(&bytes[read..]).filter(|_| bytes[read] != DISCONNECT) {
        let packet = &bytes[read..read + len];
        if packet == PINGREQ || ACKNOWLEDGEMENTS.contains(&packet[0]) {
            taken.extend_from_slice(packet);
        } else {
            bytes.copy_within(read..read + len, kept);
            kept += len;
        }
        read += len;
    }
    let rest = bytes.len() - read;
    bytes.copy_within(read.., kept);
    bytes.truncate(kept + rest);
    taken
}

/// Returns the length of the first packet, if it is complete.
pub(super) fn packet_len(bytes: &[u8]) -> Option<usize> {
    announced_len(bytes).filter(|len| *len <= bytes.len())
}

/// Returns the length of the first packet, if its fixed header is complete.
pub(super) fn announced_len(bytes: &[u8]) -> Option<usize> {
    let digits = bytes.iter().skip(1).take(4).position(|byte| byte & 0x80 == 0)? + 1;
    let remaining = bytes[1..=digits].iter().rev().fold(0, |sum, byte| sum << 7 | usize::from(byte & 0x7f));
    Some(1 + digits + remaining)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_pingreq_packets_are_taken_out() {
        let publish = [&[0x30, 0x82, 1][..], &PINGREQ.repeat(65)].concat();
        let begun = [0x30, 5, 0xc0, 0];
        let mut bytes = BytesMut::from(&[&PINGREQ[..], &publish, &PINGREQ, &publish, &begun].concat()[..]);
        assert_eq!(take_out_of_turn(&mut bytes)[..], PINGREQ.repeat(2));
        assert_eq!(bytes[..], [&publish[..], &publish, &begun].concat());
    }

    #[test]
    fn acknowledgements_of_deliveries_are_taken_out_up_to_a_disconnect() {
        let [puback, pubrec, pubrel, pubcomp] = [0x40, 0x50, 0x62, 0x70].map(|first| [first, 2, 0, 1]);
        let end = [DISCONNECT, 0];
        let mut bytes =
            BytesMut::from(&[&puback[..], &pubrel, &pubrec, &pubcomp, &end, &puback].concat()[..]);
        assert_eq!(take_out_of_turn(&mut bytes)[..], [puback, pubrec, pubcomp].concat());
        assert_eq!(bytes[..], [&pubrel[..], &end, &puback].concat());
    }
}
