//! Keys for receipt streams and webhooks.

use cluster_proto::{AppId, receipts::Feed};

use super::{Builder, Key, tag};

/// (app, log index, part) → the app's deltas of that log entry. An entry with large deltas has several parts.
pub(crate) fn receipts(app: AppId, index: u64, part: u32) -> Key {
    Builder::new(tag::RECEIPTS).u32(app.0).u64(index).u32(part).done()
}

/// The prefix of an app's deltas, oldest first.
pub(crate) fn receipts_of(app: AppId) -> Key {
    Builder::new(tag::RECEIPTS).u32(app.0).done()
}

/// Returns the log index and the part in a [`receipts`] key.
pub(crate) fn receipts_place_of(key: &[u8]) -> Option<(u64, u32)> {
    let (index, part) = key.get(5..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*index), u32::from_be_bytes(part.try_into().ok()?)))
}

/// app → the size of its receipt stream, and where the stream begins.
pub(crate) fn receipt_count(app: AppId) -> Key {
    Builder::new(tag::RECEIPT_COUNT).u32(app.0).done()
}

/// The prefix of all [`receipt_count`] keys.
pub(crate) fn receipt_counts() -> Key {
    Builder::new(tag::RECEIPT_COUNT).done()
}

pub(crate) fn webhook(app: AppId, feed: Feed) -> Key {
    Builder(webhooks(feed)).u32(app.0).done()
}

/// The prefix of all webhooks of one feed.
pub(crate) fn webhooks(feed: Feed) -> Key {
    tagged(feed, tag::WEBHOOK, tag::EVENT_WEBHOOK, tag::FALLBACK_WEBHOOK).done()
}

/// app → the stream cursor of its webhook.
pub(crate) fn webhook_place(app: AppId, feed: Feed) -> Key {
    tagged(feed, tag::WEBHOOK_PLACE, tag::EVENT_WEBHOOK_PLACE, tag::FALLBACK_WEBHOOK_PLACE).u32(app.0).done()
}

/// app → the replaced secrets of its webhook, each with the time until which it still signs.
pub(crate) fn webhook_old_secrets(app: AppId, feed: Feed) -> Key {
    tagged(feed, tag::WEBHOOK_OLD_SECRETS, tag::EVENT_WEBHOOK_OLD_SECRETS, tag::FALLBACK_WEBHOOK_OLD_SECRETS)
        .u32(app.0)
        .done()
}

/// app → how many items its webhook has skipped, and the last of them. For the fallback feed, a push that is purged
/// before its items are posted counts as one item, unless it was recalled or its fallback was discarded.
pub(crate) fn webhook_skipped(app: AppId, feed: Feed) -> Key {
    tagged(feed, tag::WEBHOOK_SKIPPED, tag::EVENT_WEBHOOK_SKIPPED, tag::FALLBACK_WEBHOOK_SKIPPED)
        .u32(app.0)
        .done()
}

/// webhook → the log time before which its receiver has asked not to be called.
pub(crate) fn webhook_delay(app: AppId, feed: Feed) -> Key {
    let mut key = Builder::new(tag::WEBHOOK_DELAY).done();
    key.extend(&webhook(app, feed));
    key
}

fn tagged(feed: Feed, of_receipts: u8, of_events: u8, of_fallback: u8) -> Builder {
    Builder::new(match feed {
        Feed::Receipts => of_receipts,
        Feed::Events => of_events,
        Feed::Fallback => of_fallback,
    })
}
