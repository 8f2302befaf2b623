//! Keys for retained messages and their indexes.

use cluster_proto::{AppId, PushId};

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

/// Returns the app and the topic in a [`retained_expiry`] key.
pub(crate) fn retained_topic_of(key: &[u8]) -> Option<(AppId, &str)> {
    let (app, topic) = key.get(9..)?.split_first_chunk()?;
    Some((AppId(u32::from_be_bytes(*app)), std::str::from_utf8(topic).ok()?))
}
