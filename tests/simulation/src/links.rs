//! The links between edges and control nodes. As in QUIC, each stream keeps its order, streams overtake each other, and
//! a link that ends loses the rest of every stream.

use std::collections::VecDeque;

use cluster_proto::{
    Feature, Level,
    link::{Deliver, EdgeControl, ForLevel, LeaderControl, Order, Publish, Transient},
};
use control::machine::LinkId;
use edge::stepped::ToLeader;
use net::link::FromLeader;

use crate::{
    context::Context,
    coverage::Branch,
    event::{Event, ToEdge},
    scheduler::{Fifo, Micros, SECOND},
    trace::brief,
};

/// A control node that has closed a link waits so long for the edge to hang up.
const FAREWELL: Micros = 2 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct Links {
    links: Vec<Link>,
    /// By edge: the frames until its link is cut, and whether silently.
    cuts: Vec<Option<(u32, bool)>>,
}

#[derive(Debug, Default)]
pub(crate) struct Link {
    pub(crate) edge: usize,
    pub(crate) node: usize,
    /// The term of the leader that serves the link, once it has read Hello.
    pub(crate) term: Option<u64>,
    /// The QoS 0 frames that the leader has read, and the publishes that wait behind a fence for more of them.
    pub(crate) transients: u64,
    pub(crate) publishes: VecDeque<Publish>,
    up: [Fifo; 6],
    down: [Fifo; 7],
    /// Frames that arrive after this time are lost.
    ends_at: Option<Micros>,
    is_closed_by_leader: bool,
}

impl Links {
    pub(crate) fn new(edges: usize) -> Self {
        Self { links: Vec::new(), cuts: vec![None; edges] }
    }

    pub(crate) fn open(&mut self, edge: usize, node: usize) -> LinkId {
        self.links.push(Link { edge, node, ..Link::default() });
        LinkId(self.links.len() as u64 - 1)
    }

    pub(crate) fn get(&mut self, link: LinkId) -> &mut Link {
        &mut self.links[link.0 as usize]
    }

    pub(crate) fn level(&self, cx: &Context, link: LinkId) -> Level {
        let Link { edge, node, .. } = self.links[link.0 as usize];
        cx.profile.link_level(edge, node)
    }

    /// Returns the term of the leader that serves a link, while the link is open.
    pub(crate) fn served_by(&self, link: LinkId) -> Option<u64> {
        let link = &self.links[link.0 as usize];
        link.term.filter(|_| link.ends_at.is_none() && !link.is_closed_by_leader)
    }

    /// Returns the links that have not ended and for which `is_meant` holds.
    pub(crate) fn find(&self, is_meant: impl Fn(&Link) -> bool) -> Vec<LinkId> {
        let open = (0..).zip(&self.links).filter(|(_, link)| link.ends_at.is_none() && is_meant(link));
        open.map(|(id, _)| LinkId(id)).collect()
    }

    pub(crate) fn send_up(&mut self, cx: &mut Context, id: LinkId, frame: ToLeader) {
        let level = self.level(cx, id);
        cx.oracle.check_level_up(level, &frame);
        let (now, link) = (cx.now(), self.get(id));
        let stream = match &frame {
            ToLeader::Control(frame) => (0, cx.trace.mix_frame(now, frame)),
            ToLeader::Session(frame) => (1, cx.trace.mix_frame(now, frame)),
            ToLeader::Publish(frame) => (2, cx.trace.mix_frame(now, frame)),
            ToLeader::Receipts(frame) => (3, cx.trace.mix_frame(now, frame)),
            ToLeader::Fetch(frame) => (4, cx.trace.mix_frame(now, frame)),
            ToLeader::Transient(frame) => (5, cx.trace.mix_frame(now, frame)),
        }
        .0;
        cx.oracle.edge_sent(link.edge, &frame);
        let delay = cx.network_delay(("up", link.edge, stream));
        cx.time.send(&mut link.up[stream], delay, Event::Up(id, frame));
    }

    /// Sends a QoS 0 message on the stream that the link's level uses for it.
    pub(crate) fn send_transient(&mut self, cx: &mut Context, id: LinkId, frame: Transient, order: Order) {
        let frame = match self.level(cx, id).has(Feature::MessageOrder) {
            true => ToEdge::Deliver(Deliver::Transient(order, frame)),
            false => ToEdge::Frame(FromLeader::Transient(frame)),
        };
        self.send_down(cx, id, frame);
    }

    pub(crate) fn send_down(&mut self, cx: &mut Context, id: LinkId, frame: ToEdge) {
        let (now, level, link) = (cx.now(), self.level(cx, id), self.get(id));
        if link.is_closed_by_leader {
            return;
        }
        let Some(frame) = translate(cx, level, frame) else { return };
        cx.oracle.check_level_down(level, &frame);
        let stream = match &frame {
            ToEdge::Frame(FromLeader::Closed(_)) => (0, ()),
            ToEdge::Frame(FromLeader::Control(frame)) => (0, cx.trace.mix_frame(now, frame)),
            ToEdge::Frame(FromLeader::Session(frame)) => (1, cx.trace.mix_frame(now, frame)),
            ToEdge::Frame(FromLeader::Published(frame)) => (2, cx.trace.mix_frame(now, frame)),
            ToEdge::Frame(FromLeader::Committed(frame)) => (3, cx.trace.mix_frame(now, frame)),
            ToEdge::Frame(FromLeader::Payload(frame)) => (4, cx.trace.mix_frame(now, frame)),
            ToEdge::Frame(FromLeader::Transient(frame)) => (5, cx.trace.mix_frame(now, frame)),
            ToEdge::Deliver(frame) => (6, cx.trace.mix_frame(now, frame)),
        }
        .0;
        let delay = cx.network_delay(("down", link.edge, stream));
        cx.time.send(&mut link.down[stream], delay, Event::Down(id, frame));
    }

    /// Returns whether a frame that is due at the control node arrives.
    pub(crate) fn arrives_up(&mut self, cx: &mut Context, id: LinkId, frame: &ToLeader) -> bool {
        let is_heartbeat = matches!(frame, ToLeader::Control(EdgeControl::Heartbeat { .. }));
        let arrives = self.arrives(cx, id, is_heartbeat);
        if arrives && !is_heartbeat {
            let Link { edge, node, .. } = *self.get(id);
            cx.note(|| format!("edge {edge} → node {node}: {}", brief(frame)));
        }
        arrives
    }

    /// Returns whether a frame that is due at the edge arrives.
    pub(crate) fn arrives_down(&mut self, cx: &mut Context, id: LinkId, frame: &ToEdge) -> bool {
        let is_heartbeat =
            matches!(frame, ToEdge::Frame(FromLeader::Control(LeaderControl::HeartbeatAck { .. })));
        let is_reset = matches!(frame, ToEdge::Frame(FromLeader::Closed(reason)) if reason == RESET);
        let arrives = is_reset || self.arrives(cx, id, is_heartbeat);
        if arrives && !is_heartbeat {
            let Link { edge, node, .. } = *self.get(id);
            cx.note(|| match frame {
                ToEdge::Frame(frame) => format!("node {node} → edge {edge}: {}", brief(frame)),
                ToEdge::Deliver(frame) => format!("node {node} → edge {edge}: {}", brief(frame)),
            });
        }
        arrives
    }

    fn arrives(&mut self, cx: &mut Context, id: LinkId, is_heartbeat: bool) -> bool {
        let Link { edge, ends_at, .. } = *self.get(id);
        if ends_at.is_some_and(|end| end <= cx.now()) {
            return false;
        }
        match &mut self.cuts[edge] {
            Some(_) if is_heartbeat || cx.is_calm => true,
            Some((0, is_silent)) => {
                let is_silent = *is_silent;
                self.cuts[edge] = None;
                self.cut(cx, id, is_silent);
                false
            }
            Some((frames, _)) => {
                *frames -= 1;
                true
            }
            None => true,
        }
    }

    pub(crate) fn cut_after(&mut self, edge: usize, frames: u32, is_silent: bool) {
        self.cuts[edge] = Some((frames, is_silent));
    }

    /// Loses all frames in flight. Unless `is_silent`, each end notices that after a delay of its own.
    pub(crate) fn cut(&mut self, cx: &mut Context, id: LinkId, is_silent: bool) {
        let link = self.get(id);
        let edge = link.edge;
        link.ends_at = Some(cx.now());
        cx.reach(Branch::LinkLost);
        cx.note(|| format!("the link of edge {edge} is lost{}", if is_silent { " silently" } else { "" }));
        if !is_silent {
            let reset = ToEdge::Frame(FromLeader::Closed(RESET.to_owned()));
            cx.time.after(cx.network_delay(("reset", edge)), Event::Down(id, reset));
            cx.time.after(cx.network_delay(("closed", edge)), Event::LinkClosed(id));
        }
    }

    /// The edge closes the link. Frames that the leader has read already may be handled after the news of that.
    pub(crate) fn hang_up(&mut self, cx: &mut Context, id: LinkId) {
        let link = self.get(id);
        if link.ends_at.is_none() {
            let delay = cx.network_delay(("hang up", link.edge));
            link.ends_at = Some(cx.now() + delay + cx.thread_delay(("hang up", link.edge)));
            cx.time.after(delay, Event::LinkClosed(id));
        }
    }

    /// The control node closes the link, after the frames that it has sent on the control stream.
    pub(crate) fn close(&mut self, cx: &mut Context, id: LinkId) {
        self.send_down(cx, id, ToEdge::Frame(FromLeader::Closed("closed by the control node".to_owned())));
        self.get(id).is_closed_by_leader = true;
        cx.time.after(FAREWELL, Event::LinkClosed(id));
    }
}

/// Translates a frame for the level of its link, as the link's task does in a real node.
fn translate(cx: &mut Context, level: Level, frame: ToEdge) -> Option<ToEdge> {
    fn counted<T: ForLevel + Clone + PartialEq>(cx: &mut Context, level: Level, frame: T) -> Option<T> {
        let sent = frame.clone().for_level(level);
        if sent != Some(frame) {
            cx.reach(if sent.is_some() { Branch::FrameRewritten } else { Branch::FrameOmitted });
        }
        sent
    }
    Some(match frame {
        frame if level == Level::NEWEST => frame,
        ToEdge::Deliver(frame) => ToEdge::Deliver(counted(cx, level, frame)?),
        ToEdge::Frame(frame) => ToEdge::Frame(match frame {
            // An older edge has no use for a level above its own, but the code that stands in for it would.
            FromLeader::Control(LeaderControl::Level(of_cluster)) => {
                FromLeader::Control(LeaderControl::Level(of_cluster.min(level)))
            }
            FromLeader::Control(frame) => FromLeader::Control(counted(cx, level, frame)?),
            FromLeader::Session(frame) => FromLeader::Session(counted(cx, level, frame)?),
            FromLeader::Published(frame) => FromLeader::Published(counted(cx, level, frame)?),
            FromLeader::Payload(frame) => FromLeader::Payload(counted(cx, level, frame)?),
            FromLeader::Transient(frame) => FromLeader::Transient(counted(cx, level, frame)?),
            other => other,
        }),
    })
}

/// The reason with which an edge notices a cut.
const RESET: &str = "reset";
