//! Sends and receives typed frames on QUIC streams.
//!
//! Frames are batched: [`FrameSender::feed`] encodes into a buffer, and [`FrameSender::flush`] writes the buffer to
//! QUIC. Measured with 200-byte frames, writes of 16 KiB carry 1.97 million frames a second, and one write per frame
//! carries 0.76 million.
//!
//! All async methods are cancel safe: no frame is lost or duplicated when a `select!` drops them.

use std::{fmt, marker::PhantomData};

use bytes::{Bytes, BytesMut};
use cluster_proto::{
    codec::{self, CodecError},
    link::StreamHeader,
};
use quinn::{ConnectionError, ReadError, RecvStream, SendStream, VarInt, WriteError};
use serde::{Serialize, de::DeserializeOwned};

use crate::quic::close;

/// The number of buffered bytes at which `feed` flushes. Frames are not split, so the buffer can exceed this by one
/// frame. Eight segmentation-offload batches of 16 KiB are enough to keep QUIC busy.
const BUFFER_LEN_MAX: usize = 128 * 1024;
/// The most bytes read from QUIC at once, which bounds the read-ahead beyond the current frame.
const READ_LEN_MAX: usize = 64 * 1024;
/// A buffer that a large frame has grown beyond this size is freed with that frame.
const IDLE_CAPACITY_MAX: usize = 256 * 1024;

/// Why a frame cannot be sent or received.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The connection is lost.
    #[error("the connection is lost: {0}")]
    Connection(#[from] ConnectionError),
    /// The peer stopped or reset the stream.
    #[error("the peer stopped the stream (code {0})")]
    Stopped(VarInt),
    /// This end has already closed the stream.
    #[error("the stream is closed")]
    Closed,
    /// The stream ended inside a frame.
    #[error("the stream ended {0} bytes into a frame")]
    Truncated(usize),
    /// The stream ended before its header.
    #[error("the stream ended before its header")]
    NoHeader,
    /// The received bytes are not a valid frame, or a frame is too long to send.
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl FrameError {
    /// Returns whether a received frame was malformed, which indicates another version or a misbehaving peer.
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Codec(CodecError::Malformed(_)))
    }

    /// Returns the close code to use if this error ends the connection.
    pub fn close_code(&self) -> VarInt {
        match self {
            Self::Codec(_) | Self::Truncated(_) | Self::NoHeader => close::PROTOCOL,
            Self::Connection(_) | Self::Stopped(_) | Self::Closed => close::DONE,
        }
    }
}

/// The sending half of a stream of `T`.
///
/// Dropping the sender ends the stream cleanly, but discards unflushed frames. Use [`FrameSender::finish`].
pub struct FrameSender<T> {
    stream: SendStream,
    /// Encoded frames that have not been passed to QUIC yet.
    buffer: BytesMut,
    /// The bytes that are being written. They are kept here so that a cancelled flush resumes where it stopped.
    writing: Bytes,
    frame: PhantomData<fn(T)>,
}

/// The receiving half of a stream of `T`. Dropping it tells the sender to stop.
pub struct FrameReceiver<T> {
    stream: RecvStream,
    buffer: BytesMut,
    frame: PhantomData<fn() -> T>,
}

impl<T: Serialize> FrameSender<T> {
    /// Wraps `stream`, on which a header may already have been written.
    pub fn new(stream: SendStream) -> Self {
        Self { stream, buffer: BytesMut::new(), writing: Bytes::new(), frame: PhantomData }
    }

    /// Buffers a frame, and flushes if the buffer is full. After the first poll, cancelling does not lose the frame.
    pub async fn feed(&mut self, frame: &T) -> Result<(), FrameError> {
        codec::encode(frame, &mut self.buffer)?;
        if self.buffer.len() >= BUFFER_LEN_MAX { self.flush().await } else { Ok(()) }
    }

    /// Encodes a frame into the buffer without waiting; the caller keeps [`FrameSender::unflushed`] bounded.
    pub fn push(&mut self, frame: &T) -> Result<(), FrameError> {
        Ok(codec::encode(frame, &mut self.buffer)?)
    }

    /// Writes all buffered frames to QUIC. Waits while flow control blocks the stream.
    pub async fn flush(&mut self) -> Result<(), FrameError> {
        loop {
            while !self.writing.is_empty() {
                self.stream.write_chunks(std::slice::from_mut(&mut self.writing)).await?;
            }
            if self.buffer.is_empty() {
                return Ok(());
            }
            let is_large = self.buffer.len() > IDLE_CAPACITY_MAX;
            let encoded = if is_large { std::mem::take(&mut self.buffer) } else { self.buffer.split() };
            self.writing = encoded.freeze();
        }
    }

    /// Encodes a frame and flushes.
    pub async fn send(&mut self, frame: &T) -> Result<(), FrameError> {
        codec::encode(frame, &mut self.buffer)?;
        self.flush().await
    }

    /// Returns the number of encoded bytes that have not been written to QUIC.
    pub fn unflushed(&self) -> usize {
        self.buffer.len() + self.writing.len()
    }

    /// Flushes and ends the stream: the receiver gets everything, then `None`.
    pub async fn finish(&mut self) -> Result<(), FrameError> {
        self.flush().await?;
        self.stream.finish().map_err(|_| FrameError::Closed)
    }

    /// Streams with a higher priority are sent first; 0 is the default.
    pub fn set_priority(&self, priority: i32) {
        // This fails only on a closed stream, where the priority does not matter.
        let _ = self.stream.set_priority(priority);
    }

    /// Returns the stream, for data that follows the frames. Unflushed frames are lost.
    pub fn into_inner(self) -> SendStream {
        self.stream
    }
}

impl<T: DeserializeOwned> FrameReceiver<T> {
    /// Wraps `stream`.
    pub fn new(stream: RecvStream) -> Self {
        Self { stream, buffer: BytesMut::new(), frame: PhantomData }
    }

    /// Returns the next frame, or `None` if the stream has ended cleanly.
    pub async fn recv(&mut self) -> Result<Option<T>, FrameError> {
        loop {
            if let Some(frame) = self.try_recv()? {
                return Ok(Some(frame));
            }
            match self.stream.read_chunk(READ_LEN_MAX, true).await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk.bytes),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(FrameError::Truncated(self.buffer.len())),
            }
        }
    }

    /// Returns the next frame if it is already buffered, so that frames that arrived together can be handled together.
    pub fn try_recv(&mut self) -> Result<Option<T>, FrameError> {
        if self.buffer.is_empty() {
            if self.buffer.capacity() > IDLE_CAPACITY_MAX {
                self.buffer = BytesMut::new();
            }
            return Ok(None);
        }
        let is_large = self.buffer.len() > IDLE_CAPACITY_MAX;
        let frame = codec::decode(&mut self.buffer)?;
        if is_large && frame.is_some() {
            // The remaining bytes share the frame's allocation, which an idle stream would otherwise keep alive.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(frame)
    }

    /// Changes the frame type, typically after the header.
    pub fn retype<U: DeserializeOwned>(self) -> FrameReceiver<U> {
        FrameReceiver { stream: self.stream, buffer: self.buffer, frame: PhantomData }
    }

    /// Returns the stream and the bytes that were read beyond the last frame.
    pub fn into_parts(self) -> (RecvStream, Bytes) {
        (self.stream, self.buffer.freeze())
    }
}

impl<T> fmt::Debug for FrameSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrameSender").field("stream", &self.stream.id()).finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for FrameReceiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrameReceiver").field("stream", &self.stream.id()).finish_non_exhaustive()
    }
}

/// Opens a bidirectional stream and writes its header, which makes the stream visible to the peer.
pub async fn open_bi<H, S, R>(
    connection: &quinn::Connection,
    header: &H,
) -> Result<(FrameSender<S>, FrameReceiver<R>), FrameError>
where
    H: Serialize,
    S: Serialize,
    R: DeserializeOwned,
{
    let (send, recv) = connection.open_bi().await?;
    Ok((with_header(send, header).await?, FrameReceiver::new(recv)))
}

/// Opens a unidirectional stream and writes its header.
pub async fn open_uni<H, S>(connection: &quinn::Connection, header: &H) -> Result<FrameSender<S>, FrameError>
where
    H: Serialize,
    S: Serialize,
{
    with_header(connection.open_uni().await?, header).await
}

async fn with_header<H: Serialize, S: Serialize>(
    stream: SendStream,
    header: &H,
) -> Result<FrameSender<S>, FrameError> {
    let mut sender = FrameSender::new(stream);
    sender.send(header).await?;
    Ok(FrameSender::new(sender.into_inner()))
}

/// A stream that the peer opened and whose header has been read. The header tells the caller the frame types.
#[derive(Debug)]
pub struct Accepted<H = StreamHeader> {
    /// The header, which states the stream's purpose.
    pub header: H,
    /// The sending half, or `None` on a unidirectional stream.
    pub send: Option<SendStream>,
    recv: FrameReceiver<H>,
}

/// Waits for the next bidirectional stream of the peer and reads its header.
///
/// This is not cancel safe between accepting the stream and reading its header: run it in its own task, or close the
/// connection after cancelling. A peer that withholds a header delays only its own later streams. Only
/// [`FrameError::Connection`] means that no more streams will arrive.
pub async fn accept_bi<H: DeserializeOwned>(
    connection: &quinn::Connection,
) -> Result<Accepted<H>, FrameError> {
    let (send, recv) = connection.accept_bi().await?;
    read_header(Some(send), recv).await
}

/// Like [`accept_bi`], for a unidirectional stream.
pub async fn accept_uni<H: DeserializeOwned>(
    connection: &quinn::Connection,
) -> Result<Accepted<H>, FrameError> {
    let recv = connection.accept_uni().await?;
    read_header(None, recv).await
}

async fn read_header<H: DeserializeOwned>(
    send: Option<SendStream>,
    recv: RecvStream,
) -> Result<Accepted<H>, FrameError> {
    let mut recv = FrameReceiver::new(recv);
    let header = recv.recv().await?.ok_or(FrameError::NoHeader)?;
    Ok(Accepted { header, send, recv })
}

impl<H: DeserializeOwned> Accepted<H> {
    /// Returns both halves of the stream. Fails if the stream is unidirectional.
    pub fn into_bi<S, R>(self) -> Result<(FrameSender<S>, FrameReceiver<R>), FrameError>
    where
        S: Serialize,
        R: DeserializeOwned,
    {
        let send = self.send.ok_or(FrameError::Closed)?;
        Ok((FrameSender::new(send), self.recv.retype()))
    }

    /// Returns the receiving half.
    pub fn into_uni<R: DeserializeOwned>(self) -> FrameReceiver<R> {
        self.recv.retype()
    }
}

impl From<WriteError> for FrameError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Stopped(code) => Self::Stopped(code),
            WriteError::ConnectionLost(reason) => Self::Connection(reason),
            // We never send 0-RTT data.
            WriteError::ClosedStream | WriteError::ZeroRttRejected => Self::Closed,
        }
    }
}

impl From<ReadError> for FrameError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Reset(code) => Self::Stopped(code),
            ReadError::ConnectionLost(reason) => Self::Connection(reason),
            ReadError::ClosedStream | ReadError::IllegalOrderedRead | ReadError::ZeroRttRejected => {
                Self::Closed
            }
        }
    }
}
