//! Validates the notification of a push, and turns it into the payload.

use cluster_grpc::admin;
use cluster_proto::{
    limits::PAYLOAD_LEN_MAX,
    wake::{Click, NOTIFICATION_TYPE},
};
use prost::Message as _;
use tonic::Status;
use wake::notification::{Action, Interruption, Notification};

use crate::{
    reason::Reason,
    services::validate::{too_much, wrong},
};

pub(in crate::services) const TOPIC_DEFAULT: &str = "notifications";
pub(crate) const DATA_MAX: usize = 64;
const ACTIONS_MAX: usize = Click::BUTTONS_MAX as usize;
const BADGE_MAX: u32 = 99_999;
/// Of a sound, channel, thread, or a button's id.
const NAME_LEN_MAX: usize = 64;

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
    check_url(field, "link", &notification.link)?;
    check_url(field, "image", &notification.image)?;
    check_platform_fields(field, notification)?;
    check_actions(field, &notification.actions)
}

/// Returns whether any notification of a request has a member from level 9. Older nodes would ignore it.
pub(super) fn has_platform_fields(request: &admin::PushRequest) -> bool {
    let of_variants =
        request.variants.iter().flat_map(|variant| variant.text.iter().chain(variant.texts.values()));
    let translations =
        request.texts.values().chain(of_variants).filter_map(|text| text.notification.as_ref());
    request.notification.as_deref().into_iter().chain(translations).any(|it| {
        it.badge.is_some()
            || it.interruption != 0
            || !it.actions.is_empty()
            || [&it.sound, &it.channel, &it.thread].iter().any(|text| !text.is_empty())
    })
}

fn check_platform_fields(field: &str, notification: &admin::Notification) -> Result<(), Status> {
    let admin::Notification { badge, sound, channel, thread, interruption, .. } = notification;
    if badge.is_some_and(|badge| badge > BADGE_MAX) {
        return Err(wrong(Reason::FieldInvalid, &format!("{field}.badge"), "must be from 0 to 99,999"));
    }
    for (name, text) in [("sound", sound), ("channel", channel), ("thread", thread)] {
        if text.len() > NAME_LEN_MAX {
            return Err(too_much(&format!("{field}.{name}"), text.len(), NAME_LEN_MAX, "bytes"));
        }
    }
    if admin::Interruption::try_from(*interruption).is_err() {
        let why = "must be INTERRUPTION_PASSIVE, _ACTIVE, _TIME_SENSITIVE or _CRITICAL";
        return Err(wrong(Reason::FieldInvalid, &format!("{field}.interruption"), why));
    }
    Ok(())
}

fn check_actions(field: &str, actions: &[admin::NotificationAction]) -> Result<(), Status> {
    if actions.len() > ACTIONS_MAX {
        return Err(too_much(&format!("{field}.actions"), actions.len(), ACTIONS_MAX, "buttons"));
    }
    for (at, admin::NotificationAction { id, title, link }) in actions.iter().enumerate() {
        let field = format!("{field}.actions[{at}]");
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=NAME_LEN_MAX).contains(&id.len()) || !id.bytes().all(is_allowed) {
            let why = "give 1 to 64 letters, digits, '-', '_' or '.'";
            return Err(wrong(Reason::FieldInvalid, &format!("{field}.id"), why));
        }
        if actions[..at].iter().any(|earlier| earlier.id == *id) {
            let why = "another button has this id: give each button its own";
            return Err(wrong(Reason::FieldsConflict, &format!("{field}.id"), why));
        }
        if title.trim().is_empty() {
            return Err(wrong(Reason::FieldMissing, &format!("{field}.title"), "give the button a title"));
        }
        check_url(&field, "link", link)?;
    }
    Ok(())
}

fn check_url(field: &str, name: &str, url: &str) -> Result<(), Status> {
    if url.is_empty() || is_absolute_url(url) {
        return Ok(());
    }
    let why =
        "give an absolute URL without spaces, such as https://example.com/a; javascript: is not allowed";
    Err(wrong(Reason::FieldInvalid, &format!("{field}.{name}"), why))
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

pub(in crate::services) fn encode(notification: admin::Notification) -> Vec<u8> {
    const NAMES_LEN: usize = 64;
    let mut json = Vec::with_capacity(notification.encoded_len() + NAMES_LEN);
    let interruption = match notification.interruption() {
        admin::Interruption::Unspecified => None,
        admin::Interruption::Passive => Some(Interruption::Passive),
        admin::Interruption::Active => Some(Interruption::Active),
        admin::Interruption::TimeSensitive => Some(Interruption::TimeSensitive),
        admin::Interruption::Critical => Some(Interruption::Critical),
    };
    let admin::Notification {
        title, body, link, image, data, badge, sound, channel, thread, actions, ..
    } = notification;
    let action = |admin::NotificationAction { id, title, link }| Action { id, link, title };
    let actions = actions.into_iter().map(action).collect();
    let payload =
        Notification { actions, badge, body, channel, data, image, interruption, link, sound, thread, title };
    // Writing strings to a vector cannot fail.
    drop(serde_json::to_writer(&mut json, &payload));
    json
}

#[cfg(test)]
mod tests {
    use super::{admin, check, encode, is_absolute_url};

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

    fn with_buttons(buttons: &[[&str; 3]]) -> admin::Notification {
        let action = |[id, title, link]: &[&str; 3]| admin::NotificationAction {
            id: (*id).to_owned(),
            title: (*title).to_owned(),
            link: (*link).to_owned(),
        };
        admin::Notification {
            title: "Ring".to_owned(),
            actions: buttons.iter().map(action).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn platform_fields_are_members_of_the_payload_and_a_badge_of_zero_is_kept() {
        let all = admin::Notification {
            badge: Some(0),
            sound: "bell.caf".to_owned(),
            channel: "door".to_owned(),
            thread: "front".to_owned(),
            interruption: admin::Interruption::TimeSensitive.into(),
            ..with_buttons(&[["open", "Open", "home://door"], ["later", "Later", ""]])
        };
        assert!(check("notification", &all).is_ok());
        let expected = serde_json::json!({
            "title": "Ring", "badge": 0, "sound": "bell.caf", "channel": "door", "thread": "front",
            "interruption": "time-sensitive",
            "actions": [{ "id": "open", "title": "Open", "link": "home://door" }, { "id": "later", "title": "Later" }],
        });
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&encode(all)).unwrap(), expected);
    }

    #[test]
    fn a_wrong_platform_field_is_refused_with_its_name() {
        let plain = || with_buttons(&[]);
        for (notification, start) in [
            (admin::Notification { badge: Some(100_000), ..plain() }, "n.badge: "),
            (admin::Notification { thread: "t".repeat(65), ..plain() }, "n.thread has 65"),
            (admin::Notification { interruption: 5, ..plain() }, "n.interruption: "),
            (with_buttons(&[["a", "A", ""]; 4]), "n.actions has 4"),
            (with_buttons(&[["a", "A", ""]; 2]), "n.actions[1].id: "),
            (with_buttons(&[["a b", "A", ""]]), "n.actions[0].id: "),
            (with_buttons(&[["a", " ", ""]]), "n.actions[0].title: "),
            (with_buttons(&[["a", "A", "javascript:a"]]), "n.actions[0].link: "),
        ] {
            let refusal = check("n", &notification).unwrap_err();
            assert!(refusal.message().starts_with(start), "{}", refusal.message());
        }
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
