//! What requests must be, before anything is proposed. Messages say where and what to do.

use std::{fmt::Display, time::Duration};

use bytes::Bytes;
use cluster_proto::{
    AppId, Audience, Message, MessageProperties, Qos, TerminalId, admin,
    audience::{check_alias, check_tag_key, check_tag_value},
    limits::{
        IDEMPOTENCY_KEY_LEN_MAX, PAYLOAD_LEN_MAX, PROPERTIES_LEN_MAX, PUSH_TTL_NOW, TAGS_MAX,
        TERMINALS_PER_CALL_MAX,
    },
};
use fabric_core::subscriptions::{
    Filter,
    filter::{is_sys_topic, validate_filter, validate_topic},
};
use prost::Message as _;
use raft_store::command::{AcceptPush, IdempotencyKey, LabelChange, NewTerminal, PushOptions};
use tonic::Status;
use xxhash_rust::xxh3::xxh3_128;

use super::{audience, reason::Reason, release};

/// Of one batch.
pub(super) const BATCH_MAX: usize = 1_000;
pub(super) const BATCH_LEN_MAX: usize = 4 * 1024 * 1024;
pub(super) const COLLAPSE_KEY_LEN_MAX: usize = 128;
/// Terminals named by a dry run.
pub(super) const TRIAL_SAMPLE_MAX: usize = 1_000;
pub(super) const APP_NAME_LEN_MAX: usize = 64;
/// They travel in the password of every CONNECT.
pub(super) const PERMISSIONS_MAX: usize = 32;
/// The app of requests that name none.
const APP_DEFAULT: &str = "default";
const CREDENTIAL_TTL_DEFAULT: Duration = Duration::from_secs(24 * 3_600);
/// Longer-lived secrets on devices are better renewed.
pub(super) const CREDENTIAL_TTL_MAX: Duration = Duration::from_secs(366 * 24 * 3_600);

/// Bounds of what a push may ask for, from the config.
#[derive(Clone, Copy, Debug)]
pub(super) struct PushLimits {
    /// Where a push does not say.
    pub ttl_default: Duration,
    /// The longest.
    pub ttl_max: Duration,
    /// What a `qos` of 0 stands for: see [`super::unsaid`].
    pub qos_default: Qos,
}

/// What a dry run asks.
#[derive(Clone, Debug)]
pub(super) struct Trial {
    /// Whom the push would be for.
    pub(super) audience: Audience,
    /// Its topic; may be empty.
    pub(super) topic: String,
    /// How many of them to name.
    pub(super) sample: usize,
}

/// The app a request means.
pub(super) fn app_name(asked: &str) -> &str {
    if asked.is_empty() { APP_DEFAULT } else { asked }
}

/// The command of a push request; who is online is not filled in.
pub(super) fn push(
    mut request: admin::PushRequest,
    app: AppId,
    limits: PushLimits,
    now_ms: u64,
) -> Result<AcceptPush, Status> {
    if request.now_or_never && request.release.is_some() {
        let why = "a push that is now or never has no schedule, pace or stages: leave one of the two out";
        return Err(invalid(Reason::FieldsConflict, "now_or_never", why));
    }
    let ttl_default =
        if request.now_or_never { PUSH_TTL_NOW.min(limits.ttl_max) } else { limits.ttl_default };
    let ttl_ms = ttl(request.ttl_ms, PushLimits { ttl_default, ..limits })?;
    text_as_payload(&mut request)?;
    let idempotency = idempotency(&mut request)?;
    let options = options(&mut request)?;
    let audience = audience::read(request.audience)?;
    check_topic("topic", &request.topic)?;
    if is_sys_topic(&request.topic) {
        return Err(wrong(
            Reason::TopicInvalid,
            "topic",
            "$SYS is Carillon's own; name a topic that is not below it",
        ));
    }
    check_payload(&request.payload)?;
    let qos = qos(request.qos)?.max(limits.qos_default);
    let release = request.release.take().map(|asked| release::plan(asked, qos, now_ms)).transpose()?;
    let message = Message {
        app,
        kind: audience.kind(),
        topic: request.topic,
        qos,
        payload: Bytes::from(request.payload),
        properties: properties(request.properties.unwrap_or_default())?,
        publisher: None,
        retain: false,
        tells_expiry: request.ttl_ms > 0,
    };
    Ok(AcceptPush {
        message,
        audience,
        online: None,
        ttl_ms,
        options: PushOptions { release, ..options },
        retained_ttl_ms: None,
        idempotency,
        exchange: None,
    })
}

/// Before the digest is made: both spellings of a payload are one request.
fn text_as_payload(request: &mut admin::PushRequest) -> Result<(), Status> {
    let text = std::mem::take(&mut request.text);
    match (text.is_empty(), request.payload.is_empty()) {
        (true, _) => {}
        (false, true) => request.payload = text.into_bytes(),
        (false, false) => {
            let why = "payload and text are both set: text is the payload as text";
            return Err(invalid(Reason::FieldsConflict, "text", why));
        }
    }
    Ok(())
}

/// A message has one topic.
fn check_topic(field: &str, topic: &str) -> Result<(), Status> {
    validate_topic(topic).map_err(|error| {
        wrong(
            Reason::TopicInvalid,
            field,
            format!("{error}; name one topic, such as news/sport, without + and #"),
        )
    })
}

fn check_payload(payload: &[u8]) -> Result<(), Status> {
    if payload.len() <= PAYLOAD_LEN_MAX {
        return Ok(());
    }
    let why = format!(
        "payload has {} bytes, the most is {PAYLOAD_LEN_MAX}: push the address of what is larger",
        payload.len()
    );
    let facts = [("field", "payload".to_owned()), ("max", PAYLOAD_LEN_MAX.to_string())];
    Err(Reason::PayloadTooLarge.status_with(facts, why))
}

fn ttl(asked_ms: u64, limits: PushLimits) -> Result<u64, Status> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    lifetime("ttl_ms", asked_ms, ms(limits.ttl_default), ms(limits.ttl_max), " (push.ttl_max)")
}

/// How long something is valid, in the unit of its field; `set_by` is what sets the most.
pub(super) fn lifetime(field: &str, asked: u64, default: u64, max: u64, set_by: &str) -> Result<u64, Status> {
    match asked {
        0 => Ok(default),
        asked if asked > max => Err(Reason::TtlTooLong.status_with(
            [("field", field.to_owned()), ("max", max.to_string())],
            format!("{field} is {asked}: the most is {max}{set_by}; ask for less, or for 0, the default"),
        )),
        asked => Ok(asked),
    }
}

/// The digest is of what makes a repeated request the same one: all but the key, encoded anew, because two
/// spellings of one protobuf message are one request.
fn idempotency(request: &mut admin::PushRequest) -> Result<Option<IdempotencyKey>, Status> {
    let key = std::mem::take(&mut request.idempotency_key);
    if key.len() > IDEMPOTENCY_KEY_LEN_MAX {
        return Err(too_much("idempotency_key", key.len(), IDEMPOTENCY_KEY_LEN_MAX, "bytes"));
    }
    if key.is_empty() {
        return Ok(None);
    }
    if request.app.is_empty() {
        APP_DEFAULT.clone_into(&mut request.app);
    }
    Ok(Some(IdempotencyKey { key, digest: xxh3_128(&request.encode_to_vec()) }))
}

/// How a push is handed out.
fn options(request: &mut admin::PushRequest) -> Result<PushOptions, Status> {
    let collapse_key = std::mem::take(&mut request.collapse_key);
    if collapse_key.len() > COLLAPSE_KEY_LEN_MAX {
        return Err(too_much("collapse_key", collapse_key.len(), COLLAPSE_KEY_LEN_MAX, "bytes"));
    }
    let urgent = match admin::Priority::try_from(request.priority) {
        Ok(priority) => priority == admin::Priority::Urgent,
        Err(_) => {
            let why = format!("priority is {}: it must be 0 (NORMAL) or 1 (URGENT)", request.priority);
            return Err(invalid(Reason::FieldInvalid, "priority", why));
        }
    };
    let collapse_key = Some(collapse_key).filter(|key| !key.is_empty());
    Ok(PushOptions { urgent, collapse_key, release: None })
}

/// The pushes of a batch, at least one.
pub(super) fn batch(request: admin::PushBatchRequest) -> Result<Vec<admin::PushRequest>, Status> {
    let (count, len) = (request.requests.len(), request.encoded_len());
    if count == 0 {
        let why = "requests is empty: name at least one push";
        return Err(invalid(Reason::FieldMissing, "requests", why));
    }
    if count > BATCH_MAX {
        return Err(too_much("requests", count, BATCH_MAX, "pushes"));
    }
    if len > BATCH_LEN_MAX {
        return Err(too_much("requests", len, BATCH_LEN_MAX, "bytes together"));
    }
    Ok(request.requests)
}

/// The audience of a trial: a topic is needed only where the audience mentions it.
pub(super) fn trial(request: admin::DryRunRequest) -> Result<Trial, Status> {
    let admin::DryRunRequest { audience, topic, sample, .. } = request;
    let audience = audience::read(audience)?;
    if audience.mentions_topic() || !topic.is_empty() {
        check_topic("topic", &topic)?;
    }
    let sample = sample as usize;
    if sample > TRIAL_SAMPLE_MAX {
        return Err(too_much("sample", sample, TRIAL_SAMPLE_MAX, "terminals"));
    }
    Ok(Trial { audience, topic, sample })
}

fn qos(asked: u32) -> Result<Qos, Status> {
    match asked {
        0 => Ok(Qos::AtMostOnce),
        1 => Ok(Qos::AtLeastOnce),
        2 => Ok(Qos::ExactlyOnce),
        other => Err(invalid(Reason::FieldInvalid, "qos", format!("qos is {other}: it must be 0, 1 or 2"))),
    }
}

fn properties(asked: admin::Properties) -> Result<MessageProperties, Status> {
    let properties = MessageProperties {
        payload_is_utf8: asked.payload_is_utf8,
        content_type: asked.content_type,
        response_topic: asked.response_topic,
        correlation_data: asked.correlation_data.map(Bytes::from),
        user_properties: asked.user_properties.into_iter().map(|p| (p.name, p.value)).collect(),
    };
    check_properties(&properties)?;
    Ok(properties)
}

/// What terminals could not be sent: MQTT strings have at most 65,535 bytes and no U+0000 ([MQTT-1.5.4-2]).
fn check_properties(properties: &MessageProperties) -> Result<(), Status> {
    if let Some(topic) = &properties.response_topic {
        check_topic("response_topic", topic)?;
    }
    let user = properties.user_properties.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
    let texts = properties.content_type.iter().map(String::as_str).chain(user);
    let mut len = properties.response_topic.as_ref().map_or(0, String::len)
        + properties.correlation_data.as_ref().map_or(0, Bytes::len);
    for text in texts {
        if text.contains('\0') {
            let why = "a property contains U+0000, which MQTT strings must not";
            return Err(invalid(Reason::FieldInvalid, "properties", why));
        }
        len += text.len();
    }
    if len > PROPERTIES_LEN_MAX {
        return Err(too_much("properties", len, PROPERTIES_LEN_MAX, "bytes"));
    }
    Ok(())
}

/// Terminal ids, at least one.
pub(super) fn ids(what: &str, asked: Vec<String>) -> Result<Vec<TerminalId>, Status> {
    some(what, asked.len())?;
    let wrong = |at, error| wrong(Reason::TerminalIdInvalid, &format!("{what}[{at}]"), error);
    let check = |(at, asked)| TerminalId::new(asked).map_err(|error| wrong(at, error));
    asked.into_iter().enumerate().map(check).collect()
}

/// One terminal id, in the field `what`.
pub(super) fn id(what: &str, asked: String) -> Result<TerminalId, Status> {
    TerminalId::new(asked).map_err(|error| wrong(Reason::TerminalIdInvalid, what, error))
}

/// Where a list goes on.
pub(super) fn after(asked: String) -> Result<Option<TerminalId>, Status> {
    if asked.is_empty() { Ok(None) } else { id("after", asked).map(Some) }
}

/// Terminals to register, at least one.
pub(super) fn terminals(asked: Vec<admin::NewTerminal>) -> Result<Vec<NewTerminal>, Status> {
    some("terminals", asked.len())?;
    asked.into_iter().enumerate().map(|(at, terminal)| new_terminal(at, terminal)).collect()
}

/// The change of labels an update asks for.
pub(super) fn label_change(request: &mut admin::UpdateTerminalsRequest) -> Result<LabelChange, Status> {
    let mut set: Vec<_> = std::mem::take(&mut request.set_tags).into_iter().collect();
    set.sort();
    check_tags("set_tags", &set)?;
    let remove = std::mem::take(&mut request.remove_tags);
    if remove.len() > TAGS_MAX {
        return Err(too_much("remove_tags", remove.len(), TAGS_MAX, "keys"));
    }
    for key in &remove {
        check_tag_key(key)
            .map_err(|error| wrong(Reason::LabelInvalid, "remove_tags", format!("{key:?}: {error}")))?;
    }
    let alias = request.alias.take();
    if let Some(alias) = alias.as_ref().filter(|alias| !alias.is_empty()) {
        check_alias(alias).map_err(|error| wrong(Reason::LabelInvalid, "alias", error))?;
    }
    if set.is_empty() && remove.is_empty() && alias.is_none() {
        let why = "nothing to change: give set_tags, remove_tags or alias";
        return Err(invalid(Reason::FieldMissing, "set_tags", why));
    }
    Ok(LabelChange { set, remove, alias })
}

/// One terminal to register; `at` is its place, for messages.
pub(super) fn new_terminal(at: usize, asked: admin::NewTerminal) -> Result<NewTerminal, Status> {
    let wrong =
        |reason, field, error: &dyn Display| wrong(reason, &format!("terminals[{at}].{field}"), error);
    let id = TerminalId::new(asked.id).map_err(|error| wrong(Reason::TerminalIdInvalid, "id", &error))?;
    let mut tags: Vec<_> = asked.tags.into_iter().collect();
    tags.sort();
    check_tags(format_args!("terminals[{at}].tags"), &tags)?;
    if let Some(alias) = asked.alias.as_ref().filter(|alias| !alias.is_empty()) {
        check_alias(alias).map_err(|error| wrong(Reason::LabelInvalid, "alias", &error))?;
    }
    Ok(NewTerminal { id, tags: Some(tags).filter(|tags| !tags.is_empty()), alias: asked.alias })
}

fn check_tags(field: impl Display, tags: &[(String, String)]) -> Result<(), Status> {
    if tags.len() > TAGS_MAX {
        return Err(too_much(&field.to_string(), tags.len(), TAGS_MAX, "tags"));
    }
    for (key, value) in tags {
        check_tag_key(key)
            .and_then(|()| check_tag_value(value))
            .map_err(|error| wrong(Reason::LabelInvalid, &field.to_string(), format!("{key:?}: {error}")))?;
    }
    Ok(())
}

/// The name of a new app: part of MQTT user names, logs and metrics.
pub(super) fn new_app(name: &str) -> Result<(), Status> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || name.len() > APP_NAME_LEN_MAX || !name.chars().all(allowed) {
        let why =
            format!("an app name has 1 to {APP_NAME_LEN_MAX} of the characters a-z 0-9 - _ ., not {name:?}");
        return Err(invalid(Reason::FieldInvalid, "name", why));
    }
    if name.chars().all(|c| c == '.') {
        return Err(wrong(
            Reason::FieldInvalid,
            "name",
            "no path of a URL can name an app of dots alone; add a letter",
        ));
    }
    Ok(())
}

/// Seconds a credential is valid.
pub(super) fn credential_ttl(asked_s: u64) -> Result<u64, Status> {
    lifetime("ttl_s", asked_s, CREDENTIAL_TTL_DEFAULT.as_secs(), CREDENTIAL_TTL_MAX.as_secs(), "")
}

/// The filters of a credential; `None`: everything.
pub(super) fn permissions(what: &str, asked: Option<admin::Filters>) -> Result<Option<Vec<String>>, Status> {
    let Some(admin::Filters { filters }) = asked else { return Ok(None) };
    if filters.len() > PERMISSIONS_MAX {
        return Err(too_much(what, filters.len(), PERMISSIONS_MAX, "filters"));
    }
    for filter in &filters {
        let why = match validate_filter(&filter.replace("{terminal}", "id")) {
            Ok(Filter::Plain(_)) => continue,
            Ok(Filter::Shared { .. }) => "name the filter without $share/NAME/".to_owned(),
            Err(error) => error.to_string(),
        };
        return Err(wrong(Reason::FieldInvalid, what, format!("{filter}: {why}")));
    }
    Ok(Some(filters))
}

/// A refusal of what a request says in a field. The message says where, and what to do.
pub(super) fn invalid(reason: Reason, field: &str, message: impl Into<String>) -> Status {
    reason.status_with([("field", field.to_owned())], message)
}

/// The same where the message begins with the field.
pub(super) fn wrong(reason: Reason, field: &str, why: impl Display) -> Status {
    invalid(reason, field, format!("{field}: {why}"))
}

pub(super) fn some(what: &str, len: usize) -> Result<(), Status> {
    if len == 0 {
        return Err(invalid(Reason::FieldMissing, what, format!("{what} is empty: name at least one")));
    }
    if len > TERMINALS_PER_CALL_MAX {
        return Err(too_much(what, len, TERMINALS_PER_CALL_MAX, "items; split the call"));
    }
    Ok(())
}

pub(super) fn too_much(field: &str, len: usize, max: usize, unit: &str) -> Status {
    let facts = [("field", field.to_owned()), ("max", max.to_string())];
    Reason::FieldTooLarge.status_with(facts, format!("{field} has {len}, the most is {max} {unit}"))
}

#[cfg(test)]
mod tests {
    use cluster_proto::PushKind;

    use super::*;
    use crate::api::reason;

    const LIMITS: PushLimits = PushLimits {
        ttl_default: Duration::from_secs(60),
        ttl_max: Duration::from_secs(3_600),
        qos_default: Qos::AtMostOnce,
    };

    fn request() -> admin::PushRequest {
        admin::PushRequest {
            audience: Some(admin::Audience { of: Some(admin::audience::Of::All(admin::Everyone {})) }),
            topic: "news".to_owned(),
            payload: b"hello".to_vec(),
            qos: 1,
            idempotency_key: "k".to_owned(),
            ..Default::default()
        }
    }

    fn refused(change: impl FnOnce(&mut admin::PushRequest)) -> String {
        let mut request = request();
        change(&mut request);
        let status = push(request, AppId::DEFAULT, LIMITS, 0).expect_err("refused");
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        status.message().to_owned()
    }

    #[test]
    fn permissions_are_filters_with_a_place_for_the_terminal() {
        let asked = |filters: &[&str]| {
            let filters = filters.iter().map(|filter| (*filter).to_owned()).collect();
            permissions("publish", Some(admin::Filters { filters }))
        };
        assert_eq!(permissions("publish", None).expect("everything"), None);
        assert_eq!(asked(&[]).expect("nothing"), Some(Vec::new()));
        assert!(asked(&["devices/{terminal}/#", "news/+"]).is_ok());
        for wrong in ["a/#/b", "", "$share/g/a"] {
            assert!(asked(&[wrong]).expect_err("refused").message().starts_with("publish: "));
        }
        assert!(asked(&["a"; PERMISSIONS_MAX + 1]).is_err());
    }

    #[test]
    fn what_is_wrong_with_a_push_is_named() {
        assert!(refused(|r| r.topic = "a/#".to_owned()).starts_with("topic: "));
        assert!(refused(|r| r.topic.clear()).starts_with("topic: "));
        assert!(refused(|r| r.qos = 3).contains("0, 1 or 2"));
        assert!(refused(|r| r.ttl_ms = 3_600_001).contains("push.ttl_max"));
        assert!(refused(|r| r.audience = None).contains("audience"));
        assert!(refused(|r| r.payload = vec![0; PAYLOAD_LEN_MAX + 1]).contains("payload"));
        assert!(refused(|r| r.idempotency_key = "x".repeat(129)).contains("idempotency_key"));
        let ids = vec!["a".to_owned(), "b\n".to_owned()];
        let of = Some(admin::audience::Of::Terminals(admin::TerminalList { ids }));
        assert!(
            refused(|r| r.audience = Some(admin::Audience { of })).starts_with("audience.terminals.ids[1]: ")
        );
        let user_properties = vec![admin::UserProperty { name: "a\0".to_owned(), value: String::new() }];
        let properties = admin::Properties { user_properties, ..Default::default() };
        assert!(refused(|r| r.properties = Some(properties)).contains("U+0000"));
    }

    #[test]
    fn the_digest_of_a_request_does_not_depend_on_its_key() {
        let key = |key: &str| {
            let request = admin::PushRequest { idempotency_key: key.to_owned(), ..request() };
            push(request, AppId::DEFAULT, LIMITS, 0).expect("valid").idempotency.expect("key").digest
        };
        assert_eq!(key("a"), key("b"));
        let other = admin::PushRequest { topic: "other".to_owned(), ..request() };
        let other = push(other, AppId::DEFAULT, LIMITS, 0).expect("valid").idempotency.expect("key").digest;
        assert_ne!(key("a"), other);
    }

    /// It is kept with the push, and a call may be repeated after an upgrade.
    #[test]
    fn the_digest_of_a_request_is_that_of_the_first_release() {
        let digest = |request| {
            push(request, AppId::DEFAULT, LIMITS, 0).expect("valid").idempotency.expect("key").digest
        };
        let text = admin::PushRequest { payload: Vec::new(), text: "hello".to_owned(), ..request() };
        let named = admin::PushRequest { app: APP_DEFAULT.to_owned(), ..request() };
        for request in [request(), text, named] {
            assert_eq!(digest(request), 0x1e98_14a7_a000_28c4_31b8_f20e_660c_319a);
        }
    }

    #[test]
    fn labels_of_terminals_are_checked() {
        let register = |tag: (&str, &str), alias: &str| {
            let new = admin::NewTerminal {
                id: "tv-1".to_owned(),
                tags: [(tag.0.to_owned(), tag.1.to_owned())].into(),
                alias: Some(alias.to_owned()),
            };
            terminals(vec![new])
        };
        assert_eq!(register(("os", "tv"), "").expect("valid")[0].alias.as_deref(), Some(""), "removes it");
        for (tag, alias, place) in [
            (("", "x"), "u", "terminals[0].tags: \"\": tag key is empty"),
            (("a=b", "x"), "u", "terminals[0].tags: \"a=b\": tag key has a `=`"),
            (("os", "\n"), "u", "terminals[0].tags: \"os\": tag value has a control character"),
            (("os", "tv"), "\t", "terminals[0].alias: alias has a control character"),
        ] {
            let said = register(tag, alias).expect_err("refused");
            assert!(said.message().starts_with(place), "{}", said.message());
        }
        let tags = (0..=TAGS_MAX).map(|n| (n.to_string(), String::new())).collect();
        let new = admin::NewTerminal { id: "tv-1".to_owned(), tags, alias: None };
        let refused = reason::info(&terminals(vec![new]).expect_err("refused"));
        assert_eq!(refused.reason, "FIELD_TOO_LARGE");
        assert_eq!((&*refused.metadata["field"], &*refused.metadata["max"]), ("terminals[0].tags", "64"));
    }

    #[test]
    fn a_trial_needs_a_topic_only_for_its_subscribers() {
        let trial_of = |expression: &str, topic: &str, sample| {
            let of = Some(admin::audience::Of::Expression(expression.to_owned()));
            let (audience, topic) = (Some(admin::Audience { of }), topic.to_owned());
            trial(admin::DryRunRequest { app: String::new(), audience, topic, sample })
        };
        assert!(trial_of("online", "", 1_000).is_ok());
        assert!(trial_of("online", "a/#", 0).is_err());
        assert!(trial_of("online and topic", "", 0).expect_err("refused").message().starts_with("topic: "));
        assert!(trial_of("all", "", 1_001).expect_err("refused").message().starts_with("sample has 1001"));
    }

    #[test]
    fn only_an_audience_of_subscribers_makes_a_topic_push() {
        let identity = push(request(), AppId::DEFAULT, LIMITS, 0).expect("valid");
        assert_eq!(identity.message.kind, PushKind::Identity);
        let of = Some(admin::audience::Of::Topic(admin::Subscribers {}));
        let topic = admin::PushRequest { audience: Some(admin::Audience { of }), ..request() };
        assert_eq!(push(topic, AppId::DEFAULT, LIMITS, 0).expect("valid").message.kind, PushKind::Topic);
    }
}
