//! Encodes a PUBLISH once for many terminals, and patches in the fields that differ for each, such as the packet id.

use std::{
    borrow::Borrow,
    ops::Range,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::{BufMut, Bytes, BytesMut};
use cluster_proto::{Message, Qos};
use fabric_core::mqtt::{
    Alias, Delivery, MessageHandle, ProtocolVersion,
    size::{
        METADATA_PROPERTY, NO_METADATA, OwnProperties, PUSH_PROPERTY, properties_len, publish_len, varint_len,
    },
};

use super::decode::put_varint;
use crate::timing::Stamp;

/// A message for any number of terminals, with its lazily encoded PUBLISH templates. Cheap to clone; shards share it.
#[derive(Clone, Debug)]
pub struct Outgoing(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    message: Message,
    stamp: Option<Stamp>,
    has_metadata: bool,
    /// Whether the message has been written to any terminal.
    is_written: AtomicBool,
    templates: OnceLock<Box<Templates>>,
}

/// Indexed by [`template_index`].
type Templates = [OnceLock<PublishTemplate>; TEMPLATES];

/// Three formats (3.1.1, MQTT 5, and MQTT 5 with expiry) times three QoS levels.
const TEMPLATES: usize = 9;

impl Outgoing {
    /// Wraps a message without encoding it.
    pub fn new(message: Message) -> Self {
        Self::stamped(message, None)
    }

    /// Like `new`. If there is a stamp, the latency of each write is recorded.
    pub(crate) fn stamped(message: Message, stamp: Option<Stamp>) -> Self {
        Self::with(message, stamp, false)
    }

    /// Like [`Self::stamped`], with this text as the first user property: see [`MessageHandle::has_metadata`].
    pub(crate) fn with_metadata(mut message: Message, stamp: Option<Stamp>, metadata: String) -> Self {
        message.properties.user_properties.insert(0, (METADATA_PROPERTY.to_owned(), metadata));
        Self::with(message, stamp, true)
    }

    #[inline]
    fn with(message: Message, stamp: Option<Stamp>, has_metadata: bool) -> Self {
        Self(Arc::new(Inner {
            message,
            stamp,
            has_metadata,
            is_written: AtomicBool::new(false),
            templates: OnceLock::new(),
        }))
    }

    /// Returns a copy that shares only the payload, and has a reference count of its own.
    pub(crate) fn unshared(&self) -> Self {
        Self::with(self.0.message.clone(), self.0.stamp.clone(), self.0.has_metadata)
    }

    /// Returns a template's message for a terminal with these tags.
    pub(crate) fn filled(&self, tags: &[(String, String)]) -> Self {
        Self::with(wake::template::fill(&self.0.message, tags), self.0.stamp.clone(), self.0.has_metadata)
    }

    pub(crate) fn stamp(&self) -> Option<&Stamp> {
        self.0.stamp.as_ref()
    }

    /// Returns the memory that the message and its templates use, in bytes, to bound a cache.
    pub fn size(&self) -> usize {
        // Each template repeats topic and properties, never the payload.
        let message = &self.0.message;
        let head = message.size() - message.payload.len();
        let templates = self.0.templates.get().into_iter().flat_map(|templates| templates.iter());
        message.size() + templates.filter(|template| template.get().is_some()).count() * head
    }
}

impl From<Message> for Outgoing {
    fn from(message: Message) -> Self {
        Self::new(message)
    }
}

impl MessageHandle for Outgoing {
    fn message(&self) -> &Message {
        &self.0.message
    }

    fn has_metadata(&self) -> bool {
        self.0.has_metadata
    }
}

/// Appends the PUBLISH of a delivery.
pub fn write_delivery(
    delivery: &Delivery<impl Borrow<Outgoing>>,
    version: ProtocolVersion,
    buffer: &mut BytesMut,
) {
    let Outgoing(inner) = delivery.message.borrow();
    let message = &inner.message;
    let qos = delivery.qos;
    let has_expiry = delivery.expiry_s.is_some();
    let own = own_of(delivery);
    // Most messages go to only one terminal, so the first write builds no template.
    if !inner.is_written.load(Ordering::Relaxed) {
        inner.is_written.store(true, Ordering::Relaxed);
        let start = buffer.len();
        if own.properties.is_empty() {
            put_head(buffer, message, version, qos, has_expiry).patch(&mut buffer[start..], own);
        } else {
            put_longer_head(buffer, message, qos, own);
        }
        return put_rest(buffer, start, &message.payload, own);
    }
    let templates = inner.templates.get_or_init(|| Box::new([const { OnceLock::new() }; TEMPLATES]));
    templates[template_index(version, qos, has_expiry)]
        .get_or_init(|| PublishTemplate::new(message, version, qos, has_expiry))
        .write(buffer, &message.payload, own);
}

/// Like [`write_delivery`], but stops before the payload, which the caller must send next.
#[cold]
pub fn write_delivery_head(
    delivery: &Delivery<impl Borrow<Outgoing>>,
    version: ProtocolVersion,
    buffer: &mut BytesMut,
) {
    let Outgoing(inner) = delivery.message.borrow();
    // The packet of an empty payload differs only in its remaining length.
    let empty = Message { payload: Bytes::new(), ..inner.message.clone() };
    let template = PublishTemplate::new(&empty, version, delivery.qos, delivery.expiry_s.is_some());
    let mut packet = BytesMut::new();
    template.write(&mut packet, &[], own_of(delivery));
    let head_len = remaining_len(packet.len());
    buffer.put_u8(packet[0]);
    put_varint(buffer, head_len + inner.message.payload.len());
    buffer.put_slice(&packet[packet.len() - head_len..]);
}

#[inline]
fn own_of<M>(delivery: &Delivery<M>) -> Own<'_> {
    Own {
        packet_id: delivery.packet_id,
        dup: delivery.dup,
        retain: delivery.retain,
        expiry_s: delivery.expiry_s,
        properties: OwnProperties {
            subscription_ids: &delivery.subscription_ids,
            alias: delivery.alias,
            push: delivery.push,
            masks_metadata: delivery.masks_metadata,
        },
    }
}

fn template_index(version: ProtocolVersion, qos: Qos, has_expiry: bool) -> usize {
    let kind = match (version.is_v5(), has_expiry) {
        (false, _) => 0,
        (true, false) => 3,
        (true, true) => 6,
    };
    kind + qos as usize
}

/// A PUBLISH up to its payload, encoded for one version, QoS and set of properties. The fields that differ per terminal
/// are patched in on each write.
#[derive(Clone, Debug)]
pub struct PublishTemplate {
    head: Box<[u8]>,
    places: Places,
}

/// The offsets of the fields in the head of a PUBLISH.
#[derive(Clone, Debug)]
struct Places {
    topic: Range<usize>,
    /// The offset of the packet id, or 0 if there is none.
    packet_id_at: usize,
    /// The offset of the Message Expiry Interval, or 0 if there is none.
    expiry_at: usize,
    /// The range of the properties, including the Message Expiry Interval; empty before MQTT 5.
    properties: Range<usize>,
}

/// The fields of a PUBLISH that differ per terminal.
#[derive(Clone, Copy, Debug, Default)]
pub struct Own<'a> {
    /// The packet id; 0 with QoS 0.
    pub packet_id: u16,
    /// The DUP flag.
    pub dup: bool,
    /// The RETAIN flag.
    pub retain: bool,
    /// The Message Expiry Interval; `Some` if and only if the template has one.
    pub expiry_s: Option<u32>,
    /// The per-terminal properties; empty before MQTT 5.
    pub properties: OwnProperties<'a>,
}

impl PublishTemplate {
    /// Encodes all of `message` but its payload.
    pub fn new(message: &Message, version: ProtocolVersion, qos: Qos, has_expiry: bool) -> Self {
        let mut head = BytesMut::new();
        let places = put_head(&mut head, message, version, qos, has_expiry);
        Self { head: head[..].into(), places }
    }

    /// Appends the packet. `payload` must be that of the message from which the template was built.
    pub fn write(&self, buffer: &mut BytesMut, payload: &[u8], own: Own<'_>) {
        let start = buffer.len();
        if own.properties.is_empty() {
            buffer.reserve(self.head.len() + payload.len());
            buffer.put_slice(&self.head);
            self.places.patch(&mut buffer[start..], own);
        } else {
            self.write_longer(buffer, payload.len(), own);
        }
        put_rest(buffer, start, payload, own);
    }

    /// Appends the head with the per-terminal properties, and omits the topic if the terminal knows its alias.
    fn write_longer(&self, buffer: &mut BytesMut, payload_len: usize, own: Own<'_>) {
        let Places { topic, packet_id_at, expiry_at, properties: inherited } = &self.places;
        let properties = &self.head[inherited.clone()];
        let start = LongerStart {
            first_byte: self.head[0],
            topic: &self.head[topic.clone()],
            has_packet_id: *packet_id_at > 0,
            inherited_len: properties.len(),
            payload_len,
        };
        start.put(buffer, own);
        let from = buffer.len();
        buffer.put_slice(properties);
        if *expiry_at > 0 {
            let at = expiry_at - inherited.start;
            buffer[from + at..][..4].copy_from_slice(&own.expiry_s.unwrap_or(0).to_be_bytes());
        }
        put_last_properties(buffer, own.properties);
    }
}

/// The start of a PUBLISH that has per-terminal properties, up to the properties that all terminals receive.
struct LongerStart<'a> {
    first_byte: u8,
    topic: &'a [u8],
    has_packet_id: bool,
    /// The length of the properties that all terminals receive.
    inherited_len: usize,
    payload_len: usize,
}

impl LongerStart<'_> {
    #[inline]
    fn put(self, buffer: &mut BytesMut, own: Own<'_>) {
        let OwnProperties { alias, push, masks_metadata, .. } = own.properties;
        let topic = match alias {
            Some(Alias { known: true, .. }) => &[],
            _ => self.topic,
        };
        let properties_len = self.inherited_len + own.properties.len();
        let packet_id_len = if self.has_packet_id { 2 } else { 0 };
        let head_len = 2 + topic.len() + packet_id_len + varint_len(properties_len) + properties_len;
        buffer.reserve(5 + head_len + self.payload_len);
        buffer.put_u8(self.first_byte);
        put_varint(buffer, head_len + self.payload_len);
        put_binary(buffer, topic);
        if self.has_packet_id {
            buffer.put_u16(own.packet_id);
        }
        put_varint(buffer, properties_len);
        // These precede the sender's user properties, which must be kept even if a name is the same ([MQTT-3.3.2-17]).
        if let Some(push) = push {
            buffer.put_u8(0x26);
            put_text(buffer, PUSH_PROPERTY);
            put_decimal(buffer, push.0);
            if masks_metadata {
                buffer.put_u8(0x26);
                put_text(buffer, METADATA_PROPERTY);
                put_text(buffer, NO_METADATA);
            }
        }
    }
}

/// Appends the terminal's own properties that follow those of the message.
#[inline]
fn put_last_properties(buffer: &mut BytesMut, own: OwnProperties<'_>) {
    if let Some(alias) = own.alias {
        buffer.put_u8(0x23);
        buffer.put_u16(alias.number);
    }
    for id in own.subscription_ids {
        buffer.put_u8(0x0B);
        put_varint(buffer, *id as usize);
    }
}

/// Appends the same as [`PublishTemplate::write_longer`], without a template.
#[inline(never)]
fn put_longer_head(buffer: &mut BytesMut, message: &Message, qos: Qos, own: Own<'_>) {
    let start = LongerStart {
        first_byte: 0x30 | (qos as u8) << 1,
        topic: message.topic.as_bytes(),
        has_packet_id: qos != Qos::AtMostOnce,
        inherited_len: properties_len(message, own.expiry_s.is_some()),
        payload_len: message.payload.len(),
    };
    start.put(buffer, own);
    if let Some(expiry_s) = own.expiry_s {
        buffer.put_u8(0x02);
        buffer.put_u32(expiry_s);
    }
    put_properties(buffer, message);
    put_last_properties(buffer, own.properties);
}

impl Places {
    /// Writes the packet id and the expiry into a head that has no per-terminal properties.
    fn patch(&self, head: &mut [u8], own: Own<'_>) {
        if self.packet_id_at > 0 {
            head[self.packet_id_at..][..2].copy_from_slice(&own.packet_id.to_be_bytes());
        }
        if self.expiry_at > 0 {
            head[self.expiry_at..][..4].copy_from_slice(&own.expiry_s.unwrap_or(0).to_be_bytes());
        }
    }
}

/// Appends a PUBLISH up to its payload, and reserves room for the payload. [`publish_len`] gives the packet's length.
fn put_head(
    buffer: &mut BytesMut,
    message: &Message,
    version: ProtocolVersion,
    qos: Qos,
    has_expiry: bool,
) -> Places {
    let start = buffer.len();
    let packet_len = publish_len(message, version, qos, has_expiry, OwnProperties::default());
    buffer.reserve(packet_len);
    buffer.put_u8(0x30 | (qos as u8) << 1);
    put_varint(buffer, remaining_len(packet_len));
    put_text(buffer, &message.topic);
    let at = |buffer: &BytesMut| buffer.len() - start;
    let topic = at(buffer) - message.topic.len()..at(buffer);
    let mut packet_id_at = 0;
    if qos != Qos::AtMostOnce {
        packet_id_at = at(buffer);
        buffer.put_u16(0);
    }
    let mut expiry_at = 0;
    let mut from = at(buffer);
    if version.is_v5() {
        put_varint(buffer, properties_len(message, has_expiry));
        from = at(buffer);
        if has_expiry {
            buffer.put_u8(0x02);
            expiry_at = at(buffer);
            buffer.put_u32(0);
        }
        put_properties(buffer, message);
    }
    debug_assert_eq!(at(buffer) + message.payload.len(), packet_len);
    Places { topic, packet_id_at, expiry_at, properties: from..at(buffer) }
}

/// Appends the payload, and sets the DUP and RETAIN flags of the PUBLISH that begins at `start`.
#[inline]
fn put_rest(buffer: &mut BytesMut, start: usize, payload: &[u8], own: Own<'_>) {
    buffer.put_slice(payload);
    buffer[start] |= u8::from(own.dup) << 3 | u8::from(own.retain);
}

/// The remaining length of a packet of `packet_len` bytes.
fn remaining_len(packet_len: usize) -> usize {
    let len_max = [(1, 127), (2, 16_383), (3, 2_097_151)];
    let varint_len =
        len_max.iter().find(|(len, max)| packet_len - 1 - len <= *max).map_or(4, |(len, _)| *len);
    packet_len - 1 - varint_len
}

fn put_properties(head: &mut BytesMut, message: &Message) {
    let p = &message.properties;
    if let Some(is_utf8) = p.payload_is_utf8 {
        head.put_slice(&[0x01, u8::from(is_utf8)]);
    }
    if let Some(content_type) = &p.content_type {
        head.put_u8(0x03);
        put_text(head, content_type);
    }
    if let Some(response_topic) = &p.response_topic {
        head.put_u8(0x08);
        put_text(head, response_topic);
    }
    if let Some(data) = &p.correlation_data {
        head.put_u8(0x09);
        put_binary(head, data);
    }
    for (key, value) in &p.user_properties {
        head.put_u8(0x26);
        put_text(head, key);
        put_text(head, value);
    }
}

/// Appends a number as a string, faster than formatting would.
fn put_decimal(head: &mut BytesMut, mut number: u64) {
    let mut digits = [b'0'; u64::MAX.ilog10() as usize + 1];
    let digits = &mut digits[..=number.checked_ilog10().unwrap_or(0) as usize];
    for digit in digits.iter_mut().rev() {
        *digit += (number % 10) as u8;
        number /= 10;
    }
    put_binary(head, digits);
}

fn put_text(head: &mut BytesMut, text: &str) {
    put_binary(head, text.as_bytes());
}

/// The limits on topics and properties keep every field below 64 KiB.
fn put_binary(head: &mut BytesMut, bytes: &[u8]) {
    debug_assert!(bytes.len() <= usize::from(u16::MAX));
    head.put_u16(bytes.len() as u16);
    head.put_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_written_as_its_decimal_text() {
        for number in [0, 9, 10, 1_234_567_890, u64::MAX] {
            let (mut written, mut expected) = (BytesMut::new(), BytesMut::new());
            put_decimal(&mut written, number);
            put_text(&mut expected, &number.to_string());
            assert_eq!(written, expected);
        }
    }
}
