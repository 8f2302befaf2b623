//! The streams of one link to the leader, each by duty. Where the leader is in the same process, they are channels.

use std::{fmt, sync::Arc};

use anyhow::{Context as _, Result, bail};
use cluster_proto::{
    Level,
    link::{
        Committed, Deliver, EdgeControl, Fetch, LeaderControl, Payload, Publish, Published, Receipts,
        SessionReply, SessionRequest, StreamHeader, Transient,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{sync::mpsc, task::JoinSet};

use crate::{
    Connection, Endpoint, FrameReceiver, FrameSender,
    frames::{FrameError, accept_uni, open_bi},
    quic::{Alpn, close},
};

/// Control frames read and not handled. When full, their reader waits.
const CONTROL_MAX: usize = 256;
/// Frames read and not handled, for all other duties but deliveries. When full, readers wait, and in the end the leader.
const FRAMES_MAX: usize = 4_096;
/// Deliveries read and not handled. When full, the deliver stream waits, and the other duties go on.
const DELIVERS_MAX: usize = 1_024;
/// QoS 0 messages on their way out. When full they are dropped and counted.
const TRANSIENT_MAX: usize = 4_096;
/// Frames written between two flushes.
const FRAMES_PER_FLUSH: usize = 512;
/// Control before data: a heartbeat must not wait behind a payload.
const CONTROL_PRIORITY: i32 = 10;

/// A frame of the leader.
#[derive(Debug)]
pub enum FromLeader {
    Control(LeaderControl),
    Session(SessionReply),
    Published(Published),
    Committed(Committed),
    Payload(Payload),
    Transient(Transient),
    /// The connection is of no use any more; the last frame.
    Closed(String),
}

/// How control nodes are reached.
#[derive(Clone)]
pub struct Dialler {
    endpoint: Endpoint,
    own: Option<Own>,
}

/// The control role in this process.
#[derive(Clone)]
struct Own {
    address: String,
    open: Arc<dyn Fn() -> LinkStreams + Send + Sync>,
}

impl Dialler {
    /// At `address`, which is this node's own, `open` is called instead: see [`local`].
    pub fn with_own(
        endpoint: Endpoint,
        address: String,
        open: impl Fn() -> LinkStreams + Send + Sync + 'static,
    ) -> Self {
        Self { endpoint, own: Some(Own { address, open: Arc::new(open) }) }
    }

    /// Dials and opens every stream.
    pub async fn open(&self, address: &str) -> Result<LinkStreams> {
        match &self.own {
            Some(own) if own.address == address => Ok((own.open)()),
            _ => open(&self.endpoint, address).await,
        }
    }
}

impl From<Endpoint> for Dialler {
    fn from(endpoint: Endpoint) -> Self {
        Self { endpoint, own: None }
    }
}

impl fmt::Debug for Dialler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let own = self.own.as_ref().map(|own| &own.address);
        f.debug_struct("Dialler").field("own", &own).finish_non_exhaustive()
    }
}

/// An open link. Dropping it closes the connection.
#[derive(Debug)]
pub struct LinkStreams {
    /// What the link speaks.
    pub level: Level,
    /// `None`: the leader is in this process, and sees its ends close.
    quic: Option<quinn::Connection>,
    // Unbounded channels, bounded by what feeds them: heartbeats and a Resume; one request per terminal; the lanes,
    // which keep everything until it is answered anyway; one fetch per payload that deliveries wait for.
    pub control: mpsc::UnboundedSender<EdgeControl>,
    pub session: mpsc::UnboundedSender<SessionRequest>,
    pub publish: mpsc::UnboundedSender<Publish>,
    pub receipts: mpsc::UnboundedSender<Receipts>,
    pub fetch: mpsc::UnboundedSender<Fetch>,
    pub transient: mpsc::Sender<Transient>,
    /// Control frames, to be handled first: answers to heartbeats are of no use late.
    pub heard: mpsc::Receiver<FromLeader>,
    /// All others.
    pub frames: mpsc::Receiver<FromLeader>,
    pub delivers: mpsc::Receiver<Deliver>,
    /// Aborted with the link.
    _tasks: JoinSet<()>,
}

impl Drop for LinkStreams {
    fn drop(&mut self) {
        if let Some(quic) = &self.quic {
            quic.close(close::DONE, b"");
        }
    }
}

/// The other ends of [`LinkStreams`], for a leader in the same process.
#[derive(Debug)]
pub struct LeaderEnds {
    pub control: mpsc::UnboundedReceiver<EdgeControl>,
    pub session: mpsc::UnboundedReceiver<SessionRequest>,
    pub publish: mpsc::UnboundedReceiver<Publish>,
    pub receipts: mpsc::UnboundedReceiver<Receipts>,
    pub fetch: mpsc::UnboundedReceiver<Fetch>,
    pub transient: mpsc::Receiver<Transient>,
    pub heard: mpsc::Sender<FromLeader>,
    pub frames: mpsc::Sender<FromLeader>,
    pub delivers: mpsc::Sender<Deliver>,
}

/// A link within this process, with the same queues as one over QUIC.
pub fn local() -> (LinkStreams, LeaderEnds) {
    let (control, control_rx) = mpsc::unbounded_channel();
    let (session, session_rx) = mpsc::unbounded_channel();
    let (publish, publish_rx) = mpsc::unbounded_channel();
    let (receipts, receipts_rx) = mpsc::unbounded_channel();
    let (fetch, fetch_rx) = mpsc::unbounded_channel();
    let (transient, transient_rx) = mpsc::channel(TRANSIENT_MAX);
    let (heard_tx, heard) = mpsc::channel(CONTROL_MAX);
    let (frames_tx, frames) = mpsc::channel(FRAMES_MAX);
    let (delivers_tx, delivers) = mpsc::channel(DELIVERS_MAX);
    let leader = LeaderEnds {
        control: control_rx,
        session: session_rx,
        publish: publish_rx,
        receipts: receipts_rx,
        fetch: fetch_rx,
        transient: transient_rx,
        heard: heard_tx,
        frames: frames_tx,
        delivers: delivers_tx,
    };
    let streams = LinkStreams {
        level: Level::NEWEST,
        quic: None,
        control,
        session,
        publish,
        receipts,
        fetch,
        transient,
        heard,
        frames,
        delivers,
        _tasks: JoinSet::new(),
    };
    (streams, leader)
}

/// The leader sees the control stream first.
async fn open(endpoint: &Endpoint, address: &str) -> Result<LinkStreams> {
    let connection = endpoint.connect(address, Alpn::Link).await?;
    let Connection { level, quic, .. } = connection;
    let (heard_tx, heard) = mpsc::channel(CONTROL_MAX);
    let (frames_tx, frames) = mpsc::channel(FRAMES_MAX);
    let (delivers_tx, delivers) = mpsc::channel(DELIVERS_MAX);
    let (transient, transient_rx) = mpsc::channel(TRANSIENT_MAX);
    let mut duties = Duties { quic: quic.clone(), heard: heard_tx, frames: frames_tx, tasks: JoinSet::new() };
    let control = duties.open(StreamHeader::Control, FromLeader::Control).await?;
    let session = duties.open(StreamHeader::Session, FromLeader::Session).await?;
    let publish = duties.open(StreamHeader::Publish, FromLeader::Published).await?;
    let receipts = duties.open(StreamHeader::Receipts, FromLeader::Committed).await?;
    let fetch = duties.open(StreamHeader::Payload, FromLeader::Payload).await?;
    duties.open_transient(transient_rx).await?;
    duties.accept_delivers(delivers_tx);
    Ok(LinkStreams {
        level,
        quic: Some(quic),
        control,
        session,
        publish,
        receipts,
        fetch,
        transient,
        heard,
        frames,
        delivers,
        _tasks: duties.tasks,
    })
}

struct Duties {
    quic: quinn::Connection,
    heard: mpsc::Sender<FromLeader>,
    frames: mpsc::Sender<FromLeader>,
    tasks: JoinSet<()>,
}

impl Duties {
    async fn open<Out, In>(
        &mut self,
        header: StreamHeader,
        wrap: fn(In) -> FromLeader,
    ) -> Result<mpsc::UnboundedSender<Out>>
    where
        Out: Serialize + Send + Sync + 'static,
        In: DeserializeOwned + Send + 'static,
    {
        let (sender, receiver) = open_bi::<_, Out, In>(&self.quic, &header).await?;
        let is_control = header == StreamHeader::Control;
        if is_control {
            sender.set_priority(CONTROL_PRIORITY);
        }
        let frames = if is_control { &self.heard } else { &self.frames };
        let (queue, queued) = mpsc::unbounded_channel();
        let read = read_all(receiver, frames.clone(), wrap);
        self.tasks.spawn(until_closed(self.quic.clone(), frames.clone(), write_all(sender, queued)));
        self.tasks.spawn(until_closed(self.quic.clone(), frames.clone(), read));
        Ok(queue)
    }

    async fn open_transient(&mut self, queued: mpsc::Receiver<Transient>) -> Result<()> {
        let (sender, receiver) =
            open_bi::<_, Transient, Transient>(&self.quic, &StreamHeader::Transient).await?;
        self.tasks.spawn(until_closed(
            self.quic.clone(),
            self.frames.clone(),
            write_transient(sender, queued),
        ));
        let read = read_all(receiver, self.frames.clone(), FromLeader::Transient);
        self.tasks.spawn(until_closed(self.quic.clone(), self.frames.clone(), read));
        Ok(())
    }

    /// The leader opens one deliver stream, or several for parts of the terminals: each in order by itself.
    fn accept_delivers(&mut self, delivers: mpsc::Sender<Deliver>) {
        let (quic, frames) = (self.quic.clone(), self.frames.clone());
        self.tasks.spawn(until_closed(quic.clone(), frames, async move {
            let mut readers = JoinSet::new();
            loop {
                tokio::select! {
                    accepted = accept_uni::<StreamHeader>(&quic) => {
                        let accepted = accepted.context("accept a deliver stream")?;
                        if accepted.header != StreamHeader::Deliver {
                            bail!("the leader opened a stream for {:?}", accepted.header);
                        }
                        readers.spawn(read_delivers(accepted.into_uni(), delivers.clone()));
                    }
                    Some(ended) = readers.join_next() => ended??,
                }
            }
        }));
    }
}

/// Any stream that ends, ends the link.
async fn until_closed(
    quic: quinn::Connection,
    frames: mpsc::Sender<FromLeader>,
    duty: impl Future<Output = Result<()>>,
) {
    let reason = match duty.await {
        Ok(()) => "a stream ended".to_owned(),
        Err(error) => {
            if error.downcast_ref().is_some_and(FrameError::is_unreadable) {
                tracing::warn!("the leader sent what this release cannot read: {error:#}");
                quic.close(close::PROTOCOL, b"unreadable frame");
            }
            format!("{error:#}")
        }
    };
    // Without a receiver the link is gone already.
    let _ = frames.send(FromLeader::Closed(reason)).await;
}

async fn read_all<In: DeserializeOwned>(
    mut receiver: FrameReceiver<In>,
    frames: mpsc::Sender<FromLeader>,
    wrap: fn(In) -> FromLeader,
) -> Result<()> {
    while let Some(frame) = receiver.recv().await? {
        frames.send(wrap(frame)).await?;
    }
    Ok(())
}

async fn read_delivers(mut receiver: FrameReceiver<Deliver>, delivers: mpsc::Sender<Deliver>) -> Result<()> {
    while let Some(frame) = receiver.recv().await? {
        delivers.send(frame).await?;
    }
    bail!("the deliver stream ended")
}

async fn write_all<Out: Serialize>(
    mut sender: FrameSender<Out>,
    mut queued: mpsc::UnboundedReceiver<Out>,
) -> Result<()> {
    let mut batch = Vec::new();
    while queued.recv_many(&mut batch, FRAMES_PER_FLUSH).await > 0 {
        for frame in batch.drain(..) {
            sender.feed(&frame).await?;
        }
        sender.flush().await?;
    }
    Ok(())
}

async fn write_transient(
    mut sender: FrameSender<Transient>,
    mut queued: mpsc::Receiver<Transient>,
) -> Result<()> {
    let mut batch = Vec::new();
    while queued.recv_many(&mut batch, FRAMES_PER_FLUSH).await > 0 {
        for frame in batch.drain(..) {
            sender.feed(&frame).await?;
        }
        sender.flush().await?;
    }
    Ok(())
}
