//! Encodes and reads the row that holds the messages of a bundle.
//!
//! The row is a version byte, followed by one record per push: the lowest byte of its id, the length of its message (4
//! bytes), and the message in postcard. A bundle spans fewer than 256 ids, so that byte identifies the push.
//!
//! A second record with the same id byte holds the push's [`Provenance`]. It omits the sender if the previous
//! provenance in the row has the same one.

use std::borrow::Cow;

use cluster_proto::{
    Message, PushId,
    codec::{append_value, decode_value},
    encoded::EncodedMessage,
    provenance::{Provenance, WrittenRequest},
};

use super::{error::StoreError, value::Stored as _};

/// The version byte. It differs from the version 1 of a row that holds a plain [`Message`].
const VERSION: u8 = 2;
const HEADER_LEN: usize = 5;

/// A message to store, either decoded or still encoded, depending on the command that carries it.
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

#[derive(Debug)]
pub(super) struct BundledMessages {
    bytes: Vec<u8>,
    /// The sender of the provenance that was appended last.
    sender: String,
}

impl BundledMessages {
    pub(super) fn with_capacity(capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(capacity);
        bytes.push(VERSION);
        Self { bytes, sender: String::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn append(&mut self, id: PushId, message: NewMessage<'_>) {
        self.append_record(id, |bytes| match message {
            // Writing to a vector cannot fail, and a message contains nothing that postcard rejects.
            NewMessage::Decoded(message) => drop(append_value(message, bytes)),
            NewMessage::Encoded(message) => bytes.extend_from_slice(message.as_bytes()),
        });
    }

    /// Adds the provenance of the push whose message was added last.
    pub(super) fn append_provenance(&mut self, id: PushId, Provenance { sender, request }: &Provenance<'_>) {
        let new_sender = Some(&**sender).filter(|sender| *sender != self.sender);
        if let Some(sender) = new_sender {
            sender.clone_into(&mut self.sender);
        }
        self.append_record(id, |bytes| drop(append_value(&(new_sender, request), bytes)));
    }

    fn append_record(&mut self, id: PushId, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len() + HEADER_LEN;
        self.bytes.extend([id.0 as u8, 0, 0, 0, 0]);
        write(&mut self.bytes);
        let len = (self.bytes.len() - start) as u32;
        self.bytes[start - size_of::<u32>()..start].copy_from_slice(&len.to_be_bytes());
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

/// Copies the message and provenance of push `id` from a bundle's `row` into a new row in the same format.
pub(super) fn extract(key: &[u8], row: &[u8], id: PushId) -> Result<Vec<u8>, StoreError> {
    Ok(alone(id, &find(key, row, id)?, find_provenance(key, row, id)?.as_ref()))
}

/// Encodes one push's message and provenance as a row in the format of a bundle's messages.
pub(crate) fn alone(id: PushId, message: &Message, provenance: Option<&Provenance<'_>>) -> Vec<u8> {
    let mut row = BundledMessages::with_capacity(message.size());
    row.append(id, NewMessage::Decoded(message));
    if let Some(provenance) = provenance {
        row.append_provenance(id, provenance);
    }
    row.into_bytes()
}

pub(crate) fn find_provenance(
    key: &[u8],
    row: &[u8],
    id: PushId,
) -> Result<Option<Provenance<'static>>, StoreError> {
    let damaged = || StoreError::damaged(Provenance::NAME, key);
    let (mut previous_id, mut sender) = (None, "");
    for record in records(row).filter(|record| previous_id.replace(record[0]) == Some(record[0])) {
        let (new_sender, rest) =
            postcard::take_from_bytes::<Option<&str>>(&record[HEADER_LEN..]).map_err(|_| damaged())?;
        sender = new_sender.unwrap_or(sender);
        if record[0] == id.0 as u8 {
            let request: WrittenRequest<'_> = decode_value(rest).map_err(|_| damaged())?;
            return Ok(Some(Provenance { sender: sender.to_owned().into(), request }));
        }
    }
    Ok(None)
}

/// Decodes the message of push `id`. The push must be in the bundle: a missing record is reported as damage.
pub(crate) fn find(key: &[u8], row: &[u8], id: PushId) -> Result<Message, StoreError> {
    let record = records(row).find(|record| record[0] == id.0 as u8);
    record
        .and_then(|record| decode_value(&record[HEADER_LEN..]).ok())
        .ok_or_else(|| StoreError::damaged(Message::NAME, key))
}

/// Returns the records with their headers. Stops at a record that is cut short.
fn records(row: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = row.strip_prefix(&[VERSION]).unwrap_or_default();
    std::iter::from_fn(move || {
        let [_, len @ ..] = *rest.first_chunk::<HEADER_LEN>()?;
        rest.split_off(..HEADER_LEN + u32::from_be_bytes(len) as usize)
    })
}

#[cfg(test)]
mod tests {
    use cluster_proto::{AppId, Audience, MessageProperties, PushKind, Qos};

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
    fn a_run_of_pushes_stores_its_sender_once_and_an_extracted_push_keeps_it() {
        let (mut row, audience) = (BundledMessages::with_capacity(0), Audience::All);
        let pushes = [(1, Some("shop")), (2, None), (3, Some("shop")), (4, Some("crm"))]
            .map(|(id, sender)| (PushId(id), sender.map(|sender| Provenance::plain(sender, &audience, id))));
        for (id, provenance) in &pushes {
            row.append(*id, NewMessage::Decoded(&message(id.0)));
            provenance.iter().for_each(|provenance| row.append_provenance(*id, provenance));
        }
        let shared = row.into_bytes();
        assert_eq!(shared.windows(4).filter(|bytes| bytes == b"shop").count(), 1);
        for (id, provenance) in pushes {
            for row in [&shared, &extract(b"k", &shared, id).expect("stored")] {
                assert_eq!(find(b"k", row, id), Ok(message(id.0)));
                assert_eq!(find_provenance(b"k", row, id).expect("readable"), provenance);
            }
        }
    }

    #[test]
    fn a_row_that_is_cut_short_is_an_error() {
        let all = row(&[1]);
        for len in 0..all.len() {
            assert!(find(b"k", &all[..len], PushId(1)).is_err(), "{len}");
        }
    }
}
