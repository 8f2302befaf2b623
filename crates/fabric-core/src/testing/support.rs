//! The fixture for session tests, and helpers that build packets and check actions.

use std::sync::Arc;

pub use crate::mqtt::{
    AUTH_METHOD, Action, Alias, AuthRefusal, Changed, Close, CloseCause, Delivery, Grant, Malformed,
    Matching, Moment, OfferResult, Packet, Permissions, ProtocolVersion, Queued, Reason, RequestNo,
    RetainedPublish, Session, SessionConfig, Shared,
    packet::{
        Ack, Auth, ConnAck, Connect, ConnectProperties, Disconnect, Publish, Subscribe, SubscribeFilter,
        Unsubscribe, Will,
    },
};
use bytes::Bytes;
pub use cluster_proto::{
    AppId, DropReason, EdgeMs, Epoch, Message, MessageProperties, Outcome, PushHead, PushId, PushKind, Qos,
    SessionId, TerminalId, TerminalNo,
    limits::{INFLIGHT_PER_TERMINAL_MAX, OWED_PER_PULL_MAX, QUEUED_PER_TERMINAL_MAX},
    link::{
        After, Bound, Outbound, OutboundStage, PublishOutcome, RefuseReason, Step, Subscription,
        SubscriptionOptions, Unacknowledged, UnbindReason, WillFate,
    },
};

pub type Out = Action<Arc<Message>>;

pub const V31: ProtocolVersion = ProtocolVersion::V31;
pub const V311: ProtocolVersion = ProtocolVersion::V311;
pub const V5: ProtocolVersion = ProtocolVersion::V5;

pub const QOS0: Qos = Qos::AtMostOnce;
pub const QOS1: Qos = Qos::AtLeastOnce;
pub const QOS2: Qos = Qos::ExactlyOnce;

pub const ROOM: usize = 64 * 1024 * 1024;
/// The number of the terminal under test.
pub const NO: TerminalNo = TerminalNo(7);
/// The number of a share.
pub const SHARE: TerminalNo = TerminalNo(99);

pub struct Terminal {
    pub session: Session<Arc<Message>>,
    pub now: EdgeMs,
    pub room: usize,
}

impl Terminal {
    pub fn new(config: SessionConfig) -> Self {
        Self { session: Session::new(Arc::new(config), EdgeMs(0), 0xABC), now: EdgeMs(0), room: ROOM }
    }

    /// Returns a terminal with a persistent session that has received CONNACK and caught up.
    pub fn live(version: ProtocolVersion) -> Self {
        Self::live_with(connect(version), bound())
    }

    /// Like `live`, but the session ends with its connection.
    pub fn passing(version: ProtocolVersion) -> Self {
        let (session, no) = (Some(SessionId(1)), Some(NO));
        Self::live_with(connect(version), Bound { session, no, ..bound_clean() })
    }

    pub fn live_with(connect: Connect, bound: Bound) -> Self {
        let mut terminal = Self::bound(connect, bound);
        terminal.catch_up();
        terminal
    }

    /// Returns a terminal that has received CONNACK, and whose first pull is pending.
    pub fn bound(connect: Connect, bound: Bound) -> Self {
        let mut terminal = Self::opened(connect, grant());
        terminal.bind(bound);
        assert!(terminal.session.is_live());
        terminal
    }

    /// Returns a terminal that is authenticated but not bound yet.
    pub fn opened(connect: Connect, grant: Grant) -> Self {
        let mut terminal = Self::new(SessionConfig::default());
        terminal.connect(connect);
        terminal.answer(|session, at, out| session.handle_authenticated(at, Ok(grant), out));
        terminal
    }

    /// Returns a live MQTT 5 terminal that is disconnected if it exceeds the Receive Maximum.
    pub fn strict(bound: Bound) -> Self {
        let mut terminal =
            Self::new(SessionConfig { strict_receive_maximum: true, ..SessionConfig::default() });
        terminal.connect(connect(V5));
        terminal.answer(|session, at, out| session.handle_authenticated(at, Ok(grant()), out));
        terminal.bind(bound);
        terminal.catch_up();
        terminal
    }

    pub fn restricted(version: ProtocolVersion, permissions: Permissions) -> Self {
        let mut terminal = Self::opened(connect(version), Grant { permissions, ..grant() });
        terminal.bind(bound());
        terminal
    }

    pub fn at(&self) -> Moment {
        Moment { ms: self.now, room: self.room }
    }

    pub fn answer(
        &mut self,
        input: impl FnOnce(&mut Session<Arc<Message>>, Moment, &mut Vec<Out>),
    ) -> Vec<Out> {
        let (at, mut out) = (self.at(), Vec::new());
        input(&mut self.session, at, &mut out);
        // `PublishDenied` only feeds a metric and the log.
        out.retain(|action| !matches!(action, Action::PublishDenied { .. }));
        out
    }

    // -------------------------------------------------------- inputs from the terminal

    pub fn send(&mut self, packet: Packet) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_packet(at, packet, out))
    }

    pub fn connect(&mut self, connect: Connect) -> Vec<Out> {
        self.send(Packet::Connect(Box::new(connect)))
    }

    pub fn publish(&mut self, publish: Publish) -> Vec<Out> {
        self.send(Packet::Publish(Box::new(publish)))
    }

    pub fn puback(&mut self, packet_id: u16) -> Vec<Out> {
        self.send(Packet::PubAck(ack(packet_id)))
    }

    pub fn pubrec(&mut self, packet_id: u16) -> Vec<Out> {
        self.send(Packet::PubRec(ack(packet_id)))
    }

    pub fn pubrel(&mut self, packet_id: u16) -> Vec<Out> {
        self.send(Packet::PubRel(ack(packet_id)))
    }

    pub fn pubcomp(&mut self, packet_id: u16) -> Vec<Out> {
        self.send(Packet::PubComp(ack(packet_id)))
    }

    pub fn lose(&mut self) -> Vec<Out> {
        self.answer(|session, _, out| session.handle_connection_lost(out))
    }

    pub fn tick(&mut self, to_ms: u64) -> Vec<Out> {
        self.now = EdgeMs(to_ms);
        self.answer(|session, at, out| session.handle_timeout(at, out))
    }

    // -------------------------------------------------------- inputs from the leader

    pub fn authenticate(&mut self) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_authenticated(at, Ok(grant()), out))
    }

    pub fn bind(&mut self, bound: Bound) -> Vec<Out> {
        self.resume(bound, Vec::new())
    }

    /// Binds a session that resumes the deliveries in `outbound`.
    pub fn resume(&mut self, bound: Bound, outbound: Vec<Queued<Arc<Message>>>) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_bound(at, Ok((bound, outbound)), out))
    }

    pub fn catch_up(&mut self) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_owed(at, [], true, out))
    }

    pub fn push(&mut self, id: u64) -> Vec<Out> {
        self.queue(queued(id, message(QOS1)))
    }

    pub fn queue(&mut self, queued: Queued<Arc<Message>>) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_push(at, queued, out))
    }

    pub fn recorded(&mut self, request: RequestNo) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_recorded(at, request, out))
    }

    pub fn published(&mut self, request: RequestNo, outcome: PublishOutcome) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_published(at, request, Ok(outcome), out))
    }

    /// Completes the first request in `asked` as an accepted publish.
    pub fn accepted(&mut self, asked: &[Out]) -> Vec<Out> {
        self.published(request(asked), PublishOutcome::Accepted)
    }

    pub fn changed(&mut self, asked: &[Out]) -> Vec<Out> {
        let request = request(asked);
        self.answer(|session, at, out| session.handle_changed(at, request, Ok(changed()), out))
    }

    pub fn withdraw(&mut self, id: u64) -> Vec<Out> {
        self.answer(|session, at, out| session.withdraw(at, PushId(id), None, out))
    }

    pub fn payload(&mut self, id: u64, message: Option<Arc<Message>>) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_payload(at, PushId(id), message, out))
    }

    pub fn writable(&mut self) -> Vec<Out> {
        self.answer(|session, at, out| session.handle_writable(at, out))
    }

    // -------------------------------------------------------- subscriptions

    /// Subscribes, commits the change if one is requested, and returns the resulting actions.
    pub fn subscribed(&mut self, filters: Vec<SubscribeFilter>) -> Vec<Out> {
        let out = self.send(Packet::Subscribe(Subscribe { packet_id: 77, filters }));
        let asks = out.iter().any(|action| matches!(action, Action::Subscribe { .. }));
        if asks { self.changed(&out) } else { out }
    }
}

pub fn ack(packet_id: u16) -> Ack {
    Ack { packet_id, reason: Reason::SUCCESS }
}

pub fn changed() -> Changed {
    Changed { no: TerminalNo(1 << 31), session: SessionId(9), index: 40, after: PushId(0) }
}

pub fn receipt(push: u64, outcome: Outcome) -> Out {
    Action::Receipt { push: PushId(push), outcome, share: None }
}

pub fn connect(version: ProtocolVersion) -> Connect {
    Connect {
        version,
        is_bridge: false,
        clean_start: false,
        keep_alive_s: 60,
        client_id: "tv-1".to_owned(),
        will: None,
        user_name: Some("default".to_owned()),
        password: Some(Bytes::from_static(b"token")),
        properties: ConnectProperties { session_expiry_s: Some(3600), ..ConnectProperties::default() },
    }
}

/// Returns an MQTT 5 CONNECT whose properties `change` has modified.
pub fn connect_with(change: impl FnOnce(&mut ConnectProperties)) -> Connect {
    let mut connect = connect(V5);
    change(&mut connect.properties);
    connect
}

pub fn grant() -> Grant {
    Grant {
        app: AppId::DEFAULT,
        terminal: TerminalId::new("tv-1").unwrap(),
        no: Some(NO),
        credential_issued_at: 1,
        signed_by: None,
        login: None,
        expires_at_ms: None,
        permissions: Permissions::everything(),
    }
}

/// Returns permissions that allow only these filters.
pub fn permissions(publish: &[&str], subscribe: &[&str]) -> Permissions {
    let owned = |filters: &[&str]| filters.iter().map(|filter| (*filter).to_owned()).collect::<Vec<_>>();
    Permissions::new(&grant().terminal, Some(&owned(publish)), Some(&owned(subscribe)))
}

pub fn bound() -> Bound {
    Bound {
        no: Some(NO),
        epoch: Epoch { term: 1, counter: 1 },
        session_present: false,
        session: Some(SessionId(1)),
        session_expiry_s: 3600,
        subscriptions: Vec::new(),
        inbound: Vec::new(),
        outbound: Vec::new(),
    }
}

/// Returns the binding of an unregistered client whose session ends with its connection.
pub fn bound_clean() -> Bound {
    Bound { no: None, session: None, session_expiry_s: 0, ..bound() }
}

pub fn message(qos: Qos) -> Arc<Message> {
    Arc::new(Message {
        app: AppId::DEFAULT,
        kind: PushKind::Topic,
        topic: "news/today".to_owned(),
        qos,
        payload: Bytes::from_static(b"hello"),
        properties: MessageProperties::default(),
        publisher: None,
        retain: false,
        tells_expiry: true,
    })
}

pub fn message_on(topic: &str, qos: Qos) -> Arc<Message> {
    Arc::new(Message { topic: topic.to_owned(), ..(*message(qos)).clone() })
}

pub fn queued(id: u64, message: Arc<Message>) -> Queued<Arc<Message>> {
    Queued::new(PushHead::new(PushId(id), EdgeMs::NEVER), Some(message))
}

pub fn urgent<M>(queued: Queued<M>) -> Queued<M> {
    Queued { head: queued.head.with_urgency(true), ..queued }
}

pub fn expiring<M>(at_ms: EdgeMs, queued: Queued<M>) -> Queued<M> {
    Queued { head: queued.head.with_expiry(at_ms), ..queued }
}

/// Returns the pull position after the ordinary push `last`, with no urgent push queued.
pub fn ordinary(last: u64) -> After {
    After { ordinary: PushId(last), ..After::default() }
}

/// Returns a push whose audience names the terminal, so that no subscription lowers its QoS.
pub fn identity(id: u64, qos: Qos) -> Queued<Arc<Message>> {
    queued(id, Arc::new(Message { kind: PushKind::Identity, ..(*message(qos)).clone() }))
}

/// Returns a push for `SHARE` that is assigned to this terminal.
pub fn shared(id: u64, qos: Qos) -> Queued<Arc<Message>> {
    Queued { shared: Some(Shared::new(SHARE, QOS2)), ..queued(id, message(qos)) }
}

pub fn publish(qos: Qos, packet_id: u16, topic: &str) -> Publish {
    Publish { qos, packet_id, topic: topic.to_owned(), ..Publish::default() }
}

pub fn subscribe(packet_id: u16, filters: &[(&str, Qos)]) -> Packet {
    let filters = filters.iter().map(|(filter, qos)| subscription(filter, *qos, Default::default()));
    Packet::Subscribe(Subscribe { packet_id, filters: filters.collect() })
}

pub fn subscription(filter: &str, qos: Qos, options: SubscriptionOptions) -> SubscribeFilter {
    SubscribeFilter { filter: filter.to_owned(), qos, options }
}

pub fn unsubscribe(packet_id: u16, filters: &[&str]) -> Packet {
    let filters = filters.iter().map(|filter| (*filter).to_owned()).collect();
    Packet::Unsubscribe(Unsubscribe { packet_id, filters })
}

pub fn replicated(filter: &str, qos: Qos) -> Subscription {
    Subscription { filter: filter.to_owned(), qos, options: SubscriptionOptions::default() }
}

// ------------------------------------------------------------ inspecting actions

pub fn connack(out: &[Out]) -> &ConnAck {
    let found = out.iter().find_map(|action| match action {
        Action::Send(Packet::ConnAck(connack)) => Some(&**connack),
        _ => None,
    });
    found.unwrap_or_else(|| panic!("no CONNACK in {out:?}"))
}

pub fn closed(out: &[Out]) -> Close {
    match out.last() {
        Some(Action::Close(close)) => close.clone(),
        _ => panic!("not closed: {out:?}"),
    }
}

/// Returns the reason code of the DISCONNECT and the cause of the close.
pub fn disconnected(out: &[Out]) -> (Option<Reason>, CloseCause) {
    (disconnect(out).map(|disconnect| disconnect.reason), closed(out).cause)
}

pub fn disconnect(out: &[Out]) -> Option<&Disconnect> {
    out.iter().find_map(|action| match action {
        Action::Send(Packet::Disconnect(disconnect)) => Some(&**disconnect),
        _ => None,
    })
}

pub fn deliveries(out: &[Out]) -> Vec<&Delivery<Arc<Message>>> {
    let mut found = Vec::new();
    for action in out {
        if let Action::Deliver(delivery) = action {
            found.push(delivery);
        }
    }
    found
}

/// Returns the delivery of an offered message without status, and panics if there is none.
pub fn expect_delivery(shown: OfferResult<'_, Arc<Message>>) -> Delivery<&Arc<Message>> {
    let OfferResult::Deliver(delivery) = shown else { panic!("it is not written: {shown:?}") };
    delivery
}

pub fn packet_ids(out: &[Out]) -> Vec<u16> {
    deliveries(out).iter().map(|delivery| delivery.packet_id).collect()
}

pub fn receipts(out: &[Out]) -> Vec<(u64, Outcome, Option<TerminalNo>)> {
    let mut found = Vec::new();
    for action in out {
        if let Action::Receipt { push, outcome, share } = action {
            found.push((push.0, *outcome, *share));
        }
    }
    found
}

/// Returns the packet id, step and request number of each `Step` action.
pub fn steps(out: &[Out]) -> Vec<(u16, Step, Option<RequestNo>)> {
    let mut found = Vec::new();
    for action in out {
        if let Action::Step { request, packet_id, step } = action {
            found.push((*packet_id, *step, *request));
        }
    }
    found
}

/// Returns the request number of the only `Step` action.
pub fn step(out: &[Out]) -> RequestNo {
    match &steps(out)[..] {
        [(_, _, Some(request))] => *request,
        other => panic!("not one step: {other:?}"),
    }
}

/// Returns the request number of the only `AwaitReceipts` action.
pub fn awaited(out: &[Out]) -> RequestNo {
    match out.iter().filter(|action| matches!(action, Action::AwaitReceipts(_))).collect::<Vec<_>>()[..] {
        [Action::AwaitReceipts(request)] => *request,
        _ => panic!("not one wait for receipts: {out:?}"),
    }
}

/// Returns the packets that were sent, except deliveries.
pub fn sent(out: &[Out]) -> Vec<&Packet> {
    let mut found = Vec::new();
    for action in out {
        if let Action::Send(packet) = action {
            found.push(packet);
        }
    }
    found
}

pub fn request(out: &[Out]) -> RequestNo {
    let found = out.iter().find_map(|action| match action {
        Action::Subscribe { request, .. }
        | Action::Unsubscribe { request, .. }
        | Action::PubRel { request, .. } => Some(*request),
        Action::Accept(incoming) => Some(incoming.request),
        _ => None,
    });
    found.unwrap_or_else(|| panic!("no request in {out:?}"))
}

pub fn codes(out: &[Out]) -> Vec<Reason> {
    let found = out.iter().find_map(|action| match action {
        Action::Send(Packet::SubAck(answer) | Packet::UnsubAck(answer)) => Some(answer.codes.clone()),
        _ => None,
    });
    found.unwrap_or_else(|| panic!("no SUBACK or UNSUBACK in {out:?}"))
}
