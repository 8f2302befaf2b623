//! Adds metadata to the pushes of terminals that ask for it. Sessions that wait together share one lookup and one copy
//! of the message.

use std::sync::Arc;

use cluster_proto::{
    Message, PushId,
    link::{PushMetadata, Recall},
};
use fabric_core::mqtt::{
    MessageHandle as _,
    size::{METADATA_PROPERTY, NO_METADATA},
};
use wake::Envelope;

use super::{Shard, Transport};
use crate::{codec::Outgoing, messages::ToHub};

impl<T: Transport> Shard<T> {
    pub(super) fn fetch_metadata(&mut self, slot: u32, push: PushId) {
        let Some(conn) = self.conn_id(slot) else { return };
        let waiting = self.linked.awaiting_metadata.entry(push).or_default();
        waiting.push(conn);
        if waiting.len() == 1 {
            self.tell_hub(ToHub::FetchMetadata { shard: self.index, push });
        }
    }

    pub(super) fn metadata_fetched(&mut self, wave: PushId, metadata: Option<&PushMetadata>) {
        let recall = metadata.filter(|it| it.is_recalled).map(|it| Recall { id: it.id, wave });
        // A pulled push has no stamp, so that it does not count towards the latency.
        let mut copies: [Option<Outgoing>; 2] = [None, None];
        let mut describe = |plain: &Outgoing| {
            let copy =
                || Outgoing::stamped(with_metadata(plain.message(), wave, metadata), plain.stamp().cloned());
            copies[usize::from(plain.stamp().is_some())].get_or_insert_with(copy).clone()
        };
        for conn in self.linked.awaiting_metadata.remove(&wave).unwrap_or_default() {
            if self.connection(conn.slot, conn.serial).is_some() {
                self.send_notices(conn.slot, recall.as_slice());
                self.with_session(conn.slot, |session, at, out| {
                    session.handle_metadata(at, wave, &mut describe, out)
                });
            }
        }
    }
}

fn with_metadata(message: &Message, wave: PushId, metadata: Option<&PushMetadata>) -> Message {
    let copy = Arc::new(message.clone());
    let json = match metadata.cloned() {
        Some(PushMetadata { id, time_ms, expires_at_ms, urgent, collapse_key, .. }) => {
            let message = Arc::clone(&copy);
            let envelope = Envelope { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message };
            to_ascii(&envelope.metadata().to_string())
        }
        None => NO_METADATA.to_owned(),
    };
    let mut copy = Arc::unwrap_or_clone(copy);
    copy.properties.user_properties.insert(0, (METADATA_PROPERTY.to_owned(), json));
    copy
}

/// Escapes compact JSON, because a collapse key may have characters at which MQTT clients disconnect (section 1.5.4).
fn to_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ b' '..=b'~') => ascii.push(byte.into()),
            _ => ascii += &format!("\\u{unit:04x}"),
        }
    }
    ascii
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn any_collapse_key_survives_as_printable_ascii() {
        let value = json!({ "collapse_key": "\0\"\\\u{7f}\u{85}\u{ffff}\u{1f514}" });
        let text = to_ascii(&value.to_string());
        assert!(text.bytes().all(|byte| byte.is_ascii_graphic()), "{text}");
        assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), value);
    }
}
