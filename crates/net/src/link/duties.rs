//! Defines the duties of a link, and opens their streams at both ends of a QUIC connection.
//!
//! A duty is one kind of traffic between an edge and the leader, such as session requests or receipts. Each duty has
//! its own stream. When any stream ends, the whole link ends.

use std::convert::identity;

use anyhow::{Context as _, Result, ensure};
use cluster_proto::link::{
    Committed, Deliver, EdgeControl, Fetch, LeaderControl, Payload, Publish, Published, Receipts,
    SessionReply, SessionRequest, StreamHeader, Transient,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{sync::mpsc, task::JoinSet};

use super::pipe::{FromLeader, Sink, Source, carry};
use crate::{
    FrameSender,
    frames::{Accepted, FrameError, accept_bi, accept_uni, open_bi, open_uni},
    quic::close,
};

/// The control stream is sent first, because a heartbeat must not wait behind a payload.
const CONTROL_PRIORITY: i32 = 10;

/// Both directions of one duty, seen from the leader.
#[derive(Debug)]
pub struct Duty<Said, Answer> {
    pub from_edge: Source<Said>,
    pub to_edge: Sink<Answer>,
}

/// Defines [`Duties`]. Each line has a duty's name, its [`StreamHeader`], and the frame types of edge and leader.
macro_rules! duties {
    ($($duty:ident: $header:ident, $said:ty => $answer:ty;)*) => {
        /// The leader's end of a link.
        #[derive(Debug)]
        pub struct Duties {
            $(pub $duty: Duty<$said, $answer>,)*
            /// The only unidirectional duty, and the only one whose stream the leader opens.
            pub deliver: Sink<Deliver>,
        }

        impl Duties {
            /// On the leader, accepts the streams that the edge opens, and opens the deliver stream.
            pub async fn accept(quic: &quinn::Connection) -> Result<Self> {
                Ok(Self {
                    $($duty: accept(quic, StreamHeader::$header).await?,)*
                    deliver: Sink::Stream(open_uni(quic, &StreamHeader::Deliver).await?),
                })
            }

            /// On the edge, opens the streams. The returned tasks move frames between the streams and the queues.
            pub(super) async fn extend(self, mut over: Extension) -> Result<JoinSet<()>> {
                $(over.open(StreamHeader::$header, self.$duty).await?;)*
                over.accept_deliver(self.deliver);
                Ok(over.tasks)
            }
        }
    };
}

// The edge opens the streams in this order, all before it sends `Hello`. The leader waits for each of them, so a new
// duty must depend on the link's level.
duties! {
    control: Control, EdgeControl => LeaderControl;
    session: Session, SessionRequest => SessionReply;
    publish: Publish, Publish => Published;
    receipts: Receipts, Receipts => Committed;
    payload: Payload, Fetch => Payload;
    transient: Transient, Transient => Transient;
}

async fn accept<Said: DeserializeOwned, Answer: Serialize>(
    quic: &quinn::Connection,
    header: StreamHeader,
) -> Result<Duty<Said, Answer>> {
    let stream: Accepted =
        accept_bi(quic).await.with_context(|| format!("cannot accept the {header:?} stream of the link"))?;
    ensure!(
        stream.header == header,
        "the edge opened the {:?} stream; expected the {header:?} stream",
        stream.header
    );
    let (sender, receiver) = stream.into_bi()?;
    Ok(Duty { from_edge: Source::Stream(receiver), to_edge: sink(header, sender) })
}

fn sink<T: Serialize>(header: StreamHeader, sender: FrameSender<T>) -> Sink<T> {
    if header == StreamHeader::Control {
        sender.set_priority(CONTROL_PRIORITY);
    }
    Sink::Stream(sender)
}

/// Connects an edge's queues to a remote leader over QUIC.
pub(super) struct Extension {
    pub(super) quic: quinn::Connection,
    /// The hub's queue for control frames; `frames` takes the others. A stream's end is queued behind its frames.
    pub(super) heard: mpsc::Sender<FromLeader>,
    pub(super) frames: mpsc::Sender<FromLeader>,
    pub(super) tasks: JoinSet<()>,
}

impl Extension {
    async fn open<Said, Answer>(&mut self, header: StreamHeader, duty: Duty<Said, Answer>) -> Result<()>
    where
        Said: Serialize + DeserializeOwned + Send + Sync + 'static,
        Answer: Serialize + DeserializeOwned + Send + Sync + 'static,
    {
        let (sender, receiver) = open_bi(&self.quic, &header).await?;
        let Duty { from_edge, mut to_edge } = duty;
        self.spawn(header, async move { carry(from_edge, &mut sink(header, sender), identity).await });
        self.spawn(header, async move { carry(Source::Stream(receiver), &mut to_edge, identity).await });
        Ok(())
    }

    fn accept_deliver(&mut self, mut to_edge: Sink<Deliver>) {
        let quic = self.quic.clone();
        self.spawn(StreamHeader::Deliver, async move {
            let stream: Accepted =
                accept_uni(&quic).await.context("cannot accept the Deliver stream of the link")?;
            ensure!(
                stream.header == StreamHeader::Deliver,
                "the leader opened the {:?} stream; expected the Deliver stream",
                stream.header
            );
            carry(Source::Stream(stream.into_uni()), &mut to_edge, identity).await
        });
    }

    fn spawn(&mut self, header: StreamHeader, duty: impl Future<Output = Result<()>> + Send + 'static) {
        let hub = if header == StreamHeader::Control { &self.heard } else { &self.frames };
        // Health: reported as `Kind::Link`.
        self.tasks.spawn(until_closed(self.quic.clone(), hub.clone(), duty));
    }
}

/// Runs `duty`, and then tells the hub that the link is closed: the end of any stream ends the link.
async fn until_closed(
    quic: quinn::Connection,
    frames: mpsc::Sender<FromLeader>,
    duty: impl Future<Output = Result<()>>,
) {
    let reason = match duty.await {
        Ok(()) => "a stream of the link ended".to_owned(),
        Err(error) => {
            if error.downcast_ref().is_some_and(FrameError::is_unreadable) {
                tracing::warn!(
                    "the leader sent a frame that this version cannot read; closing the link: {error:#}"
                );
                quic.close(close::PROTOCOL, b"unreadable frame");
            }
            format!("{error:#}")
        }
    };
    // This fails only if the link has already been dropped.
    let _ = frames.send(FromLeader::Closed(reason)).await;
}
