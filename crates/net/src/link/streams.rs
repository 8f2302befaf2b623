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

/// Control frames read and not handled. When full, their reader waits.
const CONTROL_MAX: usize = 256;
/// Frames read and not handled, for all other duties but deliveries. When full, readers wait, and in the end the leader.
const FRAMES_MAX: usize = 4_096;
/// Deliveries read and not handled. When full, the deliver stream waits, and the other duties go on.
const DELIVERS_MAX: usize = 1_024;
/// QoS 0 messages on their way out. When full they are dropped and counted.
const TRANSIENT_MAX: usize = 4_096;

/// An open link. Dropping it closes it.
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

/// A link within this process: both ends, and where the edge is told [`FromLeader::Closed`].
pub fn local() -> (LinkStreams, Duties, mpsc::Sender<FromLeader>) {
    let (streams, duties, [heard, _]) = queues();
    (streams, duties, heard)
}

/// A link over a QUIC connection that the edge has dialled.
pub(super) async fn over(Connection { level, quic, .. }: Connection) -> Result<LinkStreams> {
    let (mut streams, duties, [heard, frames]) = queues();
    (streams.level, streams.quic) = (level, Some(quic.clone()));
    streams._tasks = duties.extend(Extension { quic, heard, frames, tasks: JoinSet::new() }).await?;
    Ok(streams)
}

/// Both ends, and the senders of [`LinkStreams::heard`] and [`LinkStreams::frames`].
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
