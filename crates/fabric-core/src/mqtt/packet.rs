//! The decoded MQTT packets. One set of types serves all protocol versions, and fields that only MQTT 5 has are
//! optional.

use bytes::Bytes;
use cluster_proto::{MessageProperties, Qos, link::SubscriptionOptions};

use super::reason::Reason;

/// The MQTT version of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProtocolVersion {
    /// MQTT 3.1 (`MQIsdp`), which is encoded like 3.1.1.
    V31,
    /// MQTT 3.1.1.
    V311,
    /// MQTT 5.0.
    V5,
}

impl ProtocolVersion {
    /// Returns the protocol level in CONNECT.
    pub fn level(self) -> u8 {
        match self {
            Self::V31 => 3,
            Self::V311 => 4,
            Self::V5 => 5,
        }
    }

    /// Returns whether this is MQTT 5, whose packets have properties and reason codes.
    pub fn is_v5(self) -> bool {
        self == Self::V5
    }
}

/// A control packet.
#[derive(Clone, Debug, PartialEq)]
pub enum Packet {
    /// The connection request, which a terminal sends first and only once.
    Connect(Box<Connect>),
    /// The response to CONNECT.
    ConnAck(Box<ConnAck>),
    /// A message. Deliveries use [`super::Action::Deliver`] instead, so that one encoding serves many terminals.
    Publish(Box<Publish>),
    /// The response to a QoS 1 PUBLISH.
    PubAck(Ack),
    /// The response to a QoS 2 PUBLISH.
    PubRec(Ack),
    /// The response to PUBREC.
    PubRel(Ack),
    /// The response to PUBREL.
    PubComp(Ack),
    /// A request to add subscriptions.
    Subscribe(Subscribe),
    /// The response to SUBSCRIBE.
    SubAck(Codes),
    /// A request to remove subscriptions.
    Unsubscribe(Unsubscribe),
    /// The response to UNSUBSCRIBE.
    UnsubAck(Codes),
    /// A keep-alive request.
    PingReq,
    /// The response to PINGREQ.
    PingResp,
    /// The last packet of a connection.
    Disconnect(Box<Disconnect>),
    /// Enhanced authentication (MQTT 5).
    Auth(Box<Auth>),
}

/// CONNECT.
#[derive(Clone, Debug, PartialEq)]
pub struct Connect {
    /// The version, from the protocol name and level.
    pub version: ProtocolVersion,
    /// Whether the protocol level has the high bit set, by which a bridge identifies itself before MQTT 5.
    pub is_bridge: bool,
    /// Clean Start, or Clean Session before MQTT 5.
    pub clean_start: bool,
    /// The Keep Alive in seconds; 0 disables it.
    pub keep_alive_s: u16,
    /// The Client Identifier, which may be empty.
    pub client_id: String,
    /// The Will Message.
    pub will: Option<Box<Will>>,
    /// The User Name: the app's name, or a user name for a login step.
    pub user_name: Option<String>,
    /// The Password: a credential, or a secret for a login step.
    pub password: Option<Bytes>,
    /// The MQTT 5 properties.
    pub properties: ConnectProperties,
}

/// The properties of CONNECT. Absent ones have the defaults of MQTT 5.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ConnectProperties {
    /// Session Expiry Interval.
    pub session_expiry_s: Option<u32>,
    /// Receive Maximum; never 0.
    pub receive_maximum: Option<u16>,
    /// Maximum Packet Size; never 0.
    pub packet_len_max: Option<u32>,
    /// Topic Alias Maximum.
    pub topic_alias_maximum: Option<u16>,
    /// Request Response Information.
    pub request_response_information: Option<bool>,
    /// Request Problem Information.
    pub request_problem_information: Option<bool>,
    /// Authentication Method.
    pub authentication_method: Option<String>,
    /// Authentication Data.
    pub authentication_data: Option<Bytes>,
    /// The User Properties, in order.
    pub user_properties: Vec<(String, String)>,
}

/// The will of a CONNECT.
#[derive(Clone, Debug, PartialEq)]
pub struct Will {
    /// The Will Topic.
    pub topic: String,
    /// The Will Payload.
    pub payload: Bytes,
    /// The Will QoS.
    pub qos: Qos,
    /// The Will Retain flag.
    pub retain: bool,
    /// Will Delay Interval.
    pub delay_s: u32,
    /// Message Expiry Interval.
    pub expiry_s: Option<u32>,
    /// The properties that are forwarded unchanged.
    pub properties: MessageProperties,
}

/// CONNACK.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ConnAck {
    /// The Session Present flag.
    pub session_present: bool,
    /// The reason code. Before MQTT 5, it is encoded with [`Reason::connack_v3`].
    pub reason: Reason,
    /// The MQTT 5 properties.
    pub properties: ConnAckProperties,
}

/// The properties of CONNACK. Absent ones have the defaults of MQTT 5.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ConnAckProperties {
    /// Session Expiry Interval, if it differs from the requested one.
    pub session_expiry_s: Option<u32>,
    /// Receive Maximum: how many unfinished QoS 1 and 2 PUBLISH packets the edge accepts.
    pub receive_maximum: Option<u16>,
    /// Maximum QoS.
    pub maximum_qos: Option<Qos>,
    /// Whether retained messages are supported.
    pub retain_available: Option<bool>,
    /// Maximum Packet Size.
    pub packet_len_max: Option<u32>,
    /// Assigned Client Identifier.
    pub assigned_client_id: Option<String>,
    /// Topic Alias Maximum.
    pub topic_alias_maximum: Option<u16>,
    /// Reason String.
    pub reason_string: Option<String>,
    /// Whether wildcard subscriptions are supported.
    pub wildcard_available: Option<bool>,
    /// Whether subscription identifiers are supported.
    pub subscription_ids_available: Option<bool>,
    /// Whether shared subscriptions are supported.
    pub shared_available: Option<bool>,
    /// Server Keep Alive, if it differs from the requested one.
    pub server_keep_alive_s: Option<u16>,
    /// Response Information, if the terminal requested it.
    pub response_information: Option<String>,
    /// Server Reference: another server to use.
    pub server_reference: Option<String>,
    /// The method of enhanced authentication ([MQTT-4.12.0-5]).
    pub authentication_method: Option<String>,
    /// Whether the CONNACK has the user property [`super::size::METADATA_PROPERTY`].
    pub grants_metadata: bool,
}

/// PUBLISH.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Publish {
    /// The DUP flag: the packet may have been sent before.
    pub dup: bool,
    /// Quality of service.
    pub qos: Qos,
    /// The RETAIN flag.
    pub retain: bool,
    /// The Topic Name, which may be empty only with a Topic Alias.
    pub topic: String,
    /// The packet id; 0 with QoS 0.
    pub packet_id: u16,
    /// The payload.
    pub payload: Bytes,
    /// The properties that are forwarded unchanged.
    pub properties: MessageProperties,
    /// Message Expiry Interval.
    pub expiry_s: Option<u32>,
    /// Topic Alias.
    pub topic_alias: Option<u16>,
    /// Subscription Identifiers, which only packets to terminals have.
    pub subscription_ids: Vec<u32>,
}

/// PUBACK, PUBREC, PUBREL or PUBCOMP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The packet id of the PUBLISH.
    pub packet_id: u16,
    /// The reason code; always success before MQTT 5.
    pub reason: Reason,
}

/// SUBSCRIBE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribe {
    /// The packet id, which SUBACK repeats.
    pub packet_id: u16,
    /// The filters, at least one. The `options.identifier` of each is the packet's Subscription Identifier.
    pub filters: Vec<SubscribeFilter>,
}

/// One filter of a SUBSCRIBE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscribeFilter {
    /// The filter as sent, not yet validated.
    pub filter: String,
    /// The requested maximum QoS.
    pub qos: Qos,
    /// The subscription options of MQTT 5, or the defaults for earlier versions.
    pub options: SubscriptionOptions,
}

/// SUBACK or UNSUBACK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Codes {
    /// The packet id of the request.
    pub packet_id: u16,
    /// The reason codes, one per filter and in the same order.
    pub codes: Vec<Reason>,
}

/// UNSUBSCRIBE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsubscribe {
    /// The packet id, which UNSUBACK repeats.
    pub packet_id: u16,
    /// The filters, at least one, not yet validated.
    pub filters: Vec<String>,
}

/// DISCONNECT.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Disconnect {
    /// The reason code; always success (normal disconnection) before MQTT 5.
    pub reason: Reason,
    /// The Session Expiry Interval from a terminal, which replaces that of CONNECT.
    pub session_expiry_s: Option<u32>,
    /// Reason String.
    pub reason_string: Option<String>,
    /// Server Reference: another server for the terminal to use.
    pub server_reference: Option<String>,
}

/// AUTH (MQTT 5).
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Auth {
    /// The reason code: success, continue authentication, or re-authenticate.
    pub reason: Reason,
    /// Authentication Method.
    pub method: Option<String>,
    /// Authentication Data.
    pub data: Option<Bytes>,
    /// Reason String.
    pub reason_string: Option<String>,
    /// The User Properties, in order.
    pub user_properties: Vec<(String, String)>,
}

/// The error for bytes that are not MQTT, or for a packet that is invalid in any state of the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Malformed {
    /// The reason code for DISCONNECT or CONNACK.
    pub reason: Reason,
    /// A description for the log and the Reason String.
    pub what: &'static str,
    /// The version, if it was decoded before the error. A response must use it.
    pub version: Option<ProtocolVersion>,
}

impl Malformed {
    /// Creates the error for a Malformed Packet, as section 1.2 of the specification defines it.
    pub fn packet(what: &'static str) -> Self {
        Self { reason: Reason::MALFORMED_PACKET, what, version: None }
    }

    /// Creates the error for a Protocol Error: the packet can be parsed, but is not allowed.
    pub fn protocol(what: &'static str) -> Self {
        Self { reason: Reason::PROTOCOL_ERROR, what, version: None }
    }
}
