//! Sends terminals' messages to the leader in the publish lane, and tracks each until the leader has responded.

use std::{collections::HashMap, sync::atomic::Ordering};

use cluster_proto::{
    EdgeMs, Feature, TerminalId,
    event::Witnessed,
    link::{
        AppReceipts, Inbound, Order, Publish, PublishBody, PublishOutcome, PublishResult, RefuseReason,
        RetainedLeft, WillRenewal,
    },
};
use fabric_core::{
    link::Unanswered,
    mqtt::{MessageHandle as _, RequestNo},
};
use metrics::counter;

use super::{
    chains::{self, Chains},
    context::Context,
    link::Link,
    transients::Transients,
};
use crate::{
    codec::Outgoing,
    messages::{BundledPublishes, ConnId, PubRels, Requester, ToHub, ToShard, Untracked},
    metrics as names,
};

/// While this many publishes are uncommitted, a PUBLISH that needs the log is refused with Quota Exceeded,
/// or dropped if it has QoS 0.
pub(super) const PUBLISHES_MAX: usize = 64 * 1024;
/// Like `PUBLISHES_MAX`, in bytes.
const PUBLISHES_LEN_MAX: usize = 256 * 1024 * 1024;

/// While this many bundles or single publishes wait for their commits, shards delay small bundles briefly to
/// add more messages.
const COLLECTED_FROM: usize = 16;

/// The publishes that wait for their commit.
#[derive(Debug, Default)]
pub(super) struct Publishes {
    /// Keyed by the sequence number in the publish lane.
    pending: Unanswered<PendingPublish>,
    bytes: usize,
    /// The number of messages in the pending bundles, beyond one per bundle.
    bundled: usize,
    pub(super) retains: Retains,
    chains: Chains,
}

#[derive(Debug)]
struct PendingPublish {
    conn: ConnId,
    kind: PendingKind,
    size: usize,
}

/// The kind of a pending item, which determines how its response is handled.
#[derive(Debug)]
enum PendingKind {
    /// A PUBLISH or PUBREL whose session waits for the response.
    Single(RequestNo),
    /// A bundle of messages or of PUBRELs, for which sessions on the shard of `conn` wait.
    Bundle(BundleRequesters),
    /// A QoS 0 message that the leader orders among the pushes and then relays.
    Relay(RequestNo, Box<Untracked>),
    /// A retained QoS 0 message that is stored without `Relay`: below level 8, or if `ordered_qos0` is off. The
    /// session gets no response. See [`Retains`] for the requests that wait for the commit.
    Retain,
    /// Application receipts, with the session's request number if it waits for the response.
    AppReceipts(Option<RequestNo>),
    /// A QoS 0 message that is logged as an event. No session waits for it.
    Event,
    /// A record of which retained messages a session has yet to receive. Requests wait for it as for `Retain`.
    RetainedLeft,
    /// An update of whether the will may be published, after re-authentication. The response to AUTH waits
    /// for it.
    RenewWill,
}

/// The connection and request number of each message or PUBREL in a bundle.
#[derive(Debug)]
struct BundleRequesters {
    all: Vec<Requester>,
    /// One bit per entry of `all`, set once that request has had its response.
    answered: u64,
}

impl BundleRequesters {
    /// Returns a response for each request that has had none, except those whose bit is set in `deferred`.
    fn answer(&mut self, result: PublishResult, deferred: u64) -> Vec<(Requester, PublishResult)> {
        let skipped = self.answered | deferred;
        self.answered |= !deferred;
        let mut answers = Vec::with_capacity(self.all.len());
        for (index, requester) in self.all.iter().enumerate().filter(|(index, _)| skipped >> index & 1 == 0) {
            answers.push((
                *requester,
                if let Ok(PublishOutcome::Each(each)) = result { each.get(index) } else { result },
            ));
        }
        answers
    }
}

/// Sends responses to the shard of `conn`. Those for a connection that the leader has delayed are held back.
fn respond(
    cx: &mut Context,
    chains: &mut Chains,
    conn: ConnId,
    mut answers: Vec<(Requester, PublishResult)>,
) {
    answers.retain(|(requester, result)| {
        chains.answered(requester.0, *result);
        !cx.delays.hold(*requester, *result)
    });
    cx.respond(conn, ToShard::PublishedAll(answers));
}

/// The connections with uncommitted `Retain` or `RetainedLeft` commands, and the requests that they sent afterwards.
///
/// QoS 0 has no acknowledgement, so a terminal may subscribe right after it has published a retained message.
/// It must then receive that message ([MQTT-3.3.1-5]). But session requests use another stream than
/// publishes, and could overtake the message. So subscription changes and requests for retained messages wait
/// here until the commit. This is bounded, because a session has few outstanding requests.
#[derive(Debug, Default)]
pub(super) struct Retains(HashMap<ConnId, Retaining>);

#[derive(Debug, Default)]
struct Retaining {
    uncommitted: usize,
    held: Vec<ToHub>,
}

impl Retains {
    /// Holds `message` if its connection has an uncommitted `Retain` or `RetainedLeft`, and otherwise returns it.
    pub(super) fn hold(&mut self, conn: ConnId, message: ToHub) -> Option<ToHub> {
        match self.0.get_mut(&conn) {
            Some(retaining) => retaining.held.push(message),
            None => return Some(message),
        }
        None
    }

    fn begin(&mut self, conn: ConnId) {
        self.0.entry(conn).or_default().uncommitted += 1;
    }

    /// Records the response to a `Retain` or `RetainedLeft`. After the connection's last one, returns its held
    /// requests.
    fn end(&mut self, conn: ConnId) -> Vec<ToHub> {
        let Some(retaining) = self.0.get_mut(&conn) else { return Vec::new() };
        retaining.uncommitted -= 1;
        if retaining.uncommitted > 0 {
            return Vec::new();
        }
        self.0.remove(&conn).map(|retaining| retaining.held).unwrap_or_default()
    }

    /// Forgets a connection that has ended. Returns its held subscription changes, which the caller must
    /// still send, because the session may outlive the connection.
    pub(super) fn forget(&mut self, conn: ConnId) -> Vec<ToHub> {
        let mut held = self.0.remove(&conn).map(|retaining| retaining.held).unwrap_or_default();
        held.retain(|message| !matches!(message, ToHub::Retained { .. }));
        held
    }
}

impl Publishes {
    pub(super) fn len(&self) -> usize {
        self.pending.len() + self.retains.0.len()
    }

    pub(super) fn bundled(&self) -> usize {
        self.bundled
    }

    pub(super) fn update_load_flags(&self, cx: &Context) {
        let has_many = self.pending.len() >= COLLECTED_FROM;
        let is_full = self.messages() >= PUBLISHES_MAX / 4 * 3 || self.bytes >= PUBLISHES_LEN_MAX / 2;
        for (flag, is_set) in [(&cx.shared.has_many_publishes, has_many), (&cx.shared.is_lane_full, is_full)]
        {
            // Store only on a change, because a store invalidates the cache line for all shards.
            if flag.load(Ordering::Relaxed) != is_set {
                flag.store(is_set, Ordering::Relaxed);
            }
        }
    }

    fn messages(&self) -> usize {
        self.pending.len() + self.bundled
    }

    /// Responds to the messages of a bundle whose bit is not set in `deferred`. The bundle stays in the lane
    /// until the leader's second response.
    pub(super) fn answer_some(&mut self, cx: &mut Context, seq: u64, result: PublishResult, deferred: u64) {
        if let Some(PendingPublish { conn, kind: PendingKind::Bundle(requesters), .. }) =
            self.pending.get_mut(seq)
        {
            respond(cx, &mut self.chains, *conn, requesters.answer(result, deferred));
        }
    }

    /// Holds back the acknowledgements of the connections that have sent command `seq`. In a bundle, the bits of
    /// `messages` select the senders. See [`PublishOutcome::Delay`].
    pub(super) fn delay(&mut self, cx: &mut Context, seq: u64, messages: u64, ms: u16) {
        let until_ms = cx.now_ms + u64::from(ms);
        match self.pending.get_mut(seq) {
            Some(PendingPublish { kind: PendingKind::Bundle(requesters), .. }) => {
                let named = requesters.all.iter().enumerate().filter(|(index, _)| messages >> index & 1 == 1);
                named.for_each(|(_, (conn, _))| cx.delays.begin(*conn, until_ms));
            }
            Some(pending) => cx.delays.begin(pending.conn, until_ms),
            // The response has already arrived on the delivery stream.
            None => {}
        }
    }

    /// Records where the leader has ordered a QoS 0 message among the pushes. Call this before handling its
    /// response.
    pub(super) fn set_relayed_order(&mut self, seq: u64, order: Order) {
        if let Some(PendingPublish { kind: PendingKind::Relay(_, message), .. }) = self.pending.get_mut(seq) {
            message.order = order;
        }
    }
}

pub(super) struct Publisher<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) link: &'a mut Link,
    pub(super) state: &'a mut Publishes,
    pub(super) transients: &'a mut Transients,
    /// Whether the lane also holds connect events, disconnect events or `Mark`s.
    pub(super) has_events: bool,
}

impl Publisher<'_> {
    pub(super) fn publish(
        &mut self,
        conn: ConnId,
        request: RequestNo,
        terminal: TerminalId,
        body: PublishBody,
        size: usize,
        is_chained: bool,
    ) {
        let is_chained = is_chained && self.has_chains();
        let build = |state: &mut Publishes, seq| match is_chained {
            true => chains::behind(body, state.chains.add(&mut state.pending, conn, seq, 0)),
            false => body,
        };
        if !self.push_built(
            PendingPublish { conn, kind: PendingKind::Single(request), size },
            terminal,
            build,
        ) {
            if is_chained {
                self.state.chains.refuse(conn);
            }
            let refused = Err(RefuseReason::Quota);
            self.cx.respond(conn, ToShard::Published(conn, request, refused));
        }
    }

    fn has_chains(&self) -> bool {
        self.link.cluster_has(Feature::PublishChains)
    }

    pub(super) fn publish_bundle(&mut self, mut all: BundledPublishes) {
        let pubrels = all.pubrels.take();
        self.publish_messages(all);
        if let Some(PubRels { terminal, exchanges, requesters }) = pubrels
            && let Some(&(conn, _)) = requesters.first()
        {
            self.state.bundled += requesters.len() - 1;
            let kind = PendingKind::Bundle(BundleRequesters { all: requesters, answered: 0 });
            self.push_anyway(
                PendingPublish { conn, kind, size: 0 },
                terminal,
                PublishBody::PubRels(exchanges),
            );
        }
    }

    /// Sends a bundle, or refuses all its messages if the lane is already full. The last bundle that is
    /// admitted may exceed the limits.
    fn publish_messages(
        &mut self,
        BundledPublishes { messages, requesters, chained, options, .. }: BundledPublishes,
    ) {
        let bundle = messages.close();
        let (Some(&(conn, _)), Some(first)) = (requesters.first(), bundle.heads().next()) else { return };
        let terminal = first.terminal.clone();
        let mut requesters = BundleRequesters { all: requesters, answered: 0 };
        let chained = if self.has_chains() { chained } else { 0 };
        let is_full = self.state.messages() >= PUBLISHES_MAX || self.state.bytes >= PUBLISHES_LEN_MAX;
        let Publishes { pending, chains, bytes, bundled, .. } = &mut *self.state;
        if is_full {
            chains::among(&requesters.all, chained).for_each(|(_, conn)| chains.refuse(conn));
            return respond(self.cx, chains, conn, requesters.answer(Err(RefuseReason::Quota), 0));
        }
        let size = bundle.size();
        let seq = self.link.machine.publish_anyway(|seq| {
            let predecessors = chains.add_bundle(pending, &requesters.all, chained, seq);
            let body = match predecessors.is_empty() && options.is_empty() {
                true => PublishBody::Bundle(bundle),
                false => PublishBody::BundleWith(bundle, predecessors, options),
            };
            Publish { seq, terminal, body }
        });
        *bundled += requesters.all.len() - 1;
        *bytes += size;
        pending.push(seq, PendingPublish { conn, kind: PendingKind::Bundle(requesters), size });
    }

    pub(super) fn relay(
        &mut self,
        conn: ConnId,
        request: RequestNo,
        terminal: TerminalId,
        untracked: Untracked,
    ) {
        let message = untracked.message.message().clone();
        let size = message.size();
        let ttl_ms = untracked.expires_at_ms.map(|expires| expires.ms_since(self.cx.now_ms));
        let is_retained = message.retain;
        let body = PublishBody::Relay { message, ttl_ms, after: untracked.order.after };
        let pending = PendingPublish { conn, kind: PendingKind::Relay(request, Box::new(untracked)), size };
        if !self.push_publish(pending, terminal, body) {
            self.count_unlogged(is_retained);
            self.cx.respond(conn, ToShard::Published(conn, request, Err(RefuseReason::Quota)));
        }
    }

    /// Counts a QoS 0 message that is dropped because it could not be logged. Relaying it without the log
    /// could let it overtake its publisher's earlier messages.
    fn count_unlogged(&mut self, is_retained: bool) {
        counter!(names::RETAIN_REFUSED).increment(u64::from(is_retained));
        self.cx.count_dropped("refused");
    }

    pub(super) fn retain(
        &mut self,
        conn: ConnId,
        terminal: TerminalId,
        message: &Outgoing,
        expires_at_ms: Option<EdgeMs>,
    ) {
        let message = message.message().clone();
        let size = message.size();
        // A message that has already expired still replaces the previous retained message.
        let ttl_ms = expires_at_ms.map(|expires| expires.ms_since(self.cx.now_ms));
        let body = PublishBody::Retain { message, ttl_ms };
        if self.push_publish(PendingPublish { conn, kind: PendingKind::Retain, size }, terminal, body) {
            self.state.retains.begin(conn);
        } else {
            counter!(names::RETAIN_REFUSED).increment(1);
        }
    }

    pub(super) fn app_receipts(
        &mut self,
        conn: ConnId,
        request: Option<RequestNo>,
        terminal: TerminalId,
        receipts: AppReceipts,
    ) {
        let size = receipts.size();
        let pending = PendingPublish { conn, kind: PendingKind::AppReceipts(request), size };
        if self.push_publish(pending, terminal, PublishBody::AppReceipts(receipts)) {
            return;
        }
        counter!(names::APP_RECEIPTS, "result" => "ignored").increment(1);
        if let Some(request) = request {
            self.cx.respond(conn, ToShard::Published(conn, request, Err(RefuseReason::Quota)));
        }
    }

    pub(super) fn retained_left(&mut self, conn: ConnId, terminal: TerminalId, left: RetainedLeft) {
        // Hold the connection's requests for retained messages until this command commits. Otherwise the tables could
        // still list messages as unsent after the session has sent them.
        self.state.retains.begin(conn);
        let pending = PendingPublish { conn, kind: PendingKind::RetainedLeft, size: left.size() };
        self.push_anyway(pending, terminal, PublishBody::RetainedLeft(left));
    }

    pub(super) fn renew_will(&mut self, conn: ConnId, terminal: TerminalId, renewal: Box<WillRenewal>) {
        let pending = PendingPublish { conn, kind: PendingKind::RenewWill, size: renewal.size() };
        self.push_anyway(pending, terminal, PublishBody::RenewWill(renewal));
    }

    /// Sends a command regardless of the limits. Only for commands that must not be refused, and of which
    /// each connection has a bounded number.
    fn push_anyway(&mut self, pending: PendingPublish, terminal: TerminalId, body: PublishBody) {
        let seq = self.link.machine.publish_anyway(|seq| Publish { seq, terminal, body });
        self.state.bytes += pending.size;
        self.state.pending.push(seq, pending);
    }

    /// Logs a QoS 0 message as an event, or drops the event if the lane is half full. The other half is
    /// reserved for messages whose publishers wait for a response.
    pub(super) fn event(&mut self, conn: ConnId, terminal: TerminalId, message: &Outgoing) {
        let has_room = self.state.messages() < PUBLISHES_MAX / 2 && self.state.bytes < PUBLISHES_LEN_MAX / 2;
        let pending = PendingPublish { conn, kind: PendingKind::Event, size: message.message().size() };
        let body = || PublishBody::Event(Witnessed::Published(message.message().clone()));
        if !(has_room && self.push_publish(pending, terminal, body())) {
            counter!(names::EVENTS_DROPPED).increment(1);
        }
    }

    /// Sends a command, or returns `false` if the lane is full.
    fn push_publish(&mut self, pending: PendingPublish, terminal: TerminalId, body: PublishBody) -> bool {
        self.push_built(pending, terminal, |_, _| body)
    }

    /// Like [`Self::push_publish`], for a body that depends on its sequence number.
    fn push_built(
        &mut self,
        pending: PendingPublish,
        terminal: TerminalId,
        build: impl FnOnce(&mut Publishes, u64) -> PublishBody,
    ) -> bool {
        if self.state.messages() >= PUBLISHES_MAX || self.state.bytes + pending.size > PUBLISHES_LEN_MAX {
            return false;
        }
        let state = &mut *self.state;
        let publish = |seq| Publish { seq, terminal, body: build(state, seq) };
        // The link's own limit also counts connect and disconnect events. Bypass it while there are any, so
        // that a mass disconnect does not crowd out publishes.
        let seq = match self.has_events {
            true => Some(self.link.machine.publish_anyway(publish)),
            false => self.link.machine.publish(publish),
        };
        let Some(seq) = seq else { return false };
        self.state.bytes += pending.size;
        self.state.pending.push(seq, pending);
        true
    }

    pub(super) fn pubrel(
        &mut self,
        conn: ConnId,
        request: RequestNo,
        terminal: TerminalId,
        exchange: Inbound,
    ) {
        let pending = PendingPublish { conn, kind: PendingKind::Single(request), size: 0 };
        self.push_anyway(pending, terminal, PublishBody::PubRel(exchange));
    }

    /// Handles the response to command `seq` of the publish lane. Returns the requests that waited for it in
    /// [`Retains`], or `None` if [`super::events`] sent the command.
    pub(super) fn answered(
        &mut self,
        seq: u64,
        result: Option<Result<PublishOutcome, RefuseReason>>,
    ) -> Option<Vec<ToHub>> {
        let PendingPublish { conn, kind, size } = self.state.pending.answer(seq)?;
        self.state.bytes -= size;
        // `None` means that the response was lost with an earlier link. The command is committed, but whether
        // the message had subscribers is unknown.
        let result = result.unwrap_or(Ok(PublishOutcome::Accepted));
        if matches!(kind, PendingKind::Single(_)) {
            self.state.chains.answered(conn, result);
        }
        match kind {
            PendingKind::Single(request) if self.cx.delays.hold((conn, request), result) => {}
            PendingKind::Single(request) => self.cx.respond(conn, ToShard::Published(conn, request, result)),
            PendingKind::Bundle(mut requesters) => {
                self.state.bundled -= requesters.all.len() - 1;
                respond(self.cx, &mut self.state.chains, conn, requesters.answer(result, 0));
            }
            PendingKind::RetainedLeft => return Some(self.state.retains.end(conn)),
            PendingKind::RenewWill => self.cx.respond(conn, ToShard::WillRenewed(conn)),
            PendingKind::Relay(request, message) => match result {
                Ok(_) => self.transients.relayed(self.cx, conn, request, message.order),
                Err(RefuseReason::Stale) => {
                    self.cx.count_dropped("taken-over");
                    self.transients.relayed(self.cx, conn, request, message.order);
                }
                // `Unavailable` arrives on the delivery stream, behind the publisher's earlier messages. Other refusals
                // can overtake those messages, so relaying this one now could break their order. Drop it.
                Err(reason)
                    if reason != RefuseReason::Unavailable
                        && self.link.cluster_has(Feature::LoggedRefusals) =>
                {
                    self.count_unlogged(message.message.message().retain);
                    self.cx.respond(conn, ToShard::Published(conn, request, result));
                }
                Err(_) => self.transients.relay_unlogged(self.cx, self.link, conn, request, *message),
            },
            PendingKind::AppReceipts(request) => {
                let counted = result == Ok(PublishOutcome::Accepted);
                counter!(names::APP_RECEIPTS, "result" => if counted { "counted" } else { "ignored" })
                    .increment(1);
                if let Some(request) = request {
                    self.cx.respond(conn, ToShard::Published(conn, request, result));
                }
            }
            PendingKind::Event if result.is_err() => counter!(names::EVENTS_DROPPED).increment(1),
            PendingKind::Event => {}
            PendingKind::Retain => {
                if result.is_err() {
                    counter!(names::RETAIN_REFUSED).increment(1);
                }
                return Some(self.state.retains.end(conn));
            }
        }
        Some(Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conn(serial: u64) -> ConnId {
        ConnId { shard: 0, slot: 0, serial }
    }

    #[test]
    fn what_comes_behind_a_retained_message_waits_for_its_commit_and_keeps_its_order() {
        let mut retains = Retains::default();
        retains.begin(conn(1));
        retains.begin(conn(1));
        assert!(retains.hold(conn(1), ToHub::AllClosed).is_none());
        assert!(retains.hold(conn(2), ToHub::AllClosed).is_some(), "another connection does not wait");
        assert!(retains.end(conn(1)).is_empty());
        assert_eq!(retains.end(conn(1)).len(), 1);
        assert!(retains.hold(conn(1), ToHub::AllClosed).is_some());
    }

    #[test]
    fn a_message_that_was_refused_early_is_not_acknowledged_with_the_rest_of_its_bundle() {
        let mut requesters = BundleRequesters {
            all: (0..3).map(|serial| (conn(serial), RequestNo(1))).collect(),
            answered: 0,
        };
        let mut answer = |result, deferred| {
            let all = requesters.answer(Ok(result), deferred);
            all.iter().map(|((conn, _), result)| (conn.serial, result.is_ok())).collect::<Vec<_>>()
        };
        let mut each = cluster_proto::link::BundleResults::default();
        each.set(2, Err(RefuseReason::Quota));
        assert_eq!(answer(PublishOutcome::Each(each), 0b010), [(0, true), (2, false)]);
        assert_eq!(answer(PublishOutcome::Accepted, 0), [(1, true)]);
    }

    #[test]
    fn a_connection_that_is_gone_holds_nothing_up() {
        let mut retains = Retains::default();
        retains.begin(conn(1));
        retains.forget(conn(1));
        assert!(retains.end(conn(1)).is_empty());
    }

    #[test]
    fn a_held_unsubscribe_outlives_its_connection() {
        let mut retains = Retains::default();
        retains.begin(conn(1));
        let unsubscribe = ToHub::Unsubscribe {
            conn: conn(1),
            request: RequestNo(1),
            app: cluster_proto::AppId::DEFAULT,
            terminal: TerminalId::new("tv-1").expect("a valid id"),
            filters: vec!["news/#".to_owned()],
        };
        assert!(retains.hold(conn(1), unsubscribe).is_none());
        assert!(matches!(retains.forget(conn(1))[..], [ToHub::Unsubscribe { .. }]));
    }
}
