//! The header of each test message, from which a receiver learns its sender, its sequence number and when it was due.

use standard_push::{Stamp, text};

pub(crate) const HEADER_LEN: usize = 24;

/// `CLd1`, which marks a payload as sent by this harness.
const MAGIC: u32 = 0x434c_6431;

/// The start of a payload: the magic number, then these fields, all big-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The publisher's number.
    pub(crate) stream: u32,
    /// The sequence number, which starts at 0 in each stream.
    pub(crate) number: u64,
    /// When the message was due to be sent, on `CLOCK_MONOTONIC`.
    pub(crate) due_ns: u64,
}

impl Header {
    /// Overwrites the start of `payload`, which must have at least [`HEADER_LEN`] bytes.
    pub(crate) fn write(self, payload: &mut [u8]) {
        payload[..4].copy_from_slice(&MAGIC.to_be_bytes());
        payload[4..8].copy_from_slice(&self.stream.to_be_bytes());
        payload[8..16].copy_from_slice(&self.number.to_be_bytes());
        payload[16..24].copy_from_slice(&self.due_ns.to_be_bytes());
    }

    /// Writes the header, and fills the rest of `payload` with text that differs from message to message.
    pub(crate) fn write_with_text(self, payload: &mut [u8]) {
        self.write(payload);
        let seed = self.number.wrapping_mul(1_000_003).wrapping_add(self.stream.into());
        text::fill(&mut payload[HEADER_LEN..], seed);
    }

    /// Returns `None` unless this harness sent the message. The stream of a standard push is its user.
    pub(crate) fn read(payload: &[u8]) -> Option<Self> {
        if payload.starts_with(b"{") {
            let Stamp { user, number, due_ns } = Stamp::read(payload)?;
            return Some(Self { stream: user, number, due_ns });
        }
        let (header, _) = payload.split_first_chunk::<HEADER_LEN>()?;
        let (magic, rest) = header.split_first_chunk::<4>()?;
        let (stream, rest) = rest.split_first_chunk::<4>()?;
        let (number, due) = rest.split_first_chunk::<8>()?;
        (u32::from_be_bytes(*magic) == MAGIC).then_some(Self {
            stream: u32::from_be_bytes(*stream),
            number: u64::from_be_bytes(*number),
            due_ns: u64::from_be_bytes(due.try_into().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_and_other_bytes_are_not() {
        let header = Header { stream: 7, number: u64::MAX, due_ns: 12 };
        let mut payload = [0; 30];
        header.write(&mut payload);
        assert_eq!(Header::read(&payload), Some(header));
        assert_eq!(Header::read(&payload[..HEADER_LEN - 1]), None);
        payload[0] ^= 1;
        assert_eq!(Header::read(&payload), None);
    }
}
