//! Checks the texts of a push that is a template, and that its audience has the tags for which they have no default.

use std::collections::BTreeSet;

use cluster_proto::{
    Audience,
    command::{AcceptOption, AcceptPush},
    limits::INLINE_PAYLOAD_LEN_MAX,
    wake::NOTIFICATION_TYPE,
};
use tonic::Status;
use wake::template::Template;

use crate::{
    reason::Reason,
    services::{
        Services,
        validate::{too_much, wrong},
    },
};

/// Up to this many terminals are read one by one, because the index of a tag may have many more values.
const READ_MAX: u64 = 20_000;
/// The most keys without a default, each of which may cost a search.
const REQUIRED_MAX: usize = 32;

impl Services {
    pub(super) async fn check_template(
        &self,
        push: &AcceptPush,
        options: &[AcceptOption],
    ) -> Result<(), Status> {
        if push.audience.mentions_topic() {
            let why = "the subscribers of a topic have no tags: select terminals by id, alias or tag";
            return Err(wrong(Reason::FieldsConflict, "template", why));
        }
        let required = required_keys(push, options)?;
        if required.is_empty() {
            return Ok(());
        }
        let (app, topic) = (push.message.app, &push.message.topic);
        let meant = self.resolve_audience(app, push.audience.clone(), topic.clone()).await?;
        for key in required {
            let lacking = if meant.len() <= READ_MAX {
                let (meant, key) = (meant.clone(), key.clone());
                let count = self.read_long(move |tables| {
                    meant
                        .iter()
                        .filter(|no| {
                            !tables
                                .tags_of(*no)
                                .iter()
                                .any(|(other, value)| *other == key && !value.is_empty())
                        })
                        .count()
                });
                count.await? as u64
            } else {
                let having = self.resolve_audience(app, Audience::HasTag(key.clone()), topic.clone()).await?;
                (meant.clone() - &having).len()
            };
            if lacking > 0 {
                let why = format!(
                    "{lacking} of {} terminals lack the tag {key:?}: give a default, as in {{{{{key}|TEXT}}}}, or add \
                     `and has:{key}` to the audience",
                    meant.len()
                );
                return self.refuse_unless_repeated(push, wrong(Reason::FieldInvalid, "template", why)).await;
            }
        }
        Ok(())
    }
}

/// Parses every text, and returns the keys that lack a default somewhere.
fn required_keys(push: &AcceptPush, options: &[AcceptOption]) -> Result<BTreeSet<String>, Status> {
    let mut texts = vec![("template".to_owned(), &push.message.payload)];
    for option in options {
        match option {
            AcceptOption::Texts(all) => {
                texts.extend(all.iter().map(|it| (format!("texts.{}", it.language), &it.payload)))
            }
            AcceptOption::Variants(all) => {
                for (at, text) in
                    all.iter().enumerate().flat_map(|(at, it)| it.texts.iter().map(move |text| (at, text)))
                {
                    let member = if text.language.is_empty() { "text" } else { "texts." };
                    texts.push((format!("variants[{at}].{member}{}", text.language), &text.payload));
                }
            }
            _ => {}
        }
    }
    let mut required = BTreeSet::new();
    for (field, payload) in texts {
        if payload.len() > INLINE_PAYLOAD_LEN_MAX {
            return Err(too_much(&field, payload.len(), INLINE_PAYLOAD_LEN_MAX, "bytes in a template"));
        }
        let template = Template::parse(payload).map_err(|why| wrong(Reason::FieldInvalid, &field, why))?;
        required.extend(
            template
                .keys()
                .into_iter()
                .filter(|(_, has_default)| !has_default)
                .map(|(key, _)| key.to_owned()),
        );
    }
    match required.len() {
        len if len > REQUIRED_MAX => Err(too_much("template", len, REQUIRED_MAX, "keys without a default")),
        _ => Ok(required),
    }
}

/// Warns of a notification that looks like a template, but is none.
pub(super) fn warning(push: &AcceptPush) -> Option<&'static str> {
    let message = &push.message;
    let is_suspect = message.properties.content_type.as_deref() == Some(NOTIFICATION_TYPE)
        && !message.is_template()
        && message.payload.array_windows().any(|pair| pair == b"{{");
    is_suspect
        .then_some("{{…}} is sent as written: set template (--template) to fill it from each terminal's tags")
}
