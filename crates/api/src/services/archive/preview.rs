//! Shortens a message to one line for a list of pushes.

use cluster_proto::{Message, credential::Scope, wake::NOTIFICATION_TYPE};
use serde::Deserialize;

use crate::auth::Caller;

const CHARS_MAX: usize = 120;

#[derive(Deserialize)]
struct Notification {
    title: String,
    body: Option<String>,
}

/// Returns the function that makes previews, if the caller may read payloads.
pub(in crate::services) fn for_caller(caller: &Caller) -> Option<fn(&Message) -> String> {
    caller.may(Scope::Push).ok()?;
    Some(|message| preview(message.properties.content_type.as_deref(), &message.payload))
}

fn preview(content_type: Option<&str>, payload: &[u8]) -> String {
    let Ok(text) = str::from_utf8(payload) else { return String::new() };
    match (content_type == Some(NOTIFICATION_TYPE)).then(|| serde_json::from_str(text)) {
        Some(Ok(Notification { title, body: Some(body) })) => one_line(&format!("{title} — {body}")),
        Some(Ok(Notification { title, body: None })) => one_line(&title),
        _ => one_line(text),
    }
}

/// Returns nothing for text with control characters, which is binary data that happens to be UTF-8.
fn one_line(text: &str) -> String {
    let mut chars = text.split_whitespace().flat_map(|word| [' '].into_iter().chain(word.chars())).skip(1);
    let mut line: String = chars.by_ref().take(CHARS_MAX).collect();
    line.extend(chars.next().map(|_| '…'));
    if line.contains(char::is_control) { String::new() } else { line }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_notification_shows_its_title_and_body_and_binary_data_shows_nothing() {
        let json = br#"{"body":"Today\n only","title":"Sale"}"#;
        assert_eq!(preview(Some(NOTIFICATION_TYPE), json), "Sale — Today only");
        assert_eq!(preview(Some(NOTIFICATION_TYPE), b"no JSON"), "no JSON");
        assert_eq!([preview(None, b"\xff"), preview(None, b"\x08\x01")], ["", ""]);
    }

    #[test]
    fn only_a_text_that_is_cut_ends_in_an_ellipsis() {
        assert_eq!(one_line(&"é".repeat(120)), "é".repeat(120));
        assert_eq!(one_line(&"é".repeat(121)), "é".repeat(120) + "…");
    }
}
