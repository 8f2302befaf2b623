//! Handles application receipts: a PUBLISH to `$carillon/displayed` or `$carillon/opened` by which an application
//! reports on pushes that it received.
//!
//! The payload lists one push per line, either by its decimal id or by `key:` and its idempotency key. An id
//! may be followed by `/` and the number of the button that opened the push, as in `7/3`.

use cluster_proto::{
    AppReceipt, PushId,
    limits::{APP_RECEIPTS_PER_PUBLISH_MAX, IDEMPOTENCY_KEY_LEN_MAX},
    link::PushName,
    wake::Click,
};

use crate::subscriptions::filter;

#[inline]
pub(super) fn of_topic(topic: &str) -> Option<AppReceipt> {
    let name = topic.strip_prefix(filter::OWN_LEVEL)?.strip_prefix('/')?;
    AppReceipt::ALL.into_iter().find(|what| what.name() == name)
}

/// Parses the list of pushes in a payload. Returns `None` if it is malformed, empty or too long.
pub(super) fn names(payload: &[u8]) -> Option<Vec<PushName>> {
    let text = std::str::from_utf8(payload).ok()?;
    let mut names = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        if names.len() == APP_RECEIPTS_PER_PUBLISH_MAX {
            return None;
        }
        names.push(name(line)?);
    }
    (!names.is_empty()).then_some(names)
}

fn name(line: &str) -> Option<PushName> {
    if let Some(key) = line.strip_prefix("key:") {
        return (!key.is_empty() && key.len() <= IDEMPOTENCY_KEY_LEN_MAX)
            .then(|| PushName::Key(key.to_owned()));
    }
    let (id, button) = Click::split(line);
    // `parse` would also accept a sign.
    let push = PushId(id.parse().ok().filter(|_| id.bytes().all(|byte| byte.is_ascii_digit()))?);
    Some(button.map_or(PushName::Id(push), |button| PushName::Click(Click { push, button })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_names_pushes_by_id_and_by_key() {
        let key = |key: &str| PushName::Key(key.to_owned());
        assert_eq!(names(b"7"), Some(vec![PushName::Id(PushId(7))]));
        assert_eq!(names(b"7/3"), Some(vec![PushName::Click(Click { push: PushId(7), button: 2 })]));
        assert!(["7/0", "7/4", "/1", "7/1/1"].iter().all(|line| names(line.as_bytes()).is_none()));
        let several = names(b"7\r\nkey:order 4711\n\nkey:key:x\n");
        assert_eq!(several, Some(vec![PushName::Id(PushId(7)), key("order 4711"), key("key:x")]));
        let most = "7\n".repeat(APP_RECEIPTS_PER_PUBLISH_MAX);
        assert_eq!(names(most.as_bytes()).map(|names| names.len()), Some(APP_RECEIPTS_PER_PUBLISH_MAX));
    }

    #[test]
    fn a_malformed_payload_is_refused() {
        let long = format!("key:{}", "x".repeat(IDEMPOTENCY_KEY_LEN_MAX + 1));
        let many = "7\n".repeat(APP_RECEIPTS_PER_PUBLISH_MAX + 1);
        for wrong in ["", "\n", "x", "-1", "+1", "7 8", "key:", "18446744073709551616", &long, &many] {
            assert_eq!(names(wrong.as_bytes()), None, "{wrong:?}");
        }
        assert_eq!(names(&[0xff]), None);
    }

    #[test]
    fn only_two_topics_take_reports() {
        assert_eq!(of_topic("$carillon/displayed"), Some(AppReceipt::Displayed));
        assert_eq!(of_topic("$carillon/opened"), Some(AppReceipt::Opened));
        for other in ["$carillon", "$carillon/", "$carillon/opened/x", "carillon/opened", "$carillonopened"] {
            assert_eq!(of_topic(other), None, "{other}");
        }
    }
}
