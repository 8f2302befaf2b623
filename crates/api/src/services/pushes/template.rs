//! Checks the texts of a push that is a template, and that its audience has the tags for which they have no default.

use std::collections::BTreeSet;

use cluster_grpc::admin;
use cluster_proto::{
    AppId, Audience, Feature, Qos,
    command::{AcceptOption, AcceptPush},
    limits::INLINE_PAYLOAD_LEN_MAX,
    wake::NOTIFICATION_TYPE,
};
use tonic::Status;
use wake::template::Template;

use super::request::{self, PushLimits};
use crate::{
    reason::Reason,
    services::{
        Services,
        validate::{too_much, wrong},
    },
    status,
};

/// Up to this many terminals are read one by one, because the index of a tag may have many more values.
const READ_MAX: u64 = 20_000;
/// The most keys without a default, each of which may cost a search.
const REQUIRED_MAX: usize = 32;

type Tags = Vec<(String, String)>;

impl Services {
    /// Checks the template of a dry run. `audience` is that of the request, with the app's rule for unknown ids.
    pub(super) async fn try_template(
        &self,
        app: AppId,
        request: admin::PushRequest,
        audience: &Audience,
    ) -> Result<(), Status> {
        let mut request = admin::PushRequest { template: true, idempotency_key: String::new(), ..request };
        let ttl_max = self.ttl_max.get();
        let limits = PushLimits { ttl_default: ttl_max, ttl_max, qos_default: Qos::AtLeastOnce };
        let options = request::accept_options(&request)?;
        let push = request::push(&mut request, app, limits, self.authorizer.now_ms())?;
        self.check_template(&AcceptPush { audience: audience.clone(), ..push }, &options).await
    }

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
        if !self.tables.has_templates() {
            self.check_edges_fill().await?;
        }
        if required.is_empty() {
            return Ok(());
        }
        let (app, topic) = (push.message.app, &push.message.topic);
        let meant = self.resolve_audience(app, push.audience.clone(), topic.clone()).await?;
        let without_device = self.users_without_device(push, options).await?;
        for key in required {
            let lacks = |(_, tags): &&(String, Tags)| !has_value(tags, &key);
            if let Some((user, _)) = without_device.iter().find(lacks) {
                let why = format!(
                    "users without a device lack the tag {key:?} ({} in all, such as {user:?}): give a default, as in \
                     {{{{{key}|TEXT}}}}, or set the tag with `carillon user set`",
                    without_device.iter().filter(lacks).count()
                );
                return self.refuse_unless_repeated(push, wrong(Reason::FieldInvalid, "template", why)).await;
            }
            let lacking = if meant.len() <= READ_MAX {
                let (meant, key) = (meant.clone(), key.clone());
                let count = self.read_long(move |tables| {
                    meant.iter().filter(|no| !has_value(&tables.tags_of(*no), &key)).count()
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

    /// The first template excludes older edges for good, so none may be serving terminals.
    async fn check_edges_fill(&self) -> Result<(), Status> {
        let edges = self.control.known_edges().await.ok_or_else(status::presence_unknown)?;
        match edges.iter().filter(|edge| !edge.level.has(Feature::Templates)).max_by_key(|edge| edge.linked) {
            Some(edge) if edge.linked => Err(Reason::UpgradeUnfinished.status(format!(
                "node {} would deliver a template unfilled: upgrade that edge first",
                edge.node.0
            ))),
            // The leader learns an edge's level when the edge links.
            Some(_) => Err(status::presence_unknown()),
            None => Ok(()),
        }
    }

    /// Returns the named users who have no device, with their records' tags, if the push can still reach them.
    async fn users_without_device(
        &self,
        push: &AcceptPush,
        options: &[AcceptOption],
    ) -> Result<Vec<(String, Tags)>, Status> {
        use AcceptOption::{Fallback, LateAudience, WaitForDevice};
        let app = push.message.app;
        let is_per_user = self.tables.sending_rules(app).is_some_and(|rules| rules.is_fallback_per_user);
        let outlasts = |it: &AcceptOption| {
            matches!(it, LateAudience | WaitForDevice) || (is_per_user && matches!(it, Fallback(_)))
        };
        let names =
            if options.iter().any(outlasts) { tables::named_users(&push.audience) } else { BTreeSet::new() };
        self.read_long(move |tables| {
            let names = names.into_iter().filter(|user| tables.devices_of(app, user).is_empty());
            names
                .map(|user| (tables.user_record(app, &user).tags, user))
                .map(|(tags, user)| (user, tags))
                .collect()
        })
        .await
    }
}

fn has_value(tags: &Tags, key: &str) -> bool {
    tags.iter().any(|(other, value)| other == key && !value.trim().is_empty())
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
            AcceptOption::Wake(wake) if wake.placeholder.contains("{{") => {
                return Err(unfilled("wake.placeholder"));
            }
            AcceptOption::WakeOverrides(all) if all.0.iter().any(|(_, json)| json.contains("{{")) => {
                return Err(unfilled("wake.overrides"));
            }
            _ => {}
        }
    }
    let is_notification = push.message.properties.content_type.as_deref() == Some(NOTIFICATION_TYPE);
    let mut required = BTreeSet::new();
    for (field, payload) in texts {
        if payload.len() > INLINE_PAYLOAD_LEN_MAX {
            return Err(too_much(&field, payload.len(), INLINE_PAYLOAD_LEN_MAX, "bytes in a template"));
        }
        let template = Template::parse(payload).map_err(|why| wrong(Reason::FieldInvalid, &field, why))?;
        if is_notification && loses_title(&template) {
            let why = "a title would be empty for a terminal without the tag: add text, or a default as in {{key|TEXT}}";
            return Err(wrong(Reason::FieldInvalid, &field, why));
        }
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

fn unfilled(field: &str) -> Status {
    wrong(Reason::FieldInvalid, field, "this text is the same for all terminals: remove its variables")
}

/// No device shows a notification or a button without a title, and a terminal can lose any tag after the push is accepted.
fn loses_title(template: &Template<'_>) -> bool {
    let filled = serde_json::from_str::<serde_json::Value>(&template.fill(&[])).unwrap_or_default();
    let buttons = filled["actions"].as_array().into_iter().flatten();
    buttons.chain([&filled]).filter_map(|it| it["title"].as_str()).any(|title| title.trim().is_empty())
}

/// Warns of a notification that looks like a template, but is none.
pub(super) fn warning(push: &AcceptPush, options: &[AcceptOption]) -> Option<&'static str> {
    let message = &push.message;
    let is_suspect = message.properties.content_type.as_deref() == Some(NOTIFICATION_TYPE)
        && !message.is_template()
        && AcceptOption::texts(options)
            .map(|text| &text.payload)
            .chain([&message.payload])
            .any(|payload| payload.array_windows().any(|pair| pair == b"{{"));
    is_suspect
        .then_some("{{…}} is sent as written: set template (--template) to fill it from each terminal's tags")
}
