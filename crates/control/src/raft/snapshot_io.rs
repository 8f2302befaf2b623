//! Adapts a snapshot's QUIC stream to the plain two-way byte stream that `raft-store` expects.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use net::frames::{FrameReceiver, FrameSender};
use quinn::{RecvStream, SendStream, VarInt};
use raft_store::transport::SnapshotStream;
use tokio::io::{AsyncReadExt, AsyncWrite};

/// Lower than the priority of any call, so that a snapshot uses only spare bandwidth.
const PRIORITY: i32 = -1;
/// The error code with which an unfinished transfer is reset.
const ABORTED: VarInt = VarInt::from_u32(1);

/// Wraps both halves of a QUIC stream, on either the opening or the accepting side.
pub(super) fn stream(sender: FrameSender<()>, receiver: FrameReceiver<()>) -> SnapshotStream {
    sender.set_priority(PRIORITY);
    let (recv, read_already) = receiver.into_parts();
    SnapshotStream {
        writer: Box::new(Writer { stream: sender.into_inner(), finished: false }),
        reader: Box::new(reader(recv, read_already)),
    }
}

/// Prepends the bytes that were read together with the header, which are the start of the snapshot.
fn reader(recv: RecvStream, read_already: Bytes) -> impl tokio::io::AsyncRead + Send + Unpin {
    io::Cursor::new(read_already).chain(recv)
}

/// Resets the stream if dropped before shutdown. quinn would finish it, and a partial snapshot would look complete.
struct Writer {
    stream: SendStream,
    finished: bool,
}

impl AsyncWrite for Writer {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        AsyncWrite::poll_write(Pin::new(&mut self.stream), cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let shutdown = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.finished |= matches!(shutdown, Poll::Ready(Ok(())));
        shutdown
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if !self.finished {
            // This fails only if the stream is already closed.
            let _ = self.stream.reset(ABORTED);
        }
    }
}
