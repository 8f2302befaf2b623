//! The message that a push carries to terminals, with its QoS and MQTT 5 properties.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{AppId, TerminalNo, limits::MQTT_PACKET_LEN_DEFAULT};

/// MQTT quality of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[repr(u8)]
pub enum Qos {
    /// At most once.
    #[default]
    AtMostOnce = 0,
    /// At least once.
    AtLeastOnce = 1,
    /// Exactly once.
    ExactlyOnce = 2,
}

impl Qos {
    /// Returns the QoS with this number, if the number is valid.
    pub fn from_u8(qos: u8) -> Option<Self> {
        match qos {
            0 => Some(Self::AtMostOnce),
            1 => Some(Self::AtLeastOnce),
            2 => Some(Self::ExactlyOnce),
            _ => None,
        }
    }
}

/// Whether a push is owed to terminals or to sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PushKind {
    /// The push is owed to the terminal. It needs no subscription, and survives the end of a session.
    Identity,
    /// The push is owed to the sessions that subscribed to its topic.
    Topic,
}

/// A message for terminals. It is stored once, and sent once to each edge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// The app that the message belongs to.
    pub app: AppId,
    /// Whether the message is owed to terminals or to sessions.
    pub kind: PushKind,
    /// The topic that terminals see, without wildcards.
    pub topic: String,
    /// The requested QoS. A subscription may lower it.
    pub qos: Qos,
    /// The payload: at most [`crate::limits::PAYLOAD_LEN_MAX`] bytes from a back-end, and at most
    /// [`crate::limits::MQTT_PACKET_LEN_MAX`] from a terminal or an import.
    pub payload: Bytes,
    /// The MQTT 5 properties, which are forwarded unchanged.
    pub properties: MessageProperties,
    /// The RETAIN flag. If set, the message becomes its topic's retained message or, with an empty payload, removes it
    /// ([MQTT-3.3.1-5], [MQTT-3.3.1-6]). Subscriptions with Retain As Published receive the flag.
    pub retain: bool,
    /// Whether the publisher set an expiry, in which case terminals receive the remaining time. Otherwise only
    /// Carillon's own limit applies, and the message is sent without a Message Expiry Interval (MQTT 5, section
    /// 3.3.2.3.3).
    pub tells_expiry: bool,
    /// The terminal that published the message, for No Local ([MQTT-3.8.3-3]), or [`Self::TEMPLATE`].
    pub publisher: Option<TerminalNo>,
}

impl Message {
    /// The `publisher` of an identity message whose payload is a template. No terminal has this number. Needs
    /// [`crate::Level::V0_4`].
    pub const TEMPLATE: Option<TerminalNo> = Some(TerminalNo(0));

    /// Returns whether the payload must be filled with a terminal's tags before it is delivered.
    #[inline]
    pub fn is_template(&self) -> bool {
        self.publisher == Self::TEMPLATE && self.kind == PushKind::Identity
    }
}

/// The message that is published for a terminal when its connection is lost or its session ends (MQTT 5, section
/// 3.1.2.5).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Will {
    /// The message, of kind `Topic`, including its QoS and RETAIN flag.
    pub message: Message,
    /// The Will Delay Interval in seconds. If the session ends earlier, the will is published then.
    pub delay_s: u32,
    /// The time to live in milliseconds, from the Message Expiry Interval; `None` for the default.
    pub ttl_ms: Option<u64>,
}

/// The MQTT 5 properties of a message that a server forwards unaltered ([MQTT-3.3.2-4] and following).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageProperties {
    /// The Payload Format Indicator: whether the payload is UTF-8 text.
    pub payload_is_utf8: Option<bool>,
    /// The Content Type, usually a MIME type.
    pub content_type: Option<String>,
    /// The Response Topic, to which a response should be published.
    pub response_topic: Option<String>,
    /// The Correlation Data, which matches a response to its request.
    pub correlation_data: Option<Bytes>,
    /// The User Properties, in their original order ([MQTT-3.3.2-18]).
    pub user_properties: Vec<(String, String)>,
}

impl Message {
    /// The [`Self::size`] of a message without texts and bytes.
    pub(crate) const SIZE_MIN: usize = 64;

    /// Returns whether the payload exceeds the default size of a packet. Such a message needs [`crate::Level::V0_4`], and
    /// never comes from a back-end's push.
    #[inline]
    pub fn is_large(&self) -> bool {
        self.payload.len() > MQTT_PACKET_LEN_DEFAULT
    }

    /// Returns the approximate size in bytes, by which caches and batches are limited.
    pub fn size(&self) -> usize {
        let p = &self.properties;
        let optional = |s: &Option<String>| s.as_ref().map_or(0, String::len);
        self.topic.len()
            + self.payload.len()
            + optional(&p.content_type)
            + optional(&p.response_topic)
            + p.correlation_data.as_ref().map_or(0, Bytes::len)
            + p.user_properties.iter().map(|(k, v)| k.len() + v.len()).sum::<usize>()
            + Self::SIZE_MIN
    }
}
