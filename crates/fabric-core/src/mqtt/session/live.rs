//! The state of a session after its CONNACK has been sent.

use cluster_proto::{
    DropReason, EdgeMs, Outcome, PushId, Qos, SessionId, TerminalNo,
    link::{Bound, Step, Unacknowledged, UnbindReason, WillFate},
};

use super::{
    Context,
    extras::Extras,
    pending::{Deferred, Pending, REQUESTS_MAX},
    sequence::Sequence,
};
use crate::mqtt::{
    action::{Action, Close, MessageHandle, Moment, RequestNo},
    aliases::Aliases,
    deliveries::{Deliveries, Origin},
    held::Subscriptions,
    in_flight::Phase,
    inbound::Inbound,
    keep_alive::KeepAlive,
    lazy_deque::LazyDeque,
    packet::{Disconnect, Packet},
    reason::{CloseCause, Reason},
    retained::Asks,
};

/// The most uncommitted messages of a connection after [`super::Session::stop_deferring`], when packets are read beyond
/// the edge's Receive Maximum. This is half of the edge's limit for all its connections.
const LAST_MESSAGES_MAX: usize = 32 * 1024;
/// Like `LAST_MESSAGES_MAX`, for unfinished QoS 1 and 2 exchanges. The limit is lower, because each new
/// packet id is compared with all earlier ones. Further messages are neither read nor acknowledged.
const LAST_EXCHANGES_MAX: u16 = 4_096;

/// A session whose CONNACK was sent. An idle one normally holds no heap memory except for its subscriptions and
/// topic aliases.
#[derive(Debug)]
pub(super) struct Live<M> {
    pub(super) no: Option<TerminalNo>,
    pub(super) session: Option<SessionId>,
    pub(super) session_expiry_s: u32,
    /// Whether the Session Expiry Interval was 0 at CONNECT, so that DISCONNECT may not raise it.
    expiry_was_zero: bool,
    /// Whether this persistent session has dropped a subscription that its permissions forbid. The tables may
    /// still have that subscription, so an UNSUBSCRIBE is committed even for a filter that the session does
    /// not know.
    pub(super) has_removed_forbidden: bool,
    pub(super) will: WillFate,
    pub(super) packet_len_max: u32,
    pub(super) receive_maximum: Option<u16>,
    pub(super) keep_alive: KeepAlive,
    pub(super) deliveries: Deliveries<M>,
    pub(super) skipped: Option<Box<AwaitedReceipts>>,
    pub(super) inbound: Inbound,
    pub(super) subscriptions: Subscriptions,
    /// The SUBSCRIBE and UNSUBSCRIBE packets that wait for the leader; at most [`REQUESTS_MAX`].
    pub(super) pending: LazyDeque<Pending>,
    /// A packet that waits for the responses to earlier ones: see [`super::order`]. `may_read` is false meanwhile.
    pub(super) deferred: Option<Box<Deferred>>,
    /// See [`super::Session::stop_deferring`].
    pub(super) has_stopped_deferring: bool,
    pub(super) sequence: Sequence,
    pub(super) asks: Option<Box<Asks>>,
    /// Whether an earlier connection recorded retained messages that it had not delivered. This connection
    /// must then replace that record when it ends, even with an empty one.
    pub(super) has_resumed_retained: bool,
    /// Whether the link to the leader is lost. Retained messages cannot be fetched then, so other messages do
    /// not wait for them.
    pub(super) is_link_lost: bool,
    /// Whether the SUBACK of a best-effort subscription waits for [`Action::ConfirmFilters`].
    pub(super) confirms_filters: bool,
    /// `Some(false)` while the first best-effort subscription waits for `Action::ConfirmFilters`; `None` before there
    /// is such a subscription.
    pub(super) is_first_confirmed: Option<bool>,
    pub(super) aliases: Option<Box<Aliases>>,
    /// The most topic aliases that the edge may assign.
    pub(super) alias_maximum: u16,
    pub(super) extras: Extras,
    pub(super) renewal: Renewal,
    pub(super) requests: Requests,
}

/// Receipts whose commit the session waits for: see [`super::skip`] and [`super::rewind`].
#[derive(Debug)]
pub(super) struct AwaitedReceipts {
    pub(super) request: RequestNo,
    /// The earliest dropped push, or the highest possible id if none was dropped. Only later pushes wait for the
    /// commit, so that drops of urgent pushes cannot starve earlier ordinary ones.
    pub(super) first: PushId,
    /// Whether the next pull waits too, because it would return pushes whose receipts are not committed yet.
    pub(super) delays_pull: bool,
}

/// The progress of a re-authentication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Renewal {
    None,
    /// The new credential is being checked.
    Checking,
    /// The will's permission under the new credential is being committed.
    Committing,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requests(u32);

impl Requests {
    pub(super) fn next(&mut self) -> RequestNo {
        self.0 = self.0.wrapping_add(1);
        RequestNo(self.0)
    }
}

impl<M: MessageHandle> Live<M> {
    pub(super) fn new(
        at: Moment,
        keep_alive_s: u16,
        window: u16,
        packet_len_max: u32,
        bound: &Bound,
    ) -> Self {
        let mut deliveries = Deliveries::new(window);
        if bound.no.is_some() {
            deliveries.fall_behind();
        }
        Self {
            no: bound.no,
            session: bound.session,
            session_expiry_s: bound.session_expiry_s,
            expiry_was_zero: bound.session_expiry_s == 0,
            has_removed_forbidden: false,
            will: WillFate::Publish,
            packet_len_max,
            receive_maximum: None,
            keep_alive: KeepAlive::new(keep_alive_s, at.ms),
            deliveries,
            skipped: None,
            inbound: Inbound::default(),
            subscriptions: Subscriptions::default(),
            pending: LazyDeque::default(),
            deferred: None,
            has_stopped_deferring: false,
            sequence: Sequence::default(),
            asks: None,
            has_resumed_retained: false,
            is_link_lost: false,
            confirms_filters: false,
            is_first_confirmed: None,
            aliases: None,
            alias_maximum: 0,
            extras: Extras::None,
            renewal: Renewal::None,
            requests: Requests::default(),
        }
    }

    /// Returns whether the session is persistent, so that each step of a QoS 2 exchange has to be committed.
    pub(super) fn is_persistent(&self) -> bool {
        self.session_expiry_s > 0 && self.session.is_some() && self.no.is_some()
    }

    pub(super) fn may_read(&self, cx: &Context) -> bool {
        // If exceeding the Receive Maximum disconnects the terminal, one more packet is read in order to
        // detect that.
        let most = usize::from(cx.config.receive_maximum) + usize::from(cx.enforces_receive_maximum());
        let has_last_room =
            || self.inbound.waiting() < LAST_MESSAGES_MAX && self.inbound.used() < LAST_EXCHANGES_MAX;
        let has_usual_room = self.inbound.waiting() < most && !self.inbound.is_probing();
        let room = has_usual_room || (self.has_stopped_deferring && has_last_room());
        room && self.pending.len() < REQUESTS_MAX && self.deferred.is_none()
    }

    pub(super) fn deadline(&self, cx: &Context) -> Option<EdgeMs> {
        let expires = cx.grant.as_ref().and_then(|grant| grant.expires_at_ms);
        // Keep Alive does not apply while the edge is not reading.
        let silence = self.keep_alive.deadline().filter(|_| self.may_read(cx));
        expires.into_iter().chain(silence).min()
    }

    pub(super) fn in_flight(&self) -> impl Iterator<Item = (PushId, Option<TerminalNo>)> + '_ {
        let given = self.deliveries.window.iter().filter(|entry| entry.is_open());
        let given = given.map(|entry| (entry.push, entry.share));
        let queued = self.deliveries.queue.iter().filter(|waiting| waiting.packet_id.is_none());
        let queued = queued.map(|waiting| (waiting.queued.head.id(), waiting.share()));
        given.chain(queued).filter(|(push, _)| !push.is_retained())
    }

    pub(super) fn handle_packet(
        &mut self,
        cx: &Context,
        at: Moment,
        packet: Packet,
        out: &mut Vec<Action<M>>,
    ) -> Result<(), CloseCause> {
        self.keep_alive.heard(at.ms);
        match packet {
            // The caller has ignored `may_read`.
            Packet::Publish(_) | Packet::Subscribe(_) | Packet::Unsubscribe(_) if self.deferred.is_some() => {
                Err(CloseCause::Peer(Reason::QUOTA_EXCEEDED))
            }
            Packet::Publish(publish) => self.publish_in_turn(cx, at, publish, out),
            Packet::PubRel(ack) => self.handle_pubrel(ack, out),
            Packet::PubAck(ack) => self.handle_puback(ack, out).map(|()| self.flush(cx, at, out)),
            Packet::PubRec(ack) => self.handle_pubrec(cx, at, ack, out),
            Packet::PubComp(ack) => self.handle_pubcomp(cx, at, ack, out),
            Packet::Subscribe(subscribe) => self.subscribe_in_turn(cx, at, subscribe, out),
            Packet::Unsubscribe(unsubscribe) => self.unsubscribe_in_turn(cx, unsubscribe, out),
            Packet::PingReq => {
                out.push(Action::Send(Packet::PingResp));
                Ok(())
            }
            Packet::Disconnect(disconnect) => Err(self.handle_disconnect(cx, &disconnect)),
            Packet::Auth(auth) => self.handle_auth(cx, *auth, out),
            // CONNECT is allowed only once ([MQTT-3.1.0-2]), and only a server sends the other packets.
            Packet::Connect(_)
            | Packet::ConnAck(_)
            | Packet::SubAck(_)
            | Packet::UnsubAck(_)
            | Packet::PingResp => Err(CloseCause::Peer(Reason::PROTOCOL_ERROR)),
        }
    }

    fn handle_disconnect(&mut self, cx: &Context, disconnect: &Disconnect) -> CloseCause {
        match disconnect.session_expiry_s {
            // DISCONNECT may not raise a Session Expiry Interval of 0 (section 3.14.2.2.2).
            Some(expiry_s) if expiry_s > 0 && self.expiry_was_zero => {
                return CloseCause::Peer(Reason::PROTOCOL_ERROR);
            }
            Some(expiry_s) => self.session_expiry_s = expiry_s.min(cx.config.session_expiry_s_max),
            None => {}
        }
        if disconnect.reason == Reason::SUCCESS {
            // Only a normal disconnection discards the will ([MQTT-3.14.4-3]).
            self.will = WillFate::Discard;
        }
        CloseCause::Disconnected
    }

    /// Emits the last receipts, removes the subscriptions from the caller's index, and returns the `Close`.
    pub(super) fn settle(mut self, cause: CloseCause, out: &mut Vec<Action<M>>) -> Close {
        self.leave_copies();
        let recorded = self.is_persistent();
        for entry in self.deliveries.window.iter() {
            // If the session ends, a share's QoS 2 push must not go to another member ([MQTT-4.8.2-5]).
            let is_exclusive = !recorded && entry.share.is_some() && entry.qos == Qos::ExactlyOnce;
            let is_settled = match entry.phase {
                Phase::Sent => is_exclusive || entry.withdrawn_at_s.is_some(),
                Phase::Ready => is_exclusive && entry.resumed,
                Phase::Begin(_) | Phase::Receive(_) | Phase::PubRelSent => false,
            };
            // A session that was persistent can end here, because its Session Expiry Interval was lowered to
            // 0. The push then gets the same status as if the session had expired later.
            let was_persistent = entry.resumed || !self.expiry_was_zero;
            let outcome = match entry.withdrawn_at_s {
                None if was_persistent => Outcome::Dropped(DropReason::SessionGone),
                _ => Outcome::Sent,
            };
            let may_be_written = is_settled || entry.phase == Phase::Sent;
            if may_be_written && !(is_settled && outcome == Outcome::Sent) {
                push_receipt(entry.push, entry.share, Outcome::Unacknowledged, out);
            }
            if is_settled {
                push_receipt(entry.push, entry.share, outcome, out);
            }
        }
        if recorded {
            self.leave_retained(out);
        }
        let unacknowledged = recorded.then(|| self.unacknowledged());
        if let count @ 1.. = self.deliveries.untracked_count() {
            out.push(Action::Dropped(count as u32));
        }
        for waiting in self.deliveries.queue.take() {
            let share = waiting.share();
            let push = waiting.queued.head.id();
            let is_resumed = waiting.origin == Origin::Resumed;
            let qos0 = waiting.queued.message.is_some_and(|message| message.message().qos == Qos::AtMostOnce);
            let outcome = match waiting.queued.shared {
                _ if push.is_retained() => continue,
                // An earlier connection may have written the push, so it is not given back. It stays with
                // this member if the session persists ([MQTT-4.8.2-4]). Otherwise the loop over the window
                // has settled it.
                Some(_) if is_resumed && (recorded || waiting.qos == Qos::ExactlyOnce) => continue,
                Some(shared) => {
                    // End the exchange that was begun for the push. The leader may assign the push to another
                    // member before this member's `Begin` is committed, and a later connection must not
                    // resume it.
                    if let Some(packet_id) = waiting.packet_id.filter(|_| !is_resumed) {
                        out.push(Action::Step { request: None, packet_id, step: Step::Complete });
                    }
                    shared.not_written_outcome()
                }
                // A QoS 0 push is only for terminals that are online.
                None if qos0 => Outcome::Dropped(DropReason::Offline),
                None => continue,
            };
            out.push(Action::Receipt { push, outcome, share });
        }
        self.pending.iter().filter_map(Pending::adding).for_each(|adding| adding.end_announcement(out));
        self.subscriptions.remove_all(out);
        // A revoked terminal's will is not published.
        let will =
            if cause == CloseCause::Unbound(UnbindReason::Revoked) { WillFate::Discard } else { self.will };
        Close { cause, bound: true, session_expiry_s: self.session_expiry_s, will, unacknowledged }
    }

    /// Returns the unacknowledged QoS 1 deliveries that this connection or an earlier one may have written, except the
    /// withdrawn ones ([MQTT-4.4.0-1]).
    fn unacknowledged(&self) -> Vec<Unacknowledged> {
        let Some(no) = self.no else { return Vec::new() };
        let written = self.deliveries.window.iter().filter(|entry| {
            let written = entry.phase == Phase::Sent || (entry.phase == Phase::Ready && entry.resumed);
            written && entry.qos == Qos::AtLeastOnce && entry.withdrawn_at_s.is_none()
        });
        written
            .map(|entry| Unacknowledged {
                packet_id: entry.packet_id,
                push: entry.push,
                target: entry.share.unwrap_or(no),
            })
            .collect()
    }
}

/// Emits a receipt, unless `push` is the id of a retained message or of a message without status.
pub(super) fn push_receipt<M>(
    push: PushId,
    share: Option<TerminalNo>,
    outcome: Outcome,
    out: &mut Vec<Action<M>>,
) {
    if !push.is_retained() {
        out.push(Action::Receipt { push, outcome, share });
    }
}
