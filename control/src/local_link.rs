//! The link between an edge and a leader in the same process: the frames of a link over QUIC, through channels. It saves
//! their encoding, encryption and system calls (`docs/decisions/0010-link-within-a-process.md`).

use anyhow::{Context as _, Result, bail};
use cluster_proto::{
    Level,
    link::{EdgeControl, Fetch},
};
use futures_util::{Stream, StreamExt as _};
use net::{
    Identity,
    link::{self, FromLeader, LeaderEnds, LinkStreams},
};
use raft_store::Tables;
use tokio::{runtime::Handle, sync::mpsc, time::timeout};
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream};

use crate::{
    ControlHandle,
    actor::{ActorHandle, LinkEvent},
    leader::{Caller, Event, LinkId},
    link_server::{self, FAREWELL},
};

/// Opens a link whenever it is called, served by a task beside the caller. Payloads are read from disk on the runtime this
/// is made in.
pub fn opener(handle: ControlHandle, edge: Identity) -> impl Fn() -> LinkStreams {
    let reads = Handle::current();
    move || {
        let (streams, ends) = link::local();
        tokio::spawn(serve(handle.clone(), edge, ends, reads.clone()));
        streams
    }
}

/// Tells the leader that the link has ended, also where the edge's threads end and [`serve`] with them.
struct Closes {
    links: mpsc::Sender<LinkEvent>,
    link: LinkId,
}

impl Drop for Closes {
    fn drop(&mut self) {
        // Where the queue is full, the leader notices the silence.
        let _ = self.links.try_send(LinkEvent::Said(Event::LinkClosed(self.link)));
    }
}

async fn serve(handle: ControlHandle, edge: Identity, ends: LeaderEnds, reads: Handle) {
    let (link, heard) = (link_server::next_link(), ends.heard.clone());
    let _closes = Closes { links: handle.actor().links.clone(), link };
    let reason = match serve_duties(&handle, link, &edge, ends, &reads).await {
        Ok(()) => "not served here".to_owned(),
        Err(error) => format!("{error:#}"),
    };
    tracing::debug!(edge = %edge.node, "local link ended: {reason}");
    // An edge that has hung up needs no telling.
    let _ = heard.send(FromLeader::Closed(reason)).await;
}

async fn serve_duties(
    handle: &ControlHandle,
    link: LinkId,
    edge: &Identity,
    mut ends: LeaderEnds,
    reads: &Handle,
) -> Result<()> {
    let Some(EdgeControl::Hello(hello)) = ends.control.recv().await else {
        bail!("the first frame is not Hello")
    };
    if let Some(answer) = link_server::not_welcome(handle, edge, &hello) {
        ends.heard.send(FromLeader::Control(answer)).await?;
        let _ = timeout(FAREWELL, ends.heard.closed()).await;
        return Ok(());
    }
    let (sender, queues) = link_server::queues(Caller { level: Level::NEWEST, address: None });
    let actor = handle.actor();
    actor.links.send(LinkEvent::Opened(link, sender, hello)).await?;
    reads.spawn(read_payloads(handle.group().tables(), ends.fetch, ends.frames.clone()));
    tokio::try_join!(
        hear_control(actor, link, ends.control),
        hear(UnboundedReceiverStream::new(ends.session), &actor.work, |frame| Event::Session(link, frame)),
        hear(UnboundedReceiverStream::new(ends.publish), &actor.work, |frame| Event::Publish(link, frame)),
        hear(UnboundedReceiverStream::new(ends.receipts), &actor.work, |frame| Event::Receipts(link, frame)),
        hear(ReceiverStream::new(ends.transient), &actor.work, |frame| Event::Transient(link, frame)),
        tell_control(queues.control, &ends.heard),
        tell(queues.session, &ends.frames, FromLeader::Session),
        tell(queues.published, &ends.frames, FromLeader::Published),
        tell(queues.committed, &ends.frames, FromLeader::Committed),
        tell(queues.transient, &ends.frames, FromLeader::Transient),
        tell(queues.deliver, &ends.delivers, |frame| frame),
    )?;
    Ok(())
}

async fn hear_control(
    actor: &ActorHandle,
    link: LinkId,
    mut said: mpsc::UnboundedReceiver<EdgeControl>,
) -> Result<()> {
    while let Some(frame) = said.recv().await {
        actor.control(link, frame).await?;
    }
    bail!("the edge hung up")
}

/// What the edge says. It hangs up by dropping its ends.
async fn hear<A, B: Send + Sync + 'static>(
    mut said: impl Stream<Item = A> + Unpin,
    actor: &mpsc::Sender<B>,
    event: impl Fn(A) -> B,
) -> Result<()> {
    while let Some(frame) = said.next().await {
        actor.send(event(frame)).await?;
    }
    bail!("the edge hung up")
}

async fn tell<A, B: Send + Sync + 'static>(
    mut queue: mpsc::Receiver<A>,
    edge: &mpsc::Sender<B>,
    wrap: impl Fn(A) -> B,
) -> Result<()> {
    while let Some(frame) = queue.recv().await {
        edge.send(wrap(frame)).await?;
    }
    // The link is being closed; control has the last word.
    std::future::pending().await
}

async fn tell_control(
    mut queue: mpsc::Receiver<cluster_proto::link::LeaderControl>,
    edge: &mpsc::Sender<FromLeader>,
) -> Result<()> {
    while let Some(frame) = queue.recv().await {
        edge.send(FromLeader::Control(frame)).await?;
    }
    bail!("the link was closed here")
}

async fn read_payloads(
    tables: Tables,
    mut asked: mpsc::UnboundedReceiver<Fetch>,
    edge: mpsc::Sender<FromLeader>,
) -> Result<()> {
    while let Some(fetch) = asked.recv().await {
        let answer = FromLeader::Payload(link_server::payload(&tables, fetch));
        edge.send(answer).await.context("the edge hung up")?;
    }
    Ok(())
}
