//! Keys for retained messages and their indexes.

use cluster_proto::{AppId, PushId, TerminalNo};

use super::{Builder, Key, tag};

/// (app, topic) → the metadata of the topic's retained message.
pub(crate) fn retained(app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED).u32(app.0).tail(topic)
}

/// (app, topic) → the retained message.
pub(crate) fn retained_message(app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED_MESSAGE).u32(app.0).tail(topic)
}

/// (time, app, topic): the retained message expires at that time.
pub(crate) fn retained_expiry(at_ms: u64, app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED_EXPIRY).u64(at_ms).u32(app.0).tail(topic)
}

/// The prefix of the expiry queue of retained messages, earliest first.
pub(crate) fn retained_expiries() -> Key {
    Builder::new(tag::RETAINED_EXPIRY).done()
}

/// id → app and topic of a retained message.
pub(crate) fn retained_id(id: PushId) -> Key {
    Builder::new(tag::RETAINED_ID).u64(id.0).done()
}

/// The prefix of an app's retained messages, sorted by topic.
pub(crate) fn retained_of(app: AppId) -> Key {
    Builder::new(tag::RETAINED).u32(app.0).done()
}

/// app → the number and size of its retained messages.
pub(crate) fn retained_count(app: AppId) -> Key {
    Builder::new(tag::RETAINED_COUNT).u32(app.0).done()
}

/// (id, session, packet id): this unfinished delivery *pins* the retained message, so that a copy can be kept if the
/// message is replaced. The value is 1 once a connection has resumed a QoS 1 delivery, and 0 otherwise.
pub(crate) fn retained_pin(id: PushId, no: TerminalNo, packet_id: u16) -> Key {
    Builder::new(tag::RETAINED_PIN).u64(id.0).u32(no.0).u16(packet_id).done()
}

/// id → the number of its [`retained_pin`] rows.
pub(crate) fn retained_pins(id: PushId) -> Key {
    Builder::new(tag::RETAINED_PINS).u64(id.0).done()
}

/// id → the metadata of a retained message that was replaced or removed while an unfinished delivery referred to it.
pub(crate) fn replaced(id: PushId) -> Key {
    Builder::new(tag::REPLACED).u64(id.0).done()
}

/// id → the message of a [`replaced`] row.
pub(crate) fn replaced_message(id: PushId) -> Key {
    Builder::new(tag::REPLACED_MESSAGE).u64(id.0).done()
}

/// app → the size of its [`replaced`] messages.
pub(crate) fn replaced_bytes(app: AppId) -> Key {
    Builder::new(tag::REPLACED_BYTES).u32(app.0).done()
}

/// Returns the app and the topic in a [`retained_expiry`] key.
pub(crate) fn retained_topic_of(key: &[u8]) -> Option<(AppId, &str)> {
    let (app, topic) = key.get(9..)?.split_first_chunk()?;
    Some((AppId(u32::from_be_bytes(*app)), std::str::from_utf8(topic).ok()?))
}
