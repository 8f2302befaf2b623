//! Moves the frames of one direction of a link's stream from a source to a sink. Each is a QUIC stream or a channel.

use anyhow::{Result, anyhow};
use cluster_proto::link::{Committed, LeaderControl, Payload, Published, SessionReply, Transient};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::mpsc;

use crate::{FrameError, FrameReceiver, FrameSender};

/// The most frames that are written between two flushes.
const FRAMES_PER_FLUSH: usize = 512;

/// A frame from the leader.
#[derive(Debug)]
pub enum FromLeader {
    Control(LeaderControl),
    Session(SessionReply),
    Published(Published),
    Committed(Committed),
    Payload(Payload),
    Transient(Transient),
    /// The link has ended, for the given reason.
    Closed(String),
}

/// Where frames come from.
#[derive(Debug)]
pub enum Source<T> {
    Stream(FrameReceiver<T>),
    Queue(mpsc::Receiver<T>),
    /// A channel that its producers keep bounded.
    Unbounded(mpsc::UnboundedReceiver<T>),
}

impl<T: DeserializeOwned> Source<T> {
    /// Returns the next frame, or `None` at the end.
    pub async fn recv(&mut self) -> Result<Option<T>, FrameError> {
        match self {
            Self::Stream(stream) => stream.recv().await,
            Self::Queue(queue) => Ok(queue.recv().await),
            Self::Unbounded(queue) => Ok(queue.recv().await),
        }
    }

    /// Returns the next frame if it has already arrived.
    pub fn try_recv(&mut self) -> Result<Option<T>, FrameError> {
        match self {
            Self::Stream(stream) => stream.try_recv(),
            Self::Queue(queue) => Ok(queue.try_recv().ok()),
            Self::Unbounded(queue) => Ok(queue.try_recv().ok()),
        }
    }
}

/// Where frames go.
#[derive(Debug)]
pub enum Sink<T> {
    Stream(FrameSender<T>),
    Queue(mpsc::Sender<T>),
    /// A queue of the hub that several duties share.
    Hub(mpsc::Sender<FromLeader>, fn(T) -> FromLeader),
}

impl<T: Serialize> Sink<T> {
    /// Queues a frame, waiting for room. A stream buffers the frame until it is flushed or finished.
    pub async fn feed(&mut self, frame: T) -> Result<()> {
        let is_taken = match self {
            Self::Stream(stream) => return Ok(stream.feed(&frame).await?),
            Self::Queue(queue) => queue.send(frame).await.is_ok(),
            Self::Hub(queue, wrap) => queue.send(wrap(frame)).await.is_ok(),
        };
        is_taken.then_some(()).ok_or_else(|| anyhow!("the edge closed the link"))
    }

    async fn flush(&mut self) -> Result<(), FrameError> {
        if let Self::Stream(stream) = self { stream.flush().await } else { Ok(()) }
    }

    /// Flushes and ends a stream. Does nothing for a queue.
    pub async fn finish(&mut self) -> Result<(), FrameError> {
        if let Self::Stream(stream) = self { stream.finish().await } else { Ok(()) }
    }
}

/// Forwards frames through `map` to `sink` until `source` ends.
pub async fn carry<A: DeserializeOwned, B: Serialize>(
    source: Source<A>,
    sink: &mut Sink<B>,
    map: impl Fn(A) -> B,
) -> Result<()> {
    carry_some(source, sink, move |frame| Some(map(frame))).await
}

/// Like [`carry`], but omits the frames for which `map` returns `None`.
///
/// Waiting frames are flushed together, so that many small frames share a packet. For each packet, QUIC searches all
/// unacknowledged writes, and thousands of frames may still be sent to an edge that has died.
pub async fn carry_some<A: DeserializeOwned, B: Serialize>(
    mut source: Source<A>,
    sink: &mut Sink<B>,
    map: impl Fn(A) -> Option<B>,
) -> Result<()> {
    while let Some(first) = source.recv().await? {
        if let Some(frame) = map(first) {
            sink.feed(frame).await?;
        }
        for _ in 1..FRAMES_PER_FLUSH {
            let Some(next) = source.try_recv()? else { break };
            if let Some(frame) = map(next) {
                sink.feed(frame).await?;
            }
        }
        sink.flush().await?;
    }
    Ok(())
}
