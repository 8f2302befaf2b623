//! Validates push, batch and dry-run requests, and builds the log command for a push.

use std::time::Duration;

use bytes::Bytes;
use cluster_grpc::admin;
use cluster_proto::{
    AppId, Audience, Message, MessageProperties, Qos,
    campaign::{LABELS_MAX, PushLabel, PushLabels},
    command::{AcceptOption, AcceptPush, IdempotencyKey, PushOptions},
    limits::{IDEMPOTENCY_KEY_LEN_MAX, PAYLOAD_LEN_MAX, PROPERTIES_LEN_MAX, PUSH_TTL_NOW},
};
use fabric_core::subscriptions::filter::{is_sys_topic, validate_topic};
use prost::Message as _;
use tonic::Status;
use xxhash_rust::xxh3::xxh3_128;

use super::{fallback_options, notification, release, wake_options};
use crate::{
    reason::Reason,
    services::{
        audience_request, category,
        validate::{APP_DEFAULT, invalid, lifetime, too_much, wrong},
    },
};

/// Of one batch.
pub(crate) const BATCH_MAX: usize = 1_000;
pub(crate) const BATCH_LEN_MAX: usize = 4 * 1024 * 1024;
pub(crate) const COLLAPSE_KEY_LEN_MAX: usize = 128;
/// Terminals named by a dry run.
pub(crate) const TRIAL_SAMPLE_MAX: usize = 1_000;

/// Bounds of what a push may ask for, from the config.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PushLimits {
    /// Where a push does not say.
    pub ttl_default: Duration,
    /// The longest.
    pub ttl_max: Duration,
    /// What a `qos` of 0 stands for: see [`super::default_qos`].
    pub qos_default: Qos,
}

/// What a dry run asks.
#[derive(Clone, Debug)]
pub(crate) struct Trial {
    /// Whom the push would be for.
    pub(crate) audience: Audience,
    /// Its topic; may be empty.
    pub(crate) topic: String,
    /// How many of them to name.
    pub(crate) sample: usize,
}

/// Moves the content of a request into its command, but leaves the text of its audience. Who is online is not filled in.
pub(crate) fn push(
    request: &mut admin::PushRequest,
    app: AppId,
    limits: PushLimits,
    now_ms: u64,
) -> Result<AcceptPush, Status> {
    if request.now_or_never && request.release.is_some() {
        let why = "a now-or-never push (now_or_never, --ttl 0s) cannot have a schedule, pace or stages (release): leave out one of them";
        return Err(invalid(Reason::FieldsConflict, "now_or_never", why));
    }
    if request.late_audience && !request.collapse_key.is_empty() {
        let why = "a newer push cannot replace one that has no audience yet: leave out late_audience or collapse_key";
        return Err(invalid(Reason::FieldsConflict, "late_audience", why));
    }
    let ttl_default =
        if request.now_or_never { PUSH_TTL_NOW.min(limits.ttl_max) } else { limits.ttl_default };
    let ttl_ms = ttl(request.ttl_ms, PushLimits { ttl_default, ..limits })?;
    text_as_payload(request)?;
    let idempotency = idempotency(request)?;
    // After the digest, which must not depend on how this version writes JSON.
    if let Some(given) = request.notification.take() {
        notification::into_payload(*given, request)?;
    }
    let options = options(request)?;
    let audience = match audience_request::text(request.audience.as_ref()) {
        Some(text) => audience_request::read_expression(text)?,
        None => audience_request::read(request.audience.take())?,
    };
    if request.late_audience {
        check_late(&audience)?;
    }
    category::check_kind(!request.category.is_empty(), audience.kind())?;
    check_topic("topic", &request.topic)?;
    if is_sys_topic(&request.topic) {
        return Err(wrong(
            Reason::TopicInvalid,
            "topic",
            "$SYS is reserved for Carillon; name a topic that is not below it",
        ));
    }
    check_payload(&request.payload, PAYLOAD_LEN_MAX)?;
    let qos = qos(request.qos)?.max(limits.qos_default);
    let release = request.release.take().map(|asked| release::plan(asked, qos, now_ms)).transpose()?;
    let message = Message {
        app,
        kind: audience.kind(),
        topic: std::mem::take(&mut request.topic),
        qos,
        payload: Bytes::from(std::mem::take(&mut request.payload)),
        properties: request.properties.take().map(properties).transpose()?.unwrap_or_default(),
        publisher: Message::TEMPLATE.filter(|_| request.template),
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

pub(super) fn check_late(audience: &Audience) -> Result<(), Status> {
    let why = "late_audience, or `user` in a scheduled push, cannot be combined with `online` or `offline`, which are \
               evaluated when the push is accepted";
    if audience.mentions_online() {
        Err(invalid(Reason::FieldsConflict, "late_audience", why))
    } else {
        Ok(())
    }
}

/// Returns the options of the log command for a request.
pub(crate) fn accept_options(request: &admin::PushRequest) -> Result<Vec<AcceptOption>, Status> {
    let mut options = Vec::new();
    if request.now_or_never {
        options.push(AcceptOption::NowOrNever);
    }
    if request.ignore_opt_out {
        options.push(AcceptOption::IgnoreOptOut);
    }
    if request.wait_for_device {
        options.push(AcceptOption::WaitForDevice);
    }
    if request.release.is_some()
        && (request.late_audience
            || request.wait_for_device
            || audience_request::names_user(request.audience.as_ref()))
    {
        options.push(AcceptOption::LateAudience);
    }
    if !request.labels.is_empty() {
        options.push(AcceptOption::Labels(labels(request)?));
    }
    if let Some(enough) = super::enough::read(request)? {
        options.push(AcceptOption::Enough(enough));
    }
    if !request.texts.is_empty() {
        options.push(AcceptOption::Texts(super::texts::read(request)?));
    }
    if request.template {
        options.push(AcceptOption::Template);
    }
    if !request.variants.is_empty() {
        options.push(AcceptOption::Variants(super::variants::read(request)?));
    }
    if let Some(name) = category::read(&request.category)? {
        options.push(AcceptOption::Category(name));
    }
    if let Some(asked) = &request.wake {
        options.push(AcceptOption::Wake(wake_options::read(asked, request)?));
        options.extend(wake_options::read_overrides(asked)?.map(AcceptOption::WakeOverrides));
    }
    if let Some(asked) = &request.fallback {
        options.push(AcceptOption::Fallback(fallback_options::read(asked, request)?));
    }
    Ok(options)
}

fn labels(request: &admin::PushRequest) -> Result<PushLabels, Status> {
    if request.labels.len() > LABELS_MAX {
        return Err(too_much("labels", request.labels.len(), LABELS_MAX, "labels"));
    }
    let label = |(key, value): (&String, &String)| {
        PushLabel::new(key.clone(), value.clone())
            .map_err(|error| wrong(Reason::LabelInvalid, "labels", error))
    };
    request.labels.iter().map(label).collect::<Result<_, _>>().map(PushLabels)
}

/// Before the digest is made: both spellings of a payload are one request.
fn text_as_payload(request: &mut admin::PushRequest) -> Result<(), Status> {
    let text = std::mem::take(&mut request.text);
    match (text.is_empty(), request.payload.is_empty()) {
        (true, _) => {}
        (false, true) => request.payload = text.into_bytes(),
        (false, false) => {
            let why = "payload and text are both set: give the payload in only one of them";
            return Err(invalid(Reason::FieldsConflict, "text", why));
        }
    }
    Ok(())
}

/// A message has one topic.
pub(crate) fn check_topic(field: &str, topic: &str) -> Result<(), Status> {
    validate_topic(topic).map_err(|error| {
        wrong(
            Reason::TopicInvalid,
            field,
            format!("{error}; name one topic, such as news/sport, without + and #"),
        )
    })
}

pub(crate) fn check_payload(payload: &[u8], len_max: usize) -> Result<(), Status> {
    if payload.len() <= len_max {
        return Ok(());
    }
    let why = format!(
        "payload has {} bytes, the maximum is {len_max}: store larger content elsewhere, and push the address",
        payload.len()
    );
    let facts = [("field", "payload".to_owned()), ("max", len_max.to_string())];
    Err(Reason::PayloadTooLarge.status_with(facts, why))
}

fn ttl(asked_ms: u64, limits: PushLimits) -> Result<u64, Status> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    lifetime("ttl_ms", asked_ms, ms(limits.ttl_default), ms(limits.ttl_max), " (push.ttl_max)")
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
pub(crate) fn batch(request: admin::PushBatchRequest) -> Result<Vec<admin::PushRequest>, Status> {
    let count = request.requests.len();
    let len = request.encoded_len();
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
pub(crate) fn trial(request: admin::DryRunRequest) -> Result<Trial, Status> {
    let admin::DryRunRequest { audience, topic, sample, .. } = request;
    let audience = audience_request::read(audience)?;
    if audience.mentions_topic() || !topic.is_empty() {
        check_topic("topic", &topic)?;
    }
    let sample = sample as usize;
    if sample > TRIAL_SAMPLE_MAX {
        return Err(too_much("sample", sample, TRIAL_SAMPLE_MAX, "terminals"));
    }
    Ok(Trial { audience, topic, sample })
}

pub(crate) fn qos(asked: u32) -> Result<Qos, Status> {
    match asked {
        0 => Ok(Qos::AtMostOnce),
        1 => Ok(Qos::AtLeastOnce),
        2 => Ok(Qos::ExactlyOnce),
        other => Err(invalid(Reason::FieldInvalid, "qos", format!("qos is {other}: it must be 0, 1 or 2"))),
    }
}

pub(crate) fn properties(asked: admin::Properties) -> Result<MessageProperties, Status> {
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
    if texts(properties).any(|text| text.contains('\0')) {
        let why = "a property contains U+0000, which MQTT strings must not contain";
        return Err(invalid(Reason::FieldInvalid, "properties", why));
    }
    let len = properties_len(properties);
    if len > PROPERTIES_LEN_MAX {
        return Err(too_much("properties", len, PROPERTIES_LEN_MAX, "bytes"));
    }
    Ok(())
}

/// What counts against [`PROPERTIES_LEN_MAX`].
pub(super) fn properties_len(properties: &MessageProperties) -> usize {
    properties.response_topic.as_ref().map_or(0, String::len)
        + properties.correlation_data.as_ref().map_or(0, Bytes::len)
        + texts(properties).map(str::len).sum::<usize>()
}

fn texts(properties: &MessageProperties) -> impl Iterator<Item = &str> {
    let user = properties.user_properties.iter().flat_map(|(name, value)| [name.as_str(), value.as_str()]);
    properties.content_type.iter().map(String::as_str).chain(user)
}

#[cfg(test)]
mod tests {
    use cluster_proto::PushKind;

    use super::*;

    const LIMITS: PushLimits = PushLimits {
        ttl_default: Duration::from_secs(60),
        ttl_max: Duration::from_secs(3_600),
        qos_default: Qos::AtMostOnce,
    };

    fn command(mut request: admin::PushRequest) -> Result<AcceptPush, Status> {
        push(&mut request, AppId::DEFAULT, LIMITS, 0)
    }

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
        let status = command(request).expect_err("refused");
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        status.message().to_owned()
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
        assert!(refused(|r| r.notification = Some(Box::default())).contains("leave out payload"));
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
            command(request).expect("valid").idempotency.expect("key").digest
        };
        assert_eq!(key("a"), key("b"));
        let other = admin::PushRequest { topic: "other".to_owned(), ..request() };
        let other = command(other).expect("valid").idempotency.expect("key").digest;
        assert_ne!(key("a"), other);
    }

    /// It is kept with the push, and a call may be repeated after an upgrade.
    #[test]
    fn the_digest_of_a_request_is_that_of_the_first_release() {
        let digest = |request| command(request).expect("valid").idempotency.expect("key").digest;
        let text = admin::PushRequest { payload: Vec::new(), text: "hello".to_owned(), ..request() };
        let named = admin::PushRequest { app: APP_DEFAULT.to_owned(), ..request() };
        for request in [request(), text, named] {
            assert_eq!(digest(request), 0x1e98_14a7_a000_28c4_31b8_f20e_660c_319a);
        }
    }

    #[test]
    fn a_trial_needs_a_topic_only_for_its_subscribers() {
        let trial_of = |expression: &str, topic: &str, sample| {
            let of = Some(admin::audience::Of::Expression(expression.to_owned()));
            let (audience, topic) = (Some(admin::Audience { of }), topic.to_owned());
            trial(admin::DryRunRequest { audience, topic, sample, ..Default::default() })
        };
        assert!(trial_of("online", "", 1_000).is_ok());
        assert!(trial_of("online", "a/#", 0).is_err());
        assert!(trial_of("online and topic", "", 0).expect_err("refused").message().starts_with("topic: "));
        assert!(trial_of("all", "", 1_001).expect_err("refused").message().starts_with("sample has 1001"));
    }

    #[test]
    fn only_an_audience_of_subscribers_makes_a_topic_push() {
        let identity = command(request()).expect("valid");
        assert_eq!(identity.message.kind, PushKind::Identity);
        let of = Some(admin::audience::Of::Topic(admin::Subscribers {}));
        let topic = admin::PushRequest { audience: Some(admin::Audience { of }), ..request() };
        assert_eq!(command(topic).expect("valid").message.kind, PushKind::Topic);
    }
}
