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

/// Plaintext rustls may hold for a socket that takes no more; the rest stays in our own, bounded, buffer.
const TLS_BUFFER_LEN_MAX: usize = 64 * 1024;

thread_local! {
    /// `Read` needs initialised memory. Copying what arrived costs less than zeroing the room for what might.
    static RECEIVED: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_LEN]);
}

#[derive(Debug)]
pub(super) struct Stream<T> {
    pub(super) tcp: T,
    pub(super) tls: Option<Box<ServerConnection>>,
    pub(super) records: Records,
}

/// What TLS has received.
#[derive(Debug, Default)]
pub(super) struct Records {
    /// Bytes that have arrived, in complete records or not.
    pub(super) len: u32,
    /// The peer has ended TLS. TCP may stay open, so no event will report that.
    pub(super) has_ended: bool,
}

impl<T: Read + Write> Stream<T> {
    /// `tls` has finished its handshake.
    pub(super) fn new(tcp: T, mut tls: Option<Box<ServerConnection>>) -> Self {
        if let Some(tls) = &mut tls {
            tls.set_buffer_limit(Some(TLS_BUFFER_LEN_MAX));
        }
        Self { tcp, tls, records: Records::default() }
    }

    pub(super) fn certificates(&self) -> &[CertificateDer<'static>] {
        self.tls.as_ref().and_then(|tls| tls.peer_certificates()).unwrap_or_default()
    }

    /// Appends what can be read at once, up to `len_max` or a little more. `Ok(0)` is the end.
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

    /// Writes what the socket takes at once, of both together.
    pub(super) fn try_write(&mut self, head: &[u8], bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None if head.is_empty() => self.tcp.write(bytes),
            None => self.tcp.write_vectored(&[IoSlice::new(head), IoSlice::new(bytes)]),
            Some(tls) => write_tls(tls, &mut self.tcp, head, bytes),
        }
    }

    /// Writes what TLS still holds. `WouldBlock` when some is left.
    pub(super) fn try_flush(&mut self) -> io::Result<()> {
        match &mut self.tls {
            None => Ok(()),
            Some(tls) => flush_tls(tls, &mut self.tcp),
        }
    }

    pub(super) fn wants_write(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.wants_write())
    }

    /// Says good-bye where TLS has one. Best effort: a peer that does not read does not hear it.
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
                // Handshake answers and alerts leave at once; what does not fit leaves on writability. An error says
                // nothing of what was received before it: reading comes to its end, too.
                let _ = flush_tls(tls, tcp);
                state.map_err(tls::io_error)?;
            }
            // An error shows itself to the next read.
            Err(_) if buffer.len() > start => return Ok(buffer.len() - start),
            Err(e) => return Err(e),
        }
    }
}

enum Plaintext {
    /// Something, or nothing more for now.
    Some,
    /// The peer said good-bye.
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
            // Gone without good-bye: MQTT has its own framing, so a cut is noticed there.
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
        // Full, and nothing could be flushed: the same as a socket that blocks.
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
