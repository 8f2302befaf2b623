//! Converts the path, query and body of an HTTP request to the method's message, by the JSON mapping of proto3.

use std::borrow::Cow;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::{BufMut as _, Bytes};
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _, Value};
use serde::Deserializer as _;
use tonic::{Status, body::Body};

use super::{
    answer::Refusal,
    parts::{self, Lists},
    routes::{Route, is_given},
    survey::{Refused, Survey},
};
use crate::{
    intake::{Incomplete, Intake, REQUEST_LEN_MAX, wire::PREFIX_LEN},
    methods,
    reason::Reason,
    status,
};

/// Objects in objects. The deepest request of ours has 35; protobuf itself refuses 100.
const NESTED_MAX: usize = 64;
/// Of the path of a field in a refusal.
const FIELD_LEN_MAX: usize = 256;

/// A refusal of what is not the message of a method.
pub(super) fn malformed(why: impl Into<String>) -> Status {
    Reason::RequestMalformed.status(why)
}

/// The same, of one field.
fn malformed_at(field: &str, why: String) -> Status {
    // It may be whatever the caller sent.
    let field = &field[..field.floor_char_boundary(FIELD_LEN_MAX)];
    Reason::RequestMalformed.status_with([("field", field.to_owned())], why)
}

/// A whole body, at most as large as a gRPC request may be.
pub(super) async fn read(intake: &Intake, body: Body) -> Result<Bytes, Refusal> {
    intake.receive(body).await.map_err(|error| match error {
        Incomplete::TooLarge => status::too_large(REQUEST_LEN_MAX).into(),
        Incomplete::Refused(status) => status.into(),
        Incomplete::Cut => malformed("the body was not sent completely").into(),
    })
}

/// A body as the text of one object. An array is the list of a message that has one list of messages.
pub(super) fn text<'a>(route: &Route, body: &'a [u8]) -> Result<Cow<'a, str>, Status> {
    let text = carillon_text::decode(body, REQUEST_LEN_MAX)
        .map_err(|error| malformed(format!("the body: {error}")))?;
    if !text.trim_start().starts_with('[') {
        return Ok(text);
    }
    let lists: Vec<_> = route
        .rpc
        .input()
        .fields()
        .filter(|field| field.is_list() && field.kind().as_message().is_some())
        // An array of pushes that is posted as one push must not be read as its variants.
        .filter(|field| field.full_name() != "carillon.v1.PushRequest.variants")
        .collect();
    match &lists[..] {
        [list] => Ok(format!("{{\"{}\":{text}}}", list.name()).into()),
        _ => Err(malformed(format!("the body is an array: {} takes one object", route.template))),
    }
}

/// A message of the API, by its full name, from JSON.
pub fn from_json<T: prost::Message + Default>(name: &str, text: &str) -> Result<T, String> {
    let descriptor = methods::own_api().and_then(|api| api.get_message_by_name(name));
    let descriptor = descriptor.ok_or_else(|| format!("there is no message {name}"))?;
    let survey = Survey::of(descriptor.clone(), text).map_err(|refused| match refused {
        Refused::TooLarge(status) => status.message().to_owned(),
        Refused::Contradiction(why) => why,
    })?;
    let (message, lists) = parse(descriptor, text, survey).map_err(|(_, why)| why)?;
    let mut encoded = message.encode_to_vec();
    encoded.extend(lists.into_values().flatten());
    T::decode(&encoded[..]).map_err(|error| error.to_string())
}

/// Refuses a body that must not be parsed.
pub(super) fn survey(route: &Route, body: &str) -> Result<Survey, Status> {
    if !route.takes_body && !body.trim().is_empty() {
        return Err(malformed(format!(
            "{} {} takes no body: its parameters go into the query",
            route.http, route.template
        )));
    }
    let survey = Survey::of(route.rpc.input(), body);
    if !matches!(survey, Err(Refused::TooLarge(_))) && nests_too_deep(body.as_bytes()) {
        return Err(malformed(format!("the body has objects nested more than {NESTED_MAX} deep")));
    }
    survey.map_err(|refused| match refused {
        Refused::TooLarge(status) => status,
        Refused::Contradiction(why) => malformed(format!("the body: {why}")),
    })
}

/// An error is the path of the field, if it is of one, and a text that names it.
fn parse(
    descriptor: MessageDescriptor,
    text: &str,
    survey: Survey,
) -> Result<(DynamicMessage, Lists), (Option<String>, String)> {
    let mut json = serde_json::Deserializer::from_str(text);
    let mut track = serde_path_to_error::Track::new();
    let mut lists = Lists::new();
    let message = serde_path_to_error::Deserializer::new(&mut json, &mut track)
        .deserialize_map(parts::Request(descriptor, &mut lists));
    let message = message.map_err(|error| {
        let path = track.path();
        let field = (path.iter().len() > 0).then(|| path.to_string());
        (field, serde_path_to_error::Error::new(path, error).to_string())
    })?;
    json.end().map_err(|error| (None, format!("{error}: send one JSON value, not one per line")))?;
    survey.syntax_error.map_or(Ok((message, lists)), |why| Err((None, why)))
}

/// The message of a call, framed as gRPC frames it.
pub(super) fn message(
    route: &Route,
    bound: &[(&str, String)],
    query: &str,
    body: &str,
    survey: Survey,
) -> Result<Vec<u8>, Status> {
    let (mut message, lists) = from_body(route, body, survey)?;
    for (field, value) in bound {
        set(&mut message, field, value).map_err(|why| malformed_at(field, why))?;
    }
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        if name.split('.').count() > NESTED_MAX {
            return Err(malformed(format!("a query parameter is nested more than {NESTED_MAX} deep")));
        }
        set(&mut message, &name, &value).map_err(|why| malformed_at(&name, why))?;
    }
    let len = message.encoded_len() + lists.values().map(Vec::len).sum::<usize>();
    let framed_len = u32::try_from(len).map_err(|_| status::too_large(REQUEST_LEN_MAX))?;
    let mut framed = Vec::with_capacity(PREFIX_LEN + len);
    framed.put_u8(0);
    framed.put_u32(framed_len);
    message.encode(&mut framed).map_err(|error| Reason::Internal.status(error.to_string()))?;
    lists.values().for_each(|list| framed.put_slice(list));
    Ok(framed)
}

fn from_body(route: &Route, body: &str, survey: Survey) -> Result<(DynamicMessage, Lists), Status> {
    let descriptor = route.rpc.input();
    if body.trim().is_empty() {
        return Ok((DynamicMessage::new(descriptor), Lists::new()));
    }
    parse(descriptor, body, survey).map_err(|error| match error {
        (Some(field), why) => malformed_at(&field, format!("the body: {why}")),
        (None, why) => malformed(format!("the body: {why}")),
    })
}

/// Looks at brackets only; that it is JSON is seen later.
fn nests_too_deep(json: &[u8]) -> bool {
    let mut depth = 0_usize;
    let mut in_text = false;
    let mut escaped = false;
    for &byte in json {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_text => escaped = true,
            b'"' => in_text = !in_text,
            b'{' if !in_text => depth += 1,
            b'}' if !in_text => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > NESTED_MAX {
            return true;
        }
    }
    false
}

/// The text with everything emptied that is nested deeper than the fields of a batch's pushes.
pub(super) fn outline(json: &str) -> String {
    const DEPTH_KEPT: usize = 3;
    let mut depth = 0_usize;
    let mut in_text = false;
    let mut escaped = false;
    let mut kept = Vec::new();
    for &byte in json.as_bytes() {
        let before = depth;
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_text => escaped = true,
            b'"' => in_text = !in_text,
            b'{' | b'[' if !in_text => depth += 1,
            b'}' | b']' if !in_text => depth = depth.saturating_sub(1),
            _ => {}
        }
        if before.min(depth) <= DEPTH_KEPT {
            kept.push(byte);
        }
    }
    String::from_utf8(kept).unwrap_or_default()
}

/// Sets what a path or query says; `name` may lead into messages: `properties.content_type`. The caller has seen to it
/// that it does not lead deep: what is built here is read by recursion.
fn set(message: &mut DynamicMessage, name: &str, text: &str) -> Result<(), String> {
    let Some((outer, rest)) = name.split_once('.') else { return set_scalar(message, name, text) };
    let field = field(&message.descriptor(), outer)?;
    match message.get_field_mut(&field) {
        Value::Message(inner) => set(inner, rest, text),
        _ => Err(format!("{outer} is not a message, so it has no fields")),
    }
}

fn set_scalar(message: &mut DynamicMessage, name: &str, text: &str) -> Result<(), String> {
    let field = field(&message.descriptor(), name)?;
    if is_given(message, &field) {
        return Err(format!("{name} is given twice"));
    }
    let value =
        value(&field, text).ok_or_else(|| format!("{name} is {text:?}: {} is expected", expected(&field)))?;
    if field.is_list() {
        if let Value::List(list) = message.get_field_mut(&field) {
            list.push(value);
        }
        return Ok(());
    }
    message.set_field(&field, value);
    Ok(())
}

/// A field by its name in JSON or in the definitions, as in a body.
fn field(message: &MessageDescriptor, name: &str) -> Result<FieldDescriptor, String> {
    message
        .get_field_by_json_name(name)
        .or_else(|| message.get_field_by_name(name))
        .ok_or_else(|| format!("there is no parameter {name:?}"))
}

/// A text as the value of a field, or one of its values.
fn value(field: &FieldDescriptor, text: &str) -> Option<Value> {
    if field.is_map() {
        return None;
    }
    Some(match field.kind() {
        Kind::String => Value::String(text.to_owned()),
        Kind::Bool => Value::Bool(text.parse().ok()?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(text.parse().ok()?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(text.parse().ok()?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(text.parse().ok()?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(text.parse().ok()?),
        Kind::Float => Value::F32(text.parse().ok()?),
        Kind::Double => Value::F64(text.parse().ok()?),
        Kind::Bytes => Value::Bytes(BASE64_STANDARD.decode(text).ok()?.into()),
        Kind::Enum(of) => Value::EnumNumber(of.get_value_by_name(text)?.number()),
        Kind::Message(_) => return None,
    })
}

fn expected(field: &FieldDescriptor) -> String {
    match field.kind() {
        _ if field.is_map() => "an object in the body".to_owned(),
        Kind::Message(_) => "an object in the body".to_owned(),
        Kind::Enum(of) => of.values().map(|value| value.name().to_owned()).collect::<Vec<_>>().join(", "),
        Kind::Bytes => "base64".to_owned(),
        kind => format!("{kind:?}").to_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use cluster_grpc::admin::{self, DESCRIPTORS};
    use http::Method;
    use prost_reflect::DescriptorPool;

    use super::{
        super::routes::{RouteMatch, Routes},
        *,
    };

    fn read_as<T: prost::Message + Default>(
        method: Method,
        path: &str,
        query: &str,
        body: &str,
    ) -> Result<T, String> {
        let routes = Routes::of(&DescriptorPool::decode(DESCRIPTORS).expect("pool")).expect("routes");
        let RouteMatch::Route(route, bound) = routes.find(&method, path).expect("decodes") else {
            panic!("no route {path}");
        };
        let framed = text(route, body.as_bytes())
            .and_then(|body| message(route, &bound, query, &body, survey(route, &body)?));
        let framed = framed.map_err(|status| {
            assert_eq!(status.code(), tonic::Code::InvalidArgument);
            status.message().to_owned()
        })?;
        assert_eq!(framed[..PREFIX_LEN], [&[0][..], &(framed.len() as u32 - 5).to_be_bytes()].concat());
        Ok(T::decode(&framed[PREFIX_LEN..]).expect("a message"))
    }

    /// What is built of it is read, and dropped, by recursion.
    #[test]
    fn a_parameter_that_leads_deep_is_refused() {
        let list = |depth: usize| {
            let query = format!("audience.{}expression=all", "not.".repeat(depth));
            read_as::<admin::ListTerminalsRequest>(Method::GET, "/v1/terminals", &query, "")
        };
        assert!(list(10).is_ok());
        assert!(list(16_000).expect_err("refused").contains("64 deep"));
    }

    fn push(body: &str) -> Result<admin::PushRequest, String> {
        read_as(Method::POST, "/v1/pushes", "", body)
    }

    #[test]
    fn a_body_is_the_message_in_either_spelling() {
        let body = r#"{"topic": "news", "qos": 1, "ttlMs": "60000", "idempotency_key": "k", "payload": "aGk=",
            "audience": {"tag": {"key": "os", "value": "tv"}}}"#;
        let request = push(body).expect("a push");
        assert_eq!((request.ttl_ms, request.idempotency_key.as_str()), (60_000, "k"));
        assert_eq!(request.payload, b"hi");
        let of = request.audience.and_then(|audience| audience.of).expect("audience");
        assert!(matches!(of, admin::audience::Of::Tag(tag) if tag.key == "os"));
        assert_eq!(push("").expect("nothing"), admin::PushRequest::default());
    }

    #[test]
    fn what_is_wrong_with_a_body_is_named() {
        for (body, said) in [
            (r#"{"topik": "news"}"#, "unrecognized field name 'topik'"),
            (r#"{"qos": "high"}"#, "line 1 column"),
            (r#"{"qos": 1"#, "EOF"),
            (r#"{"qos": 1} {}"#, "trailing characters"),
            (r#"[]"#, "takes one object"),
            (r#"{"payload": "%"}"#, "base64"),
            (r#"{"audience": {"all": {}, "topic": {}}}"#, "multiple fields"),
        ] {
            let refused = push(body).expect_err(body);
            assert!(refused.starts_with("the body") && refused.contains(said), "{body}: {refused}");
        }
        let deep = format!(r#"{{"audience":{{"not":{}"#, r#"{"not":"#.repeat(NESTED_MAX));
        assert!(push(&deep).expect_err("deep").contains("nested"));
        assert!(!nests_too_deep(br#"{"topic": "{{{{\"{{{{"}"#));
    }

    #[test]
    fn path_and_query_fill_fields() {
        let request: admin::ListTargetsRequest =
            read_as(Method::GET, "/v1/pushes/7/targets", "state=PENDING&app=tv%20+apps", "").expect("a list");
        assert_eq!((request.push, request.app.as_str()), (7, "tv  apps"));
        assert_eq!(request.state(), admin::TargetState::Pending);
        let request: admin::CancelRequest =
            read_as(Method::POST, "/v1/pushes/7:cancel", "", r#"{"app": "tv"}"#).expect("a cancel");
        assert_eq!((request.push, request.app.as_str()), (7, "tv"));
        let request: admin::PushRequest =
            read_as(Method::POST, "/v1/pushes", "properties.content_type=text/plain", "{}").expect("a push");
        assert_eq!(request.properties.expect("properties").content_type.as_deref(), Some("text/plain"));
    }

    #[test]
    fn parameters_that_are_wrong_are_named() {
        let status = |path: &str, query: &str| {
            read_as::<admin::ListTargetsRequest>(Method::GET, path, query, "").expect_err("refused")
        };
        assert_eq!(status("/v1/pushes/x/targets", ""), "push is \"x\": uint64 is expected");
        assert_eq!(status("/v1/pushes/7/targets", "stat=SENT"), "there is no parameter \"stat\"");
        assert!(status("/v1/pushes/7/targets", "state=GONE").contains("PENDING, DELIVERED"));
        assert_eq!(status("/v1/pushes/7/targets", "push=8"), "push is given twice");
        assert_eq!(status("/v1/pushes/7/targets", "app.x=8"), "app is not a message, so it has no fields");
        let refused =
            read_as::<admin::CancelRequest>(Method::POST, "/v1/pushes/7:cancel", "", r#"{"push": 8}"#);
        assert_eq!(refused.expect_err("refused"), "push is given twice");
        let refused = read_as::<admin::StatusRequest>(Method::GET, "/v1/pushes/7", "", "{}");
        assert!(refused.expect_err("refused").contains("takes no body"));
    }
}
