//! Stores the webhooks to which receipts, events and fallbacks are posted: their settings, their secrets, and their
//! cursors.
//!
//! A webhook gets a new generation whenever it is set, and progress that is reported for an older generation is
//! ignored.

use bytes::Bytes;
use cluster_proto::{
    AppId, Feature,
    command::{OldSecret, Webhook},
    receipts::{Feed, StreamCursor},
    rows::{OldSecrets, SkippedItems, WebhookRow},
};

use crate::{
    Applied, Refusal, Tables, app, events,
    storage::{
        db::{Read as _, read},
        error::StoreError,
        keys,
        txn::Txn,
        value::Stored as _,
    },
};

/// How long posts are also signed with a replaced secret, so that receivers have time to switch to the new one.
const OLD_SECRET_MS: u64 = 24 * 3_600 * 1_000;

/// The maximum number of old secrets. Each lengthens every post's signature, so only the newest are kept.
const OLD_SECRETS_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookRecord {
    pub webhook: Webhook,
    /// A number that changes whenever the webhook is set.
    pub generation: u64,
    /// When the webhook was last set, in log time.
    pub set_at_ms: u64,
    /// Whether the receiver has responded that it is permanently gone.
    pub is_gone: bool,
    /// Where posting continues.
    pub cursor: StreamCursor,
    /// The replaced secrets with which posts are also signed, newest first. Some may have expired.
    pub old_secrets: Vec<OldSecret>,
    /// The items that were skipped, for example because the receiver refused them as too large.
    pub skipped: SkippedItems,
    /// The log time before which the receiver has asked not to be called, or 0.
    pub not_before_ms: u64,
}

impl Tables {
    pub fn webhook(&self, app: AppId, feed: Feed) -> Option<WebhookRecord> {
        self.query(|view| {
            let row = read::<WebhookRow>(view, &keys::webhook(app, feed))?;
            let cursor = read::<StreamCursor>(view, &keys::webhook_place(app, feed))?;
            let old = read::<OldSecrets>(view, &keys::webhook_old_secrets(app, feed))?.unwrap_or_default();
            let skipped = read(view, &keys::webhook_skipped(app, feed))?.unwrap_or_default();
            let not_before_ms = read(view, &keys::webhook_delay(app, feed))?.unwrap_or(0);
            Ok(row.zip(cursor).map(|(row, cursor)| WebhookRecord {
                webhook: row.webhook,
                generation: row.generation,
                set_at_ms: row.set_at_ms,
                is_gone: row.is_gone,
                cursor,
                old_secrets: old.secrets,
                skipped,
                not_before_ms,
            }))
        })
    }

    /// Returns the app and generation of each webhook for `feed` that is not gone.
    pub fn webhooks(&self, feed: Feed) -> Vec<(AppId, u64)> {
        self.list_webhooks(feed, false)
    }

    /// Like `webhooks`, but returns the webhooks that are gone.
    pub fn gone_webhooks(&self, feed: Feed) -> Vec<(AppId, u64)> {
        self.list_webhooks(feed, true)
    }

    fn list_webhooks(&self, feed: Feed, is_gone: bool) -> Vec<(AppId, u64)> {
        self.query(|view| {
            let mut webhooks = Vec::new();
            view.scan_prefix(&keys::webhooks(feed), &mut |key, bytes| {
                let row = WebhookRow::decode(key, bytes)?;
                let app = keys::app_of(key).filter(|_| row.is_gone == is_gone);
                webhooks.extend(app.map(|app| (app, row.generation)));
                Ok(true)
            })?;
            Ok(webhooks)
        })
    }
}

pub(crate) fn set(
    txn: &mut Txn<'_>,
    (app, feed): (AppId, Feed),
    mut webhook: Webhook,
    from: Option<StreamCursor>,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    let before = txn.read::<WebhookRow>(&keys::webhook(app, feed))?;
    if webhook.secret.is_empty() {
        let Some(before) = &before else { return Ok(Applied::Refused(Refusal::NoWebhook)) };
        webhook.secret = before.webhook.secret.clone();
    }
    // A new webhook starts after the current entry. `head.index` is still the index of the previous entry.
    let now = match feed {
        Feed::Receipts => StreamCursor::deltas(app, txn.head.index + 2, 0),
        Feed::Events => StreamCursor::events(app, events::stream::end(txn, app)?),
        Feed::Fallback => StreamCursor::fallback(app, txn.read(&keys::next_hand_over(app))?.unwrap_or(0)),
    };
    let place = match (from, &before) {
        (Some(from), _) => Some(from),
        (None, Some(_)) => None,
        (None, None) => Some(now),
    };
    if let Some(before) = before {
        replace_secret(txn, (app, feed), before.webhook.secret, &webhook.secret)?;
        forget_delay(txn, app, feed)?;
    }
    let generation = txn.head.commands;
    let set_at_ms = txn.now_ms();
    txn.put(keys::webhook(app, feed), &WebhookRow { webhook, generation, set_at_ms, is_gone: false });
    if let Some(place) = place {
        txn.put(keys::webhook_place(app, feed), &place);
    }
    Ok(Applied::Done)
}

pub(crate) fn remove(txn: &mut Txn<'_>, app: AppId, feed: Feed) -> Result<Applied, StoreError> {
    if txn.read::<WebhookRow>(&keys::webhook(app, feed))?.is_some() {
        txn.delete(keys::webhook(app, feed));
        txn.delete(keys::webhook_place(app, feed));
        forget_old_secrets(txn, app, feed, u64::MAX)?;
        forget_skipped(txn, app, feed)?;
        forget_delay(txn, app, feed)?;
    }
    Ok(Applied::Done)
}

/// Adds a replaced secret to the old secrets. Without [`Feature::SecretRotation`], it is dropped at once.
fn replace_secret(
    txn: &mut Txn<'_>,
    (app, feed): (AppId, Feed),
    old: Bytes,
    new: &Bytes,
) -> Result<(), StoreError> {
    if !txn.has(Feature::SecretRotation) || old == *new {
        return Ok(());
    }
    let now_ms = txn.now_ms();
    let mut secrets = vec![OldSecret { secret: old, until_ms: now_ms + OLD_SECRET_MS }];
    let older = txn.read::<OldSecrets>(&keys::webhook_old_secrets(app, feed))?.unwrap_or_default().secrets;
    // An old secret that becomes the current one again leaves the list.
    secrets.extend(older.into_iter().filter(|older| older.until_ms > now_ms && older.secret != *new));
    secrets.truncate(OLD_SECRETS_MAX);
    txn.put(keys::webhook_old_secrets(app, feed), &OldSecrets { secrets });
    Ok(())
}

/// Deletes a webhook's old secrets if all of them have expired by `at_ms`. Deleting even a missing row
/// changes the digest, and version 0.1.0 made no such deletion. So the row is deleted only if it exists.
pub(crate) fn forget_old_secrets(
    txn: &mut Txn<'_>,
    app: AppId,
    feed: Feed,
    at_ms: u64,
) -> Result<(), StoreError> {
    let key = keys::webhook_old_secrets(app, feed);
    let old = txn.read::<OldSecrets>(&key)?;
    if old.is_some_and(|old| old.secrets.iter().all(|old| old.until_ms <= at_ms)) {
        txn.delete(key);
    }
    Ok(())
}

pub(crate) fn advance(
    txn: &mut Txn<'_>,
    app: AppId,
    generation: u64,
    place: StreamCursor,
    is_gone: bool,
) -> Result<Applied, StoreError> {
    let feed = place.feed();
    let row = txn.read::<WebhookRow>(&keys::webhook(app, feed))?;
    let Some(row) = row.filter(|row| row.generation == generation) else { return Ok(Applied::Done) };
    txn.put(keys::webhook_place(app, feed), &place);
    let now_ms = txn.now_ms();
    forget_old_secrets(txn, app, feed, now_ms)?;
    forget_delay(txn, app, feed)?;
    if is_gone && !row.is_gone {
        txn.put(keys::webhook(app, feed), &WebhookRow { is_gone, ..row });
    }
    Ok(Applied::Done)
}

pub(crate) fn delay(
    txn: &mut Txn<'_>,
    app: AppId,
    generation: u64,
    place: StreamCursor,
    delay_ms: u64,
) -> Result<Applied, StoreError> {
    let row = txn.read::<WebhookRow>(&keys::webhook(app, place.feed()))?;
    if row.is_some_and(|row| row.generation == generation) {
        advance(txn, app, generation, place, false)?;
        let not_before_ms = txn.now_ms().saturating_add(delay_ms);
        txn.put(keys::webhook_delay(app, place.feed()), &not_before_ms);
    }
    Ok(Applied::Done)
}

/// Deletes the row only if it exists, so that the digests of earlier levels stay the same.
pub(crate) fn forget_delay(txn: &mut Txn<'_>, app: AppId, feed: Feed) -> Result<(), StoreError> {
    let key = keys::webhook_delay(app, feed);
    if txn.get(&key)?.is_some() {
        txn.delete(key);
    }
    Ok(())
}

pub(crate) fn skip(
    txn: &mut Txn<'_>,
    app: AppId,
    generation: u64,
    place: StreamCursor,
    item: String,
) -> Result<Applied, StoreError> {
    let row = txn.read::<WebhookRow>(&keys::webhook(app, place.feed()))?;
    if row.is_none_or(|row| row.generation != generation) {
        return Ok(Applied::Done);
    }
    let key = keys::webhook_skipped(app, place.feed());
    let before = txn.read::<SkippedItems>(&key)?.unwrap_or_default();
    // A new leader may report the last skipped item again, and it must not count twice. Earlier items cannot be
    // reported again, because this command also moves the cursor past them.
    if before.last != item {
        let last_at_ms = txn.now_ms();
        txn.put(key, &SkippedItems { count: before.count + 1, last_at_ms, last: item });
    }
    advance(txn, app, generation, place, false)
}

/// Deletes the record of a webhook's skipped items. Deletes the row only if it exists, so that the digests of earlier
/// levels stay the same.
pub(crate) fn forget_skipped(txn: &mut Txn<'_>, app: AppId, feed: Feed) -> Result<(), StoreError> {
    let key = keys::webhook_skipped(app, feed);
    if txn.get(&key)?.is_some() {
        txn.delete(key);
    }
    Ok(())
}
