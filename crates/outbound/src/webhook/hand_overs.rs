//! Reads the terminals that pushes have handed over, as items for the fallback webhook.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster_proto::{Message, PushId, State, fallback::Proof, profile::QuietHours, wake::NOTIFICATION_TYPE};
use serde_json::{Value, json};
use tables::{Edition, HandOver, Tables, receipts::StreamCursor};
use wake::template;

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

/// Names an item without the push id, which a retry after a restore changes. The escapes keep different pairs of key and
/// addressee apart, and an app's name has no colon.
fn retry_key(app: &str, idempotency_key: &str, separator: &str, addressee: &str) -> String {
    format!("{app}:{}{separator}{addressee}", idempotency_key.replace('%', "%25").replace('/', "%2F"))
}

fn reason(tables: &Tables, HandOver { push, no, terminal, state, .. }: &HandOver) -> &'static str {
    match state {
        _ if terminal.is_none() => "no-device",
        State::Delivered => match tables.fallback(*push).map(|row| row.options.unless.reached().proof) {
            Some(Proof::Displayed) => "not-displayed",
            _ => "not-opened",
        },
        State::Sent if tables.is_sent_natively(*push, *no) => "native",
        State::Dropped(reason) => reason.name(),
        other => other.name(),
    }
}

fn add_edition(tables: &Tables, hand_over: &HandOver, entry: &mut Value) {
    let HandOver { push, no, terminal, alias, user_profile, end, .. } = hand_over;
    let edition = match user_profile {
        Some(profile) => tables.user_edition(*push, *no, profile),
        None => tables.edition(*push, *no),
    };
    let Some(Edition { mut message, language, expires_at_ms, .. }) = edition else { return };
    if message.is_template() {
        let tags = match alias.as_ref().filter(|_| terminal.is_none()) {
            Some(alias) => tables.user_record(end.app(), alias).tags,
            None => tables.tags_of(*no),
        };
        message = template::fill(&message, &tags);
    }
    add_message(entry, &message, tables.true_ms(expires_at_ms));
    if let Some(language) = language {
        entry["language"] = language.into();
    }
    if let Some(variant) = tables.variant_of(*push, *no) {
        entry["variant"] = variant.into();
    }
}

fn quiet_hours(
    tables: &Tables,
    HandOver { no, user_profile, end, .. }: &HandOver,
) -> Option<(QuietHours, String)> {
    let Some(profile) = user_profile else { return tables.quiet_hours_of(end.app(), *no) };
    let defaults = tables.profile_defaults(end.app());
    let hours = profile.quiet_hours.or(defaults.quiet_hours).filter(|hours| !hours.is_off())?;
    Some((hours, profile.time_zone.clone().unwrap_or(defaults.time_zone)))
}

fn item(tables: &Tables, app: &str, hand_over: &HandOver, mut entry: Value) -> Item {
    let HandOver { push, no, terminal, alias, user_profile, at_ms, end, .. } = hand_over;
    let at_ms = tables.true_ms(*at_ms);
    let (separators, addressee) = match alias.as_deref().filter(|_| user_profile.is_some()) {
        Some(alias) => ([":", "%user/"], alias),
        None => (["/", "/"], terminal.as_ref().map_or("", |id| id.as_str())),
    };
    entry["key"] = format!("{push}{}{addressee}", separators[0]).into();
    if let Some(key) = entry.get("idempotency_key").and_then(Value::as_str) {
        entry["retry_key"] = retry_key(app, key, separators[1], addressee).into();
    }
    entry["reason"] = reason(tables, hand_over).into();
    entry["at_ms"] = at_ms.into();
    if entry.get("expires_at_ms").is_none() {
        add_edition(tables, hand_over, &mut entry);
    }
    if let Some(alias) = alias {
        entry["alias"] = alias.as_str().into();
    }
    // An item may be posted long after its deadline, so the receiver needs these to keep the night quiet.
    if let Some((hours, zone)) = quiet_hours(tables, hand_over).filter(|_| tables.obeys_quiet_hours(*push)) {
        entry["quiet_hours"] = hours.to_string().into();
        entry["time_zone"] = zone.into();
    }
    if let Some(terminal) = terminal {
        entry["terminal"] = terminal.as_str().into();
        if let Some(mark) = tables.wake_mark_of(*push, *no) {
            let (name, reason) = mark.names();
            entry["wake"] = reason.unwrap_or(name).into();
        }
    }
    Item::new(Content::HandOver(entry), at_ms, (*end).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_keys_and_terminals_have_different_retry_keys() {
        let keys =
            [("a/b", "c"), ("a", "b/c"), ("a%2Fb", "c")].map(|(key, id)| retry_key("shop", key, "/", id));
        assert_eq!(keys, ["shop:a%2Fb/c", "shop:a/b/c", "shop:a%252Fb/c"]);
    }
}
