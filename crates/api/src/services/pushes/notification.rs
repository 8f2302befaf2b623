//! Validates the notification of a push, and turns it into the payload.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::{limits::PAYLOAD_LEN_MAX, wake::NOTIFICATION_TYPE};
use prost::Message as _;
use serde::Serialize;
use tonic::Status;

use crate::{
    reason::Reason,
    services::validate::{too_much, wrong},
};

pub(in crate::services) const TOPIC_DEFAULT: &str = "notifications";
pub(crate) const DATA_MAX: usize = 64;

/// Sets the payload, the content type, and the topic if there is none.
pub(super) fn into_payload(
    notification: admin::Notification,
    request: &mut admin::PushRequest,
) -> Result<(), Status> {
    if !request.payload.is_empty() {
        let why =
            "a notification is the payload: leave out payload and text, and put your values into its data";
        return Err(wrong(Reason::FieldsConflict, "notification", why));
    }
    let content_type = &mut request.properties.get_or_insert_default().content_type;
    if content_type.get_or_insert_with(|| NOTIFICATION_TYPE.to_owned()) != NOTIFICATION_TYPE {
        let why = "a notification has its own content type: leave this property out";
        return Err(wrong(Reason::FieldsConflict, "properties.content_type", why));
    }
    check("notification", &notification)?;
    request.payload = encode(notification);
    if request.topic.is_empty() {
        TOPIC_DEFAULT.clone_into(&mut request.topic);
    }
    Ok(())
}

pub(super) fn check(field: &str, notification: &admin::Notification) -> Result<(), Status> {
    if notification.title.trim().is_empty() {
        return Err(wrong(Reason::FieldMissing, &format!("{field}.title"), "give the notification a title"));
    }
    if notification.data.len() > DATA_MAX {
        return Err(too_much(&format!("{field}.data"), notification.data.len(), DATA_MAX, "values"));
    }
    // Checked before encoding, because JSON escapes can multiply the size.
    if notification.encoded_len() > PAYLOAD_LEN_MAX {
        return Err(too_much(field, notification.encoded_len(), PAYLOAD_LEN_MAX, "bytes"));
    }
    for (name, url) in [("link", &notification.link), ("image", &notification.image)] {
        if !url.is_empty() && !is_absolute_url(url) {
            let why = "give an absolute URL without spaces, such as https://example.com/a; javascript: is not allowed";
            return Err(wrong(Reason::FieldInvalid, &format!("{field}.{name}"), why));
        }
    }
    Ok(())
}

/// Accepts unknown schemes, because applications define their own for deep links.
fn is_absolute_url(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once(':') else { return false };
    let is_web = ["http", "https"].iter().any(|web| scheme.eq_ignore_ascii_case(web));
    let has_host = rest.strip_prefix("//").is_some_and(|host| host.starts_with(|c| !"/?#:".contains(c)));
    // `example.com:80/a` and `C:\a.png` only seem to have a scheme.
    let is_host = scheme.contains('.') || scheme.eq_ignore_ascii_case("localhost");
    let is_host_and_port =
        is_host && rest.split(['/', '?', '#']).next().is_some_and(|port| port.parse::<u16>().is_ok());
    let is_drive = scheme.len() == 1;
    if (is_web && !has_host) || is_host_and_port || is_drive {
        return false;
    }
    scheme.starts_with(|c: char| c.is_ascii_alphabetic())
        && scheme.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.'))
        && !scheme.eq_ignore_ascii_case("javascript")
        && !rest.is_empty()
        && !rest.contains(|c: char| c.is_whitespace() || c.is_control())
}

/// The payload's members, in alphabetical order.
#[derive(Serialize)]
struct Payload {
    #[serde(skip_serializing_if = "String::is_empty")]
    body: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    data: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    image: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    link: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    title: String,
}

pub(in crate::services) fn encode(notification: admin::Notification) -> Vec<u8> {
    const NAMES_LEN: usize = 64;
    let mut json = Vec::with_capacity(notification.encoded_len() + NAMES_LEN);
    let admin::Notification { title, body, link, image, data } = notification;
    // Writing strings to a vector cannot fail.
    drop(serde_json::to_writer(&mut json, &Payload { body, data, image, link, title }));
    json
}

#[cfg(test)]
mod tests {
    use super::{admin, encode, is_absolute_url};

    #[test]
    fn a_payload_has_the_bytes_that_version_0_3_0_wrote() {
        let text =
            |notification: admin::Notification| String::from_utf8(encode(notification)).expect("UTF-8");
        let title = admin::Notification { title: "Sale".to_owned(), ..Default::default() };
        assert_eq!(text(title.clone()), r#"{"title":"Sale"}"#);
        let all = admin::Notification {
            body: "\"é\"\\\n\u{1}".to_owned(),
            link: "shop://a".to_owned(),
            image: "shop://b".to_owned(),
            data: [("b", ""), ("a", "1")].map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            ..title
        };
        assert_eq!(
            text(all),
            r#"{"body":"\"é\"\\\n\u0001","data":{"a":"1","b":""},"image":"shop://b","link":"shop://a","title":"Sale"}"#
        );
    }

    #[test]
    fn deep_links_are_absolute_urls_but_paths_and_bare_hosts_are_not() {
        for url in ["HTTPS://a.example", "http://[::1]:80/", "shop://orders/7", "com.shop:/a", "tel:112"] {
            assert!(is_absolute_url(url), "{url}");
        }
        for url in ["https://", "https:/a", "http:///a", "a.example:80/x", r"C:\a.png", "JavaScript:a", "/a"]
        {
            assert!(!is_absolute_url(url), "{url}");
        }
        assert!(!is_absolute_url("localhost:8080/x") && !is_absolute_url("a.example:80?x"));
    }
}
