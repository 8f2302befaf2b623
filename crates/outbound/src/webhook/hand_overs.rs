//! Reads the terminals that pushes have handed over, as items for the fallback webhook.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster_proto::{Message, PushId, State, fallback::Proof, wake::NOTIFICATION_TYPE};
use serde_json::{Value, json};
use tables::{HandOver, Tables, receipts::StreamCursor};

use super::item::{Content, Item};
use crate::receipts::GoingDown;

/// Few, because a receiver may send a message for each item before it responds.
const ITEMS_MAX: usize = 100;
/// A larger message is left out, because every item repeats it and no item may be too large to post.
const MESSAGE_LEN_MAX: usize = 4 * 1024;

/// Returns the items of one post; none at the end of the stream.
pub(super) async fn read(tables: &Tables, place: &mut StreamCursor) -> Result<Vec<Item>, GoingDown> {
    loop {
        let (tables, from) = (tables.clone(), *place);
        let reading = tokio::task::spawn_blocking(move || page(&tables, from));
        let (items, next) = reading.await.map_err(|_| GoingDown)?;
        *place = next;
        if !items.is_empty() || next == from {
            return Ok(items);
        }
    }
}

fn page(tables: &Tables, from: StreamCursor) -> (Vec<Item>, StreamCursor) {
    let page = tables.hand_overs(from, ITEMS_MAX);
    let mut items = Vec::new();
    let app = tables.app_name(from.app()).unwrap_or_default();
    for of_push in page.items.chunk_by(|one, other| one.push == other.push) {
        let common = describe_push(tables, of_push[0].push);
        items.extend(of_push.iter().map(|hand_over| item(tables, &app, hand_over, common.clone())));
    }
    (items, page.next)
}

fn describe_push(tables: &Tables, push: PushId) -> Value {
    let mut entry = json!({ "push": push.0 });
    let Some(record) = tables.push(push) else { return entry };
    entry["labels"] = record.labels.0.into_iter().map(|label| (label.key, label.value)).collect();
    if let Some(key) = record.idempotency_key {
        entry["idempotency_key"] = key.into();
    }
    // Otherwise each item has its terminal's edition.
    if !tables.is_localized(push) {
        add_message(&mut entry, &record.message, tables.true_ms(record.expires_at_ms));
    }
    entry
}

fn add_message(entry: &mut Value, message: &Message, expires_at_ms: u64) {
    entry["expires_at_ms"] = expires_at_ms.into();
    if message.topic.len() + message.payload.len() <= MESSAGE_LEN_MAX {
        entry["topic"] = json!(message.topic);
        let is_notification = message.properties.content_type.as_deref() == Some(NOTIFICATION_TYPE);
        match serde_json::from_slice(&message.payload) {
            Ok(notification @ Value::Object(_)) if is_notification => entry["notification"] = notification,
            _ => entry["payload"] = STANDARD.encode(&message.payload).into(),
        }
    }
}

/// Names a terminal's item without the push id, which a retry after a restore changes. The escapes keep different pairs of
/// key and terminal apart, and an app's name has no colon.
fn retry_key(app: &str, idempotency_key: &str, terminal: &str) -> String {
    format!("{app}:{}/{terminal}", idempotency_key.replace('%', "%25").replace('/', "%2F"))
}

fn item(tables: &Tables, app: &str, hand_over: &HandOver, mut entry: Value) -> Item {
    let HandOver { push, no, terminal, alias, state, at_ms, end } = hand_over;
    let at_ms = tables.true_ms(*at_ms);
    let reason = match state {
        State::Delivered => match tables.fallback(*push).map(|row| row.options.unless.reached().proof) {
            Some(Proof::Displayed) => "not-displayed",
            _ => "not-opened",
        },
        State::Sent if tables.is_sent_natively(*push, *no) => "native",
        State::Dropped(reason) => reason.name(),
        other => other.name(),
    };
    entry["key"] = format!("{push}/{}", terminal.as_str()).into();
    if let Some(key) = entry.get("idempotency_key").and_then(Value::as_str) {
        entry["retry_key"] = retry_key(app, key, terminal.as_str()).into();
    }
    entry["terminal"] = terminal.as_str().into();
    entry["reason"] = reason.into();
    entry["at_ms"] = at_ms.into();
    if entry.get("expires_at_ms").is_none()
        && let Some(edition) = tables.edition(*push, *no)
    {
        add_message(&mut entry, &edition.message, tables.true_ms(edition.expires_at_ms));
        if let Some(language) = edition.language {
            entry["language"] = language.into();
        }
    }
    if let Some(alias) = alias {
        entry["alias"] = alias.as_str().into();
    }
    // An item may be posted long after its deadline, so the receiver needs these to keep the night quiet.
    if let Some((hours, zone)) =
        tables.quiet_hours_of(end.app(), *no).filter(|_| tables.obeys_quiet_hours(*push))
    {
        entry["quiet_hours"] = hours.to_string().into();
        entry["time_zone"] = zone.into();
    }
    if let Some(mark) = tables.wake_mark_of(*push, *no) {
        let (name, reason) = mark.names();
        entry["wake"] = reason.unwrap_or(name).into();
    }
    Item::new(Content::HandOver(entry), at_ms, (*end).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_keys_and_terminals_have_different_retry_keys() {
        let keys = [("a/b", "c"), ("a", "b/c"), ("a%2Fb", "c")].map(|(key, id)| retry_key("shop", key, id));
        assert_eq!(keys, ["shop:a%2Fb/c", "shop:a/b/c", "shop:a%252Fb/c"]);
    }
}
