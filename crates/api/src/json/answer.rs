//! Converts gRPC responses and statuses to HTTP responses in JSON. A streamed response becomes one JSON object per
//! line.

use bytes::{Buf as _, Bytes, BytesMut};
use http::{
    HeaderMap, HeaderValue, Method, Response, StatusCode,
    header::{ALLOW, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE},
};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};
use tonic::{Code, Status, body::Body};

use super::{layout::Layout, routes::Route, writer};
use crate::{
    forward::REQUEST_LEN_MAX,
    reason::{self, Reason},
    status,
};

const JSON: HeaderValue = HeaderValue::from_static("application/json");
/// One JSON object a line.
const LINES: HeaderValue = HeaderValue::from_static("application/x-ndjson");
/// Largest message of an answer that is taken; ours are far smaller.
const MESSAGE_LEN_MAX: usize = REQUEST_LEN_MAX;
/// What precedes a message on the wire: compressed or not, and its length.
const PREFIX_LEN: usize = 5;
/// Counts of zero are answers too, so fields are there whatever their value.
const OPTIONS: SerializeOptions = SerializeOptions::new().skip_default_fields(false);

/// Why there is no answer.
#[derive(Debug)]
pub(super) struct Refusal {
    http: StatusCode,
    status: Box<Status>,
    /// HTTP methods that there are.
    allow: Option<HeaderValue>,
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Self {
        // Clients retry the 429 of its code.
        let is_too_large = reason::info(&status).reason == Reason::RequestTooLarge.name();
        let http = if is_too_large { StatusCode::PAYLOAD_TOO_LARGE } else { http_status(status.code()) };
        Self { http, status: Box::new(status), allow: None }
    }
}

impl Refusal {
    /// With another HTTP status than that of its code.
    pub(super) fn with(http: StatusCode, status: Status) -> Self {
        Self { http, ..status.into() }
    }

    pub(super) fn other_methods(methods: &[Method]) -> Self {
        let methods = methods.iter().map(Method::as_str).collect::<Vec<_>>().join(", ");
        let status = Reason::MethodNotAllowed
            .status(format!("this path does not support the HTTP method: use {methods}"));
        let allow = HeaderValue::from_str(&methods).ok();
        Self { allow, ..Self::with(StatusCode::METHOD_NOT_ALLOWED, status) }
    }

    pub(super) fn into_http(self) -> Response<Body> {
        let mut response = json(self.http, error(&self.status));
        if let Some(allow) = self.allow {
            response.headers_mut().insert(ALLOW, allow);
        }
        if let Some(wait) = reason::wait(&self.status) {
            let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        if self.http == StatusCode::UNAUTHORIZED {
            response
                .headers_mut()
                .insert(WWW_AUTHENTICATE, HeaderValue::from_static(r#"Bearer realm="carillon""#));
        }
        response
    }
}

/// An answer of one object.
pub(super) fn json(status: StatusCode, body: Bytes) -> Response<Body> {
    respond(status, JSON, Body::new(Full::new(body)))
}

fn respond(status: StatusCode, content_type: HeaderValue, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

/// The answer of a gRPC method as that of its route.
pub(super) async fn translate(route: &Route, response: Response<Body>) -> Result<Response<Body>, Refusal> {
    let (parts, body) = response.into_parts();
    // A status in the headers: the call ended before there was anything to say.
    check(&parts.headers)?;
    let messages = Messages {
        body,
        frames: Frames::default(),
        of: route.rpc.output(),
        layout: route.output,
        ended: false,
    };
    if route.rpc.is_server_streaming() {
        let mut response = respond(StatusCode::OK, LINES, messages.into_lines());
        // By default, nginx holds a response back until its buffer is full.
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        return Ok(response);
    }
    Ok(json(StatusCode::OK, messages.single().await?))
}

/// The messages of an answer.
struct Messages {
    body: Body,
    frames: Frames,
    of: MessageDescriptor,
    layout: Option<&'static Layout>,
    ended: bool,
}

impl Messages {
    /// Waits for more of the answer; `false`: it ended well.
    async fn more(&mut self) -> Result<bool, Status> {
        let torn = || status::unknown("the response was cut off");
        let frame = self.body.frame().await.ok_or_else(torn)?.map_err(|_| torn())?;
        match frame.into_data() {
            Ok(data) => {
                self.frames.0.extend_from_slice(&data);
                Ok(true)
            }
            Err(frame) => {
                check(&frame.into_trailers().unwrap_or_default())?;
                Ok(false)
            }
        }
    }

    /// The one message of an answer that is no stream.
    async fn single(mut self) -> Result<Bytes, Status> {
        while self.more().await? {}
        let message = self.frames.next()?.ok_or_else(|| {
            Reason::Internal.status(
                "the method returned no \
             response message",
            )
        })?;
        Ok(self.text(message)?.into())
    }

    /// A line for each message, and one for the error if it ends with one.
    fn into_lines(self) -> Body {
        let lines = futures_util::stream::unfold(self, |mut messages| async move {
            let lines = messages.lines().await?;
            Some((Ok::<_, Status>(Frame::data(lines)), messages))
        });
        Body::new(StreamBody::new(lines))
    }

    /// Lines for all that has come; `None`: that was all.
    async fn lines(&mut self) -> Option<Bytes> {
        let mut lines = Vec::new();
        while lines.is_empty() && !self.ended {
            match self.more().await {
                Ok(more) => self.ended = !more,
                Err(status) => self.end_with(&status, &mut lines),
            }
            loop {
                match self.frames.next().and_then(|message| message.map(|m| self.text(m)).transpose()) {
                    Ok(Some(line)) => {
                        lines.extend_from_slice(&line);
                        lines.push(b'\n');
                    }
                    Ok(None) => break,
                    Err(status) => {
                        self.end_with(&status, &mut lines);
                        break;
                    }
                }
            }
        }
        (!lines.is_empty()).then(|| lines.into())
    }

    fn text(&self, message: Bytes) -> Result<Vec<u8>, Status> {
        let written = self.layout.and_then(|layout| writer::write(layout, &message));
        written.map_or_else(|| reflected_text(&self.of, message), Ok)
    }

    fn end_with(&mut self, status: &Status, lines: &mut Vec<u8>) {
        self.ended = true;
        lines.extend_from_slice(&error(status));
        lines.push(b'\n');
    }
}

/// Bytes to messages.
#[derive(Debug, Default)]
struct Frames(BytesMut);

impl Frames {
    /// The next whole message.
    fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let Some((prefix, rest)) = self.0.split_first_chunk::<PREFIX_LEN>() else { return Ok(None) };
        let [compressed, len @ ..] = *prefix;
        let len = u32::from_be_bytes(len) as usize;
        if compressed != 0 || len > MESSAGE_LEN_MAX {
            return Err(Reason::Internal
                .status("a response message is compressed or too large to be converted to JSON"));
        }
        if rest.len() < len {
            return Ok(None);
        }
        self.0.advance(PREFIX_LEN);
        Ok(Some(self.0.split_to(len).freeze()))
    }
}

/// Converts any message to JSON by reflection.
pub(super) fn reflected_text(of: &MessageDescriptor, message: Bytes) -> Result<Vec<u8>, Status> {
    let unreadable = |error: &dyn std::error::Error| {
        Reason::Internal.status(format!(
            "failed to convert the \
         response to JSON: {error}"
        ))
    };
    let message = DynamicMessage::decode(of.clone(), message).map_err(|error| unreadable(&error))?;
    let mut json = serde_json::Serializer::new(Vec::new());
    message.serialize_with_options(&mut json, &OPTIONS).map_err(|error| unreadable(&error))?;
    Ok(json.into_inner())
}

/// A status that is no error, or none at all, is fine.
fn check(headers: &HeaderMap) -> Result<(), Status> {
    match Status::from_header_map(headers) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => Ok(()),
    }
}

fn error(status: &Status) -> Bytes {
    let info = reason::info(status);
    let error = serde_json::json!({
        "code": status::code_name(status.code()),
        "reason": info.reason,
        "message": status.message(),
        "metadata": info.metadata,
    });
    serde_json::json!({ "error": error }).to_string().into()
}

fn http_status(code: Code) -> StatusCode {
    StatusCode::from_u16(status::row(code).2).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_a_service_finds_too_large_gets_413() {
        assert_eq!(Refusal::from(status::too_large(1)).http, StatusCode::PAYLOAD_TOO_LARGE);
    }
}
