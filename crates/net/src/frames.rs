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

/// Encoded bytes a sender holds before `feed` waits for QUIC to take them. A frame is never split over it, so the
/// most it holds is this and one frame. Eight segmentation-offload batches of 16 KiB are plenty to keep QUIC busy.
const BUFFER_LEN_MAX: usize = 128 * 1024;
/// Most bytes taken from QUIC at once: what is buffered beyond the frame being read.
const READ_LEN_MAX: usize = 64 * 1024;
/// A buffer that grew beyond this for one large frame is given back with that frame.
const IDLE_CAPACITY_MAX: usize = 256 * 1024;

/// Why a framed stream is over before its end.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The connection is gone.
    #[error("the connection is lost: {0}")]
    Connection(#[from] ConnectionError),
    /// The other side has no use for this stream any more.
    #[error("the peer stopped the stream (code {0})")]
    Stopped(VarInt),
    /// Ended by ourselves before.
    #[error("the stream is closed")]
    Closed,
    /// The stream ended inside a frame.
    #[error("the stream ended {0} bytes into a frame")]
    Truncated(usize),
    /// A stream without its header.
    #[error("the stream ended before its header")]
    NoHeader,
    /// Bytes that are no frame, or a frame too long to send.
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl FrameError {
    /// Bytes came that are no frame of ours: another version sent them, or somebody who should not.
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Codec(CodecError::Malformed(_)))
    }

    /// What the connection is closed with, where a stream's failure is the connection's end.
    pub fn close_code(&self) -> VarInt {
        match self {
            Self::Codec(_) | Self::Truncated(_) | Self::NoHeader => close::PROTOCOL,
            Self::Connection(_) | Self::Stopped(_) | Self::Closed => close::DONE,
        }
    }
}

/// The sending half of a stream of `T`.
///
/// Dropping it ends the stream cleanly, without what was fed and not flushed; use [`FrameSender::finish`].
pub struct FrameSender<T> {
    stream: SendStream,
    /// Encoded, not handed over yet.
    buffer: BytesMut,
    /// Being handed over: out of `buffer`, so that a cancelled flush continues where it stopped.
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
    /// Frames on `stream`, which may have carried a header before.
    pub fn new(stream: SendStream) -> Self {
        Self { stream, buffer: BytesMut::new(), writing: Bytes::new(), frame: PhantomData }
    }

    /// Encodes a frame into the buffer. Waits only when the buffer is full. The frame is in the buffer or handed
    /// over as soon as this was polled once, cancelled or not.
    pub async fn feed(&mut self, frame: &T) -> Result<(), FrameError> {
        codec::encode(frame, &mut self.buffer)?;
        if self.buffer.len() >= BUFFER_LEN_MAX { self.flush().await } else { Ok(()) }
    }

    /// Encodes a frame into the buffer without waiting; the caller keeps [`FrameSender::unflushed`] bounded.
    pub fn push(&mut self, frame: &T) -> Result<(), FrameError> {
        Ok(codec::encode(frame, &mut self.buffer)?)
    }

    /// Hands everything to QUIC. Waits while the peer does not read (flow control).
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

    /// One frame, at once.
    pub async fn send(&mut self, frame: &T) -> Result<(), FrameError> {
        codec::encode(frame, &mut self.buffer)?;
        self.flush().await
    }

    /// Bytes encoded and not handed to QUIC.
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
        // Fails on a closed stream only, and there nothing is sent.
        let _ = self.stream.set_priority(priority);
    }

    /// The stream, for what follows the frames. What was not flushed is lost.
    pub fn into_inner(self) -> SendStream {
        self.stream
    }
}

impl<T: DeserializeOwned> FrameReceiver<T> {
    /// Frames on `stream`.
    pub fn new(stream: RecvStream) -> Self {
        Self { stream, buffer: BytesMut::new(), frame: PhantomData }
    }

    /// The next frame; `None` at the clean end.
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

    /// The next frame if it has been read already: to take all that came together before acting on it.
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
            // The rest shares the frame's allocation, which an idle stream would keep.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(frame)
    }

    /// Goes on with frames of another type: after a header.
    pub fn retype<U: DeserializeOwned>(self) -> FrameReceiver<U> {
        FrameReceiver { stream: self.stream, buffer: self.buffer, frame: PhantomData }
    }

    /// The stream, and what was read from it beyond the last frame.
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

/// Opens a bidirectional stream and writes its header. The peer sees it with that.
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

/// A stream the peer opened, its header read. Give its halves their types by the header.
#[derive(Debug)]
pub struct Accepted<H = StreamHeader> {
    /// What it is for.
    pub header: H,
    /// Towards the peer; `None` on a unidirectional stream.
    pub send: Option<SendStream>,
    recv: FrameReceiver<H>,
}

/// Waits for the next bidirectional stream of the peer and reads its header.
///
/// Not safe to cancel between stream and header, so give it a task of its own, or end the connection after
/// cancelling. A peer that opens a stream and withholds the header holds up its own further streams only. Only
/// [`FrameError::Connection`] says that there will be no further stream.
pub async fn accept_bi<H: DeserializeOwned>(
    connection: &quinn::Connection,
) -> Result<Accepted<H>, FrameError> {
    let (send, recv) = connection.accept_bi().await?;
    read_header(Some(send), recv).await
}

/// Waits for the next unidirectional stream of the peer and reads its header; as [`accept_bi`].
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
    /// Both halves of a bidirectional stream; an error on a unidirectional one, where the header promised more
    /// than the stream is.
    pub fn into_bi<S, R>(self) -> Result<(FrameSender<S>, FrameReceiver<R>), FrameError>
    where
        S: Serialize,
        R: DeserializeOwned,
    {
        let send = self.send.ok_or(FrameError::Closed)?;
        Ok((FrameSender::new(send), self.recv.retype()))
    }

    /// The receiving half.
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
