//! A non-blocking TCP connection, plain or with TLS. TLS is driven by hand, so that a shard can write to any connection
//! at any time without a task switch.

use std::{
    cell::RefCell,
    io::{self, IoSlice, Read, Write},
};

use bytes::BytesMut;
use net::tls;
use rustls::{ServerConnection, pki_types::CertificateDer};

use super::READ_LEN;

/// The limit on the output that rustls buffers for a full socket. The rest stays in the bounded `OutBuffer`.
const TLS_BUFFER_LEN_MAX: usize = 64 * 1024;

thread_local! {
    /// The buffer that plain TCP is read into. `Read` needs initialised memory, and copying from here costs
    /// less than zeroing the destination before each read.
    static RECEIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_LEN]);
}

#[derive(Debug)]
pub(super) struct Stream<T> {
    pub(super) tcp: T,
    pub(super) tls: Option<Box<ServerConnection>>,
    pub(super) records: Records,
}

#[derive(Debug, Default)]
pub(super) struct Records {
    /// The number of TLS bytes received since the last `Transport::take_encrypted`, including incomplete records.
    pub(super) len: u32,
    /// Whether the peer has ended TLS. TCP may stay open, so no readiness event reports that.
    pub(super) has_ended: bool,
}

impl<T: Read + Write> Stream<T> {
    /// Wraps a connection. If `tls` is given, its handshake must be finished.
    pub(super) fn new(tcp: T, mut tls: Option<Box<ServerConnection>>) -> Self {
        if let Some(tls) = &mut tls {
            tls.set_buffer_limit(Some(TLS_BUFFER_LEN_MAX));
        }
        Self { tcp, tls, records: Records::default() }
    }

    pub(super) fn certificates(&self) -> &[CertificateDer<'static>] {
        self.tls.as_ref().and_then(|tls| tls.peer_certificates()).unwrap_or_default()
    }

    /// Appends the available bytes, up to `len_max` or a little more. `Ok(0)` is the end of the stream.
    pub(super) fn try_read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize> {
        match &mut self.tls {
            None => RECEIVED.with_borrow_mut(|received| {
                let count = self.tcp.read(&mut received[..len_max.min(READ_LEN)])?;
                buffer.extend_from_slice(&received[..count]);
                Ok(count)
            }),
            Some(tls) => read_tls(tls, &mut self.tcp, &mut self.records, buffer, len_max),
        }
    }

    /// Writes `head` and then `bytes` without blocking, and returns the total number of bytes written.
    pub(super) fn try_write(&mut self, head: &[u8], bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None if head.is_empty() => self.tcp.write(bytes),
            None => self.tcp.write_vectored(&[IoSlice::new(head), IoSlice::new(bytes)]),
            Some(tls) => write_tls(tls, &mut self.tcp, head, bytes),
        }
    }

    pub(super) fn try_flush(&mut self) -> io::Result<()> {
        match &mut self.tls {
            None => Ok(()),
            Some(tls) => flush_tls(tls, &mut self.tcp),
        }
    }

    pub(super) fn wants_write(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Sends `close_notify` if the connection uses TLS. Best effort: this does not wait for a full socket.
    pub(super) fn close(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.send_close_notify();
            let _ = flush_tls(tls, &mut self.tcp);
        }
    }
}

fn read_tls(
    tls: &mut ServerConnection,
    tcp: &mut (impl Read + Write),
    records: &mut Records,
    buffer: &mut BytesMut,
    len_max: usize,
) -> io::Result<usize> {
    let start = buffer.len();
    loop {
        let taken = take_plaintext(tls, buffer, len_max)?;
        match taken {
            Plaintext::Some if buffer.len() - start >= len_max => return Ok(buffer.len() - start),
            Plaintext::End => {
                records.has_ended = true;
                return Ok(buffer.len() - start);
            }
            _ => {}
        }
        match tls.read_tls(tcp) {
            Ok(0) => return Ok(buffer.len() - start),
            Ok(count) => {
                records.len = records.len.saturating_add(count as u32);
                let state = tls.process_new_packets();
                // Send handshake responses and alerts now, and any remainder when the socket is writable. A write error
                // is ignored, so that the data already received is still read.
                let _ = flush_tls(tls, tcp);
                state.map_err(tls::io_error)?;
            }
            // Return the data first. If the connection has failed, the next read detects its end.
            Err(_) if buffer.len() > start => return Ok(buffer.len() - start),
            Err(e) => return Err(e),
        }
    }
}

enum Plaintext {
    /// The stream is still open. There may have been no plaintext to read.
    Some,
    End,
}

fn take_plaintext(
    tls: &mut ServerConnection,
    buffer: &mut BytesMut,
    len_max: usize,
) -> io::Result<Plaintext> {
    let mut chunk = [0; 4096];
    let start = buffer.len();
    while buffer.len() - start < len_max {
        match tls.reader().read(&mut chunk) {
            Ok(0) => return Ok(Plaintext::End),
            Ok(n) => buffer.extend_from_slice(&chunk[..n]),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
            // EOF without `close_notify`. MQTT has its own framing, which detects a truncated packet.
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(Plaintext::End),
            Err(e) => return Err(e),
        }
    }
    Ok(Plaintext::Some)
}

fn write_tls(
    tls: &mut ServerConnection,
    tcp: &mut impl Write,
    head: &[u8],
    bytes: &[u8],
) -> io::Result<usize> {
    let taken = tls.writer().write_vectored(&[IoSlice::new(head), IoSlice::new(bytes)])?;
    match flush_tls(tls, tcp) {
        Err(e) if e.kind() == io::ErrorKind::WouldBlock && taken > 0 => Ok(taken),
        Err(e) => Err(e),
        // rustls accepted nothing because its buffer was full, which is treated like a full socket.
        Ok(()) if taken == 0 => Err(io::ErrorKind::WouldBlock.into()),
        Ok(()) => Ok(taken),
    }
}

pub(super) fn flush_tls(tls: &mut ServerConnection, tcp: &mut impl Write) -> io::Result<()> {
    while tls.wants_write() {
        if tls.write_tls(tcp)? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}
