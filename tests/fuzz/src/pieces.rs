//! A stream that delivers its bytes in small pieces.

use std::{
    io::{self, Read},
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, ReadBuf};

pub(crate) struct Pieces<'a> {
    pub(crate) rest: &'a [u8],
    pub(crate) piece_len: usize,
}

/// The size of the pieces for an input. Derived from its length, so that seeds are ordinary files.
pub(crate) fn piece_len(data: &[u8]) -> usize {
    data.len() % 17 + 1
}

impl Read for Pieces<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = buffer.len().min(self.piece_len);
        self.rest.read(&mut buffer[..len])
    }
}

impl AsyncRead for Pieces<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(self.read(buffer.initialize_unfilled()).map(|len| buffer.advance(len)))
    }
}
