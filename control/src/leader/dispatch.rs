//! Handing accepted pushes to edges, in push-id order.

use std::collections::{BTreeMap, BTreeSet};

use cluster_proto::{
    LeaderMs, Level, Message, NodeId, PushId, Qos, TerminalSet,
    limits::{INLINE_PAYLOAD_LEN_MAX, SMALL_AUDIENCE_MAX},
    link::{Deliver, PushDelivery, Timing},
};
use fabric_core::link::Handed;
use raft_store::effect::AcceptedPush;

use super::{
    collapse,
    context::Context,
    edges::Edges,
    flight::Flight,
    relay::Relay,
    withheld::{Offer, Withheld},
};

/// Most pushes read from the tables in one rescan.
const RESCAN_MAX: usize = 1_024;

/// How far pushes have been handed out.
#[derive(Debug)]
pub(super) struct Dispatch {
    last: PushId,
    /// The next push is being taken back: dispatch goes on when that is decided.
    waits: bool,
    /// The last push of the tables at the last rescan: by the next one it must have been dispatched.
    rescan_mark: PushId,
}

impl Dispatch {
    pub(super) fn after(last: PushId) -> Self {
        Self { last, waits: false, rescan_mark: last }
    }

    pub(super) fn last(&self) -> PushId {
        self.last
    }

    pub(super) fn offer<'a>(&self, withheld: &'a Withheld) -> Offer<'a> {
        Offer { upto: self.last, withheld }
    }
}

/// What handing out a push reads and changes.
pub(super) struct Dispatcher<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) state: &'a mut Dispatch,
    pub(super) flight: Flight<'a>,
    pub(super) withheld: &'a mut Withheld,
    pub(super) relay: &'a Relay,
}

impl Dispatcher<'_> {
    pub(super) fn accepted(&mut self, push: &AcceptedPush) {
        if self.cx.is_delivery_paused {
            return; // a rescan finds it
        }
        let is_behind = self.state.waits || push.head.id() <= self.state.last;
        if is_behind && push.pending.is_empty() && push.shown {
            // In no table: no rescan finds it, and nobody but best-effort subscribers gets it.
            for (node, targets) in self.targets_by_edge(push) {
                send(self.cx, &self.flight.roster.edges, node, push, targets, Some(&push.message), None);
            }
            return;
        }
        if push.head.id() <= self.state.last {
            return; // a rescan was faster
        }
        if push.head.id().0 > self.state.last.0 + 1 {
            self.rescan_until(PushId(push.head.id().0 - 1));
        }
        if push.head.id() > self.state.last {
            self.dispatch(push);
        }
    }

    /// Dispatches what the tables hold beyond the last dispatched push: hints may be lost (I7).
    pub(super) fn rescan(&mut self) {
        let last = std::mem::replace(&mut self.state.rescan_mark, self.cx.tables.applied().last_push);
        self.rescan_until(last);
    }

    /// Dispatches everything that was accepted while delivery was paused.
    pub(super) fn catch_up(&mut self) {
        self.rescan_until(self.cx.tables.applied().last_push);
    }

    /// Ends early at a push that is being taken back.
    fn rescan_until(&mut self, last: PushId) {
        while self.state.last < last && !self.state.waits && !self.cx.is_delivery_paused {
            let (pushes, looked_upto) = self.cx.tables.accepted_after(self.state.last, last, RESCAN_MAX);
            pushes.iter().for_each(|push| self.dispatch(push));
            if !self.state.waits {
                // What is not in the tables had no audience, or is purged already.
                self.state.last = self.state.last.max(looked_upto);
            }
        }
    }

    /// In order: where it is being decided whether a push is taken back, those behind it wait too.
    fn dispatch(&mut self, push: &AcceptedPush) {
        self.state.waits |= self.withheld.is_from_any(push.of, &push.pending);
        if self.state.waits {
            return;
        }
        self.state.last = push.head.id();
        let mut handed = TerminalSet::new();
        let mut kept_by = BTreeSet::new();
        let dispatching = self.cx.timings.begin(self.cx.now.wall_ms, push);
        let timing = Some(dispatching.timing);
        for (node, targets) in self.targets_by_edge(push) {
            handed |= &targets;
            // An edge does not keep what it is sent for a single terminal.
            if targets.len() != 1 {
                kept_by.insert(node);
            }
            send(self.cx, &self.flight.roster.edges, node, push, targets, Some(&push.message), timing);
        }
        self.flight.handed.add(push.head.id(), &handed);
        self.cx.timings.handed(self.cx.now.wall_ms, dispatching, handed);
        self.flight.shares.dispatch(self.cx, self.flight.roster, self.flight.handed, push, kept_by);
        if push.message.qos == Qos::AtMostOnce {
            self.flight.settle_offline(self.cx, push.head.id(), &push.pending);
        }
        if push.collapses {
            collapse::begin(self.cx, &self.flight, self.withheld, push.of);
        }
    }

    /// It is decided whether `push` is taken back. What was not dispatched is, as the tables have it now: a hint may be
    /// older than that.
    pub(super) fn decided(&mut self, push: PushId) {
        let is_ahead = self.cx.tables.dispatched_as(push).iter().any(|id| *id > self.state.last);
        if std::mem::take(&mut self.state.waits) || is_ahead {
            self.rescan_until(self.cx.tables.applied().last_push);
        }
    }

    /// Each edge's part of the audience that takes it now: who is live, and of an urgent push also who is catching up on
    /// ordinary ones. With an empty part where only best-effort subscribers match.
    fn targets_by_edge(&self, push: &AcceptedPush) -> BTreeMap<NodeId, TerminalSet> {
        let roster = self.flight.roster;
        let mut parts: BTreeMap<NodeId, TerminalSet> = BTreeMap::new();
        if push.pending.len() <= SMALL_AUDIENCE_MAX as u64 {
            for no in push.pending.iter() {
                if let Some(binding) =
                    roster.presence().numbered(no).filter(|b| b.live || push.head.is_urgent())
                {
                    parts.entry(binding.edge).or_default().insert(no);
                }
            }
        } else {
            for (node, edge) in roster.by_edge() {
                let reached = if push.head.is_urgent() { &edge.bound } else { &edge.live };
                let part = &push.pending & reached;
                if !part.is_empty() {
                    parts.insert(*node, part);
                }
            }
        }
        if push.shown {
            for node in self.relay.showing(push.message.app, &push.message.topic) {
                parts.entry(node).or_default();
            }
        }
        parts
    }
}

fn send(
    cx: &mut Context,
    edges: &Edges,
    node: NodeId,
    push: &AcceptedPush,
    targets: TerminalSet,
    message: Option<&Message>,
    timing: Option<Timing>,
) {
    // Without a link, Resume will find what is missing.
    let Some(edge) = edges.get(node) else { return };
    let Some(link) = edge.live_link() else { return };
    let targets_qos0 = &push.qos0 & &targets;
    // A push without audience is not stored: nobody could fetch it.
    let inline = message.filter(|m| m.payload.len() <= INLINE_PAYLOAD_LEN_MAX || push.pending.is_empty());
    let delivery = PushDelivery {
        targets_qos0,
        best_effort: message.is_some() && push.shown,
        message: inline.cloned(),
        ..PushDelivery::new(push.head, targets)
    };
    let frame = match timing.filter(|_| edge.speaks(Level::SETTINGS)) {
        Some(timing) => Deliver::Timed(delivery, timing),
        None => Deliver::Push(delivery),
    };
    cx.out.deliver(link, frame);
}

/// After Resume: what these live terminals are owed and neither hold nor have answered.
pub(super) fn send_again(
    cx: &mut Context,
    edges: &Edges,
    handed: &mut Handed,
    node: NodeId,
    push: PushId,
    targets: TerminalSet,
) {
    let Some(record) = cx.tables.push(push) else { return };
    handed.add(push, &targets);
    let again = AcceptedPush {
        head: record.options.head(push, record.expires_at_ms),
        of: push,
        accepted_at_ms: record.release.is_none().then_some(LeaderMs(record.accepted_at_ms)),
        message: record.message,
        pending: TerminalSet::new(),
        shown: false,
        qos0: cx.tables.audience_qos0(push),
        collapses: false,
    };
    let dispatching = cx.timings.begin(cx.now.wall_ms, &again);
    // The edge may well have the payload cached; it asks if not. Best-effort subscribers were shown it once.
    send(cx, edges, node, &again, targets.clone(), None, Some(dispatching.timing));
    cx.timings.handed(cx.now.wall_ms, dispatching, targets);
}
