//! QUIC connections of edges: one set of streams each, by duty (see `cluster_proto::link`).

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use anyhow::{Context as _, bail};
use cluster_proto::{
    Level,
    link::{
        Committed, Deliver, EdgeControl, Fetch, Hello, LeaderControl, Payload, Published, SessionReply,
        StreamHeader, Transient,
    },
};
use net::{
    Connection, FrameReceiver, FrameSender, Identity,
    frames::{self, Accepted, FrameError},
    quic::close,
};
use raft_store::Tables;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::mpsc;

use crate::{
    ControlHandle,
    actor::{ActorHandle, LinkEvent},
    leader::{Caller, Event, LinkId},
};

/// Frames waiting per stream and link, except deliveries. When full, the link is closed and the edge resumes.
const QUEUE_MAX: usize = 16 * 1024;
/// Deliveries waiting per link: an edge this far behind is better served from the tables.
const DELIVER_QUEUE_MAX: usize = 64 * 1024;
/// QoS 0 messages waiting per link; when full they are dropped and counted.
const TRANSIENT_QUEUE_MAX: usize = 4 * 1024;
/// Frames written between two flushes.
const FRAMES_PER_FLUSH: usize = 512;
/// A refused or redirected edge has this long to take note.
pub(crate) const FAREWELL: Duration = Duration::from_secs(2);

static NEXT_LINK: AtomicU64 = AtomicU64::new(1);

/// The queues of one link towards its edge. Dropping it lets the writers finish what is queued and closes the
/// connection.
#[derive(Debug)]
pub(crate) struct LinkSender {
    pub(crate) caller: Caller,
    pub(crate) control: mpsc::Sender<LeaderControl>,
    pub(crate) session: mpsc::Sender<SessionReply>,
    pub(crate) published: mpsc::Sender<Published>,
    pub(crate) committed: mpsc::Sender<Committed>,
    pub(crate) deliver: mpsc::Sender<Deliver>,
    pub(crate) transient: mpsc::Sender<Transient>,
}

impl LinkSender {
    /// Closes the connection once what is queued on the control stream is written.
    pub(crate) fn close(self) {}
}

/// The other ends, each for the writer of its stream.
#[derive(Debug)]
pub(crate) struct Queues {
    pub(crate) control: mpsc::Receiver<LeaderControl>,
    pub(crate) session: mpsc::Receiver<SessionReply>,
    pub(crate) published: mpsc::Receiver<Published>,
    pub(crate) committed: mpsc::Receiver<Committed>,
    pub(crate) deliver: mpsc::Receiver<Deliver>,
    pub(crate) transient: mpsc::Receiver<Transient>,
}

/// Those of the streams that the edge opens, until it does.
struct Duties {
    session: Option<mpsc::Receiver<SessionReply>>,
    published: Option<mpsc::Receiver<Published>>,
    committed: Option<mpsc::Receiver<Committed>>,
    transient: Option<mpsc::Receiver<Transient>>,
}

/// Never given twice.
pub(crate) fn next_link() -> LinkId {
    LinkId(NEXT_LINK.fetch_add(1, Ordering::Relaxed))
}

/// Serves one connection of an edge until either side closes it.
pub async fn serve(handle: ControlHandle, connection: Connection) {
    let link = next_link();
    let Connection { peer, quic, level, .. } = connection;
    let ended = serve_streams(&handle, link, (&peer, level), &quic).await;
    let (code, why): (_, &[u8]) = match &ended {
        Err(error) if error.downcast_ref().is_some_and(FrameError::is_unreadable) => {
            tracing::warn!(edge = %peer.node, "the edge sent what this release cannot read: {error:#}");
            (close::PROTOCOL, b"unreadable frame")
        }
        Err(error) => {
            tracing::debug!(edge = %peer.node, "link ended: {error:#}");
            (close::BUSY, b"resume")
        }
        Ok(()) => (close::BUSY, b"resume"),
    };
    quic.close(code, why);
    // Bounded queue: waits for the actor rather than losing the news. An error means the node is stopping.
    let _ = handle.actor().links.send(LinkEvent::Said(Event::LinkClosed(link))).await;
}

async fn serve_streams(
    handle: &ControlHandle,
    link: LinkId,
    (peer, level): (&Identity, Level),
    connection: &quinn::Connection,
) -> anyhow::Result<()> {
    let control: Accepted = frames::accept_bi(connection).await.context("wait for the control stream")?;
    if control.header != StreamHeader::Control {
        bail!("the first stream is not the control stream");
    }
    let (mut to_edge, mut from_edge) = control.into_bi::<LeaderControl, EdgeControl>()?;
    let Some(EdgeControl::Hello(hello)) = from_edge.recv().await? else {
        bail!("the first frame is not Hello")
    };
    if let Some(answer) = not_welcome(handle, peer, &hello) {
        to_edge.send(&answer).await?;
        to_edge.finish().await?;
        // Closing now would discard what was just said; the edge hangs up when it has read it.
        let _ = tokio::time::timeout(FAREWELL, connection.closed()).await;
        return Ok(());
    }
    let caller = Caller { level, address: Some(connection.remote_address()) };
    let (sender, queues) = queues(caller);
    handle.actor().links.send(LinkEvent::Opened(link, sender, hello)).await?;
    let deliver_stream: FrameSender<Deliver> = frames::open_uni(connection, &StreamHeader::Deliver).await?;
    // Binds and heartbeats must not wait behind a broadcast.
    to_edge.set_priority(1);
    let actor = handle.actor();
    let Queues { control, deliver, session, published, committed, transient } = queues;
    let by_duty = Duties {
        session: Some(session),
        published: Some(published),
        committed: Some(committed),
        transient: Some(transient),
    };
    tokio::try_join!(
        write_control(to_edge, control, connection),
        write_all(deliver_stream, deliver),
        read_control(actor, link, from_edge),
        accept_streams(handle, link, connection, by_duty),
    )?;
    Ok(())
}

/// Who is not served here: edges whose certificate does not say so, and everybody where this node does not lead, or no
/// majority answers it.
pub(crate) fn not_welcome(handle: &ControlHandle, peer: &Identity, hello: &Hello) -> Option<LeaderControl> {
    if peer.node != hello.edge || !peer.roles.edge {
        let reason = format!("certificate of node {} does not allow edge {}", peer.node, hello.edge);
        return Some(LeaderControl::Refused { reason, incarnation_over: false });
    }
    let leadership = handle.leadership();
    let leadership = leadership.borrow();
    if leadership.is_leader {
        return None;
    }
    let members = handle.group().members();
    let leader = members.iter().find(|member| Some(member.id) == leadership.leader);
    Some(LeaderControl::Redirect { leader: leader.map(|member| member.addresses.link.clone()) })
}

/// The queues of a new link, both ends.
pub(crate) fn queues(caller: Caller) -> (LinkSender, Queues) {
    let (control, control_rx) = mpsc::channel(QUEUE_MAX);
    let (session, session_rx) = mpsc::channel(QUEUE_MAX);
    let (published, published_rx) = mpsc::channel(QUEUE_MAX);
    let (committed, committed_rx) = mpsc::channel(QUEUE_MAX);
    let (deliver, deliver_rx) = mpsc::channel(DELIVER_QUEUE_MAX);
    let (transient, transient_rx) = mpsc::channel(TRANSIENT_QUEUE_MAX);
    let queues = Queues {
        control: control_rx,
        session: session_rx,
        published: published_rx,
        committed: committed_rx,
        deliver: deliver_rx,
        transient: transient_rx,
    };
    (LinkSender { caller, control, session, published, committed, deliver, transient }, queues)
}

/// The edge opens one stream per duty; each is served by a task of its own, which ends with the connection.
async fn accept_streams(
    handle: &ControlHandle,
    link: LinkId,
    connection: &quinn::Connection,
    mut queues: Duties,
) -> anyhow::Result<()> {
    let mut tasks = tokio::task::JoinSet::new();
    loop {
        let stream: Accepted = tokio::select! {
            stream = frames::accept_bi(connection) => stream?,
            Some(ended) = tasks.join_next() => {
                // A duty's stream ended: without it the link is of no use.
                let ended: anyhow::Result<()> = ended?;
                return ended.and(Err(anyhow::anyhow!("a stream was closed")));
            }
        };
        let actor = handle.actor().clone();
        match stream.header {
            StreamHeader::Session => {
                let queue = queues.session.take().context("second session stream")?;
                tasks.spawn(duty(actor, stream, queue, move |frame| Event::Session(link, frame)));
            }
            StreamHeader::Publish => {
                let queue = queues.published.take().context("second publish stream")?;
                tasks.spawn(duty(actor, stream, queue, move |frame| Event::Publish(link, frame)));
            }
            StreamHeader::Receipts => {
                let queue = queues.committed.take().context("second receipts stream")?;
                tasks.spawn(duty(actor, stream, queue, move |frame| Event::Receipts(link, frame)));
            }
            StreamHeader::Transient => {
                let queue = queues.transient.take().context("second transient stream")?;
                tasks.spawn(duty(actor, stream, queue, move |frame| Event::Transient(link, frame)));
            }
            StreamHeader::Payload => {
                tasks.spawn(serve_payloads(handle.group().tables(), stream));
            }
            StreamHeader::Control | StreamHeader::Deliver => bail!("an edge may not open this stream"),
        }
    }
}

async fn duty<In, Out>(
    actor: ActorHandle,
    stream: Accepted,
    queue: mpsc::Receiver<Out>,
    event: impl Fn(In) -> Event,
) -> anyhow::Result<()>
where
    In: DeserializeOwned,
    Out: Serialize,
{
    let (send, recv) = stream.into_bi::<Out, In>()?;
    tokio::try_join!(read_all(&actor.work, recv, event), write_all(send, queue))?;
    Ok(())
}

async fn read_control(
    actor: &ActorHandle,
    link: LinkId,
    mut frames: FrameReceiver<EdgeControl>,
) -> anyhow::Result<()> {
    while let Some(frame) = frames.recv().await? {
        actor.control(link, frame).await?;
    }
    bail!("the edge closed a stream")
}

async fn read_all<In: DeserializeOwned, E: Send + Sync + 'static>(
    actor: &mpsc::Sender<E>,
    mut frames: FrameReceiver<In>,
    event: impl Fn(In) -> E,
) -> anyhow::Result<()> {
    while let Some(frame) = frames.recv().await? {
        actor.send(event(frame)).await?;
    }
    bail!("the edge closed a stream")
}

/// Writes whatever waits in one flush, until the queue is closed: many small frames make one packet. For each packet QUIC
/// searches through all writes that are not acknowledged, and an edge that died is still told thousands of things.
async fn write_queue<Out: Serialize>(
    frames: &mut FrameSender<Out>,
    mut queue: mpsc::Receiver<Out>,
) -> Result<(), FrameError> {
    let mut batch = Vec::with_capacity(FRAMES_PER_FLUSH);
    while queue.recv_many(&mut batch, FRAMES_PER_FLUSH).await > 0 {
        for frame in batch.drain(..) {
            frames.feed(&frame).await?;
        }
        frames.flush().await?;
    }
    Ok(())
}

async fn write_all<Out: Serialize>(
    mut frames: FrameSender<Out>,
    queue: mpsc::Receiver<Out>,
) -> anyhow::Result<()> {
    write_queue(&mut frames, queue).await?;
    // The link is being closed. The edge takes the end of any stream for the end of the link, so this one stays open
    // until the control stream has said its last word.
    std::future::pending().await
}

/// The control stream's end is the link's end.
async fn write_control(
    mut frames: FrameSender<LeaderControl>,
    queue: mpsc::Receiver<LeaderControl>,
    connection: &quinn::Connection,
) -> anyhow::Result<()> {
    write_queue(&mut frames, queue).await?;
    frames.finish().await?;
    // Closing now would discard what was just said; the edge hangs up when it has read it.
    let _ = tokio::time::timeout(FAREWELL, connection.closed()).await;
    bail!("the link was closed here")
}

/// Payloads an edge lacks are read off the leader's task, from the tables.
async fn serve_payloads(tables: Tables, stream: Accepted) -> anyhow::Result<()> {
    let (mut answers, mut asked) = stream.into_bi::<Payload, Fetch>()?;
    while let Some(fetch) = asked.recv().await? {
        answers.feed(&payload(&tables, fetch)).await?;
        while let Some(fetch) = asked.try_recv()? {
            answers.feed(&payload(&tables, fetch)).await?;
        }
        answers.flush().await?;
    }
    bail!("the edge closed a stream")
}

/// Reads from disk where the caches have nothing.
pub(crate) fn payload(tables: &Tables, Fetch { push }: Fetch) -> Payload {
    let message = if push.is_retained() {
        tables.retained_by_id(push).map(|kept| kept.message)
    } else {
        tables.message(push)
    };
    Payload { push, message }
}
