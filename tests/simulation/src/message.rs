//! The names and topics of the workload, and the payloads by which every message can be recognised.

pub(crate) use chaos_tests::evidence::Key;
use cluster_proto::wake::Service;
use harness::{packet::Publish, property::Properties as _};
use serde_json::Value;

/// Fills a payload to its length.
pub(crate) const PADDING: char = '~';
const TITLE_START: &[u8] = br#"{"title":""#;
const TITLE_END: &[u8] = br#""}"#;
/// The topic of pushes that name their terminals.
pub(crate) const INBOX: &str = "inbox";
/// The topic of the shared subscription, and its filter.
pub(crate) const JOBS: &str = "jobs";
pub(crate) const SHARE: &str = "$share/workers/jobs";
/// The topic that ACL rules allow and deny in turn.
pub(crate) const SECRET: &str = "secret";
/// The filters of the retained messages and the wills, of which each terminal has its own topic.
pub(crate) const STATES: &str = "state/#";
pub(crate) const WILLS: &str = "wills/#";
/// The ordinary topics, and filters that overlap on them.
pub(crate) const NEWS: [&str; 2] = ["news/0", "news/1"];
pub(crate) const NEWS_FILTERS: [&str; 3] = ["news/0", "news/+", "news/#"];

/// The key of the tag that is 0 or 1, and the name under which the terminals with 0 are saved as an audience.
pub(crate) const TAG: &str = "parity";
pub(crate) const SAVED: &str = "even";

/// The push services of the phones.
pub(crate) const SERVICES: [Service; 3] = [Service::WebPush, Service::Fcm, Service::Apns];

/// The channel of the webhook for wakes.
pub(crate) const CHANNEL: &str = "vendor";

/// The name of the back-end's token.
pub(crate) const SENDER: &str = "shop";

/// The user property that asks for metadata, and that carries it.
pub(crate) const METADATA: &str = "carillon-metadata";

/// The Maximum Packet Size of a terminal that has one. No padding is close to it.
pub(crate) const PACKET_LEN_MAX: usize = 10_000;

/// The most messages that one operation sends.
pub(crate) const BURST_MAX: u64 = 100;

/// Returns the key of a message of an operation. Keys ascend with the plan, and survive its shrinking.
pub(crate) fn key(operation: usize, nth: u64, is_urgent: bool) -> Key {
    // See `Key::is_urgent`.
    Key((operation as u64 * BURST_MAX + nth) * 10 + if is_urgent { 2 } else { 0 })
}

/// Returns the Subscription Identifier of a filter in a run with copies.
pub(crate) fn identifier(filter: &str) -> Option<u32> {
    (1..).zip(NEWS_FILTERS).find(|(_, it)| *it == filter).map(|(identifier, _)| identifier)
}

/// Returns the key of a connection's will.
pub(crate) fn will_key(connection: usize) -> Key {
    Key(connection as u64 * 10 + 1)
}

pub(crate) fn payload(key: Key, padding: usize) -> Vec<u8> {
    let mut payload = key.payload();
    payload.resize(payload.len() + padding, PADDING as u8);
    payload
}

/// Returns a notification whose title is [`payload`].
pub(crate) fn notification(key: Key, padding: usize) -> Vec<u8> {
    [TITLE_START, &payload(key, padding), TITLE_END].concat()
}

pub(crate) fn key_of(payload: &[u8]) -> Option<Key> {
    let title = payload.strip_prefix(TITLE_START).and_then(|rest| rest.strip_suffix(TITLE_END));
    let payload = title.unwrap_or(payload);
    Key::from_payload(payload.split(|byte| *byte == PADDING as u8).next()?)
}

/// Returns the metadata of a message, or null.
pub(crate) fn metadata(publish: &Publish) -> Value {
    let property = publish.properties.pairs().into_iter().find(|(name, _)| *name == METADATA);
    property.and_then(|(_, json)| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Returns the terminal id of the terminal with this index.
pub(crate) fn name(terminal: usize) -> String {
    chaos_tests::evidence::Terminal(terminal as u32).to_string()
}

pub(crate) fn id(terminal: usize) -> cluster_proto::TerminalId {
    cluster_proto::TerminalId::new(name(terminal)).expect("a valid id")
}

pub(crate) fn alias(terminal: usize) -> String {
    format!("user-{terminal}")
}

/// Returns the node id of the edge with this index.
pub(crate) fn edge_id(edge: usize) -> cluster_proto::NodeId {
    cluster_proto::NodeId(100 + edge as u64)
}

pub(crate) fn index_of(id: &cluster_proto::TerminalId) -> Option<usize> {
    chaos_tests::evidence::Terminal::from_id(id.as_str()).map(|terminal| terminal.0 as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_padded_payload_keeps_its_key_and_its_urgency() {
        for is_urgent in [false, true] {
            let key = key(7, 3, is_urgent);
            assert_eq!((key_of(&payload(key, 50)), key.is_urgent()), (Some(key), is_urgent));
        }
    }
}
