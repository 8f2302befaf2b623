//! Validates the translations of a push, and turns them into payloads.

use std::collections::BTreeMap;

use cluster_grpc::admin;
use cluster_proto::{
    command::{TEXTS_MAX, Translation},
    limits::PAYLOAD_LEN_MAX,
};
use fabric_core::profile::parse_language;
use prost::Message as _;
use tonic::Status;

use super::notification;
use crate::{
    reason::Reason,
    services::validate::{too_much, wrong},
};

/// How many characters of a malformed tag an error repeats.
const TAG_SHOWN_MAX: usize = 40;

pub(super) fn read(request: &admin::PushRequest) -> Result<Vec<Translation>, Status> {
    translations("texts", &request.texts, request.notification.as_deref(), request)
}

/// Returns the default text of a variant, with an empty language, and then its translations.
pub(super) fn read_variant(
    field: &str,
    text: &admin::Text,
    asked: &BTreeMap<String, admin::Text>,
    request: &admin::PushRequest,
) -> Result<Vec<Translation>, Status> {
    let own = request.notification.as_deref();
    let default = text.notification.clone().zip(own).map(|(given, own)| completed(given, own));
    let rest = translations(&format!("{field}.texts"), asked, default.as_ref().or(own), request)?;
    let payload = payload(&format!("{field}.text"), text, own, request)?.into();
    Ok([Translation { language: String::new(), payload }].into_iter().chain(rest).collect())
}

/// `default` completes the notifications.
fn translations(
    list: &str,
    asked: &BTreeMap<String, admin::Text>,
    default: Option<&admin::Notification>,
    request: &admin::PushRequest,
) -> Result<Vec<Translation>, Status> {
    if asked.len() > TEXTS_MAX {
        return Err(too_much(list, asked.len(), TEXTS_MAX, "languages"));
    }
    let mut len = request.payload.len()
        + request.text.len()
        + request.notification.as_ref().map_or(0, |it| it.encoded_len());
    if len == 0 || asked.contains_key("default") {
        let why =
            "give the default text, for all other languages, as the push's own notification, payload or text";
        return Err(wrong(Reason::FieldMissing, list, why));
    }
    if let Some(own) = &request.notification {
        // First, so that a wrong link is not blamed on a text that inherits it.
        notification::check("notification", own)?;
    }
    let mut texts = Vec::<Translation>::new();
    for (tag, text) in asked {
        let language = parse_language(tag).map_err(|why| {
            let shown: String = tag.chars().take(TAG_SHOWN_MAX).collect();
            wrong(Reason::FieldInvalid, list, format!("{shown:?} is {why}"))
        })?;
        let field = format!("{list}.{language}");
        if texts.iter().any(|other| other.language == language) {
            return Err(wrong(
                Reason::FieldsConflict,
                &field,
                "this language is given in two spellings: keep one",
            ));
        }
        let payload = payload(&field, text, default, request)?;
        len += payload.len();
        if len > PAYLOAD_LEN_MAX {
            return Err(too_much(list, len, PAYLOAD_LEN_MAX, "bytes, with the default text"));
        }
        texts.push(Translation { language, payload: payload.into() });
    }
    Ok(texts)
}

/// All texts share the push's properties, and so must be of its kind.
fn payload(
    field: &str,
    text: &admin::Text,
    default: Option<&admin::Notification>,
    request: &admin::PushRequest,
) -> Result<Vec<u8>, Status> {
    let conflict = |why: &str| Err(wrong(Reason::FieldsConflict, field, why));
    let must_be_utf8 = request.properties.as_ref().is_some_and(|it| it.payload_is_utf8 == Some(true));
    match (default, &text.notification, text.payload.as_slice(), text.text.as_bytes()) {
        (_, None, [], []) => {
            Err(wrong(Reason::FieldMissing, field, "the text is empty: fill it in, or leave it out"))
        }
        (Some(default), Some(given), [], []) => {
            let whole = completed(given.clone(), default);
            notification::check(&format!("{field}.notification"), &whole)?;
            if !whole.actions.iter().map(|it| &it.id).eq(default.actions.iter().map(|it| &it.id)) {
                return conflict(
                    "the buttons differ from the push's own: give the same ids in the same order",
                );
            }
            Ok(notification::encode(whole))
        }
        (Some(_), ..) => {
            conflict("the push is a notification: give this text only as a notification, with a title")
        }
        (None, Some(_), ..) => conflict("the push is not a notification: give this text as payload or text"),
        (None, None, bytes, []) if must_be_utf8 && str::from_utf8(bytes).is_err() => {
            conflict("the payload is not UTF-8: encode it as UTF-8, or leave out properties.payload_is_utf8")
        }
        (None, None, bytes, []) | (None, None, [], bytes) => Ok(bytes.to_vec()),
        (None, None, ..) => conflict("payload and text are both set: give only one of them"),
    }
}

/// The body is not inherited, because it would be in another language than the title.
fn completed(mut given: admin::Notification, default: &admin::Notification) -> admin::Notification {
    for (own, inherited) in [
        (&mut given.link, &default.link),
        (&mut given.image, &default.image),
        (&mut given.sound, &default.sound),
        (&mut given.channel, &default.channel),
        (&mut given.thread, &default.thread),
    ] {
        if own.is_empty() {
            own.clone_from(inherited);
        }
    }
    given.badge = given.badge.or(default.badge);
    if given.interruption == 0 {
        given.interruption = default.interruption;
    }
    if given.actions.is_empty() {
        given.actions.clone_from(&default.actions);
    }
    for (own, inherited) in
        given.actions.iter_mut().zip(&default.actions).filter(|(own, _)| own.link.is_empty())
    {
        own.link.clone_from(&inherited.link);
    }
    given.data = default.data.clone().into_iter().chain(given.data).collect();
    given
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_translated_button_inherits_its_link() {
        let with_link = |link: &str| admin::Notification {
            actions: vec![admin::NotificationAction { link: link.to_owned(), ..Default::default() }],
            ..Default::default()
        };
        for (own, expected) in [("", "app:a"), ("app:b", "app:b")] {
            assert_eq!(completed(with_link(own), &with_link("app:a")), with_link(expected));
        }
    }

    fn request(texts: &[(&str, &str)]) -> admin::PushRequest {
        let entry = |&(tag, text): &(&str, &str)| {
            (tag.to_owned(), admin::Text { text: text.to_owned(), ..Default::default() })
        };
        admin::PushRequest {
            text: "hello".to_owned(),
            texts: texts.iter().map(entry).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_wrong_text_is_refused_with_its_field() {
        let half = "x".repeat(PAYLOAD_LEN_MAX / 2);
        for (request, start) in [
            (request(&[("not a tag", "a")]), "texts: \"not a tag\" is not"),
            (request(&[("default", "a")]), "texts: give the default"),
            (
                admin::PushRequest { text: String::new(), ..request(&[("es", "a")]) },
                "texts: give the default",
            ),
            (request(&[("es", "")]), "texts.es: "),
            (request(&[("pt_BR", "a"), ("PT-br", "b")]), "texts.pt-BR: "),
            (request(&[("es", &half), ("fr", &half)]), "texts has "),
        ] {
            let refusal = read(&request).unwrap_err();
            assert!(refusal.message().starts_with(start), "{}", refusal.message());
        }
    }

    #[test]
    fn a_translated_notification_inherits_the_link_but_not_the_body() {
        let titled = |title: &str| admin::Notification { title: title.to_owned(), ..Default::default() };
        let default =
            admin::Notification { body: "Today".to_owned(), link: "shop:sale".to_owned(), ..titled("Sale") };
        let text = admin::Text { notification: Some(titled("Rebajas")), ..Default::default() };
        let request = admin::PushRequest {
            notification: Some(Box::new(default)),
            texts: [("es".to_owned(), text)].into(),
            ..Default::default()
        };
        let sent: serde_json::Value = serde_json::from_slice(&read(&request).unwrap()[0].payload).unwrap();
        assert_eq!(sent, serde_json::json!({ "title": "Rebajas", "link": "shop:sale" }));
    }
}
