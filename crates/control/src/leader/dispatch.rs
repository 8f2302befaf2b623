//! Sends accepted pushes to the edges of their terminals, in push-id order.
//!
//! Apply notifies the leader of each push with a hint, which may be lost. Push ids are consecutive, so a gap reveals a
//! lost hint; a tick that finds no hint queued also reads the tables. A new leader dispatches only new pushes, and
//! terminals pull the older ones.

mod direct;
mod mutes;

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use cluster_proto::{
    AppId, DropReason, Feature, LeaderMs, Message, NodeId, Outcome, PushHead, PushId, PushKind, Qos,
    TerminalNo, TerminalSet,
    limits::{INLINE_PAYLOAD_LEN_MAX, SMALL_AUDIENCE_MAX},
    link::{Deliver, Published, PushDelivery, Receipt, SessionReply, Timing},
};
use tables::effect::{AcceptedPush, RelayedMessage};

use self::mutes::Mutes;
use super::{
    collapse,
    context::Context,
    drops,
    edges::{Edge, Edges},
    event::LinkId,
    in_flight::InFlightPushes,
    lookups,
    precedence::{Precedence, Slot},
    quiet_gate::QuietGate,
    relay::Relay,
    roster::Roster,
    withheld::{Offer, Withheld},
};

/// The most pushes that a rescan reads from the tables at once.
const RESCAN_MAX: usize = 1_024;

#[derive(Debug)]
pub(super) struct Dispatch {
    last: PushId,
    /// Whether dispatch is stopped, because the next push is withheld or `awaits_record` is set.
    waits: bool,
    /// Whether dispatch waits until a terminal that may be live is added to the connected set.
    awaits_record: bool,
    /// Every hint up to this push has arrived or is lost. A rescan (dispatch from the tables) stops here. QoS
    /// 0 messages exist only as hints, so rescanning later pushes could overtake them.
    hinted: PushId,
    /// The hints up to this push may list terminals for which the push has since been cancelled, or that have opted
    /// out.
    outdated: PushId,
    /// The terminals for which hints may be outdated, with the last push of those hints. For example, a queued hint may
    /// list a terminal whose old session has since ended.
    ///
    /// New terminals join the second set, so that the first can be discarded even under steady load.
    bound_early: [(PushId, TerminalSet); 2],
    /// The items that wait for dispatch, each with the push that it must follow, sorted by that push. Bounded by the
    /// commands and requests that edges may have outstanding, and the pushes that are accepted while dispatch waits.
    following: VecDeque<(PushId, Following)>,
    pub(super) precedence: Precedence,
    pub(super) quiet: QuietGate,
    mutes: Mutes,
    /// The targets of the pushes that were dispatched while their edge was being restored.
    unsent: BTreeMap<NodeId, TerminalSet>,
}

/// An item that is ordered among the pushes, but not stored in the tables.
#[derive(Debug)]
enum Following {
    Frame(LinkId, Box<Deliver>),
    /// A QoS 0 message, with its publisher's slot in `Precedence`.
    Relayed(Slot, Box<RelayedMessage>),
    /// The response to a PUBLISH, with its publisher's slot in `Precedence`.
    Answer(LinkId, Slot, Published),
    /// A push that only best-effort subscribers get.
    BestEffort(Box<AcceptedPush>),
}

impl Dispatch {
    pub(super) fn after(last: PushId) -> Self {
        Self {
            last,
            waits: false,
            awaits_record: false,
            hinted: last,
            outdated: last,
            bound_early: Default::default(),
            following: VecDeque::new(),
            precedence: Precedence::after(last),
            quiet: QuietGate::default(),
            mutes: Mutes::default(),
            unsent: BTreeMap::new(),
        }
    }

    /// Records that a terminal has been bound, so that the hints up to `last_push`, the last applied push, are not
    /// trusted for it.
    pub(super) fn bound(&mut self, no: TerminalNo, last_push: PushId) {
        self.quiet.forget(no);
        self.distrust_hints(&TerminalSet::one(no), last_push);
    }

    /// Marks the hints up to `last_push` as possibly outdated for these terminals, because the tables may have settled
    /// those pushes for them since. Dispatch reads such pushes from the tables instead.
    pub(super) fn distrust_hints(&mut self, terminals: &TerminalSet, last_push: PushId) {
        if last_push > self.last {
            let [_, (upto, nos)] = &mut self.bound_early;
            *upto = last_push;
            *nos |= terminals;
        }
    }

    /// Marks all hints up to `last_push` as possibly outdated, because the hint of a later opt-out was lost.
    pub(super) fn distrust_all_hints(&mut self, last_push: PushId) {
        self.outdated = last_push;
    }

    /// Returns the terminals of an edge that have missed a push while the edge was being restored.
    pub(super) fn take_unsent(&mut self, node: NodeId) -> TerminalSet {
        self.unsent.remove(&node).unwrap_or_default()
    }

    /// Returns whether a hint may name a terminal that has opted out, or for which the push is not pending any more.
    fn is_outdated(&mut self, push: PushId, pending: &TerminalSet) -> bool {
        let [older, newer] = &mut self.bound_early;
        if older.0 < push {
            *older = std::mem::take(newer);
        }
        let is_bound =
            |(upto, nos): &(PushId, TerminalSet)| push <= *upto && nos.intersection_len(pending) > 0;
        (push <= self.outdated && !pending.is_empty()) || self.bound_early.iter().any(is_bound)
    }

    /// Queues a frame, which [`Dispatcher::send_due`] sends right after `push` is dispatched.
    pub(super) fn send_after(&mut self, push: PushId, link: LinkId, frame: Deliver) {
        self.follow(push, Following::Frame(link, Box::new(frame)));
    }

    /// Queues the response to a publish, to be sent right after the push at `position`.
    pub(super) fn answer_after(
        &mut self,
        position: PushId,
        link: LinkId,
        publisher: Slot,
        answer: Published,
    ) {
        self.follow(position, Following::Answer(link, publisher, answer));
    }

    /// Sends a session reply on the deliver stream, right after `push` is dispatched. An edge below level 8
    /// does not read replies there, and gets it at once on its session stream.
    pub(super) fn reply_after(
        &mut self,
        cx: &mut Context,
        edges: &Edges,
        push: PushId,
        link: LinkId,
        reply: SessionReply,
    ) {
        match edges.on(link).is_some_and(|(_, edge)| edge.supports(Feature::MessageOrder)) {
            true => self.send_after(push, link, Deliver::Reply(push, reply)),
            false => cx.out.reply(link, reply.request, reply.body),
        }
    }

    fn follow(&mut self, push: PushId, following: Following) {
        let at = self.following.partition_point(|(after, _)| *after <= push);
        self.following.insert(at, (push, following));
    }

    pub(super) fn has_following(&self) -> bool {
        !self.following.is_empty()
    }

    pub(super) fn last(&self) -> PushId {
        self.last
    }

    pub(super) fn offer<'a>(&self, withheld: &'a Withheld) -> Offer<'a> {
        Offer { upto: self.last, withheld }
    }
}

pub(super) struct Dispatcher<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) state: &'a mut Dispatch,
    pub(super) flight: InFlightPushes<'a>,
    pub(super) withheld: &'a mut Withheld,
    pub(super) relay: &'a Relay,
}

impl Dispatcher<'_> {
    pub(super) fn accepted(&mut self, push: &AcceptedPush) {
        self.state.precedence.accepted(push);
        self.state.hinted = self.state.hinted.max(push.head.id());
        if self.cx.is_delivery_paused {
            return; // A later rescan dispatches the push to its audience.
        }
        self.rescan_until(before(push.head.id()));
        let is_behind = self.state.waits || push.head.id() <= self.state.last;
        if is_behind && push.is_best_effort_only() {
            return self.state.follow(before(push.head.id()), Following::BestEffort(Box::new(push.clone())));
        }
        if push.head.id() <= self.state.last {
            return; // A rescan has already dispatched the push.
        }
        if self.state.is_outdated(push.head.id(), &push.pending) {
            return self.catch_up();
        }
        self.dispatch(push);
    }

    /// Queues a committed QoS 0 message at its position among the pushes.
    pub(super) fn relayed(&mut self, relayed: Box<RelayedMessage>) {
        let position = relayed.position;
        self.state.hinted = self.state.hinted.max(position);
        self.rescan_until(before(position));
        if self.state.last == before(position) && !self.state.waits && !self.cx.is_delivery_paused {
            self.state.last = position;
        }
        let publisher = Slot::of_publisher(relayed.message.app, &relayed.publisher);
        self.state.precedence.queued(publisher);
        self.state.follow(before(position), Following::Relayed(publisher, relayed));
    }

    /// Sends the items that waited for the pushes dispatched so far, or all items while delivery is paused.
    pub(super) fn send_due(&mut self) {
        self.send_upto(if self.cx.is_delivery_paused { PushId(u64::MAX) } else { self.state.last });
    }

    fn send_upto(&mut self, push: PushId) {
        while let Some((after, following)) = self.state.following.pop_front_if(|(after, _)| *after <= push) {
            match following {
                Following::Frame(link, frame) => self.cx.out.deliver(link, *frame),
                Following::Relayed(publisher, relayed) => {
                    self.state.precedence.dequeued(publisher);
                    let order = self.state.precedence.order_of(publisher, &relayed.message, relayed.position);
                    self.relay.relay_logged(self.cx, self.flight.roster, self.flight.shares, &relayed, order);
                }
                Following::Answer(link, publisher, answer) => {
                    let order = self.state.precedence.order_of_next(publisher, after);
                    self.cx.out.deliver(link, Deliver::Relayed(order, answer));
                }
                Following::BestEffort(push) => {
                    for (node, targets) in self.targets_by_edge(&push) {
                        send(
                            self.cx,
                            &self.flight.roster.edges,
                            node,
                            &push,
                            targets,
                            Some(&push.message),
                            None,
                        );
                    }
                }
            }
        }
    }

    /// Dispatches from the tables the pushes up to `hinted` whose hints were lost (I7). Every hint up to `hinted` must
    /// have arrived or be lost.
    pub(super) fn rescan(&mut self, hinted: PushId) {
        self.state.hinted = self.state.hinted.max(hinted);
        self.catch_up();
    }

    /// Dispatches from the tables the pushes whose hints were lost or ignored.
    pub(super) fn catch_up(&mut self) {
        self.rescan_until(self.state.hinted);
    }

    /// Dispatches the pushes up to `last` from the tables. Stops early at a push that must wait.
    fn rescan_until(&mut self, last: PushId) {
        while self.state.last < last && !self.state.waits && !self.cx.is_delivery_paused {
            let (pushes, looked_upto) = self.cx.tables.accepted_after(self.state.last, last, RESCAN_MAX);
            for push in &pushes {
                self.state.precedence.rescanned(push.head.id());
                self.dispatch_late(push);
            }
            if !self.state.waits {
                // The ids that were not returned have nothing left to deliver.
                self.state.last = self.state.last.max(looked_upto);
            }
        }
    }

    /// Dispatches a push from the tables, but drops it for the connected terminals that have opted out since its
    /// release. [`super::declined`] has missed this push, because it searches only the pushes in flight.
    fn dispatch_late(&mut self, push: &AcceptedPush) {
        if self.state.waits || push.message.kind != PushKind::Identity {
            return self.dispatch(push);
        }
        let bound = self.flight.roster.bound_among(&push.pending);
        let terminals = self.cx.tables.declining(push.message.app, push.of, &bound);
        if terminals.is_empty() {
            return self.dispatch(push);
        }
        let mut wanted = push.clone();
        wanted.pending -= &terminals;
        self.dispatch(&wanted);
        if !self.state.waits {
            let outcome = Outcome::Dropped(DropReason::OptedOut);
            drops::propose(
                self.cx,
                self.withheld,
                vec![Receipt { push: push.head.id(), outcome, terminals }],
            );
        }
    }

    /// Dispatches the next push. If it must wait, all later pushes wait too, which keeps the order.
    fn dispatch(&mut self, push: &AcceptedPush) {
        self.state.awaits_record |= self.flight.roster.connected.holds_back(&self.cx.tables, &push.pending);
        self.state.waits |=
            self.state.awaits_record || self.withheld.withholds_from_any(push.of, &push.pending);
        if self.state.waits {
            return;
        }
        self.send_upto(before(push.head.id()));
        self.state.last = push.head.id();
        if !self.has_expired(push.head.expires_at_ms()) {
            self.hand_out(push);
        }
        if push.message.qos == Qos::AtMostOnce {
            self.flight.settle_offline(self.cx, self.withheld, push.head.id(), &push.pending);
            // Record the push as handed to all its bound terminals, so that a periodic task finds those whose
            // connections end without a receipt.
            self.flight.handed.add(push.head.id(), &self.flight.roster.bound_among(&push.pending));
        }
        if push.collapses {
            collapse::begin(self.cx, &self.flight, self.withheld, push.of);
        }
    }

    /// Returns whether a push has expired by the leader's clock, in which case it must not be sent.
    ///
    /// The command that expires it may already be proposed, with a list of the terminals that have it in
    /// flight. Sending it now would make that list incomplete. An edge's estimate of the clock may lag, so
    /// this check cannot be left to edges.
    fn has_expired(&self, expires_at_ms: LeaderMs) -> bool {
        expires_at_ms.0 <= self.cx.now.log_ms
    }

    /// Sends a push to the edges of its terminals and shares, and records it as in flight.
    fn hand_out(&mut self, push: &AcceptedPush) {
        let mut handed = TerminalSet::new();
        let mut kept_by = BTreeSet::new();
        let dispatching = self.cx.timings.begin(self.cx.now.log_ms, push);
        let timing = Some(dispatching.timing);
        let mut metadata = None;
        for (node, targets) in self.targets_by_edge(push) {
            match self.flight.roster.edges.get(node) {
                Some(edge) if edge.is_live() => handed |= &targets,
                Some(edge) if edge.is_restoring() => *self.state.unsent.entry(node).or_default() |= &targets,
                _ => {}
            }
            // `kept_by` lists the edges that cache the message. An edge that gets it for a single terminal does not.
            if targets.len() != 1 {
                kept_by.insert(node);
            }
            let message = self.inline(push, node);
            if let Some(link) = self.flight.roster.edges.get(node).and_then(Edge::link_with_metadata)
                && message.is_some()
                && !targets.is_empty()
                && let Some(frame) =
                    metadata.get_or_insert_with(|| lookups::metadata_frame(&self.cx.tables, [push.head.id()]))
            {
                self.cx.out.deliver(link, frame.clone());
            }
            send(self.cx, &self.flight.roster.edges, node, push, targets, message, timing);
        }
        self.flight.handed.add(push.head.id(), &handed);
        self.cx.timings.handed(self.cx.now.log_ms, dispatching, handed);
        self.flight.shares.dispatch(self.cx, self.flight.roster, self.flight.handed, push, kept_by);
    }

    /// Returns the message if it must be sent along with its push, rather than fetched by the edge. That applies to
    /// small messages, and to those without a pending terminal, which the tables might not store. It also applies if
    /// the edge has best-effort subscribers, which have no queue to keep the order during a fetch.
    fn inline<'p>(&self, push: &'p AcceptedPush, node: NodeId) -> Option<&'p Message> {
        let Message { app, topic, payload, .. } = &*push.message;
        let has_best_effort =
            || push.reaches_best_effort && self.relay.best_effort_edges(*app, topic).any(|edge| edge == node);
        (payload.len() <= INLINE_PAYLOAD_LEN_MAX || push.pending.is_empty() || has_best_effort())
            .then_some(&push.message)
    }

    /// Continues dispatch once `push` is not withheld any more. The remaining pushes are read from the tables, because
    /// their hints may be outdated.
    pub(super) fn decided(&mut self, push: PushId) {
        let is_ahead = self.cx.tables.dispatched_as(push).iter().any(|id| *id > self.state.last);
        if self.state.waits || is_ahead {
            self.try_again();
        }
    }

    /// Tries the next push again if it waits for terminals to be recorded as connected.
    pub(super) fn continue_if_recorded(&mut self) {
        if self.state.awaits_record {
            self.try_again();
        }
    }

    fn try_again(&mut self) {
        (self.state.waits, self.state.awaits_record) = (false, false);
        self.state.outdated = self.cx.tables.applied().last_push;
        self.catch_up();
    }

    /// Returns each edge's targets: the live terminals and, for an urgent push, also those that are catching up.
    /// Terminals for which quiet hours hold the push are left out.
    ///
    /// An edge with best-effort subscribers is included even if it has no targets. This function tells such an edge
    /// which terminals must get no best-effort copy.
    fn targets_by_edge(&mut self, push: &AcceptedPush) -> BTreeMap<NodeId, TerminalSet> {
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
        let Message { app, kind, ref topic, publisher, .. } = *push.message;
        let obeys_quiet_hours = (publisher.is_none() || push.message.is_template())
            && (push.reaches_best_effort || !parts.is_empty())
            && self.obeys_quiet_hours(app, kind, push.head);
        if obeys_quiet_hours && !parts.is_empty() {
            self.state.quiet.filter_targets(self.cx, app, &mut parts);
            parts.retain(|_, part| !part.is_empty());
        }
        if push.reaches_best_effort {
            let mut audience = None;
            for node in self.relay.best_effort_edges(app, topic) {
                let audience = audience.get_or_insert_with(|| audience_of(self.cx, push));
                send_other_audience(self.cx, roster, node, push, audience, parts.entry(node).or_default());
                if obeys_quiet_hours {
                    self.state.mutes.send(self.cx, roster, node, app, push.head.id());
                }
            }
        }
        parts
    }

    /// Returns whether a push must wait for the end of its terminals' quiet hours. Reads the stored push only for a
    /// topic push in an app with quiet hours.
    fn obeys_quiet_hours(&self, app: AppId, kind: PushKind, head: PushHead<LeaderMs>) -> bool {
        !head.is_urgent()
            && self.cx.tables.app_has_quiet_hours(app)
            && (kind == PushKind::Identity || self.cx.tables.obeys_quiet_hours(head.id()))
    }
}

fn before(push: PushId) -> PushId {
    PushId(push.0.saturating_sub(1))
}

/// Returns everyone who has a status for a push, including those of other waves and those who are no longer pending.
fn audience_of<'p>(cx: &Context, push: &'p AcceptedPush) -> Cow<'p, TerminalSet> {
    match push.is_whole_audience {
        true => Cow::Borrowed(&push.pending),
        false => Cow::Owned(cx.tables.audience(push.of).unwrap_or_default()),
    }
}

fn send_other_audience(
    cx: &mut Context,
    roster: &Roster,
    node: NodeId,
    push: &AcceptedPush,
    audience: &TerminalSet,
    targets: &TerminalSet,
) {
    let Some(edge) = roster.edges.get(node) else { return };
    let (Some(link), Some(at_edge)) = (edge.live_link(), roster.by_edge().get(&node)) else { return };
    let others = (audience & &at_edge.bound) - targets;
    if !others.is_empty() {
        cx.out.deliver(link, Deliver::OtherAudience(push.head.id(), others));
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
    // If the edge is not live, its terminals pull the push after it has resumed.
    let Some(edge) = edges.get(node) else { return };
    let Some(link) = edge.live_link() else { return };
    let targets_marked = match edge.knows_marks(|| Some(push.message.kind)) {
        true => &push.marked & &targets,
        false => TerminalSet::new(),
    };
    let delivery = PushDelivery {
        targets_marked,
        best_effort: message.is_some() && push.reaches_best_effort,
        message: message.cloned(),
        ..PushDelivery::new(push.head, targets)
    };
    let frame = match timing {
        Some(timing) => Deliver::Timed(delivery, timing),
        None => Deliver::Push(delivery),
    };
    cx.out.deliver(link, frame);
}
