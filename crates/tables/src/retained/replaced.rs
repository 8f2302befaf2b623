//! Keeps a replaced or cleared retained message while a session's unfinished delivery refers to it ([MQTT-4.4.0-1]).
//!
//! From level 9, such a delivery *pins* its message. The message is copied only if it is replaced or cleared while it
//! is pinned, and the copy is deleted with the last pin. `ExpireRetained` makes no copy. An app's copies count towards
//! no quota, but take at most `retained_bytes_max`.

use cluster_proto::{
    AppId, Feature, LeaderMs, Message, PushId, TerminalNo, link::RetainedMessage, rows::RetainedRow,
};

use crate::storage::{
    db::{Read, read},
    error::StoreError,
    keys::{self, Key},
    txn::Txn,
};

/// The reference from a session's unfinished delivery to its retained message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pin {
    pub(crate) id: PushId,
    pub(crate) no: TerminalNo,
    pub(crate) packet_id: u16,
}

impl Pin {
    fn key(self) -> Key {
        keys::retained_pin(self.id, self.no, self.packet_id)
    }

    /// Pins the message. Does nothing unless it is a retained message that is still stored.
    pub(crate) fn add(self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        if !self.id.is_retained() || !txn.has(Feature::RetainedRedelivery) || txn.get(&self.key())?.is_some()
        {
            return Ok(());
        }
        if is_current(txn, self.id)? || txn.get(&keys::replaced(self.id))?.is_some() {
            let pins = txn.read::<u64>(&keys::retained_pins(self.id))?.unwrap_or(0);
            txn.put(keys::retained_pins(self.id), &(pins + 1));
            txn.put(self.key(), &0u32);
        }
        Ok(())
    }

    pub(crate) fn remove(self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        if !self.id.is_retained() || !txn.has(Feature::RetainedRedelivery) || txn.get(&self.key())?.is_none()
        {
            return Ok(());
        }
        txn.delete(self.key());
        if let Some(pins @ 2..) = txn.read::<u64>(&keys::retained_pins(self.id))? {
            txn.put(keys::retained_pins(self.id), &(pins - 1));
            return Ok(());
        }
        txn.delete(keys::retained_pins(self.id));
        delete(txn, self.id)
    }

    /// Records that a connection resumes this QoS 1 delivery, or removes the pin if an earlier one did. Reporting
    /// unacknowledged deliveries resets the pin, so that earlier connection ended without such a report. Its terminal
    /// may have acknowledged this message and a newer one on the topic, and must not get the older value again.
    pub(crate) fn resume(self, txn: &mut Txn<'_>) -> Result<(), StoreError> {
        match txn.read::<u32>(&self.key())? {
            Some(0) => txn.put(self.key(), &1u32),
            Some(_) => self.remove(txn)?,
            None => {}
        }
        Ok(())
    }

    /// Returns whether this QoS 1 delivery may be resent: its retained message is still current, or this delivery pins
    /// it. A replaced message that only other deliveries pin is not resent.
    pub(crate) fn may_resend(self, tables: &impl Read) -> Result<bool, StoreError> {
        Ok(is_current(tables, self.id)? || tables.get(&self.key())?.is_some())
    }
}

fn is_current(tables: &impl Read, id: PushId) -> Result<bool, StoreError> {
    Ok(tables.get(&keys::retained_id(id))?.is_some())
}

/// Copies a topic's retained message before it is replaced or cleared, if an unfinished delivery refers to it and the
/// app's copies stay within `retained_bytes_max`.
pub(super) fn keep(txn: &mut Txn<'_>, app: AppId, topic: &str, row: &RetainedRow) -> Result<(), StoreError> {
    if !txn.has(Feature::RetainedRedelivery) || txn.get(&keys::retained_pins(row.id))?.is_none() {
        return Ok(());
    }
    let bytes = txn.read::<u64>(&keys::replaced_bytes(app))?.unwrap_or(0) + row.size;
    if bytes <= txn.settings().retained_bytes_max
        && let Some(message) = txn.read::<Message>(&keys::retained_message(app, topic))?
    {
        txn.put(keys::replaced(row.id), row);
        txn.put(keys::replaced_message(row.id), &message);
        txn.put(keys::replaced_bytes(app), &bytes);
    }
    Ok(())
}

fn delete(txn: &mut Txn<'_>, id: PushId) -> Result<(), StoreError> {
    let Some(row) = txn.read::<RetainedRow>(&keys::replaced(id))? else { return Ok(()) };
    let key = keys::replaced_message(id);
    let Some(Message { app, .. }) = txn.read::<Message>(&key)? else {
        return Err(StoreError::damaged("replaced retained message", &key));
    };
    txn.delete(key);
    txn.delete(keys::replaced(id));
    match txn.read::<u64>(&keys::replaced_bytes(app))?.unwrap_or(0).saturating_sub(row.size) {
        0 => txn.delete(keys::replaced_bytes(app)),
        bytes => txn.put(keys::replaced_bytes(app), &bytes),
    }
    Ok(())
}

pub(super) fn by_id(tables: &impl Read, id: PushId) -> Result<Option<RetainedMessage>, StoreError> {
    let Some(row) = read::<RetainedRow>(tables, &keys::replaced(id))? else { return Ok(None) };
    let expires_at_ms = row.expires_at_ms.map(LeaderMs);
    let message = read::<Message>(tables, &keys::replaced_message(id))?;
    Ok(message.map(|message| RetainedMessage { id, message, expires_at_ms }))
}
