//! The MQTT state machine of one connection, from CONNECT to close. It does no I/O: the caller passes in packets, the
//! leader's replies and the time, and performs the resulting actions.

mod app_receipt;
mod auth;
mod bridge;
mod connack;
mod connect;
mod copies;
mod deliver;
mod early;
mod exchange;
mod extras;
mod flush;
mod live;
mod metadata;
mod order;
mod pending;
mod profile;
mod publish;
mod recall;
mod resume;
mod retain;
mod retained_first;
mod rewind;
mod sequence;
mod skip;
mod subscribe;
mod template;
mod will;

use std::sync::Arc;

use cluster_proto::{
    Assignment, EdgeMs, PushId, SessionId, TerminalNo,
    limits::{
        INFLIGHT_PER_TERMINAL_MAX, MQTT_PACKET_LEN_DEFAULT, SESSION_EXPIRY_MAX,
        SUBSCRIPTIONS_PER_SESSION_DEFAULT,
    },
    link::{PublishOutcome, RefuseReason, WillFate},
};

pub use self::auth::AUTH_METHOD;

use self::{connect::Opening, live::Live};
use super::{
    action::{Action, Close, Delivery, Grant, MessageHandle, Moment, RequestNo},
    deliveries::Feed,
    packet::{Disconnect, Malformed, Packet, ProtocolVersion},
    reason::{CloseCause, Reason},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionConfig {
    /// The time allowed from opening the network connection to CONNECT.
    pub connect_timeout_ms: u64,
    /// The time allowed from CONNECT to the binding, after which CONNECT is refused. See [`Session::prolong_binding`].
    pub bind_timeout_ms: u64,
    /// The longest Keep Alive; 0 means no limit. Enforced only for MQTT 5, whose CONNACK can state a shorter one.
    pub keep_alive_s_max: u16,
    /// The longest Session Expiry Interval. Before MQTT 5, sessions without Clean Session get this one.
    pub session_expiry_s_max: u32,
    /// The largest inbound packet, unless the cluster's limit is lower. The caller's decoder enforces both limits,
    /// and [`Session::limit_packets`] makes CONNACK announce the lower one.
    pub packet_len_max: u32,
    /// The edge's Receive Maximum: the most unfinished QoS 1 and 2 PUBLISH packets from one terminal.
    pub receive_maximum: u16,
    /// Whether an MQTT 5 terminal that exceeds the Receive Maximum is disconnected; otherwise reading pauses.
    pub strict_receive_maximum: bool,
    /// Whether a QoS 0 message goes through the log if it could otherwise overtake an earlier message of its
    /// publisher, or if it is retained. If `false`, it is always relayed directly.
    pub ordered_qos0: bool,
    /// Whether an MQTT 5 terminal gets a PUBLISH per matching Subscription Identifier, instead of one with them all.
    pub copy_per_subscription: bool,
    /// The most unacknowledged deliveries to one terminal, unless its Receive Maximum is lower.
    pub inflight_max: u16,
    /// Takes the place of `inflight_max` for the QoS 1 pushes of shares, if it is larger.
    pub shared_inflight_max: u16,
    /// The most topic aliases that a terminal may assign.
    pub topic_alias_maximum: u16,
    /// The most subscriptions of a session, until [`Session::limit_subscriptions`] is called.
    pub subscriptions_max: usize,
    pub response_information: Option<String>,
}

impl Default for SessionConfig {
    fn default() -> Self {
        Self {
            connect_timeout_ms: 10_000,
            bind_timeout_ms: 10_000,
            keep_alive_s_max: 0,
            session_expiry_s_max: SESSION_EXPIRY_MAX.as_secs() as u32,
            packet_len_max: MQTT_PACKET_LEN_DEFAULT as u32,
            receive_maximum: 128,
            strict_receive_maximum: false,
            ordered_qos0: true,
            copy_per_subscription: false,
            inflight_max: INFLIGHT_PER_TERMINAL_MAX as u16,
            shared_inflight_max: 0,
            topic_alias_maximum: 32,
            subscriptions_max: SUBSCRIPTIONS_PER_SESSION_DEFAULT,
            response_information: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    pub no: TerminalNo,
    pub session: SessionId,
    /// The number of the change's command, counted over the whole log, or a later number if the request was repeated.
    /// The new subscriptions request the retained messages up to this command, and receive later ones as published.
    pub index: u64,
    /// The last push before the command `index`; 0 if the leader does not report it.
    pub after: PushId,
}

#[derive(Clone, Debug, PartialEq)]
pub enum OfferResult<'a, M> {
    /// Write this PUBLISH. The message is borrowed, because cloning it for each subscriber would make the
    /// shards contend for its reference count.
    Deliver(Delivery<&'a M>),
    /// The message is dropped, and the caller should count that. Either the connection is full, or the
    /// message is forbidden, too large or expired.
    Dropped,
    /// The session is not live, or no subscription wants the message, for example because of No Local.
    NotWanted,
    /// The message has to wait: pass it to [`Session::queue_untracked`].
    Later,
}

/// The MQTT state machine of one connection. It follows the rules for a state machine in the crate's documentation.
///
/// ```text
///                CONNECT                handle_authenticated        handle_bound
///  AwaitConnect ─────────► Authenticating ─────────► Binding ─────────► Live
///       │  time-out, bad        │ refused               │ refused        │ DISCONNECT, lost, time-out,
///       │  bytes                │ CONNACK               │ CONNACK        │ broken rule, taken over …
///       ▼                       ▼                       ▼                ▼
///     Closed ◄──────────────────┴───────────────────────┴────────────────┘
/// ```
/// - *Inputs* are the methods that take `&mut self`. After `Closed`, none of them produces an action.
/// - *Outputs* are pushed to `out`, and must be performed in order. [`Action::Close`] is the last.
/// - *Back-pressure*: read packets only while [`Session::may_read`]; deliveries respect [`Moment::room`], and while
///   [`Session::has_waiting`] the caller calls [`Session::handle_writable`] when there is room again.
/// - *Time*: call [`Session::handle_timeout`] at or after [`Session::deadline`]. An earlier call does nothing.
/// - *Receipts*: a push is `Delivered` only after the terminal's PUBACK or PUBREC (I2). When a connection ends, a
///   written push is reported as `Unacknowledged` and stays owed. It is settled instead if it was withdrawn, or if it
///   is a share's QoS 2 push and the session ends too.
/// - *Exactly once*: a persistent session commits each step of a QoS 2 exchange before it writes the resulting packet
///   ([`Action::Step`], [`Action::PubRel`]). Other sessions keep their exchanges only in memory.
#[derive(Debug)]
pub struct Session<M> {
    cx: Context,
    stage: Stage<M>,
}

/// The configuration and identity of a connection, which all stages share.
#[derive(Debug)]
struct Context {
    config: Arc<SessionConfig>,
    version: ProtocolVersion,
    grant: Option<Box<Grant>>,
    /// The will's topic, for checking it against later rules. The leader keeps the will itself.
    will_topic: Option<Box<str>>,
    /// Whether CONNECT had an Authentication Method. Only [`AUTH_METHOD`] is accepted.
    enhanced: bool,
    /// Request Problem Information: whether Reason Strings are sent.
    problem_information: bool,
    /// Whether the client is another broker: see [`bridge`].
    is_bridge: bool,
    /// See [`Session::drop_denied_publishes`].
    drops_denied: bool,
    /// See [`Session::await_permissions`].
    awaits_permissions: bool,
    subscriptions_max: u32,
}

#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "nearly every connection is live: a box would only add an allocation to each"
)]
enum Stage<M> {
    /// No CONNECT has arrived yet. `random` is stored as bytes, because a `u128` would raise the alignment of every
    /// session.
    AwaitConnect {
        deadline_ms: EdgeMs,
        random: [u8; 16],
    },
    Authenticating(Box<Opening>),
    Binding(Box<Opening>),
    Live(Live<M>),
    Closed,
}

impl<M: MessageHandle> Session<M> {
    /// Creates the session of a newly opened connection. `random` is used for the id of a client that has none.
    pub fn new(config: Arc<SessionConfig>, now_ms: EdgeMs, random: u128) -> Self {
        let deadline_ms = now_ms.saturating_add(config.connect_timeout_ms);
        let cx = Context {
            subscriptions_max: u32::try_from(config.subscriptions_max).unwrap_or(u32::MAX),
            is_bridge: false,
            drops_denied: false,
            awaits_permissions: false,
            will_topic: None,
            config,
            version: ProtocolVersion::V311,
            grant: None,
            enhanced: false,
            problem_information: true,
        };
        Self { cx, stage: Stage::AwaitConnect { deadline_ms, random: random.to_le_bytes() } }
    }

    /// Returns the version in which to encode packets; meaningless before CONNECT.
    pub fn version(&self) -> ProtocolVersion {
        self.cx.version
    }

    /// Returns the version in which to decode packets, or `None` before CONNECT.
    pub fn decode_version(&self) -> Option<ProtocolVersion> {
        (!matches!(self.stage, Stage::AwaitConnect { .. })).then_some(self.cx.version)
    }

    /// Returns the terminal's grant once it is authenticated, even after the close.
    pub fn grant(&self) -> Option<&Grant> {
        self.cx.grant.as_deref()
    }

    /// Returns whether the session has accepted a will from CONNECT, even after the close.
    pub fn has_will(&self) -> bool {
        self.cx.will_topic.is_some()
    }

    /// Returns whether CONNACK was sent and the connection is open.
    pub fn is_live(&self) -> bool {
        matches!(self.stage, Stage::Live(_))
    }

    /// Returns whether CONNACK waits for the leader.
    pub fn is_binding(&self) -> bool {
        matches!(self.stage, Stage::Binding(_))
    }

    pub fn is_closed(&self) -> bool {
        matches!(self.stage, Stage::Closed)
    }

    /// Returns whether the next packet may be decoded. If not, the caller keeps the undecoded bytes.
    pub fn may_read(&self) -> bool {
        match &self.stage {
            Stage::AwaitConnect { .. } => true,
            Stage::Live(live) => live.may_read(&self.cx),
            Stage::Authenticating(_) | Stage::Binding(_) | Stage::Closed => false,
        }
    }

    /// Returns whether deliveries wait for room in the connection.
    pub fn has_waiting(&self) -> bool {
        !self.cx.awaits_permissions && self.live().is_some_and(Live::has_waiting)
    }

    pub fn no(&self) -> Option<TerminalNo> {
        self.live().map_or_else(|| self.grant().and_then(|grant| grant.no), |live| live.no)
    }

    pub fn session(&self) -> Option<SessionId> {
        self.live().and_then(|live| live.session)
    }

    /// Returns the terminal's Receive Maximum, capped at [`SessionConfig::inflight_max`], or `None` if it has stated no
    /// limit.
    pub fn receive_maximum(&self) -> Option<u16> {
        self.live()?.receive_maximum
    }

    /// Returns the ordinary push after which the next pull starts. It begins at 0, and a rewind resets it.
    pub fn after(&self) -> PushId {
        self.live().map_or(PushId(0), |live| live.deliveries.after.ordinary)
    }

    /// Returns whether the terminal was live when the link was lost, and the edge has discarded none of its pushes.
    /// Such a terminal is live again after the edge's resume.
    pub fn is_paused(&self) -> bool {
        self.live().is_some_and(|live| live.deliveries.feed == Feed::Paused)
    }

    /// Returns the pushes that are queued or unacknowledged, each with its share if any, for the edge's resume.
    pub fn in_flight(&self) -> impl Iterator<Item = (PushId, Option<TerminalNo>)> + '_ {
        self.live().into_iter().flat_map(Live::in_flight)
    }

    /// Returns the leader's assignment number for a share's push that is still queued, or `None` once the
    /// push is written.
    pub fn assignment(&self, push: PushId, share: TerminalNo) -> Option<Assignment> {
        let mut queue = self.live()?.deliveries.queue.iter();
        queue.find(|it| it.queued.head.id() == push && it.share() == Some(share))?.queued.shared?.assignment
    }

    /// Returns the subscriptions in effect: each filter as subscribed, and whether it is best effort.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&str, bool)> + '_ {
        self.live()
            .into_iter()
            .flat_map(|live| live.subscriptions.iter().map(|held| (&*held.filter, held.best_effort)))
    }

    /// Returns when to call [`Session::handle_timeout`]. Any input may change this time.
    pub fn deadline(&self) -> Option<EdgeMs> {
        match &self.stage {
            Stage::AwaitConnect { deadline_ms, .. } => Some(*deadline_ms),
            Stage::Authenticating(opening) | Stage::Binding(opening) => Some(opening.deadline_ms),
            Stage::Live(live) => live.deadline(&self.cx),
            Stage::Closed => None,
        }
    }

    /// Handles a packet from the terminal. While [`Session::may_read`] is false, only a live session may be given
    /// packets, and only PINGREQ, PUBACK, PUBREC or PUBCOMP.
    pub fn handle_packet(&mut self, at: Moment, packet: Packet, out: &mut Vec<Action<M>>) {
        let result = match &mut self.stage {
            Stage::AwaitConnect { random, .. } => match packet {
                Packet::Connect(connect) => {
                    let random = u128::from_le_bytes(*random);
                    return self.handle_connect(at, *connect, random, out);
                }
                // [MQTT-3.1.0-1]: the first packet is CONNECT.
                _ => Err(CloseCause::Peer(Reason::PROTOCOL_ERROR)),
            },
            Stage::Authenticating(_) | Stage::Binding(_) => Err(CloseCause::Peer(Reason::PROTOCOL_ERROR)),
            Stage::Live(live) => live.handle_packet(&self.cx, at, packet, out),
            Stage::Closed => return,
        };
        self.end_if_err(result, out);
    }

    /// Sets the maximum number of subscriptions. Existing ones beyond it are kept.
    pub fn limit_subscriptions(&mut self, most: usize) {
        self.cx.subscriptions_max = u32::try_from(most).unwrap_or(u32::MAX);
    }

    /// Extends the keep-alive deadline when part of a packet has arrived, or a full connection has accepted bytes.
    pub fn handle_progress(&mut self, now_ms: EdgeMs, bytes: usize) {
        if let Stage::Live(live) = &mut self.stage {
            live.keep_alive.progress(now_ms, bytes);
        }
    }

    /// Sets whether a PUBLISH or will that the terminal may not publish is dropped without ending the connection.
    pub fn drop_denied_publishes(&mut self, drops: bool) {
        self.cx.drops_denied = drops;
    }

    pub fn handle_malformed(&mut self, malformed: Malformed, out: &mut Vec<Action<M>>) {
        if let Stage::AwaitConnect { .. } = self.stage {
            return self.refuse_first_packet(malformed, out);
        }
        self.end_with(CloseCause::Peer(malformed.reason), Farewell::because(malformed.what), out);
    }

    pub fn handle_connection_lost(&mut self, out: &mut Vec<Action<M>>) {
        self.end(CloseCause::ConnectionLost, out);
    }

    pub fn handle_timeout(&mut self, at: Moment, out: &mut Vec<Action<M>>) {
        if self.deadline().is_none_or(|deadline_ms| at.ms < deadline_ms) {
            return;
        }
        let cause = match &self.stage {
            Stage::AwaitConnect { .. } => CloseCause::ConnectTimeout,
            Stage::Authenticating(_) | Stage::Binding(_) => CloseCause::Refused(Reason::SERVER_UNAVAILABLE),
            Stage::Live(_) if self.cx.credential_expired(at.ms) => CloseCause::CredentialExpired,
            Stage::Live(_) => CloseCause::KeepAliveTimeout,
            Stage::Closed => return,
        };
        self.end(cause, out);
    }

    /// Returns whether the deadline has passed for a reason other than an expired credential. The caller
    /// should then read the socket before it calls [`Self::handle_timeout`], because a packet may be waiting.
    pub fn is_overdue(&self, now_ms: EdgeMs) -> bool {
        self.deadline().is_some_and(|deadline_ms| deadline_ms <= now_ms)
            && !self.cx.credential_expired(now_ms)
    }

    /// Closes the connection on the edge's initiative. A CONNECT that still waits for its CONNACK is refused.
    pub fn close(&mut self, cause: CloseCause, out: &mut Vec<Action<M>>) {
        self.end(cause, out);
    }

    /// Like `close`, but also gives an MQTT 5 terminal a Server Reference ([`CloseCause::UseAnotherServer`],
    /// [`CloseCause::ServerMoved`]).
    pub fn redirect(&mut self, cause: CloseCause, reference: Option<&str>, out: &mut Vec<Action<M>>) {
        self.end_with(cause, Farewell { text: None, reference }, out);
    }

    /// Handles the response to [`Action::Accept`], [`Action::PubRel`] and the other actions whose
    /// documentation says so.
    pub fn handle_published(
        &mut self,
        at: Moment,
        request: RequestNo,
        result: Result<PublishOutcome, RefuseReason>,
        out: &mut Vec<Action<M>>,
    ) {
        let Stage::Live(live) = &mut self.stage else { return };
        let result = live.handle_published(&self.cx, at, request, result, out);
        let result = result.and_then(|()| live.handle_deferred(&self.cx, at, out));
        self.end_if_err(result, out);
    }

    /// Handles the response to [`Action::Subscribe`] or [`Action::Unsubscribe`].
    pub fn handle_changed(
        &mut self,
        at: Moment,
        request: RequestNo,
        result: Result<Changed, RefuseReason>,
        out: &mut Vec<Action<M>>,
    ) {
        self.handle_request_result(at, request, result.map(Some), out);
    }

    /// Handles the response to [`Action::ConfirmFilters`].
    pub fn handle_filters_confirmed(&mut self, at: Moment, request: RequestNo, out: &mut Vec<Action<M>>) {
        if let Stage::Live(live) = &mut self.stage {
            live.is_first_confirmed = Some(true);
        }
        self.handle_request_result(at, request, Ok(None), out);
    }

    fn handle_request_result(
        &mut self,
        at: Moment,
        request: RequestNo,
        result: pending::RequestResult,
        out: &mut Vec<Action<M>>,
    ) {
        let Stage::Live(live) = &mut self.stage else { return };
        let result = live.handle_changed(&self.cx, at, request, result, out);
        let result = result.and_then(|()| live.handle_deferred(&self.cx, at, out));
        self.end_if_err(result, out);
    }

    fn live(&self) -> Option<&Live<M>> {
        match &self.stage {
            Stage::Live(live) => Some(live),
            _ => None,
        }
    }

    fn live_mut(&mut self) -> Option<(&Context, &mut Live<M>)> {
        match &mut self.stage {
            Stage::Live(live) => Some((&self.cx, live)),
            _ => None,
        }
    }

    fn end_if_err(&mut self, result: Result<(), CloseCause>, out: &mut Vec<Action<M>>) {
        if let Err(cause) = result {
            self.end(cause, out);
        }
    }

    fn end(&mut self, cause: CloseCause, out: &mut Vec<Action<M>>) {
        self.end_with(cause, Farewell::default(), out);
    }

    /// Sends CONNACK or DISCONNECT if the stage and version call for one, emits the last receipts, and closes.
    fn end_with(&mut self, cause: CloseCause, farewell: Farewell<'_>, out: &mut Vec<Action<M>>) {
        let farewell = Farewell { text: farewell.text.or(self.cx.denial_text(cause)), ..farewell };
        match std::mem::replace(&mut self.stage, Stage::Closed) {
            Stage::Closed => {}
            Stage::AwaitConnect { .. } => out.push(Action::Close(Close::unbound(cause, 0))),
            Stage::Authenticating(opening) | Stage::Binding(opening) => {
                if let Some(reason) = cause.connack_reason() {
                    self.push_refusal(reason, farewell, opening.packet_len_max, out);
                }
                // Report the requested expiry instead of 0, because the leader may have opened the session already.
                out.push(Action::Close(Close::unbound(cause, opening.session_expiry_s)));
            }
            Stage::Live(live) => {
                let is_told = self.cx.version.is_v5() && live.packet_len_max >= DISCONNECT_LEN;
                if let Some(reason) = cause.disconnect_reason().filter(|_| is_told) {
                    out.push(self.cx.disconnect(reason, farewell, live.packet_len_max));
                }
                let close = live.settle(cause, out);
                out.push(Action::Close(close));
            }
        }
    }
}

impl Close {
    /// Creates the close of a connection that never became live. Its will was not accepted ([MQTT-3.1.2-7]).
    fn unbound(cause: CloseCause, session_expiry_s: u32) -> Self {
        let bound = false;
        let will = WillFate::Discard;
        Self { cause, bound, session_expiry_s, will, unacknowledged: None }
    }
}

/// The size of a DISCONNECT with a reason code and no properties.
const DISCONNECT_LEN: u32 = 4;

/// The properties that accompany the reason code when an MQTT 5 connection is refused or closed.
#[derive(Clone, Copy, Debug, Default)]
struct Farewell<'a> {
    text: Option<&'a str>,
    reference: Option<&'a str>,
}

impl<'a> Farewell<'a> {
    fn because(text: &'a str) -> Self {
        Self { text: Some(text), reference: None }
    }
}

impl Context {
    fn enforces_receive_maximum(&self) -> bool {
        self.version.is_v5() && self.config.strict_receive_maximum
    }

    fn credential_expired(&self, now_ms: EdgeMs) -> bool {
        self.grant.as_ref().and_then(|grant| grant.expires_at_ms).is_some_and(|expires| expires <= now_ms)
    }

    /// Returns `text` as the Reason String, if the terminal wants one and a packet of `len` other bytes has room for it
    /// ([MQTT-3.1.2-29], [MQTT-3.14.2-3]).
    fn reason_string(&self, text: Option<&str>, len: usize, packet_len_max: u32) -> Option<String> {
        let fits = |text: &&str| len + 3 + text.len() <= packet_len_max as usize;
        text.filter(|_| self.problem_information && self.version.is_v5()).filter(fits).map(str::to_owned)
    }

    fn disconnect<M>(&self, reason: Reason, farewell: Farewell<'_>, packet_len_max: u32) -> Action<M> {
        // Reserve 6 bytes for the fixed header, the reason code and the Property Length.
        let len = 6 + farewell.reference.map_or(0, |reference| 3 + reference.len());
        let reason_string = self.reason_string(farewell.text, len, packet_len_max);
        let server_reference =
            farewell.reference.filter(|_| len <= packet_len_max as usize).map(str::to_owned);
        let session_expiry_s = None;
        let disconnect = Disconnect { reason, session_expiry_s, reason_string, server_reference };
        Action::Send(Packet::Disconnect(Box::new(disconnect)))
    }
}
