//! Stores retained messages (MQTT section 3.3.1.3): the last message that was published with RETAIN on each topic.
//!
//! Retained messages have no delivery status. Each has three rows: its metadata, which scans read; the message; and an
//! index entry by id. One that expires is also in the expiry queue, and in that queue's index by app. Reads by filter
//! skip expired messages, but these count towards quotas until `ExpireRetained` removes them.
//!
//! If a QoS 0 message is relayed outside the log, its order relative to subscriptions is unknown. It then
//! counts as retained before every subscription. A concurrent subscriber may get it twice, which is better
//! than a loss.

pub(super) mod pages;
pub(super) mod replaced;

use cluster_proto::{
    AppId, LeaderMs, Message, PushId,
    link::RetainedMessage,
    rows::{RetainedRow, RetainedTopic},
};

use super::{
    Tables,
    app::{self, quotas},
    storage::{
        db::{Read, read},
        error::StoreError,
        keys,
        txn::Txn,
    },
};
use crate::{Applied, Queue, Refusal, timers};

/// Which subscribers get a message as a normal publication when it is retained. The others get it as a
/// retained message when they subscribe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Live {
    /// The audience of the message's push, which is resolved in this command.
    Audience,
    /// The subscribers to which edges relay the message outside the log. They are not known exactly, so the message is
    /// offered to every subscription. A concurrent subscription may receive it twice, but never misses it.
    Relay,
}

impl Tables {
    /// Returns the retained message with this id, if it is still its topic's current one, or a copy is kept for a
    /// session's unfinished delivery.
    pub fn retained_by_id(&self, id: PushId) -> Option<RetainedMessage> {
        self.query(|view| by_id(view, id))
    }

    pub fn retained_len(&self, app: AppId) -> u64 {
        self.query(|view| Ok(quotas::retained_count(view, app)?.messages))
    }
}

pub(super) fn retain(
    txn: &mut Txn<'_>,
    message: &Message,
    ttl_ms: Option<u64>,
) -> Result<Applied, StoreError> {
    if !app::exists(txn, message.app)? {
        return Ok(Applied::Refused(Refusal::UnknownApp));
    }
    Ok(match keep(txn, message, ttl_ms, Live::Relay, 0)? {
        Ok(()) => Applied::Done,
        Err(refusal) => Applied::Refused(refusal),
    })
}

/// Stores a topic's retained message, or removes it if the payload is empty ([MQTT-3.3.1-5] to [MQTT-3.3.1-7]).
/// `with_push` is the size in bytes of the push that is stored with the message, for the quota check. A refusal changes
/// nothing.
pub(super) fn keep(
    txn: &mut Txn<'_>,
    message: &Message,
    ttl_ms: Option<u64>,
    live: Live,
    with_push: u64,
) -> Result<Result<(), Refusal>, StoreError> {
    let app = message.app;
    let topic = message.topic.as_str();
    let before = txn.read::<RetainedRow>(&keys::retained(app, topic))?;
    let mut count = quotas::retained_count(txn, app)?;
    if let Some(before) = &before {
        count.messages -= 1;
        count.bytes -= before.size;
    }
    if message.payload.is_empty() {
        if let Some(before) = before {
            replaced::keep(txn, app, topic, &before)?;
            forget(txn, app, topic, &before);
            quotas::put_retained_count(txn, app, &count);
        }
        return Ok(Ok(()));
    }
    let size = message.size() as u64;
    count.messages += 1;
    count.bytes += size;
    let settings = txn.settings();
    if count.messages > settings.retained_max || count.bytes > settings.retained_bytes_max {
        return Ok(Err(Refusal::RetainedQuota));
    }
    if let Some(row) = app::find(txn, app)?
        && let Err(refusal) = quotas::check_stored(txn, app, &row, with_push, Some(count.bytes))?
    {
        return Ok(Err(refusal));
    }
    if let Some(before) = before {
        replaced::keep(txn, app, topic, &before)?;
        forget(txn, app, topic, &before);
    }
    let expires_at_ms = ttl_ms.map(|ttl_ms| txn.now_ms().saturating_add(ttl_ms));
    if let Some(at_ms) = expires_at_ms {
        txn.put_timer(app, keys::retained_expiry(at_ms, app, topic), &());
    }
    let kept_at = if live == Live::Audience { txn.head.commands } else { 0 };
    txn.head.last_retained += 1;
    let id = PushId::retained(txn.head.last_retained);
    txn.insert(keys::retained_id(id), &RetainedTopic { app, topic: topic.to_owned() });
    let row = RetainedRow { id, kept_at, size, expires_at_ms };
    txn.put(keys::retained(app, topic), &row);
    txn.put(keys::retained_message(app, topic), message);
    quotas::put_retained_count(txn, app, &count);
    Ok(Ok(()))
}

pub(super) fn expire(txn: &mut Txn<'_>, apps: &[AppId], limit: u32) -> Result<Applied, StoreError> {
    for key in timers::in_turns(txn, Queue::Retained, apps, limit as usize)? {
        let damaged = || StoreError::damaged("retained expiry key", &key);
        let (app, topic) = keys::retained_topic_of(&key).ok_or_else(damaged)?;
        let Some(row) = txn.read::<RetainedRow>(&keys::retained(app, topic))? else {
            return Err(damaged());
        };
        let mut count = quotas::retained_count(txn, app)?;
        count.messages -= 1;
        count.bytes -= row.size;
        forget(txn, app, topic, &row);
        quotas::put_retained_count(txn, app, &count);
    }
    Ok(Applied::Done)
}

/// Removes at most `limit` retained messages of an app, and returns how many it removed.
pub(super) fn remove_of_app(txn: &mut Txn<'_>, app: AppId, limit: usize) -> Result<usize, StoreError> {
    let keys = txn.keys(&keys::retained_of(app), limit)?;
    let mut count = quotas::retained_count(txn, app)?;
    for key in &keys {
        let topic = keys::text_of(key).ok_or_else(|| StoreError::damaged("retained key", key))?;
        let Some(row) = txn.read::<RetainedRow>(key)? else { continue };
        count.messages -= 1;
        count.bytes -= row.size;
        forget(txn, app, topic, &row);
    }
    quotas::put_retained_count(txn, app, &count);
    Ok(keys.len())
}

fn forget(txn: &mut Txn<'_>, app: AppId, topic: &str, row: &RetainedRow) {
    txn.delete(keys::retained(app, topic));
    txn.delete(keys::retained_message(app, topic));
    txn.delete(keys::retained_id(row.id));
    if let Some(at_ms) = row.expires_at_ms {
        txn.delete_timer(app, keys::retained_expiry(at_ms, app, topic));
    }
}

/// Returns the retained message with this id, if it is still its topic's current one or is kept as [`replaced`].
pub(super) fn by_id(tables: &impl Read, id: PushId) -> Result<Option<RetainedMessage>, StoreError> {
    let Some(RetainedTopic { app, topic }) = read(tables, &keys::retained_id(id))? else {
        return replaced::by_id(tables, id);
    };
    let row = read::<RetainedRow>(tables, &keys::retained(app, &topic))?;
    let message = read(tables, &keys::retained_message(app, &topic))?;
    let found = row.zip(message);
    Ok(found.map(|(row, message)| RetainedMessage {
        id,
        message,
        expires_at_ms: row.expires_at_ms.map(LeaderMs),
    }))
}
