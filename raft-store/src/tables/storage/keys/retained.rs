//! Keys of retained messages.

use cluster_proto::{AppId, PushId};

use super::{Builder, Key, tag};

/// (app, topic) → what is known of its retained message.
pub(crate) fn retained(app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED).u32(app.0).tail(topic)
}

/// (app, topic) → the message retained for it.
pub(crate) fn retained_message(app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED_MESSAGE).u32(app.0).tail(topic)
}

/// (time, app, topic): the time to live of a retained message ends then.
pub(crate) fn retained_expiry(at_ms: u64, app: AppId, topic: &str) -> Key {
    Builder::new(tag::RETAINED_EXPIRY).u64(at_ms).u32(app.0).tail(topic)
}

/// All retained messages with a time to live, the first to expire first.
pub(crate) fn retained_expiries() -> Key {
    Builder::new(tag::RETAINED_EXPIRY).done()
}

/// All that expire before a time.
pub(crate) fn retained_expiries_before(at_ms: u64) -> Key {
    Builder::new(tag::RETAINED_EXPIRY).u64(at_ms).done()
}

/// id → app and topic of a retained message.
pub(crate) fn retained_id(id: PushId) -> Key {
    Builder::new(tag::RETAINED_ID).u64(id.0).done()
}

/// All retained messages of an app, by topic.
pub(crate) fn retained_of(app: AppId) -> Key {
    Builder::new(tag::RETAINED).u32(app.0).done()
}

/// app → how much is retained.
pub(crate) fn retained_count(app: AppId) -> Key {
    Builder::new(tag::RETAINED_COUNT).u32(app.0).done()
}

/// App and topic of a key of the expiry of retained messages.
pub(crate) fn retained_topic_of(key: &[u8]) -> Option<(AppId, &str)> {
    let (app, topic) = key.get(9..)?.split_first_chunk()?;
    Some((AppId(u32::from_be_bytes(*app)), std::str::from_utf8(topic).ok()?))
}
