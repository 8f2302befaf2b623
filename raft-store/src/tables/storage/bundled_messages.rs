//! Encodes and reads the row that holds the messages of a bundle.
//!
//! The row is a version byte, followed by one record per push: the lowest byte of its id, the length of its message (4
//! bytes), and the message in postcard. A bundle spans fewer than 256 ids, so that byte identifies the push.

use std::borrow::Cow;

use cluster_proto::{
    Message, PushId,
    codec::{append_value, decode_value},
    encoded::EncodedMessage,
};

use super::{error::StoreError, value::Stored as _};

/// The version byte. The row of a single message has the version 1.
const VERSION: u8 = 2;
const HEADER_LEN: usize = 5;

/// A message to store, in the form that its command has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NewMessage<'a> {
    Decoded(&'a Message),
    Encoded(EncodedMessage<'a>),
}

impl<'a> NewMessage<'a> {
    pub(crate) fn decoded(self) -> Cow<'a, Message> {
        match self {
            Self::Decoded(message) => Cow::Borrowed(message),
            Self::Encoded(message) => Cow::Owned(message.decode()),
        }
    }
}

/// A row that is being written.
#[derive(Debug)]
pub(super) struct BundledMessages(Vec<u8>);

impl BundledMessages {
    pub(super) fn with_capacity(capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(capacity);
        bytes.push(VERSION);
        Self(bytes)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn append(&mut self, id: PushId, message: NewMessage<'_>) {
        let start = self.0.len() + HEADER_LEN;
        self.0.extend([id.0 as u8, 0, 0, 0, 0]);
        match message {
            // Writing to a vector cannot fail, and a message contains nothing that postcard rejects.
            NewMessage::Decoded(message) => drop(append_value(message, &mut self.0)),
            NewMessage::Encoded(message) => self.0.extend_from_slice(message.as_bytes()),
        }
        let len = (self.0.len() - start) as u32;
        self.0[start - size_of::<u32>()..start].copy_from_slice(&len.to_be_bytes());
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// Decodes the message of a push that the bundle has.
pub(crate) fn find(key: &[u8], row: &[u8], id: PushId) -> Result<Message, StoreError> {
    let record = records(row).find(|record| record[0] == id.0 as u8);
    record
        .and_then(|record| decode_value(&record[HEADER_LEN..]).ok())
        .ok_or_else(|| StoreError::damaged(Message::NAME, key))
}

/// Returns the records with their headers, up to the first that is damaged.
fn records(row: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = row.strip_prefix(&[VERSION]).unwrap_or_default();
    std::iter::from_fn(move || {
        let [_, len @ ..] = *rest.first_chunk::<HEADER_LEN>()?;
        rest.split_off(..HEADER_LEN + u32::from_be_bytes(len) as usize)
    })
}

#[cfg(test)]
mod tests {
    use cluster_proto::{AppId, MessageProperties, PushKind, Qos};

    use super::*;

    fn message(id: u64) -> Message {
        Message {
            app: AppId(1),
            kind: PushKind::Topic,
            topic: "t".to_owned(),
            qos: Qos::AtLeastOnce,
            payload: id.to_string().into(),
            properties: MessageProperties::default(),
            retain: false,
            tells_expiry: false,
            publisher: None,
        }
    }

    fn row(ids: &[u64]) -> Vec<u8> {
        let mut row = BundledMessages::with_capacity(0);
        ids.iter().for_each(|id| row.append(PushId(*id), NewMessage::Decoded(&message(*id))));
        row.into_bytes()
    }

    /// Stored data must stay readable: never edit these bytes after a release.
    #[test]
    fn stored_messages_stay_as_they_are() {
        let hex: String = row(&[7]).iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, "02070000000f010101740101370000000000000000");
    }

    #[test]
    fn a_message_is_found_by_its_id() {
        let all = row(&[255, 256, 300]);
        assert_eq!(find(b"k", &all, PushId(256)), Ok(message(256)));
        assert_eq!(find(b"k", &all, PushId(255)), Ok(message(255)));
    }

    #[test]
    fn a_row_that_is_cut_short_is_an_error() {
        let all = row(&[1]);
        for len in 0..all.len() {
            assert!(find(b"k", &all[..len], PushId(1)).is_err(), "{len}");
        }
    }
}
