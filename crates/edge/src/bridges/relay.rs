//! Decides what a bridge does with each packet, without I/O. A message keeps its packet id, which is safe because in
//! each direction only one side assigns ids.

use std::collections::{HashSet, VecDeque};

use bytes::{Bytes, BytesMut};
use cluster_proto::{bridge::Protocol, limits::PROPERTIES_LEN_MAX};
use fabric_core::subscriptions::filter::validate_topic;
use rumqttc::v5::mqttbytes::{
    QoS,
    v5::{ConnAckProperties, Packet, PubAck, PubAckReason, PubComp, PubRec, Publish, SubscribeReasonCode},
};

use super::v311;

/// The user property that marks the messages that have left this cluster, to detect loops.
const MARK: &str = "carillon-bridge";
/// While this many bytes are queued for one side, the bridge does not read from the other.
const BACKLOG_LEN_MAX: usize = 32 * 1024 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Local,
    Remote,
}

/// The result of handling a packet.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    Nothing,
    /// A message was forwarded to this side.
    Passed(Side),
    /// A message is dropped.
    Refused {
        why: String,
        /// Whether the message's push ends as `dropped`, which apply counts as the bridge's loss.
        has_receipt: bool,
    },
    /// A message is dropped, because it has this app's mark.
    Looped,
    /// A message was forwarded to this side without its RETAIN flag, which that side does not support.
    Unretained(Side),
    Subscribed,
}

#[derive(Debug)]
pub(super) struct Relay {
    mark: String,
    /// The output to each side, indexed by `Side`.
    pub(super) to: [Outlet; 2],
}

#[derive(Debug)]
pub(super) struct Outlet {
    pub(super) bytes: BytesMut,
    /// The messages that wait for room in the window, and their total size in bytes.
    waiting: (VecDeque<Publish>, usize),
    /// How many more QoS 1 messages the side's Receive Maximum allows.
    window: u16,
    /// The packet ids and topics of the unacknowledged messages, oldest first.
    unanswered: VecDeque<(u16, Bytes)>,
    packet_len_max: usize,
    can_retain: bool,
    /// Packet ids of the unacknowledged messages whose RETAIN flag was cleared.
    unretained: HashSet<u16>,
    /// Packet ids of this side's messages that wait for PUBREC. Some brokers send QoS 2 although they granted 1.
    exactly_once: HashSet<u16>,
    protocol: Protocol,
    has_answered: bool,
    /// Whether only one message may be in flight, because the first ones are redeliveries. If the first ended the
    /// connection again, those after it would be accepted, and then resent, on every reconnect.
    is_probing: bool,
}

impl Side {
    pub(super) fn other(self) -> Self {
        if self == Self::Local { Self::Remote } else { Self::Local }
    }

    pub(super) fn name(self) -> &'static str {
        if self == Self::Local { "this cluster" } else { "the other broker" }
    }

    /// Returns the PUBACK reason for a dropped message from this side. In this cluster, an error ends the push as
    /// `dropped`. The other broker keeps no such status, and only needs to stop resending the message.
    fn reason_for_drop(self) -> PubAckReason {
        if self == Self::Local { PubAckReason::ImplementationSpecificError } else { PubAckReason::Success }
    }
}

impl Outlet {
    pub(super) fn new(protocol: Protocol, told: Option<&ConnAckProperties>) -> Self {
        Self {
            protocol,
            has_answered: false,
            is_probing: false,
            unretained: HashSet::new(),
            exactly_once: HashSet::new(),
            bytes: BytesMut::new(),
            waiting: Default::default(),
            unanswered: VecDeque::new(),
            window: told.and_then(|told| told.receive_max).unwrap_or(u16::MAX),
            packet_len_max: told.and_then(|told| told.max_packet_size).map_or(usize::MAX, |len| len as usize),
            can_retain: told.and_then(|told| told.retain_available) != Some(0),
        }
    }

    pub(super) fn send(&mut self, packet: &Packet) -> Result<(), String> {
        let written = match self.protocol {
            Protocol::V5 => packet.write(&mut self.bytes, None).map_err(|error| error.to_string()),
            _ => v311::write(packet, &mut self.bytes).map_err(|error| error.to_string()),
        };
        written.map(drop).map_err(|error| format!("cannot encode a packet: {error}"))
    }

    /// Returns the topic of the oldest unacknowledged message, truncated to 200 characters.
    pub(super) fn topic_unanswered(&self) -> Option<String> {
        self.unanswered.front().map(|(_, topic)| String::from_utf8_lossy(topic).chars().take(200).collect())
    }

    pub(super) fn has_room(&self) -> bool {
        self.bytes.len() + self.waiting.1 < BACKLOG_LEN_MAX
    }

    /// Tells this side that its message has arrived at the other, or was dropped.
    fn acknowledge(&mut self, pkid: u16, reason: PubAckReason) -> Result<(), String> {
        match self.exactly_once.remove(&pkid) {
            true => self.send(&Packet::PubRec(PubRec::new(pkid, None))),
            false => self.send(&Packet::PubAck(PubAck { pkid, reason, properties: None })),
        }
    }

    fn go_on(&mut self) -> Result<(), String> {
        while let Some(next) = self.waiting.0.pop_front_if(|next| {
            (self.window > 0 && (!self.is_probing || self.unanswered.is_empty()))
                || next.qos == QoS::AtMostOnce
        }) {
            if next.qos != QoS::AtMostOnce {
                self.window -= 1;
                self.unanswered.push_back((next.pkid, next.topic.clone()));
            }
            self.waiting.1 -= next.size();
            self.send(&Packet::Publish(next))?;
        }
        Ok(())
    }
}

impl Relay {
    pub(super) fn new(mark: String, to: [Outlet; 2]) -> Self {
        Self { mark, to }
    }

    /// Handles one packet. After an error, the caller closes both connections, and unacknowledged messages are resent.
    pub(super) fn handle(&mut self, from: Side, packet: Packet) -> Result<Event, String> {
        match packet {
            Packet::Publish(message) => self.pass(from, message),
            Packet::PubAck(answer) => self.answered(from, &answer),
            Packet::PubRel(release) => {
                let complete = Packet::PubComp(PubComp::new(release.pkid, None));
                self.to[from as usize].send(&complete).map(|()| Event::Nothing)
            }
            Packet::SubAck(answer) => {
                let is_refusal =
                    |code: &SubscribeReasonCode| *code != SubscribeReasonCode::Success(QoS::AtLeastOnce);
                match answer.return_codes.iter().position(is_refusal) {
                    Some(at) => Err(format!(
                        "{} did not grant QoS 1 for filter {}: SUBACK has {:?}",
                        from.name(),
                        at + 1,
                        answer.return_codes[at]
                    )),
                    None => Ok(Event::Subscribed),
                }
            }
            Packet::PingResp(_) => Ok(Event::Nothing),
            Packet::Disconnect(why) => {
                Err(format!("{} disconnected the bridge: {:?}", from.name(), why.reason_code))
            }
            _ => Err(format!("{} sent an unexpected packet", from.name())),
        }
    }

    fn pass(&mut self, from: Side, mut message: Publish) -> Result<Event, String> {
        if message.qos == QoS::ExactlyOnce {
            self.to[from as usize].exactly_once.insert(message.pkid);
            message.qos = QoS::AtLeastOnce;
        }
        let properties = message.properties.get_or_insert_default();
        let has_been_here =
            properties.user_properties.iter().any(|(name, mark)| name == MARK && *mark == self.mark);
        if from == Side::Local {
            properties.user_properties.push((MARK.to_owned(), self.mark.clone()));
        }
        properties.subscription_identifiers.clear();
        let to = &mut self.to[from.other() as usize];
        if to.protocol != Protocol::V5 {
            message.properties = None;
        }
        let loses_flag = message.retain && !to.can_retain;
        to.is_probing |= message.dup && !to.has_answered;
        (message.dup, message.retain) = (false, message.retain && to.can_retain);
        let event = match flaw(&message, from, to) {
            _ if has_been_here => Event::Looped,
            Some(why) => Event::Refused {
                why: format!("{} does not accept a message {why}", from.other().name()),
                has_receipt: from == Side::Local && message.qos != QoS::AtMostOnce,
            },
            None => {
                let is_unanswered = message.qos == QoS::AtMostOnce;
                to.unretained.extend((loses_flag && !is_unanswered).then_some(message.pkid));
                to.waiting.1 += message.size();
                to.waiting.0.push_back(message);
                to.go_on()?;
                return Ok(match (is_unanswered, loses_flag) {
                    (false, _) => Event::Nothing,
                    (true, false) => Event::Passed(from.other()),
                    (true, true) => Event::Unretained(from.other()),
                });
            }
        };
        if message.qos != QoS::AtMostOnce {
            self.to[from as usize].acknowledge(message.pkid, from.reason_for_drop())?;
        }
        Ok(event)
    }

    fn answered(&mut self, by: Side, answer: &PubAck) -> Result<Event, String> {
        // A repeated or stray PUBACK must not acknowledge a message that still waits for the window.
        let Some(at) = self.to[by as usize].unanswered.iter().position(|(pkid, _)| *pkid == answer.pkid)
        else {
            return Ok(Event::Nothing);
        };
        let said = || format!("{} responded to a message with {:?}", by.name(), answer.reason);
        let has_lost_flag = self.to[by as usize].unretained.remove(&answer.pkid);
        let event = match answer.reason {
            PubAckReason::Success | PubAckReason::NoMatchingSubscribers if has_lost_flag => {
                Event::Unretained(by)
            }
            PubAckReason::Success | PubAckReason::NoMatchingSubscribers => Event::Passed(by),
            // These errors may be temporary, so the message stays unacknowledged and is retried.
            PubAckReason::QuotaExceeded | PubAckReason::UnspecifiedError => return Err(said()),
            _ => Event::Refused { why: said(), has_receipt: by == Side::Remote },
        };
        let reason = match event {
            Event::Refused { .. } => by.other().reason_for_drop(),
            _ => PubAckReason::Success,
        };
        self.to[by.other() as usize].acknowledge(answer.pkid, reason)?;
        let outlet = &mut self.to[by as usize];
        (outlet.has_answered, outlet.is_probing) = (true, false);
        outlet.unanswered.remove(at);
        outlet.window += 1;
        outlet.go_on().map(|()| event)
    }
}

/// Returns why the receiver would close the connection over this message, whose resends would block all later ones.
fn flaw(message: &Publish, from: Side, to: &Outlet) -> Option<&'static str> {
    let properties_len = message.size() - message.payload.len() - message.topic.len();
    // This cluster's CONNACK gives its limit for packets, but not that for properties.
    if message.size() > to.packet_len_max || (from == Side::Remote && properties_len > PROPERTIES_LEN_MAX) {
        return Some("of this size");
    }
    let Ok(topic) = str::from_utf8(&message.topic) else { return Some("whose topic is not UTF-8") };
    let properties = message.properties.as_ref();
    let mut topics = properties.and_then(|it| it.response_topic.as_deref()).into_iter().chain([topic]);
    if topics.clone().any(|topic| validate_topic(topic).is_err()) {
        return Some("with an invalid topic or response topic");
    }
    let pairs = properties.iter().flat_map(|it| &it.user_properties).flat_map(|(name, value)| [name, value]);
    let mut texts = pairs.chain(properties.and_then(|it| it.content_type.as_ref()));
    let has_odd = topics.any(is_odd) || texts.any(|text| is_odd(text));
    (from == Side::Local && has_odd).then_some("with a control character in its topic or properties")
}

/// Returns whether `text` has a character that a broker may treat as malformed (MQTT section 1.5.4), as mosquitto does.
fn is_odd(text: &str) -> bool {
    text.chars()
        .any(|c| c.is_control() || matches!(c, '\u{fdd0}'..='\u{fdef}') || u32::from(c) & 0xfffe == 0xfffe)
}

#[cfg(test)]
mod tests {
    use rumqttc::v5::mqttbytes::v5::{PubRel, PublishProperties};

    use super::{Side::*, *};

    fn relay(window: u16) -> Relay {
        Relay::new(
            "ours".to_owned(),
            [(); 2].map(|()| Outlet { window, packet_len_max: 200, ..Outlet::new(Protocol::V5, None) }),
        )
    }

    fn message(pkid: u16, payload: &str) -> Packet {
        Packet::Publish(Publish { pkid, ..Publish::new("a", QoS::AtLeastOnce, payload.to_owned(), None) })
    }

    fn answer(pkid: u16, reason: PubAckReason) -> Packet {
        Packet::PubAck(PubAck { pkid, reason, properties: None })
    }

    fn sent(relay: &mut Relay, to: Side) -> Vec<Packet> {
        std::iter::from_fn(|| Packet::read(&mut relay.to[to as usize].bytes, None).ok()).collect()
    }

    #[test]
    fn a_message_is_acknowledged_when_the_other_side_has_it_and_waits_for_its_window() {
        let mut relay = relay(1);
        for pkid in [7, 8] {
            assert_eq!(relay.handle(Remote, message(pkid, "x")), Ok(Event::Nothing));
        }
        assert_eq!((sent(&mut relay, Local), sent(&mut relay, Remote)), (vec![message(7, "x")], vec![]));
        assert_eq!(
            relay.handle(Local, answer(7, PubAckReason::NoMatchingSubscribers)),
            Ok(Event::Passed(Local))
        );
        assert_eq!(sent(&mut relay, Remote), [answer(7, PubAckReason::Success)]);
        assert_eq!(sent(&mut relay, Local), [message(8, "x")]);
    }

    #[test]
    fn a_puback_for_a_message_that_was_not_sent_acknowledges_nothing() {
        let mut relay = relay(1);
        for pkid in [7, 8] {
            relay.handle(Local, message(pkid, "x")).unwrap();
        }
        assert_eq!(relay.handle(Remote, answer(8, PubAckReason::Success)), Ok(Event::Nothing));
        assert_eq!(sent(&mut relay, Local), []);
    }

    #[test]
    fn a_resent_first_message_is_answered_before_the_next_is_passed() {
        let mut relay = relay(9);
        for pkid in 1..=3 {
            let resent = Publish { pkid, dup: true, ..Publish::new("a", QoS::AtLeastOnce, "x", None) };
            relay.handle(Remote, Packet::Publish(resent)).unwrap();
        }
        assert_eq!(sent(&mut relay, Local), [message(1, "x")]);
        relay.handle(Local, answer(1, PubAckReason::Success)).unwrap();
        assert_eq!(sent(&mut relay, Local), [message(2, "x"), message(3, "x")]);
    }

    #[test]
    fn qos_2_from_a_broker_that_granted_1_crosses_as_qos_1_and_its_exchange_is_completed() {
        let mut relay = relay(9);
        let exactly_once = Publish { pkid: 7, ..Publish::new("a", QoS::ExactlyOnce, "x", None) };
        relay.handle(Remote, Packet::Publish(exactly_once)).unwrap();
        assert_eq!((sent(&mut relay, Local), sent(&mut relay, Remote)), (vec![message(7, "x")], vec![]));
        relay.handle(Local, answer(7, PubAckReason::Success)).unwrap();
        relay.handle(Remote, Packet::PubRel(PubRel::new(7, None))).unwrap();
        assert_eq!(
            sent(&mut relay, Remote),
            [Packet::PubRec(PubRec::new(7, None)), Packet::PubComp(PubComp::new(7, None))]
        );
    }

    #[test]
    fn what_has_left_this_cluster_is_not_passed_again_in_either_direction() {
        let mut relay = relay(9);
        relay.handle(Local, message(1, "x")).unwrap();
        let marked = sent(&mut relay, Remote).remove(0);
        for (from, reason) in
            [(Remote, PubAckReason::Success), (Local, PubAckReason::ImplementationSpecificError)]
        {
            assert_eq!(relay.handle(from, marked.clone()), Ok(Event::Looped));
            assert_eq!(sent(&mut relay, from), [answer(1, reason)]);
            assert_eq!(sent(&mut relay, from.other()), []);
        }
    }

    #[test]
    fn what_would_end_the_connection_each_time_is_not_sent() {
        let with = |topic: &str, properties| Publish {
            pkid: 1,
            ..Publish::new(topic, QoS::AtLeastOnce, "", Some(properties))
        };
        let user_properties = vec![("a".to_owned(), "two\nlines".to_owned())];
        for (from, message) in [
            (Local, with("a\r", PublishProperties::default())),
            (Local, with("a\u{ffff}", PublishProperties::default())),
            (Local, with("a", PublishProperties { user_properties, ..Default::default() })),
            (
                Remote,
                with("a", PublishProperties { response_topic: Some("r/#".to_owned()), ..Default::default() }),
            ),
        ] {
            let mut relay = relay(9);
            assert!(matches!(relay.handle(from, Packet::Publish(message)), Ok(Event::Refused { .. })));
            assert_eq!(sent(&mut relay, from.other()), []);
        }
    }

    #[test]
    fn what_will_never_be_taken_holds_nothing_up_and_what_may_be_is_not_acknowledged() {
        let mut relay = relay(9);
        assert!(matches!(
            relay.handle(Local, message(1, &"x".repeat(200))),
            Ok(Event::Refused { has_receipt: true, .. })
        ));
        for pkid in [2, 3] {
            relay.handle(Local, message(pkid, "x")).unwrap();
        }
        assert!(matches!(
            relay.handle(Remote, answer(2, PubAckReason::NotAuthorized)),
            Ok(Event::Refused { has_receipt: true, .. })
        ));
        assert!(relay.handle(Remote, answer(3, PubAckReason::QuotaExceeded)).is_err());
        assert_eq!(
            sent(&mut relay, Local),
            [1, 2].map(|pkid| answer(pkid, PubAckReason::ImplementationSpecificError))
        );
    }

    #[test]
    fn a_dropped_message_has_no_receipt_if_it_is_incoming_or_has_qos_0() {
        let mut relay = relay(9);
        relay.handle(Remote, message(2, "x")).unwrap();
        assert_eq!(sent(&mut relay, Local), [message(2, "x")]);
        let at_most_once = Publish::new("a\r", QoS::AtMostOnce, "x", None);
        for (from, packet) in [
            (Remote, message(1, &"x".repeat(200))),
            (Local, answer(2, PubAckReason::NotAuthorized)),
            (Local, Packet::Publish(at_most_once)),
        ] {
            assert!(matches!(relay.handle(from, packet), Ok(Event::Refused { has_receipt: false, .. })));
        }
        assert_eq!(sent(&mut relay, Remote), [1, 2].map(|pkid| answer(pkid, PubAckReason::Success)));
        assert_eq!(sent(&mut relay, Local), []);
    }
}
