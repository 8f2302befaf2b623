//! Lets a [`Stream`] use a tokio socket, for handshakes and HTTP requests.

use std::io::{self, IoSlice, Read, Write};

use bytes::BytesMut;
use tokio::{net::TcpStream, task::coop};

use super::stream::Stream;

pub(super) struct Nonblocking<'a>(pub(super) &'a TcpStream);

impl Read for Nonblocking<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(bytes)
    }
}

impl Write for Nonblocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Stream<Nonblocking<'_>> {
    /// Waits for data, and appends up to `len_max` bytes or a little more. `Ok(0)` is the end of the stream.
    pub(super) async fn read(&mut self, buffer: &mut BytesMut, len_max: usize) -> io::Result<usize> {
        loop {
            coop::consume_budget().await;
            match self.try_read(buffer, len_max) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.tcp.0.readable().await?,
                result => return result,
            }
        }
    }

    pub(super) async fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.try_write(&[], bytes) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(count) => bytes = &bytes[count..],
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.tcp.0.writable().await?,
                Err(e) => return Err(e),
            }
        }
        while self.wants_write() {
            match self.try_flush() {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.tcp.0.writable().await?,
                result => result?,
            }
        }
        Ok(())
    }
}
