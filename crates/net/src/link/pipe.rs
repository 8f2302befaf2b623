//! Moves the frames of one direction of a link's stream from a source to a sink. Each is a QUIC stream or a channel.

use anyhow::{Result, anyhow};
use cluster_proto::link::{Committed, LeaderControl, Payload, Published, SessionReply, Transient};
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::mpsc;

use crate::{FrameError, FrameReceiver, FrameSender};

/// Frames written between two flushes.
const FRAMES_PER_FLUSH: usize = 512;

/// A frame of the leader.
#[derive(Debug)]
pub enum FromLeader {
    Control(LeaderControl),
    Session(SessionReply),
    Published(Published),
    Committed(Committed),
    Payload(Payload),
    Transient(Transient),
    /// The link is of no use any more; the last frame.
    Closed(String),
}

/// Where frames come from.
#[derive(Debug)]
pub enum Source<T> {
    Stream(FrameReceiver<T>),
    Queue(mpsc::Receiver<T>),
    /// Bounded by what feeds it.
    Unbounded(mpsc::UnboundedReceiver<T>),
}

impl<T: DeserializeOwned> Source<T> {
    /// The next frame; `None` at the end.
    pub async fn recv(&mut self) -> Result<Option<T>, FrameError> {
        match self {
            Self::Stream(stream) => stream.recv().await,
            Self::Queue(queue) => Ok(queue.recv().await),
            Self::Unbounded(queue) => Ok(queue.recv().await),
        }
    }

    /// The next frame, if it has arrived.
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
    /// Waits for room. A stream keeps the frame until it is flushed or finished.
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

    /// Nothing follows.
    pub async fn finish(&mut self) -> Result<(), FrameError> {
        if let Self::Stream(stream) = self { stream.finish().await } else { Ok(()) }
    }
}

/// Passes frames on through `map` until `source` ends.
pub async fn carry<A: DeserializeOwned, B: Serialize>(
    source: Source<A>,
    sink: &mut Sink<B>,
    map: impl Fn(A) -> B,
) -> Result<()> {
    carry_some(source, sink, move |frame| Some(map(frame))).await
}

/// Like [`carry`], but omits the frames for which `map` returns `None`.
///
/// Whatever waits goes out in one flush, so many small frames make one packet. For each packet QUIC searches through all
/// writes that are not acknowledged, and an edge that died is still told thousands of things.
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
