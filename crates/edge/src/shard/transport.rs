//! [`Transport`], the byte stream over which a shard talks to one terminal.

use std::{io, net::SocketAddr};

use bytes::BytesMut;
use net::tls::ClientCertificate;
use rustls::pki_types::CertificateDer;

use crate::listener::Kind;

/// A connection whose handshakes are done. No method blocks: after `WouldBlock`, the shard waits until its
/// driver wakes the connection. The default implementations suit plain TCP. Dropping the transport closes it.
pub trait Transport {
    /// Returns the kind of the listener that accepted the connection.
    fn kind(&self) -> Kind;

    fn peer(&self) -> SocketAddr;

    /// Appends what has arrived, up to `len_max` bytes or a little more. `Ok(0)` is the end of the stream.
    fn try_read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize>;

    /// Writes as much as fits. The next call must begin with the unwritten rest.
    fn try_write(&mut self, bytes: &[u8]) -> io::Result<usize>;

    /// Shuts down the write half. Called after all output has been written.
    fn shutdown(&mut self);

    /// Returns whether a read may make progress. If not, the connection must be woken when that changes.
    fn is_readable(&self) -> bool;

    /// Returns whether a write may make progress. If not, the connection must be woken when that changes.
    fn is_writable(&self) -> bool;

    /// Returns the terminal's verified certificate.
    fn certificate(&self) -> Option<&ClientCertificate> {
        None
    }

    /// Returns the chain that the terminal presented, its own certificate first.
    fn certificates(&self) -> &[CertificateDer<'static>] {
        &[]
    }

    /// Returns the [`net::tls::Terminals::rules_no`] of the TLS handshake, if there was one.
    fn tls_rules_no(&self) -> Option<u32> {
        None
    }

    /// Returns the number of TLS bytes received since the last call, which shows progress within an incomplete record.
    fn take_encrypted(&mut self) -> usize {
        0
    }

    /// Returns whether the transport has buffered bytes that it must write when there is room.
    fn wants_write(&self) -> bool {
        false
    }

    /// Writes the buffered bytes. Returns `WouldBlock` if some remain.
    fn try_flush(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Buffers a ping if the connection is an open, proxied WebSocket between two frames. Returns whether it did.
    fn ping(&mut self) -> bool {
        false
    }

    /// Sends the closing message of TLS or WebSocket, if there is room.
    fn close(&mut self) {}

    /// Returns whether the transport has no closing message, as with plain TCP.
    fn is_plain(&self) -> bool {
        true
    }
}
