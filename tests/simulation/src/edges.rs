//! The machines that run edges. Each task of the product's hub and shards runs as an event of its own, after a random
//! delay, as threads would.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster_proto::{
    EdgeMs,
    link::{LeaderControl, UnbindReason},
    settings::SharedSettings,
};
use control::machine::LinkId;
use edge::stepped::{Action, Cause, Now, Options, SteppedEdge, Task};
use fabric_core::{link::EdgeState, mqtt::SessionConfig};
use net::link::FromLeader;

use crate::{
    context::Context,
    coverage::Branch,
    event::{Conn, EdgeEvent, Event, ToEdge, Work},
    links::Links,
    message::edge_id,
    plan::{operation::EdgeFault, profile::SEEDS},
    scheduler::{Clock, MS, Micros, SECOND},
    settings,
    sockets::{Socket, Sockets},
};

/// An edge that is stopped has so long to redirect its terminals, and as long again to drain.
const STOP_WITHIN_MS: u64 = 2_000;
/// The kinds of waiting items that change the log.
const LANES: [&str; 5] = ["publish lane", "receipts lane", "session requests", "unbinds", "events"];

#[derive(Debug)]
pub(crate) struct Edge {
    index: usize,
    process: Option<Process>,
    /// Counts the starts.
    started: u32,
    paused_until: Micros,
    isolated_until: Micros,
    /// Whether the machine is gone, so that connections to it time out instead of being refused.
    is_silent: bool,
}

#[derive(Debug)]
struct Process {
    edge: SteppedEdge<Socket>,
    /// Present if the run changes settings.
    node: Option<Arc<settings::Node>>,
    clock: Clock,
    /// How far its wall clock is behind.
    behind_ms: u64,
    /// The link that is open or being dialled, and whether it is open.
    link: Option<(LinkId, bool)>,
    /// The number of the hub's scheduled turn, and when the hub wanted it.
    wake: (u64, Option<Micros>),
    scheduled: BTreeSet<(u16, Task)>,
    had_lease: bool,
    /// The shard and slot that each connection was given.
    slots: BTreeMap<Conn, (u16, u32)>,
}

/// What an edge borrows from the world.
pub(crate) struct Around<'a> {
    pub(crate) cx: &'a mut Context,
    pub(crate) links: &'a mut Links,
    pub(crate) sockets: &'a mut Sockets,
    /// By control node: whether it accepts a link, refuses it, or does not respond.
    pub(crate) nodes: [Option<bool>; SEEDS],
}

/// Returns the link address of a control node.
pub(crate) fn address(node: usize) -> String {
    format!("node-{node}")
}

impl Edge {
    pub(crate) fn new(index: usize) -> Self {
        Self { index, process: None, started: 0, paused_until: 0, isolated_until: 0, is_silent: false }
    }

    pub(crate) fn handle(&mut self, around: &mut Around<'_>, event: EdgeEvent) {
        match event {
            // The process that this start was to replace has been replaced already.
            EdgeEvent::Start(replaced) if replaced != self.started => {}
            EdgeEvent::Start(_) => {
                self.end(around, false);
                self.start(around.cx);
            }
            EdgeEvent::Run(process, _) if process != self.started || self.process.is_none() => {}
            EdgeEvent::Run(_, work) if around.cx.now() < self.paused_until => {
                let jitter = around.cx.thread_delay(format!("{work:?}"));
                self.schedule(around.cx, self.paused_until + jitter, work);
            }
            EdgeEvent::Run(_, work) => self.run(around, work),
        }
        around.sockets.collect(around.cx);
        self.schedule_work(around.cx);
    }

    pub(crate) fn inject(&mut self, around: &mut Around<'_>, fault: EdgeFault) {
        let until = |for_ms| around.cx.now() + for_ms * MS;
        match fault {
            EdgeFault::CutLink { after_frames, is_silent } => {
                around.links.cut_after(self.index, after_frames, is_silent)
            }
            EdgeFault::Pause { for_ms } => self.paused_until = self.paused_until.max(until(for_ms)),
            EdgeFault::Isolate { for_ms } => {
                self.isolated_until = self.isolated_until.max(until(for_ms));
                for link in around.links.find(|link| link.edge == self.index) {
                    around.links.cut(around.cx, link, true);
                }
            }
            EdgeFault::Kill { for_ms, is_silent } if self.process.is_some() => {
                let restart = until(for_ms);
                self.end(around, is_silent);
                around.cx.time.at(restart, Event::Edge(self.index, EdgeEvent::Start(self.started)));
            }
            EdgeFault::Stop { for_ms } if self.process.is_some() => {
                let (now, restart) = (until(0), until(2 * STOP_WITHIN_MS + for_ms));
                self.schedule(around.cx, now, Work::Hub(Cause::Leave(STOP_WITHIN_MS)));
                around.cx.time.at(restart, Event::Edge(self.index, EdgeEvent::Start(self.started)));
            }
            EdgeFault::Kill { .. } | EdgeFault::Stop { .. } => {}
        }
        around.sockets.collect(around.cx);
    }

    /// A terminal's connection reaches the machine.
    pub(crate) fn connect(&mut self, around: &mut Around<'_>, conn: Conn) {
        if self.process.is_some() {
            self.schedule(around.cx, around.cx.now(), Work::Accept(conn));
        } else if !self.is_silent {
            drop(around.sockets.accept(conn));
            around.sockets.collect(around.cx);
        }
    }

    pub(crate) fn wake_connection(&mut self, conn: Conn) {
        if let Some(process) = &mut self.process
            && let Some(&(shard, slot)) = process.slots.get(&conn)
        {
            process.edge.wake(shard, slot);
        }
    }

    pub(crate) fn receive(&mut self, cx: &mut Context, link: LinkId, frame: ToEdge) {
        let Some(process) = self.process.as_mut().filter(|it| it.link == Some((link, true))) else { return };
        if let ToEdge::Frame(FromLeader::Control(LeaderControl::Unbind {
            reason: UnbindReason::TakenOver,
            ..
        })) = frame
        {
            let is_resuming = process.edge.link_state() == EdgeState::Resuming;
            cx.reach(if is_resuming { Branch::TakeoverDuringResume } else { Branch::Takeover });
        }
        if let ToEdge::Frame(FromLeader::Control(LeaderControl::Settings(_))) = frame {
            match process.edge.link_state() {
                EdgeState::Live => cx.reach(Branch::SettingsChanged),
                EdgeState::Greeting => cx.reach(Branch::SettingsBeforeWelcome),
                _ => {}
            }
        }
        cx.oracle.edge_received(cx.time.now(), self.index, &frame);
        match frame {
            ToEdge::Frame(frame) => process.edge.receive(frame),
            ToEdge::Deliver(frame) => process.edge.receive_delivery(frame),
        }
        self.schedule_work(cx);
    }

    /// Returns the link on which the edge has resumed, unless the edge is paused.
    pub(crate) fn live_link(&self, now: Micros) -> Option<LinkId> {
        let Process { edge, link, .. } = self.process.as_ref().filter(|_| self.paused_until <= now)?;
        link.filter(|_| edge.link_state() == EdgeState::Live).map(|(link, _)| link)
    }

    /// Returns why the edge is not yet idle, if it is not.
    pub(crate) fn unsettled(&self, now: Micros, settings: &SharedSettings) -> Option<String> {
        let Some(Process { edge, node, .. }) = self.process.as_ref().filter(|_| self.paused_until <= now)
        else {
            return Some(format!("edge {} does not run", self.index));
        };
        if edge.link_state() != EdgeState::Live {
            return Some(format!("the link of edge {} is {:?}", self.index, edge.link_state()));
        }
        if let Some(applied) =
            node.as_ref().map(|node| node.applied()).filter(|applied| **applied != *settings)
        {
            return Some(format!("edge {} has {applied:?} instead of {settings:?}", self.index));
        }
        // A member still receives its queued pushes after its share has ended and they have settled.
        let deliveries = ("deliveries", edge.most_pushes_held().iter().sum());
        let (kind, count) = edge.waiting().chain([deliveries]).find(|(_, count)| *count > 0)?;
        Some(format!("edge {} has items that wait: {kind} ({count})", self.index))
    }

    fn start(&mut self, cx: &mut Context) {
        let index = self.index;
        cx.note(|| format!("edge {index} starts"));
        let limits = cx.profile.limits;
        let session = SessionConfig {
            inflight_max: limits.in_flight,
            shared_inflight_max: limits.shared_in_flight,
            receive_maximum: limits.receive_maximum,
            copy_per_subscription: cx.profile.has_copies,
            ..Default::default()
        };
        let edge_limits = edge::Limits {
            session,
            payload_cache_bytes: limits.payload_cache_bytes,
            drain_notice: std::time::Duration::from_millis(STOP_WITHIN_MS / 4),
            ..Default::default()
        };
        let node = cx.profile.changes_settings.then(|| Arc::new(settings::Node::new(edge_limits.clone())));
        let options = Options {
            node: edge_id(index),
            control_seeds: (0..SEEDS).map(address).collect(),
            shards: cx.profile.shards,
            anonymous: true,
            limits: edge_limits,
            configuration: node.clone().map(|node| node as _),
            inbox_max: limits.shard_inbox,
            seed: cx.time.below(u64::MAX, ("edge", index)),
        };
        let clock = cx.clock(("edge", index));
        // With the largest drift, the wall clock is up to 100 s behind, and may go back between two starts.
        let behind_ms = cx.time.below(cx.profile.timing.drift * 10, ("wall clock", index));
        let edge = SteppedEdge::new(options, now(cx, clock, behind_ms));
        let scheduled = BTreeSet::new();
        self.process = Some(Process {
            edge,
            node,
            clock,
            behind_ms,
            link: None,
            wake: (0, None),
            scheduled,
            had_lease: false,
            slots: BTreeMap::new(),
        });
        (self.started, self.is_silent) = (self.started + 1, false);
        for shard in 0..cx.profile.shards {
            self.schedule(
                cx,
                cx.now() + cx.time.below(SECOND, ("tick", shard)),
                Work::Shard(shard, Task::Tick),
            );
        }
    }

    fn end(&mut self, around: &mut Around<'_>, is_silent: bool) {
        let Some(Process { link, .. }) = self.process.take() else { return };
        around.cx.note(|| format!("edge {} ends", self.index));
        around.cx.oracle.edge_ended(self.index);
        (self.is_silent, self.paused_until) = (is_silent, 0);
        match link {
            Some((link, _)) if is_silent => around.links.cut(around.cx, link, true),
            Some((link, _)) => around.links.hang_up(around.cx, link),
            None => {}
        }
        if is_silent {
            around.sockets.silence();
        }
    }

    fn run(&mut self, around: &mut Around<'_>, work: Work) {
        let Some(process) = &mut self.process else { return };
        let cx = &mut *around.cx;
        let now = now(cx, process.clock, process.behind_ms);
        let has_lease = process.edge.has_lease(now.ms);
        if process.had_lease && !has_lease && process.edge.link_state() == EdgeState::Live {
            cx.reach(Branch::ExpiredLease);
        }
        process.had_lease = has_lease;
        let cause = match work {
            Work::Accept(conn) => {
                let shard =
                    cx.time.below(cx.profile.shards.into(), ("shard", around.sockets.terminal_of(conn)));
                if let Some(slot) = process.edge.accept(now, shard as u16, around.sockets.accept(conn)) {
                    process.slots.insert(conn, (shard as u16, slot));
                }
                return;
            }
            Work::Shard(shard, task) => {
                process.scheduled.remove(&(shard, task));
                process.edge.run_shard(now, shard, task);
                if task == Task::Receive {
                    cx.oracle.check_queues(&cx.profile, self.index, process.edge.most_pushes_held());
                }
                if task == Task::Tick {
                    self.schedule(cx, cx.now() + SECOND, work);
                }
                return;
            }
            Work::Wake(number) if number == process.wake.0 => Cause::Wake,
            Work::Dialled(link, is_open) if process.link == Some((link, false)) => {
                process.link = is_open.then_some((link, true));
                Cause::Dialled(is_open.then(|| around.links.level(cx, link)))
            }
            Work::Hub(cause) => cause,
            Work::Wake(_) | Work::Dialled(..) => return,
        };
        process.wake = (process.wake.0 + 1, None);
        let actions = process.edge.run_hub(now, cause);
        // Without a link, the edge may have begun an incarnation that nobody has seen yet.
        if process.edge.link_state() == EdgeState::Live {
            let batches = process.edge.waiting().find(|(kind, _)| *kind == "receipts lane");
            cx.oracle.check_receipts(self.index, batches.expect("an edge has this lane").1);
        }
        if process.edge.link_state() == EdgeState::Draining {
            let waiting = process.edge.waiting().find(|(kind, count)| *count > 0 && LANES.contains(kind));
            cx.oracle.check_exit(self.index, waiting);
        }
        actions.into_iter().for_each(|action| self.perform(around, action));
    }

    fn perform(&mut self, around: &mut Around<'_>, action: Action) {
        let Some(process) = &mut self.process else { return };
        let cx = &mut *around.cx;
        match action {
            Action::Send(frame) => {
                if let Some((link, true)) = process.link {
                    around.links.send_up(cx, link, frame);
                }
            }
            Action::Dial(to) => {
                let node =
                    (0..SEEDS).find(|node| address(*node) == to).expect("the address of a control node");
                let link = around.links.open(self.index, node);
                process.link = Some((link, false));
                if let Some(is_open) = around.nodes[node].filter(|_| self.isolated_until <= cx.now()) {
                    self.schedule(
                        cx,
                        cx.now() + cx.network_delay(("dial", self.index)),
                        Work::Dialled(link, is_open),
                    );
                }
            }
            Action::Hangup => {
                if let Some((link, _)) = process.link.take() {
                    cx.note(|| format!("edge {} hangs up", self.index));
                    around.links.hang_up(cx, link);
                }
            }
            Action::Left => self.schedule(cx, cx.now(), Work::Hub(Cause::Drain)),
            Action::Exit => {
                cx.reach(Branch::EdgeDrained);
                self.end(around, false);
            }
            Action::Ready(_)
            | Action::Drained(_)
            | Action::RunBridges(_)
            | Action::StopBridges
            | Action::ReportBridges => {}
        }
    }

    /// Schedules every task that has work and is not scheduled yet.
    pub(crate) fn schedule_work(&mut self, cx: &mut Context) {
        let (index, started) = (self.index, self.started);
        let Some(process) = &mut self.process else { return };
        let run = |work| Event::Edge(index, EdgeEvent::Run(started, work));
        for shard in 0..cx.profile.shards {
            for task in [Task::Receive, Task::Serve, Task::Send] {
                if process.edge.has_work(shard, task) && process.scheduled.insert((shard, task)) {
                    cx.time.after(cx.thread_delay((index, shard, task as u8)), run(Work::Shard(shard, task)));
                }
            }
        }
        let deadline = process.edge.hub_deadline(EdgeMs(process.clock.ms(cx.now())));
        let wanted = process.clock.time_of(deadline.0).clamp(cx.now(), cx.now() + 60 * SECOND);
        if process.wake.1.is_none_or(|before| wanted < before) {
            process.wake = (process.wake.0 + 1, Some(wanted));
            cx.time.at(wanted + cx.thread_delay(("hub", index)), run(Work::Wake(process.wake.0)));
        }
    }

    fn schedule(&self, cx: &mut Context, at: Micros, work: Work) {
        cx.time.at(at, Event::Edge(self.index, EdgeEvent::Run(self.started, work)));
    }
}

fn now(cx: &Context, clock: Clock, behind_ms: u64) -> Now {
    Now { ms: EdgeMs(clock.ms(cx.now())), wall_ms: cx.time.wall_ms() - behind_ms }
}
