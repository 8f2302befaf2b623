//! The edge's end of a link: a set of channels that is the same for a leader in this process and for one reached over
//! QUIC.

use anyhow::Result;
use cluster_proto::{
    Level,
    link::{Deliver, EdgeControl, Fetch, Publish, Receipts, SessionRequest, Transient},
};
use tokio::{sync::mpsc, task::JoinSet};

use super::{
    duties::{Duties, Duty, Extension},
    pipe::{FromLeader, Sink, Source},
};
use crate::{Connection, quic::close};

/// The capacity of the queue of received control frames. When it is full, the reader waits.
const CONTROL_MAX: usize = 256;
/// The capacity of the queue of all other frames except deliveries. When it is full, the readers block the leader.
const FRAMES_MAX: usize = 4_096;
/// The capacity of the queue of received deliveries. When it is full, only the deliver stream waits.
const DELIVERS_MAX: usize = 1_024;
/// The capacity of the queue of outgoing QoS 0 messages. When it is full, messages are dropped and counted.
const TRANSIENT_MAX: usize = 4_096;

/// An open link. Dropping it closes the link.
#[derive(Debug)]
pub struct LinkStreams {
    /// The protocol level of the link.
    pub level: Level,
    /// The connection, or `None` if the leader is in this process, where it notices that the channels close.
    quic: Option<quinn::Connection>,
    // The producers bound these channels: `control` carries heartbeats and a `Resume`, `session` one request per
    // terminal, and `fetch` one request per awaited payload. The lanes keep every command until its response anyway.
    pub control: mpsc::UnboundedSender<EdgeControl>,
    pub session: mpsc::UnboundedSender<SessionRequest>,
    pub publish: mpsc::UnboundedSender<Publish>,
    pub receipts: mpsc::UnboundedSender<Receipts>,
    pub fetch: mpsc::UnboundedSender<Fetch>,
    pub transient: mpsc::Sender<Transient>,
    /// Control frames from the leader. Handle them first, because a late heartbeat response is useless.
    pub heard: mpsc::Receiver<FromLeader>,
    /// The leader's other frames, except deliveries.
    pub frames: mpsc::Receiver<FromLeader>,
    pub delivers: mpsc::Receiver<Deliver>,
    /// The tasks that serve the streams. Dropping the link aborts them.
    _tasks: JoinSet<()>,
}

impl Drop for LinkStreams {
    fn drop(&mut self) {
        if let Some(quic) = &self.quic {
            quic.close(close::DONE, b"");
        }
    }
}

/// Creates a link within this process. Returns both ends, and a sender for the edge's [`FromLeader::Closed`].
pub fn local() -> (LinkStreams, Duties, mpsc::Sender<FromLeader>) {
    let (streams, duties, [heard, _]) = queues();
    (streams, duties, heard)
}

/// Opens a link over a QUIC connection that the edge has dialled.
pub(super) async fn over(Connection { level, quic, .. }: Connection) -> Result<LinkStreams> {
    let (mut streams, duties, [heard, frames]) = queues();
    (streams.level, streams.quic) = (level, Some(quic.clone()));
    streams._tasks = duties.extend(Extension { quic, heard, frames, tasks: JoinSet::new() }).await?;
    Ok(streams)
}

/// Returns both ends of a link, and the senders of [`LinkStreams::heard`] and [`LinkStreams::frames`].
fn queues() -> (LinkStreams, Duties, [mpsc::Sender<FromLeader>; 2]) {
    let (to_heard, heard) = mpsc::channel(CONTROL_MAX);
    let (to_frames, frames) = mpsc::channel(FRAMES_MAX);
    let (to_delivers, delivers) = mpsc::channel(DELIVERS_MAX);
    let (transient, relayed) = mpsc::channel(TRANSIENT_MAX);
    let (control, control_duty) = unbounded(&to_heard, FromLeader::Control);
    let (session, session_duty) = unbounded(&to_frames, FromLeader::Session);
    let (publish, publish_duty) = unbounded(&to_frames, FromLeader::Published);
    let (receipts, receipts_duty) = unbounded(&to_frames, FromLeader::Committed);
    let (fetch, payload) = unbounded(&to_frames, FromLeader::Payload);
    let duties = Duties {
        control: control_duty,
        session: session_duty,
        publish: publish_duty,
        receipts: receipts_duty,
        payload,
        transient: Duty {
            from_edge: Source::Queue(relayed),
            to_edge: Sink::Hub(to_frames.clone(), FromLeader::Transient),
        },
        deliver: Sink::Queue(to_delivers),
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
    (streams, duties, [to_heard, to_frames])
}

fn unbounded<Said, Answer>(
    hub: &mpsc::Sender<FromLeader>,
    wrap: fn(Answer) -> FromLeader,
) -> (mpsc::UnboundedSender<Said>, Duty<Said, Answer>) {
    let (say, said) = mpsc::unbounded_channel();
    (say, Duty { from_edge: Source::Unbounded(said), to_edge: Sink::Hub(hub.clone(), wrap) })
}
