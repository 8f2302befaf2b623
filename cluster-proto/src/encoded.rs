//! A message that stays encoded on its way from the publisher's edge to the subscriber's, and is read in place.

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{AppId, Message, MessageProperties, PushKind, Qos, TerminalNo, codec::decode_value};

/// The postcard bytes of exactly one [`Message`]. Deserialising refuses any other bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodedMessage<'a>(pub(crate) &'a [u8]);

/// A [`Message`] that borrows its texts and bytes. The two must have the same layout.
#[derive(Debug, Deserialize)]
pub struct MessageRef<'a> {
    /// See [`Message::app`].
    pub app: AppId,
    /// See [`Message::kind`].
    pub kind: PushKind,
    /// See [`Message::topic`].
    pub topic: &'a str,
    /// See [`Message::qos`].
    pub qos: Qos,
    payload: &'a [u8],
    payload_is_utf8: Option<bool>,
    content_type: Option<&'a str>,
    response_topic: Option<&'a str>,
    correlation_data: Option<&'a [u8]>,
    /// See [`MessageProperties::user_properties`].
    pub user_properties: Vec<(&'a str, &'a str)>,
    /// See [`Message::retain`].
    pub retain: bool,
    tells_expiry: bool,
    /// See [`Message::publisher`].
    pub publisher: Option<TerminalNo>,
}

impl<'a> EncodedMessage<'a> {
    /// Returns the encoding.
    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// Parses the message without copying it.
    pub fn fields(self) -> MessageRef<'a> {
        MessageRef::without_properties(self.0)
            .or_else(|| postcard::from_bytes(self.0).ok())
            .expect("the bytes were encoded here, or parsed when they arrived")
    }

    /// Parses only the app.
    #[inline]
    pub fn app(self) -> AppId {
        postcard::from_bytes(self.0).expect("a message begins with its app")
    }

    /// Parses only the topic.
    pub fn topic(self) -> &'a str {
        let (.., topic): (AppId, PushKind, _) =
            postcard::from_bytes(self.0).expect("a message begins with these fields");
        topic
    }

    /// Returns a copy of the message, which does not keep the surrounding frame in memory.
    pub fn decode(self) -> Message {
        let it = self.fields();
        let pairs = it.user_properties.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
        Message {
            app: it.app,
            kind: it.kind,
            topic: it.topic.to_owned(),
            qos: it.qos,
            payload: Bytes::copy_from_slice(it.payload),
            properties: MessageProperties {
                payload_is_utf8: it.payload_is_utf8,
                content_type: it.content_type.map(str::to_owned),
                response_topic: it.response_topic.map(str::to_owned),
                correlation_data: it.correlation_data.map(Bytes::copy_from_slice),
                user_properties: pairs.collect(),
            },
            retain: it.retain,
            tells_expiry: it.tells_expiry,
            publisher: it.publisher,
        }
    }
}

impl<'a> MessageRef<'a> {
    /// Parses the usual message faster than serde does. Returns `None` for all other bytes, valid or not.
    #[inline]
    fn without_properties(bytes: &'a [u8]) -> Option<Self> {
        let (app, rest) = short_varint(bytes)?;
        let (kind, rest) = match rest {
            [0, rest @ ..] => (PushKind::Identity, rest),
            [1, rest @ ..] => (PushKind::Topic, rest),
            _ => return None,
        };
        let (topic, [qos, rest @ ..]) = short_bytes(rest)? else { return None };
        // The zeros are the five properties.
        let (payload, [0, 0, 0, 0, 0, retain @ (0 | 1), tells_expiry @ (0 | 1), publisher @ ..]) =
            short_bytes(rest)?
        else {
            return None;
        };
        Some(Self {
            app: AppId(app.into()),
            kind,
            topic: str::from_utf8(topic).ok()?,
            qos: Qos::from_u8(*qos)?,
            payload,
            payload_is_utf8: None,
            content_type: None,
            response_topic: None,
            correlation_data: None,
            user_properties: Vec::new(),
            retain: *retain == 1,
            tells_expiry: *tells_expiry == 1,
            publisher: if publisher == [0] { None } else { decode_value(publisher).ok()? },
        })
    }

    /// Returns the same as [`Message::size`].
    pub fn size(&self) -> usize {
        self.topic.len()
            + self.payload.len()
            + self.content_type.map_or(0, str::len)
            + self.response_topic.map_or(0, str::len)
            + self.correlation_data.map_or(0, <[u8]>::len)
            + self.user_properties.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>()
            + Message::SIZE_MIN
    }
}

/// Splits off a varint of one or two bytes.
#[inline]
fn short_varint(bytes: &[u8]) -> Option<(u16, &[u8])> {
    match *bytes {
        [only @ ..0x80, ref rest @ ..] => Some((only.into(), rest)),
        [low, high @ ..0x80, ref rest @ ..] => Some((u16::from(high) << 7 | u16::from(low & 0x7f), rest)),
        _ => None,
    }
}

/// Splits off a byte string whose length is such a varint.
#[inline]
fn short_bytes(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = short_varint(bytes)?;
    rest.split_at_checked(len.into())
}

impl Serialize for EncodedMessage<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de> Deserialize<'de> for EncodedMessage<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = <&[u8]>::deserialize(deserializer)?;
        if MessageRef::without_properties(bytes).is_none() {
            decode_value::<MessageRef<'_>>(bytes).map_err(de::Error::custom)?;
        }
        Ok(Self(bytes))
    }
}
