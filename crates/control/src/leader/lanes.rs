//! Proposes the publishes, receipts and subscription changes that edges send, and returns the results to the edges.
//! Each kind is numbered in its own sequence (lane), so that duplicates and gaps are detected.

pub(super) mod bundles;
mod delays;
mod parts;

use std::collections::BTreeMap;

use cluster_proto::{
    AppId, Audience, Epoch, Feature, Message, NodeId, Outcome, PushId, SessionId, TerminalId, TerminalNo,
    TerminalSet,
    command::{AcceptPush, EventChange, Holder, PushOptions},
    event::Witnessed,
    link::{
        Committed, Inbound, Lane, LeaderControl, Origin, Publish, PublishBody, PublishOutcome, Published,
        Receipts, RefuseReason, Subscribe, Unsubscribe,
    },
    sign_in::HandedPushes,
};
use raft_store::{Command, CommandBody, ProposeError};
use tables::{Applied, Tables};

use super::{
    bind_queue::BindQueue,
    context::Context,
    dispatch::Dispatch,
    drops,
    edges::{Edge, Edges},
    event::{Action, LinkId, Now, ProposalResult},
    events::Chosen,
    in_flight::InFlightPushes,
    output::{Change, Publishing, Waiting},
    precedence::{Precedence, Slot},
    quotas::AppQuotas,
    relay::Relay,
    roster::Roster,
    shares::Shares,
    withheld::Withheld,
};

#[derive(Clone, Copy, Debug)]
pub(super) struct Changed {
    pub(super) no: TerminalNo,
    pub(super) session: SessionId,
    pub(super) index: u64,
    /// The last push before the change. For a repeated change, the last applied push.
    pub(super) last_push: PushId,
    /// Whether this proposal made the change, rather than repeating an earlier one.
    pub(super) is_new: bool,
}

#[derive(Debug, Default)]
pub(super) struct Lanes {
    /// The number of subscription changes being committed for each terminal.
    changing: BTreeMap<(AppId, TerminalId), u32>,
    /// Whether new pushes are refused, for example so that the log does not block on a full disk.
    is_refusing: bool,
    pub(super) chosen: Chosen,
    pub(super) parts: parts::Parts,
}

impl Lanes {
    pub(super) fn set_refusing(&mut self, is_refusing: bool) {
        self.is_refusing = is_refusing;
    }

    pub(super) fn is_changing(&self, terminal: &(AppId, TerminalId)) -> bool {
        self.changing.contains_key(terminal)
    }

    pub(super) fn subscribe(
        &mut self,
        cx: &mut Context,
        (roster, binds): (&Roster, &BindQueue),
        link: LinkId,
        request: u64,
        subscribe: Subscribe,
    ) {
        let Subscribe { seq, app, terminal, epoch, bind_no, subscriptions } = subscribe;
        let Some(origin) = origin(&roster.edges, link, Lane::Session, seq) else { return };
        let holder = holder(&origin, app, &terminal, bind_no);
        let body = CommandBody::Subscribe { holder, subscriptions };
        self.propose_change(
            cx,
            (roster, binds),
            Change { link, request, seq, app, terminal, paused: None },
            origin,
            epoch,
            body,
        );
    }

    pub(super) fn unsubscribe(
        &mut self,
        cx: &mut Context,
        (roster, binds): (&Roster, &BindQueue),
        shares: &mut Shares,
        link: LinkId,
        request: u64,
        unsubscribe: Unsubscribe,
    ) {
        let Unsubscribe { seq, app, terminal, epoch, bind_no, filters } = unsubscribe;
        let Some(origin) = origin(&roster.edges, link, Lane::Session, seq) else { return };
        let holder = holder(&origin, app, &terminal, bind_no);
        let leaves_share =
            cx.tables.has(Feature::ShareExchanges) && filters.iter().any(|it| it.starts_with("$share/"));
        let paused = leaves_share.then(|| cx.tables.terminal_no(app, &terminal)).flatten();
        let mut body = CommandBody::Unsubscribe { holder, filters };
        if let Some(member) = paused {
            let pushes = shares.pause(member);
            let handed = HandedPushes { pushes, ..HandedPushes::unknown(TerminalSet::one(member)) };
            body = CommandBody::WithHanded(Box::new(handed), Box::new(body));
        }
        self.propose_change(
            cx,
            (roster, binds),
            Change { link, request, seq, app, terminal, paused },
            origin,
            epoch,
            body,
        );
    }

    fn propose_change(
        &mut self,
        cx: &mut Context,
        (roster, binds): (&Roster, &BindQueue),
        change: Change,
        origin: Origin,
        epoch: Epoch,
        mut body: CommandBody,
    ) {
        let bound = roster.bound_as(&cx.tables, change.app, &change.terminal);
        let is_bound = bound.is_some_and(|(_, b)| b.epoch == epoch && b.edge == origin.edge);
        let key = (change.app, change.terminal.clone());
        if !is_bound || binds.is_opening(&key) {
            // A late request of a replaced connection must not affect the next connection's session.
            body = refusal(cx, RefuseReason::Stale);
        }
        *self.changing.entry(key).or_default() += 1;
        cx.out.propose(Command { origin: Some(origin), body }, Waiting::Changed(change));
    }

    /// Handles the result of a subscription change. On failure, refuses it or closes the link, and returns `None`.
    pub(super) fn changed(
        &mut self,
        cx: &mut Context,
        edges: &Edges,
        change: &Change,
        result: ProposalResult,
    ) -> Option<Changed> {
        let Change { link, request, seq, app, ref terminal, .. } = *change;
        self.change_answered(app, terminal);
        let changed = match result {
            Ok(Applied::Session { no: Some(no), session: Some(session), index, last_push, .. }) => {
                Ok(Changed { no, session, index, last_push, is_new: true })
            }
            Ok(Applied::Duplicate)
                if let Some(reason) = refused_before(cx, edges, link, Lane::Session, seq) =>
            {
                Err(reason)
            }
            Ok(Applied::Duplicate) => changed_before(&cx.tables, app, terminal).ok_or(RefuseReason::Stale),
            Ok(Applied::Refused(refusal)) => Err(refusal.reason()),
            Ok(Applied::Done) => Err(RefuseReason::Stale),
            Ok(_) | Err(_) => {
                give_up_link(cx, link, &result);
                return None;
            }
        };
        changed.inspect_err(|reason| cx.out.refuse(link, request, *reason)).ok()
    }

    fn change_answered(&mut self, app: AppId, terminal: &TerminalId) {
        let key = (app, terminal.clone());
        if let Some(changes) = self.changing.get_mut(&key) {
            *changes -= 1;
            if *changes == 0 {
                self.changing.remove(&key);
            }
        }
    }

    pub(super) fn publish(
        &mut self,
        cx: &mut Context,
        roster: &Roster,
        (quotas, precedence): (&mut AppQuotas, &mut Precedence),
        default_ttl_ms: u64,
        link: LinkId,
        publish: Publish,
    ) {
        let Publish { seq, terminal, body } = publish;
        let Some(origin) = origin(&roster.edges, link, Lane::Publish, seq) else { return };
        let refused = match is_superseded(cx, roster, &origin, &terminal, &body) {
            true => Some(RefuseReason::Stale),
            false => self.refuses(cx.now, quotas, &body),
        };
        let publishing = begin_publishing(precedence, (link, seq), &terminal, &body, refused);
        let body = match body {
            _ if let Some(reason) = refused => refusal(cx, reason),
            PublishBody::Push { message, ttl_ms, exchange } => {
                self.accept(cx, terminal, message, (ttl_ms, default_ttl_ms), exchange)
            }
            PublishBody::PushAfter { message, ttl_ms, exchange, previous } => {
                let body = self.accept(cx, terminal, message, (ttl_ms, default_ttl_ms), Some(exchange));
                CommandBody::AfterExchange(Inbound { packet_id: previous, ..exchange }, Box::new(body))
            }
            PublishBody::PushBehind { message, ttl_ms, exchange, previous, predecessor } => {
                let mut body = self.accept(cx, terminal, message, (ttl_ms, default_ttl_ms), exchange);
                if let Some((exchange, packet_id)) = exchange.zip(previous) {
                    body = CommandBody::AfterExchange(Inbound { packet_id, ..exchange }, Box::new(body));
                }
                CommandBody::Behind(predecessor, Box::new(body))
            }
            PublishBody::Retain { message, ttl_ms } => CommandBody::Retain { message, ttl_ms },
            PublishBody::Relay { message, ttl_ms, .. } => {
                let is_over_rate = is_stored(&message) && quotas.admit(message.app, cx.now.mono_ms).is_err();
                CommandBody::Relay { publisher: terminal, message, ttl_ms, is_over_rate }
            }
            PublishBody::Bundle(bundle) => {
                let (limits, bundle) = ((quotas, precedence), (&bundle, Vec::new(), &[][..]));
                return self.publish_bundle(cx, roster, limits, default_ttl_ms, (link, origin), bundle);
            }
            PublishBody::BundleWith(bundle, predecessors, options) => {
                let (limits, bundle) = ((quotas, precedence), (&bundle, predecessors, &options[..]));
                return self.publish_bundle(cx, roster, limits, default_ttl_ms, (link, origin), bundle);
            }
            PublishBody::RenewWill(renewal) => CommandBody::RenewWill(renewal),
            PublishBody::Mark => CommandBody::Mark,
            PublishBody::RetainedLeft(left) => CommandBody::RetainedLeft(left),
            // The link's task has already waited for the fence.
            PublishBody::Fence(_) => return,
            PublishBody::PubRel(exchange) => CommandBody::PubRel(exchange),
            PublishBody::PubRels(all) => CommandBody::PubRels(all),
            PublishBody::AppReceipts(receipts) => CommandBody::RecordAppReceipts(receipts),
            PublishBody::Event(seen) => CommandBody::Events(EventChange::Record(terminal, seen)),
        };
        cx.out.propose(Command { origin: Some(origin), body }, Waiting::Published(publishing));
    }

    /// Returns the command that accepts a terminal's QoS 1 or 2 message.
    fn accept(
        &self,
        cx: &Context,
        terminal: TerminalId,
        message: Message,
        (ttl_ms, default_ttl_ms): (Option<u64>, u64),
        exchange: Option<Inbound>,
    ) -> CommandBody {
        let push = AcceptPush {
            message,
            audience: Audience::Topic,
            online: None,
            ttl_ms: ttl_of(cx, ttl_ms, default_ttl_ms),
            options: PushOptions::default(),
            retained_ttl_ms: ttl_ms,
            exchange,
            idempotency: None,
        };
        match self.chosen.has(push.message.app, || &push.message.topic) {
            true => CommandBody::Events(EventChange::Publish(terminal, Box::new(push))),
            false => CommandBody::AcceptPush(push),
        }
    }

    /// Returns `Quota` if a publish must be refused, because `is_refusing` is set or its app exceeds a rate. Checking a
    /// rate also charges the publish to it. A command that only frees space or state is never refused.
    fn refuses(&self, now: Now, quotas: &mut AppQuotas, body: &PublishBody) -> Option<RefuseReason> {
        let message = match body {
            PublishBody::Push { message, .. }
            | PublishBody::PushAfter { message, .. }
            | PublishBody::PushBehind { message, .. } => message,
            PublishBody::Event(Witnessed::Published(message)) => {
                let is_refused = self.is_refusing || quotas.admit_event(message.app, now.mono_ms).is_err();
                return is_refused.then_some(RefuseReason::Quota);
            }
            PublishBody::Retain { message, .. } if !message.payload.is_empty() => message,
            // The rate is not checked here, because a message over the rate is still relayed.
            PublishBody::Relay { message, .. } if is_stored(message) || !message.retain => {
                return self.is_refusing.then_some(RefuseReason::Quota);
            }
            // `publish_bundle` checks each message of a bundle.
            PublishBody::Bundle(_) | PublishBody::BundleWith(..) => return None,
            // None of these is refused. That includes application receipts: like an edge's receipts, they are small,
            // and their push is already stored.
            PublishBody::Retain { .. }
            | PublishBody::Relay { .. }
            | PublishBody::Mark
            | PublishBody::RetainedLeft(_)
            | PublishBody::RenewWill(_)
            | PublishBody::Fence(_)
            | PublishBody::PubRel(_)
            | PublishBody::PubRels(_)
            | PublishBody::AppReceipts(_)
            | PublishBody::Event(_) => {
                return None;
            }
        };
        self.refuses_push(now, quotas, message.app)
    }

    fn refuses_push(&self, now: Now, quotas: &mut AppQuotas, app: AppId) -> Option<RefuseReason> {
        (self.is_refusing || quotas.admit(app, now.mono_ms).is_err()).then_some(RefuseReason::Quota)
    }
}

fn ttl_of(cx: &Context, asked_ms: Option<u64>, default_ms: u64) -> u64 {
    asked_ms.map_or(default_ms, |asked| asked.min(cx.term.settings.ttl_max_ms))
}

fn begin_publishing(
    precedence: &mut Precedence,
    (link, seq): (LinkId, u64),
    terminal: &TerminalId,
    body: &PublishBody,
    refused: Option<RefuseReason>,
) -> Publishing {
    let (publisher, topic) = match body {
        PublishBody::Push { message, .. }
        | PublishBody::PushAfter { message, .. }
        | PublishBody::PushBehind { message, .. } => {
            let publisher = Slot::of_publisher(message.app, terminal);
            precedence.proposed(publisher);
            (Some(publisher), Some((message.app, message.topic.as_str().into())))
        }
        PublishBody::Relay { message, after, .. } => {
            let publisher = Slot::of_publisher(message.app, terminal);
            precedence.raise(publisher, *after);
            (Some(publisher), None)
        }
        _ => (None, None),
    };
    Publishing { link, seq, refused, topic, publisher }
}

fn is_stored(message: &Message) -> bool {
    message.retain && !message.payload.is_empty()
}

/// Returns whether a message may be from a connection that was taken over before its edge confirmed closing it. Such a
/// message is refused, because it would be logged after the new connection's messages. The terminal has had no
/// acknowledgement for it.
fn is_superseded(
    cx: &Context,
    roster: &Roster,
    origin: &Origin,
    terminal: &TerminalId,
    body: &PublishBody,
) -> bool {
    let (PublishBody::Push { message, .. }
    | PublishBody::PushAfter { message, .. }
    | PublishBody::PushBehind { message, .. }
    | PublishBody::Relay { message, .. }) = body
    else {
        return false;
    };
    may_be_superseded(cx, roster, origin) && is_replaced(cx, roster, origin.edge, message.app, terminal)
}

fn may_be_superseded(cx: &Context, roster: &Roster, origin: &Origin) -> bool {
    let from = origin.edge;
    // An edge below level 8 may report a connection's end before sending its last messages, so its messages
    // are never refused as superseded.
    let has_any = |edge: &Edge| edge.is_publish_backlog(cx.now, origin.seq) || roster.has_replaced(from);
    roster.edges.get(from).is_some_and(|edge| has_any(edge) && edge.supports(Feature::MessageOrder))
        && cx.tables.has(Feature::MessageOrder)
}

fn is_replaced(cx: &Context, roster: &Roster, from: NodeId, app: AppId, terminal: &TerminalId) -> bool {
    roster.is_replaced(from, app, terminal)
        || roster.bound_as(&cx.tables, app, terminal).is_some_and(|(_, bound)| bound.edge != from)
}

pub(super) fn published(
    cx: &mut Context,
    edges: &Edges,
    relay: &Relay,
    dispatch: &mut Dispatch,
    publishing: Publishing,
    result: ProposalResult,
) {
    let Publishing { link, seq, refused, topic, publisher } = publishing;
    delays::announce(cx, (link, seq), result.iter().enumerate());
    await_outcome(cx, &mut dispatch.precedence, publisher, &result);
    // Match the best-effort filters at the commit, as dispatch does. A filter that a client added just before
    // its PUBLISH may have reached the leader after that PUBLISH.
    let best_effort_edges = || topic.iter().flat_map(|(app, topic)| relay.best_effort_edges(*app, topic));
    match (publisher, &result) {
        (Some(publisher), &Ok(Applied::Relayed { position, is_refused })) => {
            let result = if is_refused { Err(RefuseReason::Quota) } else { Ok(PublishOutcome::Accepted) };
            return dispatch.answer_after(position, link, publisher, Published { seq, result });
        }
        (Some(publisher), &Ok(Applied::Accepted { push, .. })) => {
            dispatch.precedence.answered(publisher, push);
            // The response must follow the delivery to the publisher's own edge. After the response, that
            // edge may remove the publisher's best-effort subscription without asking the leader.
            let own = edges.on(link).filter(|(_, edge)| edge.supports(Feature::MessageOrder));
            if own.is_some_and(|(own, _)| best_effort_edges().any(|node| node == own)) {
                let answer = Published { seq, result: Ok(PublishOutcome::Accepted) };
                return dispatch.answer_after(push, link, publisher, answer);
            }
        }
        (Some(publisher), _) if topic.is_some() => {
            dispatch.precedence.answered(publisher, cx.tables.applied().last_push);
        }
        // The leader refused to log this QoS 0 message, for example because its disk is nearly full. On receiving
        // `Unavailable`, the edge relays the message itself. Send that response after the earlier pushes, so that the
        // message cannot overtake them.
        (Some(publisher), &Ok(Applied::Done))
            if refused == Some(RefuseReason::Quota)
                && cx.tables.has(Feature::LoggedRefusals)
                && edges.on(link).is_some_and(|(_, edge)| edge.supports(Feature::LoggedRefusals)) =>
        {
            let last_push = cx.tables.applied().last_push;
            dispatch.precedence.raise(publisher, last_push);
            let answer = Published { seq, result: Err(RefuseReason::Unavailable) };
            return dispatch.answer_after(last_push, link, publisher, answer);
        }
        // This response carries no position among the pushes, so the edge orders the publisher's next QoS 0 messages
        // after all pushes that it has seen. Do the same here.
        (Some(publisher), _) => dispatch.precedence.raise(publisher, cx.tables.applied().last_push),
        (None, _) => {}
    }
    let result = match (result, refused) {
        // The command was proposed before, and the tables record whether it was refused then.
        (Ok(Applied::Duplicate), _)
            if let Some(reason) = refused_before(cx, edges, link, Lane::Publish, seq) =>
        {
            Err(reason)
        }
        (Ok(Applied::Done), Some(reason)) => Err(reason),
        (Ok(Applied::Accepted { audience: 0, repeated: false, .. }), _)
            if best_effort_edges().next().is_none() =>
        {
            Ok(PublishOutcome::NoSubscribers)
        }
        (Ok(Applied::Reported { known: 0 }), _) => Ok(PublishOutcome::NoSubscribers),
        (Ok(Applied::Reported { .. }), _) => Ok(PublishOutcome::Accepted),
        (Ok(Applied::Accepted { .. } | Applied::Done | Applied::Duplicate), _) => {
            Ok(PublishOutcome::Accepted)
        }
        (Ok(Applied::Refused(refusal)), _) => Err(refusal.reason()),
        (failed, _) => return give_up_link(cx, link, &failed),
    };
    cx.out.push(Action::Published(link, Published { seq, result }));
}

/// If the outcome of a proposal is unknown, keeps its push counted as in progress in `precedence` until a
/// later entry is applied. The push may still be committed, and its publisher's later QoS 0 messages must not
/// overtake it.
fn await_outcome(
    cx: &mut Context,
    precedence: &mut Precedence,
    publishers: impl IntoIterator<Item = Slot>,
    result: &ProposalResult,
) {
    if !matches!(result, Err(ProposeError::Unknown(_))) {
        return;
    }
    let publishers: Vec<Slot> = publishers.into_iter().collect();
    if !publishers.is_empty() {
        publishers.iter().for_each(|publisher| precedence.proposed(*publisher));
        let waiting = Waiting::FailedPublishes(publishers);
        cx.out.propose_until_applied(Command::own(CommandBody::Nothing), waiting);
    }
}

pub(super) fn receipts(
    cx: &mut Context,
    roster: &Roster,
    shares: &mut Shares,
    withheld: &mut Withheld,
    link: LinkId,
    mut receipts: Receipts,
) {
    let Some(origin) = origin(&roster.edges, link, Lane::Receipts, receipts.seq) else { return };
    drops::screen(cx, roster, withheld, origin.edge, &mut receipts.items);
    cx.timings.heard(cx.now.log_ms, &receipts.items);
    shares.note_unacknowledged(cx, origin.edge, &receipts.items);
    let mut items = receipts.items.clone();
    // Do not act on `Unacknowledged` at the commit: the push stays pending, and may be handed to the terminal's next
    // connection before then.
    receipts.items.retain(|item| item.outcome != Outcome::Unacknowledged);
    if !cx.tables.has(Feature::ExactOutcomes) {
        items.retain(|item| item.outcome != Outcome::Unacknowledged);
    }
    shares.screen(&mut items);
    let steps = shares.screen_steps(cx, roster, (origin.edge, link), &receipts);
    let body = CommandBody::RecordReceipts { items, steps };
    let waiting = Waiting::Receipts(origin.edge, link, receipts);
    cx.out.propose(Command { origin: Some(origin), body }, waiting);
}

/// Acts on committed receipts, and confirms them to the edge. Returns `false` if they were not applied or their link
/// has closed.
pub(super) fn receipts_committed(
    cx: &mut Context,
    flight: &mut InFlightPushes<'_>,
    (node, link): (NodeId, LinkId),
    receipts: &mut Receipts,
    result: &ProposalResult,
) -> bool {
    let Ok(Applied::Done | Applied::Duplicate) = result else {
        give_up_link(cx, link, result);
        return false;
    };
    // A share's push may have been assigned again during the commit.
    flight.shares.screen(&mut receipts.items);
    for item in &receipts.items {
        // Every outcome ends the delivery: an edge that has not written a push has discarded it.
        flight.handed.settle(item.push, &item.terminals);
    }
    // Update the shares even if the link has closed, because the edge does not repeat committed receipts.
    flight.shares.receipts_committed(cx, flight.roster, flight.handed, node, receipts);
    if flight.roster.edges.link(node) != Some(link) {
        return false;
    }
    cx.out.push(Action::Committed(link, Committed { seq: receipts.seq }));
    true
}

/// Closes the link of an edge whose numbered command was not applied. Normally the edge then resumes on a new link, and
/// sends its lanes again.
///
/// If apply found a gap in the sequence numbers, the edge is told to begin a new incarnation. A failed
/// proposal cannot have caused the gap, because it closes the link. So the log must have lost commands that
/// the edge saw committed and cannot resend, as after `cluster accept-loss`.
fn give_up_link(cx: &mut Context, link: LinkId, result: &ProposalResult) {
    if matches!(result, Ok(Applied::Gap(_))) {
        let reason = "the cluster has lost commands that it had confirmed to this edge".to_owned();
        cx.out.control(link, LeaderControl::Refused { reason, incarnation_over: true });
    }
    cx.out.close(link);
}

/// Rebuilds from the current session the result of a subscription change that was committed under an earlier leader or
/// link. The change's own command index is unknown, so the current one is used. A message may then arrive both as
/// retained and as live, but none is missed.
fn changed_before(tables: &Tables, app: AppId, terminal: &TerminalId) -> Option<Changed> {
    let no = tables.terminal_no(app, terminal)?;
    Some(Changed {
        no,
        session: tables.session(no)?.session,
        index: tables.command_index(),
        last_push: tables.applied().last_push,
        is_new: false,
    })
}

/// Returns the command to propose in place of a refused one. It consumes the sequence number, so that the lane has no
/// gap.
fn refusal(cx: &Context, reason: RefuseReason) -> CommandBody {
    if cx.tables.has(Feature::LoggedRefusals) { CommandBody::Refuse(reason) } else { CommandBody::Nothing }
}

/// Returns why an earlier proposal of a command was refused, if it was.
fn refused_before(cx: &Context, edges: &Edges, link: LinkId, lane: Lane, seq: u64) -> Option<RefuseReason> {
    cx.tables.refusals(&origin(edges, link, lane, seq)?).get(0).err()
}

fn origin(edges: &Edges, link: LinkId, lane: Lane, seq: u64) -> Option<Origin> {
    let (edge, state) = edges.on(link)?;
    Some(Origin { edge, incarnation: state.incarnation, lane, seq })
}

fn holder(origin: &Origin, app: AppId, terminal: &TerminalId, bind_no: u64) -> Holder {
    Holder { app, terminal: terminal.clone(), edge: origin.edge, incarnation: origin.incarnation, bind_no }
}
