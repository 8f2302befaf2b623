//! MQTT over WebSocket: one byte stream inside binary frames [MQTT-6.0.0-1], whose boundaries need not match those of
//! packets [MQTT-6.0.0-2].
//!
//! ```text
//!  socket ─► frames ─► bytes of MQTT     unmasked in place, in the buffer they were read into
//!  socket ◄─ frames ◄─ bytes of MQTT     one frame per write, whose bytes are not copied here
//! ```
//! tungstenite is used only for frame headers and for the handshake's accept key. Its own reader and writer keep a
//! buffer per connection and copy every message. Here a frame's payload is passed on as it arrives, so an idle
//! connection holds only a [`WebSocket`], and a long frame needs no extra buffer.
//!
//! If several pings are waiting, only the last one gets a pong.

mod handshake;

use std::io::{self, Cursor};

use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{CloseCode, Control, Data, OpCode},
};

pub(super) use self::handshake::{Refused, Request};

/// Two fixed bytes, eight for the extended length, and four for the mask.
const HEADER_LEN_MAX: usize = 14;
/// [RFC 6455, 5.5]
const CONTROL_LEN_MAX: u64 = 125;

/// The WebSocket of one connection, from the end of its handshake.
#[derive(Debug)]
pub(super) struct WebSocket {
    frame_len_max: u64,
    input: Input,
    /// Whether the next data frame must continue a fragmented message.
    in_message: bool,
    /// The unwritten bytes of a frame header or a control frame.
    head: Vec<u8>,
    /// The number of unwritten payload bytes of the current frame. No other frame may be written before them.
    out_left: usize,
    /// The payload of the pong to send before the next data frame. Only the latest ping has to be answered.
    pong: Option<Vec<u8>>,
    is_closing: bool,
    has_ended: bool,
}

#[derive(Debug)]
enum Input {
    Header { bytes: [u8; HEADER_LEN_MAX], len: usize },
    Payload { mask: [u8; 4], left: u64 },
    Control { opcode: Control, mask: [u8; 4], left: usize, payload: Vec<u8> },
}

const NO_HEADER: Input = Input::Header { bytes: [0; HEADER_LEN_MAX], len: 0 };

impl WebSocket {
    pub(super) fn new(frame_len_max: u64) -> Self {
        Self {
            frame_len_max,
            input: NO_HEADER,
            in_message: false,
            head: Vec::new(),
            out_left: 0,
            pong: None,
            is_closing: false,
            has_ended: false,
        }
    }

    /// Returns whether the input has ended, with a Close frame or a protocol error.
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Decodes frames in place, moves their payload to the front of `bytes`, and returns the payload's length. Queues
    /// the responses to control frames. On a protocol violation, calls `close` and returns an error.
    pub(super) fn decode(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let (mut read, mut written) = (0, 0);
        while read < bytes.len() && !self.has_ended {
            match &mut self.input {
                Input::Header { .. } => read += self.read_header(&bytes[read..])?,
                Input::Payload { mask, left } => {
                    let len = usize::try_from(*left).unwrap_or(usize::MAX).min(bytes.len() - read);
                    bytes.copy_within(read..read + len, written);
                    unmask(&mut bytes[written..written + len], mask);
                    (read, written) = (read + len, written + len);
                    *left -= len as u64;
                    if *left == 0 {
                        self.input = NO_HEADER;
                    }
                }
                Input::Control { left, payload, .. } => {
                    let len = (*left).min(bytes.len() - read);
                    payload.extend_from_slice(&bytes[read..read + len]);
                    read += len;
                    *left -= len;
                }
            }
            self.finish_control();
        }
        Ok(written)
    }

    /// Reads all or part of a frame header, and returns the number of bytes consumed.
    fn read_header(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Input::Header { bytes: known, len } = &mut self.input else { return Ok(0) };
        let before = *len;
        let taken = (HEADER_LEN_MAX - before).min(bytes.len());
        known[before..before + taken].copy_from_slice(&bytes[..taken]);
        *len = before + taken;
        let mut cursor = Cursor::new(&known[..*len]);
        let header = match FrameHeader::parse(&mut cursor) {
            Ok(None) => return Ok(taken),
            Ok(Some(header)) => header,
            Err(_) => return Err(self.fail(CloseCode::Protocol, "a WebSocket frame has an unknown opcode")),
        };
        let header_len = usize::try_from(cursor.position()).unwrap_or(HEADER_LEN_MAX);
        self.begin_frame(&header.0, header.1)?;
        Ok(header_len - before)
    }

    fn begin_frame(&mut self, header: &FrameHeader, len: u64) -> io::Result<()> {
        if header.rsv1 || header.rsv2 || header.rsv3 {
            return Err(
                self.fail(CloseCode::Protocol, "a WebSocket frame uses an extension that was not negotiated")
            );
        }
        let Some(mask) = header.mask else {
            return Err(self.fail(CloseCode::Protocol, "a WebSocket frame is not masked"));
        };
        match header.opcode {
            OpCode::Control(opcode) => {
                if !header.is_final || len > CONTROL_LEN_MAX {
                    return Err(
                        self.fail(CloseCode::Protocol, "a WebSocket control frame is too long or fragmented")
                    );
                }
                self.input = Input::Control { opcode, mask, left: len as usize, payload: Vec::new() };
                return Ok(());
            }
            // [MQTT-6.0.0-1]
            OpCode::Data(Data::Text) => {
                return Err(self.fail(CloseCode::Unsupported, "MQTT needs binary WebSocket frames, not text"));
            }
            OpCode::Data(Data::Continue) if !self.in_message => {
                return Err(self
                    .fail(CloseCode::Protocol, "a WebSocket continuation frame has no message to continue"));
            }
            OpCode::Data(Data::Continue) => {}
            OpCode::Data(_) if self.in_message => {
                return Err(self.fail(
                    CloseCode::Protocol,
                    "a WebSocket message begins before the previous one has ended",
                ));
            }
            OpCode::Data(_) => {}
        }
        if len > self.frame_len_max {
            return Err(self.fail(CloseCode::Size, "a WebSocket frame is too long"));
        }
        self.in_message = !header.is_final;
        self.input = if len == 0 { NO_HEADER } else { Input::Payload { mask, left: len } };
        Ok(())
    }

    fn finish_control(&mut self) {
        let Input::Control { left: 0, .. } = self.input else { return };
        let Input::Control { opcode, mut mask, mut payload, .. } =
            std::mem::replace(&mut self.input, NO_HEADER)
        else {
            return;
        };
        unmask(&mut payload, &mut mask);
        match opcode {
            Control::Ping => self.pong = Some(payload),
            Control::Close => {
                // Echo the status code [RFC 6455, 5.5.1], unless no endpoint may send it [RFC 6455, 7.4].
                match payload.first_chunk().map(|code| CloseCode::from(u16::from_be_bytes(*code))) {
                    Some(code) if code.is_allowed() => self.close(code),
                    None if payload.is_empty() => self.close_with(&[]),
                    _ => self.close(CloseCode::Protocol),
                }
                self.has_ended = true;
            }
            Control::Pong | Control::Reserved(_) => {}
        }
    }

    /// Writes `bytes` as a binary frame, and returns how many of them were written. The next call must begin
    /// with the unwritten rest, because the frame's header has announced the full length. `write` is given
    /// the pending header bytes and the payload, and returns how many it wrote of both together.
    pub(super) fn write(
        &mut self,
        bytes: &[u8],
        mut write: impl FnMut(&[u8], &[u8]) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if self.out_left == 0 {
            if self.is_closing {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
            self.put_pong();
            self.put_header(OpCode::Data(Data::Binary), bytes.len());
            self.out_left = bytes.len();
        }
        let payload = &bytes[..bytes.len().min(self.out_left)];
        let taken = write(&self.head, payload)?;
        let of_head = taken.min(self.head.len());
        self.take_head(of_head);
        let of_payload = taken - of_head;
        self.out_left -= of_payload;
        // If no payload was written, `Interrupted` makes the caller retry until the socket blocks.
        if of_payload == 0 { Err(io::ErrorKind::Interrupted.into()) } else { Ok(of_payload) }
    }

    /// Writes the pending header and control frames. A pong stays queued while a data frame is unfinished.
    pub(super) fn flush(&mut self, mut write: impl FnMut(&[u8]) -> io::Result<usize>) -> io::Result<()> {
        // A pong is encoded only after the earlier bytes are written, so that a newer one can replace it until then.
        while self.wants_write() {
            if self.head.is_empty() {
                self.put_pong();
            }
            let taken = write(&self.head)?;
            if taken == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.take_head(taken);
        }
        Ok(())
    }

    pub(super) fn wants_write(&self) -> bool {
        !self.head.is_empty() || (self.pong.is_some() && self.out_left == 0)
    }

    /// Queues a ping, unless a frame is still being written or the WebSocket is closing. Returns whether it did.
    pub(super) fn ping(&mut self) -> bool {
        let is_idle = self.head.is_empty() && self.out_left == 0 && !self.is_closing;
        if is_idle {
            self.put_header(OpCode::Control(Control::Ping), 0);
        }
        is_idle
    }

    /// Queues a Close frame, after which no data may be written. Does nothing in the middle of a data frame.
    pub(super) fn close(&mut self, code: CloseCode) {
        self.close_with(&u16::from(code).to_be_bytes());
    }

    fn close_with(&mut self, payload: &[u8]) {
        // A Close frame cannot be sent in the middle of a data frame, so the connection then ends without one.
        if self.is_closing || self.out_left > 0 {
            return;
        }
        self.pong = None;
        self.put_header(OpCode::Control(Control::Close), payload.len());
        self.head.extend_from_slice(payload);
        self.is_closing = true;
    }

    fn fail(&mut self, code: CloseCode, what: &'static str) -> io::Error {
        self.close(code);
        self.has_ended = true;
        io::Error::new(io::ErrorKind::InvalidData, what)
    }

    fn put_pong(&mut self) {
        if let Some(payload) = self.pong.take() {
            self.put_header(OpCode::Control(Control::Pong), payload.len());
            self.head.extend_from_slice(&payload);
        }
    }

    fn put_header(&mut self, opcode: OpCode, len: usize) {
        let header = FrameHeader { opcode, ..FrameHeader::default() };
        // Writing to memory does not fail.
        let _ = header.format(len as u64, &mut self.head);
    }

    fn take_head(&mut self, count: usize) {
        self.head.drain(..count);
        if self.head.is_empty() {
            self.head = Vec::new();
        }
    }
}

/// Unmasks `bytes`, and rotates `mask` so that it lines up with the next byte.
fn unmask(bytes: &mut [u8], mask: &mut [u8; 4]) {
    let wide = u64::from_ne_bytes([mask[0], mask[1], mask[2], mask[3], mask[0], mask[1], mask[2], mask[3]]);
    let (chunks, rest) = bytes.as_chunks_mut::<8>();
    for chunk in chunks {
        for (byte, mask) in chunk.iter_mut().zip(wide.to_ne_bytes()) {
            *byte ^= mask;
        }
    }
    for (byte, mask) in rest.iter_mut().zip(mask.iter().cycle()) {
        *byte ^= mask;
    }
    mask.rotate_left(rest.len() % 4);
}

#[cfg(test)]
mod tests;
