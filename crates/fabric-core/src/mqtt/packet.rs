//! The decoded MQTT packets. One set of types serves all protocol versions.

use bytes::Bytes;
use cluster_proto::{MessageProperties, Qos, link::SubscriptionOptions};

use super::reason::Reason;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProtocolVersion {
    /// MQTT 3.1 (`MQIsdp`), which is encoded like 3.1.1.
    V31,
    V311,
    V5,
}

impl ProtocolVersion {
    pub fn level(self) -> u8 {
        match self {
            Self::V31 => 3,
            Self::V311 => 4,
            Self::V5 => 5,
        }
    }

    pub fn is_v5(self) -> bool {
        self == Self::V5
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Packet {
    Connect(Box<Connect>),
    ConnAck(Box<ConnAck>),
    /// A PUBLISH. Pushes and published messages go to terminals as [`super::Action::Deliver`] instead, so that one
    /// encoding serves many terminals.
    Publish(Box<Publish>),
    PubAck(Ack),
    PubRec(Ack),
    PubRel(Ack),
    PubComp(Ack),
    Subscribe(Subscribe),
    SubAck(Codes),
    Unsubscribe(Unsubscribe),
    UnsubAck(Codes),
    PingReq,
    PingResp,
    Disconnect(Box<Disconnect>),
    Auth(Box<Auth>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Connect {
    pub version: ProtocolVersion,
    /// Whether the protocol level has the high bit set, by which a bridge identifies itself before MQTT 5.
    pub is_bridge: bool,
    /// Clean Start, or Clean Session before MQTT 5.
    pub clean_start: bool,
    /// The Keep Alive in seconds; 0 disables it.
    pub keep_alive_s: u16,
    pub client_id: String,
    pub will: Option<Box<Will>>,
    /// The User Name: the app's name, or a user name for a login step.
    pub user_name: Option<String>,
    /// The Password: a credential, or a secret for a login step.
    pub password: Option<Bytes>,
    pub properties: ConnectProperties,
}

/// The properties of CONNECT. `None` means that the property is absent, so its MQTT 5 default applies.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ConnectProperties {
    pub session_expiry_s: Option<u32>,
    /// Receive Maximum; never 0.
    pub receive_maximum: Option<u16>,
    /// Maximum Packet Size; never 0.
    pub packet_len_max: Option<u32>,
    pub topic_alias_maximum: Option<u16>,
    pub request_response_information: Option<bool>,
    pub request_problem_information: Option<bool>,
    pub authentication_method: Option<String>,
    pub authentication_data: Option<Bytes>,
    pub user_properties: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Will {
    pub topic: String,
    pub payload: Bytes,
    pub qos: Qos,
    pub retain: bool,
    pub delay_s: u32,
    pub expiry_s: Option<u32>,
    /// The properties that are forwarded unchanged.
    pub properties: MessageProperties,
}

#[derive(Clone, Debug, PartialEq, Default)]
pub struct ConnAck {
    pub session_present: bool,
    /// The reason code. Before MQTT 5, it is encoded with [`Reason::connack_v3`].
    pub reason: Reason,
    pub properties: ConnAckProperties,
}

/// The properties of CONNACK. `None` means that the property is absent, so its MQTT 5 default applies.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct ConnAckProperties {
    /// Session Expiry Interval, if it differs from the requested one.
    pub session_expiry_s: Option<u32>,
    /// Receive Maximum: how many unfinished QoS 1 and 2 PUBLISH packets the edge accepts.
    pub receive_maximum: Option<u16>,
    pub maximum_qos: Option<Qos>,
    pub retain_available: Option<bool>,
    pub packet_len_max: Option<u32>,
    pub assigned_client_id: Option<String>,
    pub topic_alias_maximum: Option<u16>,
    pub reason_string: Option<String>,
    pub wildcard_available: Option<bool>,
    pub subscription_ids_available: Option<bool>,
    pub shared_available: Option<bool>,
    /// Server Keep Alive, if it differs from the requested one.
    pub server_keep_alive_s: Option<u16>,
    pub response_information: Option<String>,
    pub server_reference: Option<String>,
    /// The method of enhanced authentication ([MQTT-4.12.0-5]).
    pub authentication_method: Option<String>,
    /// Whether the CONNACK has the user property [`super::size::METADATA_PROPERTY`].
    pub grants_metadata: bool,
}

#[derive(Clone, Debug, PartialEq, Default)]
pub struct Publish {
    pub dup: bool,
    pub qos: Qos,
    pub retain: bool,
    /// The Topic Name, which may be empty only with a Topic Alias.
    pub topic: String,
    /// The packet id; 0 with QoS 0.
    pub packet_id: u16,
    pub payload: Bytes,
    /// The properties that are forwarded unchanged.
    pub properties: MessageProperties,
    pub expiry_s: Option<u32>,
    pub topic_alias: Option<u16>,
    /// Subscription Identifiers, which a terminal must not send.
    pub subscription_ids: Vec<u32>,
}

/// PUBACK, PUBREC, PUBREL or PUBCOMP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    pub packet_id: u16,
    /// The reason code, which is on the wire only in MQTT 5.
    pub reason: Reason,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribe {
    pub packet_id: u16,
    /// The filters, at least one. The `options.identifier` of each is the packet's Subscription Identifier.
    pub filters: Vec<SubscribeFilter>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubscribeFilter {
    /// The filter as sent, not yet validated.
    pub filter: String,
    pub qos: Qos,
    /// The subscription options of MQTT 5, or the defaults for earlier versions.
    pub options: SubscriptionOptions,
}

/// SUBACK or UNSUBACK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Codes {
    pub packet_id: u16,
    /// The reason codes, one per filter and in the same order.
    pub codes: Vec<Reason>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsubscribe {
    pub packet_id: u16,
    /// The filters, at least one, not yet validated.
    pub filters: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Disconnect {
    /// The reason code; always success (normal disconnection) before MQTT 5.
    pub reason: Reason,
    /// The Session Expiry Interval from a terminal, which replaces that of CONNECT.
    pub session_expiry_s: Option<u32>,
    pub reason_string: Option<String>,
    pub server_reference: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Auth {
    /// The reason code: success, continue authentication, or re-authenticate.
    pub reason: Reason,
    pub method: Option<String>,
    pub data: Option<Bytes>,
    pub reason_string: Option<String>,
    pub user_properties: Vec<(String, String)>,
}

/// The error for bytes that are not MQTT, or for a packet that the decoder rejects as invalid or too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Malformed {
    /// The reason code for DISCONNECT or CONNACK.
    pub reason: Reason,
    /// A description for the log and the Reason String.
    pub what: &'static str,
    /// The version that a response must use, if the decoder has determined one.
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
