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

/// What an operator may set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionConfig {
    /// Time from the network connection to CONNECT.
    pub connect_timeout_ms: u64,
    /// Time from CONNECT to the binding; then CONNECT is refused as server unavailable. See [`Session::prolong_binding`].
    pub bind_timeout_ms: u64,
    /// Longest keep alive; 0: any, and none. Only MQTT 5 can be told of a shorter one, so only there it is enforced.
    pub keep_alive_s_max: u16,
    /// Longest session expiry; what 3.1.1 sessions without Clean Session get.
    pub session_expiry_s_max: u32,
    /// Largest packet taken, unless [`Session::limit_packets`] lowers it. The decoder enforces it.
    pub packet_len_max: u32,
    /// QoS 1 and 2 PUBLISH packets of one terminal whose exchange is not over.
    pub receive_maximum: u16,
    /// An MQTT 5 terminal that exceeds the Receive Maximum is disconnected; otherwise reading pauses.
    pub strict_receive_maximum: bool,
    /// A QoS 0 message takes the log where its order needs that; otherwise it is always delivered at once.
    pub ordered_qos0: bool,
    /// An MQTT 5 terminal gets a PUBLISH for each matching Subscription Identifier; otherwise one PUBLISH carries them all.
    pub copy_per_subscription: bool,
    /// Pushes handed to one terminal and not acknowledged; its own Receive Maximum lowers it.
    pub inflight_max: u16,
    /// Takes the place of `inflight_max` for the QoS 1 pushes of shares, if it is larger.
    pub shared_inflight_max: u16,
    /// Topic aliases a terminal may use.
    pub topic_alias_maximum: u16,
    /// Most subscriptions of a session, until [`Session::limit_subscriptions`].
    pub subscriptions_max: usize,
    /// What an MQTT 5 terminal is told that asks for Response Information.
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

/// What a first or later subscription made of the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Changed {
    /// The terminal's number.
    pub no: TerminalNo,
    /// The replicated session.
    pub session: SessionId,
    /// Pushes and retained messages from this place in the log on reach the new subscriptions live.
    pub index: u64,
    /// The last push before that place; 0 if the leader does not say.
    pub after: PushId,
}

/// What became of a message without status.
#[derive(Clone, Debug, PartialEq)]
pub enum Shown<'a, M> {
    /// Write this PUBLISH. It borrows the message: a count of references that all shards share costs more than the rest.
    Deliver(Delivery<&'a M>),
    /// The connection cannot take it now, it is too large for the terminal, or it has expired: dropped, to be counted.
    Dropped,
    /// No subscription wants it (No Local, or it has just been given up).
    NotWanted,
    /// It has to wait: pass it to [`Session::show_later`].
    Later,
}

/// The MQTT session machine of one connection of one terminal. Pure: see the contract of a core in the crate's
/// documentation.
///
/// ```text
///                CONNECT                handle_authenticated        handle_bound
///  AwaitConnect ─────────► Authenticating ─────────► Binding ─────────► Live
///       │  time-out, bad        │ refused               │ refused        │ DISCONNECT, lost, time-out,
///       │  bytes                │ CONNACK               │ CONNACK        │ broken rule, taken over …
///       ▼                       ▼                       ▼                ▼
///     Closed ◄──────────────────┴───────────────────────┴────────────────┘
/// ```
/// - *Inputs* are the `handle_*` methods, `withdraw`, `show`, `link_*` and `close`. After `Closed` all of them do nothing.
/// - *Outputs* are pushed to `out`, and have to be done in order. [`Action::Close`] is the last.
/// - *Back-pressure*: read packets only while [`Session::may_read`]; deliveries respect [`Moment::room`], and while
///   [`Session::has_waiting`] the caller calls [`Session::handle_writable`] when there is room again.
/// - *Time*: call [`Session::handle_timeout`] at [`Session::deadline`], or later, or in vain.
/// - *Receipts*: Delivered only after the terminal's PUBACK or PUBREC (I2). A connection that ends leaves what is in
///   flight owed, without a receipt: nobody knows whether it arrived. Only what was withdrawn is answered then (Sent).
/// - *Exactly once*: in a session that outlives its connection each step of a QoS 2 exchange is committed before the
///   packet that follows from it is written ([`Action::Step`], [`Action::PubRel`]); otherwise memory is enough.
#[derive(Debug)]
pub struct Session<M> {
    cx: Context,
    stage: Stage<M>,
}

/// What is fixed once known.
#[derive(Debug)]
struct Context {
    config: Arc<SessionConfig>,
    version: ProtocolVersion,
    /// From authentication on.
    grant: Option<Box<Grant>>,
    /// The leader keeps the will; this is for checking it against later rules.
    will_topic: Option<Box<str>>,
    /// CONNECT had Authentication Method [`AUTH_METHOD`].
    enhanced: bool,
    /// Request Problem Information: reason strings are welcome.
    problem_information: bool,
    /// It is another broker: see [`bridge`].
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
    /// As a `u128`, `random` would raise the alignment of every session.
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
    /// A connection that was just opened. `random` becomes the id of a client that has none.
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

    // ------------------------------------------------------------ questions

    /// The version packets have to be written in; meaningless before CONNECT.
    pub fn version(&self) -> ProtocolVersion {
        self.cx.version
    }

    /// The version to decode packets in; `None` before CONNECT, which tells it.
    pub fn decode_version(&self) -> Option<ProtocolVersion> {
        (!matches!(self.stage, Stage::AwaitConnect { .. })).then_some(self.cx.version)
    }

    /// Who it is, from authentication on (after `Closed` too).
    pub fn grant(&self) -> Option<&Grant> {
        self.cx.grant.as_deref()
    }

    /// Whether CONNECT had a will (after `Closed` too).
    pub fn has_will(&self) -> bool {
        self.cx.will_topic.is_some()
    }

    /// Whether CONNACK was sent and the connection is open.
    pub fn is_live(&self) -> bool {
        matches!(self.stage, Stage::Live(_))
    }

    /// Whether CONNACK waits for the leader.
    pub fn is_binding(&self) -> bool {
        matches!(self.stage, Stage::Binding(_))
    }

    /// Whether everything is over.
    pub fn is_closed(&self) -> bool {
        matches!(self.stage, Stage::Closed)
    }

    /// Whether the next packet may be decoded. If not, bytes stay where they are until an answer has come.
    pub fn may_read(&self) -> bool {
        match &self.stage {
            Stage::AwaitConnect { .. } => true,
            Stage::Live(live) => live.may_read(&self.cx),
            Stage::Authenticating(_) | Stage::Binding(_) | Stage::Closed => false,
        }
    }

    /// Whether deliveries wait for room in the connection.
    pub fn has_waiting(&self) -> bool {
        !self.cx.awaits_permissions && self.live().is_some_and(Live::has_waiting)
    }

    /// The terminal's number, once it has one.
    pub fn no(&self) -> Option<TerminalNo> {
        self.live().map_or_else(|| self.grant().and_then(|grant| grant.no), |live| live.no)
    }

    /// The replicated session, once there is one.
    pub fn session(&self) -> Option<SessionId> {
        self.live().and_then(|live| live.session)
    }

    /// Returns the terminal's Receive Maximum within [`SessionConfig::inflight_max`], unless it has stated no limit.
    pub fn receive_maximum(&self) -> Option<u16> {
        self.live()?.receive_maximum
    }

    /// The last ordinary push queued here.
    pub fn after(&self) -> PushId {
        self.live().map_or(PushId(0), |live| live.deliveries.after.ordinary)
    }

    /// Whether it was live when the link was lost, and needs no pull if the leader learns what it holds. For Resume.
    pub fn is_paused(&self) -> bool {
        self.live().is_some_and(|live| live.deliveries.feed == Feed::Paused)
    }

    /// Pushes handed to this connection and not settled: written and not acknowledged, and queued; with the
    /// share a push is held for. For Resume.
    pub fn in_flight(&self) -> impl Iterator<Item = (PushId, Option<TerminalNo>)> + '_ {
        self.live().into_iter().flat_map(Live::in_flight)
    }

    /// Returns the assignment with which a share's push would be returned. A push that is written has none.
    pub fn assignment(&self, push: PushId, share: TerminalNo) -> Option<Assignment> {
        let mut queue = self.live()?.deliveries.queue.iter();
        queue.find(|it| it.queued.head.id() == push && it.share() == Some(share))?.queued.shared?.assignment
    }

    /// The subscriptions that are in effect: filter as subscribed, and whether this edge alone keeps it.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&str, bool)> + '_ {
        self.live()
            .into_iter()
            .flat_map(|live| live.subscriptions.iter().map(|held| (&*held.filter, held.best_effort)))
    }

    /// When to call [`Session::handle_timeout`]. Ask again after every input.
    pub fn deadline(&self) -> Option<EdgeMs> {
        match &self.stage {
            Stage::AwaitConnect { deadline_ms, .. } => Some(*deadline_ms),
            Stage::Authenticating(opening) | Stage::Binding(opening) => Some(opening.deadline_ms),
            Stage::Live(live) => live.deadline(&self.cx),
            Stage::Closed => None,
        }
    }

    // ------------------------------------------------------------ the terminal

    /// A packet came. Only while [`Session::may_read`]: the connection is closed otherwise.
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

    /// From now on it gets no more subscriptions than these. What it has beyond stays.
    pub fn limit_subscriptions(&mut self, most: usize) {
        self.cx.subscriptions_max = u32::try_from(most).unwrap_or(u32::MAX);
    }

    /// Bytes of a packet that is not complete have arrived, or a full connection has taken bytes.
    pub fn handle_progress(&mut self, now_ms: EdgeMs, bytes: usize) {
        if let Stage::Live(live) = &mut self.stage {
            live.keep_alive.progress(now_ms, bytes);
        }
    }

    /// Whether from now on a PUBLISH or will that the terminal may not publish is dropped without ending the connection.
    pub fn drop_denied_publishes(&mut self, drops: bool) {
        self.cx.drops_denied = drops;
    }

    /// Bytes came that are no packet.
    pub fn handle_malformed(&mut self, malformed: Malformed, out: &mut Vec<Action<M>>) {
        if let Stage::AwaitConnect { .. } = self.stage {
            return self.refuse_first_packet(malformed, out);
        }
        self.end_with(CloseCause::Peer(malformed.reason), Farewell::because(malformed.what), out);
    }

    /// The connection ended without DISCONNECT.
    pub fn handle_connection_lost(&mut self, out: &mut Vec<Action<M>>) {
        self.end(CloseCause::ConnectionLost, out);
    }

    /// Time has passed.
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

    /// Returns whether [`Self::handle_timeout`] would close the connection, and a packet could still prevent that.
    pub fn is_overdue(&self, now_ms: EdgeMs) -> bool {
        self.deadline().is_some_and(|deadline_ms| deadline_ms <= now_ms)
            && !self.cx.credential_expired(now_ms)
    }

    /// Ends the connection for a reason of ours. A CONNECT that was not answered yet is refused.
    pub fn close(&mut self, cause: CloseCause, out: &mut Vec<Action<M>>) {
        self.end(cause, out);
    }

    /// Ends the connection for a reason of ours, and tells an MQTT 5 terminal where else to go ([`CloseCause::UseAnotherServer`],
    /// [`CloseCause::ServerMoved`]).
    pub fn redirect(&mut self, cause: CloseCause, reference: Option<&str>, out: &mut Vec<Action<M>>) {
        self.end_with(cause, Farewell { text: None, reference }, out);
    }

    // ------------------------------------------------------------ answers

    /// The answer to [`Action::Accept`] and [`Action::PubRel`].
    pub fn handle_published(
        &mut self,
        at: Moment,
        request: RequestNo,
        result: Result<PublishOutcome, RefuseReason>,
        out: &mut Vec<Action<M>>,
    ) {
        let Stage::Live(live) = &mut self.stage else { return };
        let result = live.handle_published(&self.cx, at, request, result, out);
        let result = result.and_then(|()| live.go_on(&self.cx, at, out));
        self.end_if_err(result, out);
    }

    /// The answer to [`Action::Subscribe`] and [`Action::Unsubscribe`].
    pub fn handle_changed(
        &mut self,
        at: Moment,
        request: RequestNo,
        result: Result<Changed, RefuseReason>,
        out: &mut Vec<Action<M>>,
    ) {
        self.handle_request_result(at, request, result.map(Some), out);
    }

    /// The answer to [`Action::ConfirmFilters`].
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
        let result = result.and_then(|()| live.go_on(&self.cx, at, out));
        self.end_if_err(result, out);
    }

    // ------------------------------------------------------------ the end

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

    /// Says good-bye as the version has it, settles what has to be, and closes.
    fn end_with(&mut self, cause: CloseCause, farewell: Farewell<'_>, out: &mut Vec<Action<M>>) {
        let farewell = Farewell { text: farewell.text.or(self.cx.denial_text(cause)), ..farewell };
        match std::mem::replace(&mut self.stage, Stage::Closed) {
            Stage::Closed => {}
            Stage::AwaitConnect { .. } => out.push(Action::Close(Close::unbound(cause, 0))),
            Stage::Authenticating(opening) | Stage::Binding(opening) => {
                if let Some(reason) = cause.connack_reason() {
                    self.push_refusal(reason, farewell, opening.packet_len_max, out);
                }
                // The answer to the Bind may be on its way: the session then outlives this connection as it asked.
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
    /// The end of a connection that was never told that it is bound. Its will was not accepted ([MQTT-3.1.2-7]).
    fn unbound(cause: CloseCause, session_expiry_s: u32) -> Self {
        let bound = false;
        let will = WillFate::Discard;
        Self { cause, bound, session_expiry_s, will, unacknowledged: None }
    }
}

/// A DISCONNECT with a reason code and no properties.
const DISCONNECT_LEN: u32 = 4;

/// What an MQTT 5 terminal is told beside the reason code.
#[derive(Clone, Copy, Debug, Default)]
struct Farewell<'a> {
    /// For people.
    text: Option<&'a str>,
    /// Where else to go.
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

    /// A Reason String, if it is welcome and fits beside `len` other bytes ([MQTT-3.1.2-29], [MQTT-3.14.2-3]).
    fn reason_string(&self, text: Option<&str>, len: usize, packet_len_max: u32) -> Option<String> {
        let fits = |text: &&str| len + 3 + text.len() <= packet_len_max as usize;
        text.filter(|_| self.problem_information && self.version.is_v5()).filter(fits).map(str::to_owned)
    }

    fn disconnect<M>(&self, reason: Reason, farewell: Farewell<'_>, packet_len_max: u32) -> Action<M> {
        // Fixed header, reason and length of the properties: below 6 bytes.
        let len = 6 + farewell.reference.map_or(0, |reference| 3 + reference.len());
        let reason_string = self.reason_string(farewell.text, len, packet_len_max);
        let server_reference =
            farewell.reference.filter(|_| len <= packet_len_max as usize).map(str::to_owned);
        let session_expiry_s = None;
        let disconnect = Disconnect { reason, session_expiry_s, reason_string, server_reference };
        Action::Send(Packet::Disconnect(Box::new(disconnect)))
    }
}
