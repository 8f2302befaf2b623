//! Validates the variants of a push, and describes stored ones.

use cluster_grpc::admin;
use cluster_proto::{
    command::{AcceptOption, AcceptPush, Translation},
    limits::PAYLOAD_LEN_MAX,
    variant::{ALL_TEXTS_MAX, VARIANTS_MAX, Variant},
};
use tonic::Status;

use super::texts;
use crate::{
    reason::Reason,
    services::validate::{too_much, wrong},
};

const NAME_LEN_MAX: usize = 64;

pub(super) fn read(request: &admin::PushRequest) -> Result<Vec<Variant>, Status> {
    let asked = &request.variants;
    if asked.len() > VARIANTS_MAX {
        return Err(too_much("variants", asked.len(), VARIANTS_MAX, "variants"));
    }
    if asked.len() < 2 || asked.iter().all(|variant| variant.holdout) {
        return Err(wrong(Reason::FieldMissing, "variants", "give at least two, of which one has a text"));
    }
    if request.notification.is_none() && request.payload.is_empty() && request.text.is_empty() {
        let why =
            "give the push its own notification, payload or text too: the variants replace or complete it";
        return Err(wrong(Reason::FieldMissing, "variants", why));
    }
    let (mut variants, mut len) = (Vec::<Variant>::new(), 0);
    for ((at, variant), percent) in asked.iter().enumerate().zip(percents(asked)?) {
        let field = format!("variants[{at}]");
        let admin::Variant { name, holdout, .. } = variant;
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=NAME_LEN_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            let why = "give 1 to 64 letters, digits, '-', '_' or '.'";
            return Err(wrong(Reason::FieldInvalid, &format!("{field}.name"), why));
        }
        if variants.iter().any(|earlier| earlier.name == *name) {
            let why = "another variant has this name: give each its own";
            return Err(wrong(Reason::FieldsConflict, &format!("{field}.name"), why));
        }
        let texts = read_texts(&field, variant, request)?;
        len += texts.iter().map(|text| text.payload.len()).sum::<usize>();
        if len > PAYLOAD_LEN_MAX {
            return Err(too_much("variants", len, PAYLOAD_LEN_MAX, "bytes"));
        }
        variants.push(Variant { name: name.clone(), percent, is_holdout: *holdout, texts });
    }
    Ok(variants)
}

/// Checks the variants against the rest of the push.
pub(super) fn check(push: &AcceptPush, options: &[AcceptOption]) -> Result<(), Status> {
    if push.audience.mentions_topic() {
        let why = "the subscribers of a topic are sessions, not users: select terminals by id, alias or tag";
        return Err(wrong(Reason::FieldsConflict, "variants", why));
    }
    let count = AcceptOption::texts(options).count();
    if count > ALL_TEXTS_MAX {
        return Err(too_much("variants", count, ALL_TEXTS_MAX, "texts in all languages"));
    }
    let len =
        push.message.payload.len() + AcceptOption::texts(options).map(|it| it.payload.len()).sum::<usize>();
    if len > PAYLOAD_LEN_MAX {
        return Err(too_much("variants", len, PAYLOAD_LEN_MAX, "bytes, with the push's own texts"));
    }
    Ok(())
}

pub(in crate::services) fn describe(Variant { name, percent, is_holdout, texts }: Variant) -> admin::Variant {
    let mut all = texts.into_iter().map(|Translation { language, payload }| {
        (language, admin::Text { payload: payload.to_vec(), ..Default::default() })
    });
    let text = all.next().map(|(_, text)| text);
    admin::Variant { name, percent: percent.into(), text, texts: all.collect(), holdout: is_holdout }
}

fn percents(asked: &[admin::Variant]) -> Result<Vec<u8>, Status> {
    let len = asked.len();
    match asked.iter().map(|variant| u64::from(variant.percent)).sum() {
        0 => Ok((0..len).map(|at| ((100 + len - 1 - at) / len) as u8).collect()),
        100 if asked.iter().all(|variant| variant.percent > 0) => {
            Ok(asked.iter().map(|variant| variant.percent as u8).collect())
        }
        sum => {
            let why = format!(
                "the percentages add up to {sum}: give each variant at least 1, and 100 in all, or give none"
            );
            Err(wrong(Reason::FieldInvalid, "variants", why))
        }
    }
}

fn read_texts(
    field: &str,
    asked: &admin::Variant,
    request: &admin::PushRequest,
) -> Result<Vec<Translation>, Status> {
    match &asked.text {
        None if asked.texts.is_empty() => Ok(Vec::new()),
        _ if asked.holdout => {
            Err(wrong(Reason::FieldsConflict, field, "a holdout gets nothing: leave out its texts"))
        }
        None => Err(wrong(
            Reason::FieldMissing,
            &format!("{field}.text"),
            "give the text for all other languages",
        )),
        Some(text) => texts::read_variant(field, text, &asked.texts, request),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(variants: &[(&str, u32)]) -> admin::PushRequest {
        let variant = |&(name, percent): &(&str, u32)| admin::Variant {
            name: name.to_owned(),
            percent,
            ..Default::default()
        };
        admin::PushRequest {
            text: "hi".to_owned(),
            variants: variants.iter().map(variant).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn without_percentages_the_parts_are_equal_and_add_up() {
        let variants = read(&request(&[("a", 0), ("b", 0), ("c", 0)])).unwrap();
        assert_eq!(variants.iter().map(|it| it.percent).collect::<Vec<_>>(), [34, 33, 33]);
    }

    #[test]
    fn wrong_variants_are_refused_with_their_field() {
        for (variants, start) in [
            (&[("a", 100)][..], "variants: "),
            (&[("a", 50), ("b", 49)], "variants: the percentages add up to 99"),
            (&[("a", 100), ("b", 0)], "variants: "),
            (&[("a", 0), ("a", 0)], "variants[1].name: "),
            (&[("a b", 0), ("c", 0)], "variants[0].name: "),
        ] {
            let refusal = read(&request(variants)).unwrap_err();
            assert!(refusal.message().starts_with(start), "{}", refusal.message());
        }
    }
}
