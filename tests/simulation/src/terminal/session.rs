//! The client's side of an MQTT session: subscriptions, and the QoS 1 and 2 exchanges in both directions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cluster_proto::{PushId, Qos};
use harness::{
    Version, build,
    packet::{Ack, PUBACK, PUBCOMP, PUBREC, PUBREL, Packet, Publish, Suback},
    property::{self, Properties as _},
};

use super::notifications::{Notifications, RECALLED};
use crate::{
    context::Context,
    coverage::Branch,
    event::{Conn, Event, Handed, Segment, TerminalEvent},
    message::{self, Key},
    plan::{operation::TerminalOp, profile::TerminalKind},
    scheduler::Micros,
    sockets::Sockets,
};

/// The lowest reason code that reports a failure.
const FAILURE: u8 = 0x80;
/// The reason codes with which the leader refuses a PUBLISH.
const PUBLISH_REFUSED: [u8; 2] = [0x83, QUOTA_EXCEEDED];
const QUOTA_EXCEEDED: u8 = 0x97;

#[derive(Debug)]
pub(super) struct Session {
    terminal: usize,
    kind: TerminalKind,
    last_id: u16,
    /// By packet id, in the order in which they were sent.
    requests: Vec<(u16, Request)>,
    /// By packet id, the QoS 2 messages that were received and not released.
    received: BTreeMap<u16, Key>,
    /// The packet ids that the edge may count as in flight on this connection.
    in_flight: BTreeSet<u16>,
    acknowledgements: VecDeque<Acknowledgement>,
    pub(super) acknowledges_from: Micros,
    notifications: Notifications,
}

#[derive(Debug)]
enum Request {
    Subscribe(&'static str),
    Unsubscribe(&'static str),
    Publish(Key, build::Publish),
    Release,
    /// Asks which of these pushes are recalled.
    Shown(Vec<PushId>),
}

#[derive(Debug)]
struct Acknowledgement {
    due_at: Micros,
    kind: u8,
    id: u16,
    /// The message that this acknowledges, whether it came as a retained one, and its Subscription Identifier.
    message: Option<(Key, bool, Option<u32>)>,
}

/// The current connection.
pub(super) struct Wire<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) sockets: &'a mut Sockets,
    pub(super) conn: Conn,
}

impl Wire<'_> {
    pub(super) fn send(&mut self, bytes: Vec<u8>) {
        self.sockets.send(self.cx, self.conn, 0, Segment::Bytes(bytes));
    }
}

impl Session {
    pub(super) fn new(terminal: usize, kind: TerminalKind) -> Self {
        Self {
            terminal,
            kind,
            last_id: 0,
            requests: Vec::new(),
            received: BTreeMap::new(),
            in_flight: BTreeSet::new(),
            acknowledgements: VecDeque::new(),
            acknowledges_from: 0,
            notifications: Notifications::default(),
        }
    }

    /// A request counts too, because the edge may not read an acknowledgement until it has handled that.
    pub(super) fn is_idle(&self) -> bool {
        self.requests.is_empty() && self.in_flight.is_empty() && self.acknowledgements.is_empty()
    }

    pub(super) fn unfinished(&self) -> Option<String> {
        let request = self.requests.first().map(|(id, _)| format!("the response to its packet {id}"));
        request.or_else(|| self.in_flight.first().map(|id| format!("the end of the edge's exchange {id}")))
    }

    /// Continues the QoS 2 exchanges if the session is present. A QoS 1 message is not sent again, so that any duplicate
    /// is the product's.
    pub(super) fn connected(&mut self, wire: &mut Wire<'_>, is_present: bool) {
        self.in_flight.clear();
        self.acknowledgements.clear();
        self.notifications.connected();
        // Unless the terminal is durable, the session may be one that an attempt without a CONNACK has created.
        if !(is_present && self.kind.is_durable) {
            self.received.clear();
        }
        self.requests.retain(|(id, request)| match request {
            Request::Publish(key, publish) if is_present && publish.qos == 2 => {
                wire.cx.reach(Branch::Qos2Repeated);
                wire.cx.oracle.repeated(*key, self.kind.is_durable);
                wire.send(publish.clone().dup().bytes(self.kind.version));
                true
            }
            Request::Release if is_present => {
                wire.send(build::ack(PUBREL, *id));
                true
            }
            _ => false,
        });
    }

    pub(super) fn perform(&mut self, wire: &mut Wire<'_>, number: usize, operation: TerminalOp) {
        let (terminal, version) = (self.terminal, self.kind.version);
        wire.cx.note(|| {
            format!("{} sends #{number} {operation:?} on connection {}", message::name(terminal), wire.conn)
        });
        match operation {
            TerminalOp::Subscribe { filter, qos } => {
                wire.cx.oracle.subscribing(terminal, filter, qos);
                let id = self.request(Request::Subscribe(filter));
                let identifier = message::identifier(filter).filter(|_| wire.cx.profile.has_copies);
                let properties = identifier.map(|it| property::number(property::id::SUBSCRIPTION_ID, it));
                wire.send(build::subscribe(version, id, &[(filter, qos as u8)], properties.as_slice()));
            }
            TerminalOp::Unsubscribe { filter } => {
                wire.cx.oracle.unsubscribing(terminal, filter);
                let id = self.request(Request::Unsubscribe(filter));
                wire.send(build::unsubscribe(version, id, &[filter]));
            }
            TerminalOp::Publish { topic, qos, count, padding } => {
                (0..count).for_each(|nth| {
                    self.publish(wire, message::key(number, nth, false), topic, qos, padding)
                });
            }
            _ => unreachable!("{operation:?} needs no connection"),
        }
    }

    fn publish(&mut self, wire: &mut Wire<'_>, key: Key, topic: Option<&str>, qos: Qos, padding: usize) {
        let retain = topic.is_none();
        let topic = topic.map_or_else(|| format!("state/{}", message::name(self.terminal)), str::to_owned);
        wire.cx.oracle.publishing(wire.cx.time.now(), key, wire.conn, &topic, qos, retain);
        wire.cx.oracle.padded(key, padding);
        let payload = message::payload(key, padding);
        let publish = build::Publish { retain, payload, ..build::Publish::new(&topic, "") }
            .qos(qos as u8, self.next_id());
        wire.send(publish.bytes(self.kind.version));
        if qos != Qos::AtMostOnce {
            self.request(Request::Publish(key, publish));
        }
    }

    pub(super) fn ask_for_recalls(&mut self, wire: &mut Wire<'_>) {
        if let Some((ids, publish)) = self.notifications.next_question(wire.cx.now()) {
            wire.cx.note(|| format!("{} asks for recalls among {ids:?}", message::name(self.terminal)));
            let id = self.request(Request::Shown(ids));
            wire.send(publish.qos(1, id).bytes(self.kind.version));
        }
    }

    fn request(&mut self, request: Request) -> u16 {
        self.last_id = self.next_id();
        self.requests.push((self.last_id, request));
        self.last_id
    }

    /// Every second terminal reuses a packet id as soon as it may.
    fn next_id(&self) -> u16 {
        let first = if self.terminal.is_multiple_of(2) { self.last_id + 1 } else { 1 };
        let used: BTreeSet<u16> = self.requests.iter().map(|(id, _)| *id).collect();
        (first..=u16::MAX).find(|id| !used.contains(id)).expect("a free packet id")
    }

    fn take_request(&mut self, id: u16) -> Option<Request> {
        let at = self.requests.iter().position(|(other, _)| *other == id)?;
        Some(self.requests.remove(at).1)
    }

    pub(super) fn receive(&mut self, wire: &mut Wire<'_>, packet: &Packet, handed: Handed) {
        match *packet {
            Packet::Publish(ref notice) if notice.topic == RECALLED && self.kind.has_metadata => {
                wire.cx.oracle.told_of_recalls(self.terminal, &self.notifications.remove(notice));
            }
            Packet::Publish(ref publish) => self.receive_publish(wire, publish, handed),
            Packet::Ack(Ack { kind: PUBREL, id, .. }) => {
                self.received.remove(&id);
                self.owe(wire, PUBCOMP, id, None);
            }
            Packet::Ack(Ack { kind, id, reason, .. }) => match (kind, self.take_request(id)) {
                (PUBACK | PUBREC, Some(Request::Publish(key, _))) if PUBLISH_REFUSED.contains(&reason) => {
                    wire.cx.oracle.publish_refused(wire.conn, key, reason == QUOTA_EXCEEDED)
                }
                (PUBACK, Some(Request::Publish(key, it))) if it.qos == 1 && reason < FAILURE => {
                    wire.cx.oracle.confirmed(key, None)
                }
                (PUBREC, Some(Request::Publish(key, it))) if it.qos == 2 && reason < FAILURE => {
                    wire.cx.oracle.confirmed(key, None);
                    self.requests.push((id, Request::Release));
                    wire.send(build::ack(PUBREL, id));
                }
                (PUBACK, Some(Request::Shown(ids))) if reason == QUOTA_EXCEEDED => {
                    self.notifications.ask_again(wire.cx.now(), ids)
                }
                (PUBACK, Some(Request::Shown(_))) if reason < FAILURE => {}
                (PUBCOMP, Some(Request::Release)) => {}
                _ => {
                    wire.cx.oracle.fail("MQTT", format!("{packet:?} is not a valid response to any request"))
                }
            },
            Packet::Suback(Suback { id, ref reasons, .. }) => match self.take_request(id) {
                Some(Request::Subscribe(filter) | Request::Unsubscribe(filter))
                    if self.is_changing(filter) => {}
                Some(Request::Subscribe(filter)) if (1..=2).contains(&reasons[0]) => {
                    wire.cx.oracle.subscribed(self.terminal, filter)
                }
                Some(Request::Unsubscribe(filter)) if reasons.iter().all(|reason| *reason < FAILURE) => {
                    wire.cx.oracle.unsubscribed(self.terminal, filter)
                }
                Some(Request::Subscribe(_) | Request::Unsubscribe(_)) => {}
                _ => {
                    wire.cx.oracle.fail("MQTT", format!("{packet:?} is not a valid response to any request"))
                }
            },
            _ => {}
        }
    }

    fn is_changing(&self, filter: &str) -> bool {
        self.requests
            .iter()
            .any(|(_, it)| matches!(it, Request::Subscribe(f) | Request::Unsubscribe(f) if *f == filter))
    }

    fn receive_publish(&mut self, wire: &mut Wire<'_>, publish: &Publish, handed: Handed) {
        let Some(key) = message::key_of(&publish.payload) else {
            return wire
                .cx
                .oracle
                .fail("I3", format!("a terminal received a message that nobody sent: {publish:?}"));
        };
        if self.kind.has_packet_limit && publish.payload.len() > message::PACKET_LEN_MAX {
            wire.cx.oracle.fail("MQTT", format!("{key:?} exceeds the Maximum Packet Size"));
        }
        self.notifications.show(publish);
        match (publish.qos == 2).then(|| self.received.insert(publish.id, key)).flatten() {
            None => wire.cx.oracle.received(wire.conn, key, publish, handed),
            Some(first) if first == key && publish.dup => {}
            Some(first) => {
                let id = publish.id;
                wire.cx
                    .oracle
                    .fail("MQTT", format!("{key:?} began with packet id {id} before {first:?} was released"));
            }
        }
        if publish.qos == 0 {
            return;
        }
        let own_window = if self.kind.version == Version::V5 { self.kind.window } else { u16::MAX };
        let limits = wire.cx.profile.limits;
        let window = usize::from(own_window.min(limits.in_flight.max(limits.shared_in_flight)));
        if !self.in_flight.insert(publish.id) {
            wire.cx
                .oracle
                .fail("MQTT", format!("packet id {} is used twice on connection {}", publish.id, wire.conn));
        } else if self.in_flight.len() > window {
            wire.cx
                .oracle
                .fail("I10", format!("connection {} has more than {window} messages in flight", wire.conn));
        }
        let message = (key, publish.retain, publish.properties.subscription_ids().first().copied());
        self.owe(wire, if publish.qos == 1 { PUBACK } else { PUBREC }, publish.id, Some(message));
    }

    fn owe(&mut self, wire: &mut Wire<'_>, kind: u8, id: u16, message: Option<(Key, bool, Option<u32>)>) {
        let due_at = wire.cx.now() + self.kind.ack_delay;
        self.acknowledgements.push_back(Acknowledgement { due_at, kind, id, message });
        if self.kind.ack_delay > 0 {
            wire.cx.time.at(due_at, Event::Terminal(self.terminal, TerminalEvent::Wake));
        }
    }

    /// Sends the acknowledgements that are due.
    pub(super) fn acknowledge(&mut self, wire: &mut Wire<'_>) {
        let (now, from) = (wire.cx.now(), self.acknowledges_from);
        while let Some(Acknowledgement { kind, id, message, .. }) =
            self.acknowledgements.pop_front_if(|it| it.due_at.max(from) <= now)
        {
            let name = ack_name(kind);
            wire.cx.note(|| {
                format!("{} sends {name} {id} on connection {}", message::name(self.terminal), wire.conn)
            });
            if let Some((key, is_retained, identifier)) = message {
                wire.cx.oracle.acknowledged(self.terminal, key);
                if !is_retained {
                    wire.cx.oracle.acknowledged_live(wire.conn, key, identifier);
                }
                if let Some(identifier) = identifier {
                    wire.cx.oracle.copy_acknowledged(self.terminal, key, identifier, wire.cx.is_calm);
                }
            }
            if kind != PUBREC {
                self.in_flight.remove(&id);
            }
            wire.send(build::ack(kind, id));
        }
    }
}

pub(super) fn ack_name(kind: u8) -> &'static str {
    ["PUBACK", "PUBREC", "PUBREL", "PUBCOMP"][usize::from(kind - PUBACK)]
}
