//! Builds the responses of the inbox.
//!
//! A preflight has no `Authorization`, so its app is unknown, and it succeeds for every origin. That grants nothing: no
//! cookie authorises a request, and the leader refuses an unlisted origin before the request has any effect. Other
//! failures hold no data, and every origin may read them, so that a page can tell an invalid secret from an outage.

use std::sync::Arc;

use cluster_proto::{
    link::{InboxPage, InboxPush, InboxRefusal, InboxReply},
    wake::Service,
};
use hyper::{
    Response, StatusCode,
    header::{self, HeaderName, HeaderValue},
};
use serde_json::{Value, json};
use wake::Envelope;

/// The `Retry-After` during an election or an overload.
const RETRY_SOON_S: u64 = 1;
/// The `Retry-After` for conditions that last until an operator acts.
const RETRY_LATER_S: u64 = 60;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Invalid(String),
    NotFound,
    /// Holds the allowed methods.
    WrongMethod(&'static str),
    /// Holds the maximum body size.
    TooLarge(usize),
    Incomplete,
    Refused(InboxRefusal),
}

impl From<InboxRefusal> for Failure {
    fn from(refusal: InboxRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Failure {
    pub(super) fn response(&self) -> Response<String> {
        let (status, message) = self.describe();
        let mut response = with_json(status, json!({ "error": message }).to_string());
        let headers = response.headers_mut();
        headers.extend(self.header());
        if *self != Self::Refused(InboxRefusal::Origin) {
            headers.extend([
                fixed(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
                fixed(header::ACCESS_CONTROL_EXPOSE_HEADERS, "Retry-After"),
            ]);
        }
        response
    }

    fn describe(&self) -> (StatusCode, String) {
        let (status, message) = match self {
            Self::Invalid(why) => (StatusCode::BAD_REQUEST, why.as_str()),
            Self::NotFound => (
                StatusCode::NOT_FOUND,
                "the paths are /inbox, /inbox:report, /inbox/address and /inbox/profile",
            ),
            Self::WrongMethod(allowed) => {
                return (StatusCode::METHOD_NOT_ALLOWED, format!("this path allows only {allowed}"));
            }
            Self::TooLarge(max) => {
                return (StatusCode::PAYLOAD_TOO_LARGE, format!("the body may have at most {max} bytes"));
            }
            Self::Incomplete => {
                (StatusCode::REQUEST_TIMEOUT, "the body did not arrive completely: try again")
            }
            Self::Refused(InboxRefusal::Unauthorized) => (
                StatusCode::UNAUTHORIZED,
                "the bearer token is missing, expired, revoked or not valid for this path: get an inbox secret \
                 from PUT /inbox/address with a new terminal credential",
            ),
            Self::Refused(InboxRefusal::Origin) => (
                StatusCode::FORBIDDEN,
                "the terminal's app does not allow this origin: list it with `carillon wake origins`",
            ),
            Self::Refused(InboxRefusal::NotEnabled) => (
                StatusCode::FORBIDDEN,
                "the terminal's app does not use wakes: set a service with `carillon wake set`",
            ),
            Self::Refused(InboxRefusal::TooOften { .. }) => (
                StatusCode::TOO_MANY_REQUESTS,
                "too many requests from this terminal, app or IP address: try again later",
            ),
            Self::Refused(InboxRefusal::Level) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "the inbox needs cluster level 8: try again when all nodes are upgraded",
            ),
            Self::Refused(InboxRefusal::Paused) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "delivery is paused after a restore or recovery: try again when it is resumed",
            ),
            Self::Refused(InboxRefusal::Unavailable) => {
                (StatusCode::SERVICE_UNAVAILABLE, "the cluster has no leader or is busy: try again")
            }
        };
        (status, message.to_owned())
    }

    /// Returns the header that the status requires.
    fn header(&self) -> Option<(HeaderName, HeaderValue)> {
        let retry_after = |seconds: u64| Some((header::RETRY_AFTER, seconds.into()));
        match *self {
            Self::WrongMethod(allowed) => Some(fixed(header::ALLOW, allowed)),
            Self::Refused(InboxRefusal::Unauthorized) => {
                Some(fixed(header::WWW_AUTHENTICATE, r#"Bearer realm="carillon""#))
            }
            Self::Refused(InboxRefusal::TooOften { wait_ms }) => retry_after(wait_ms.div_ceil(1_000)),
            Self::Refused(InboxRefusal::Level | InboxRefusal::Paused) => retry_after(RETRY_LATER_S),
            Self::Refused(InboxRefusal::Unavailable) => retry_after(RETRY_SOON_S),
            _ => None,
        }
    }
}

pub(super) fn preflight() -> Response<String> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response.headers_mut().extend([
        fixed(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        fixed(header::ACCESS_CONTROL_ALLOW_METHODS, "GET, POST, PUT, DELETE"),
        fixed(header::ACCESS_CONTROL_ALLOW_HEADERS, "Authorization, Content-Type"),
        fixed(header::ACCESS_CONTROL_MAX_AGE, "86400"),
    ]);
    response
}

/// The leader must have accepted `origin`.
pub(super) fn success(json: String, origin: Option<HeaderValue>) -> Response<String> {
    let mut response = with_json(StatusCode::OK, json);
    response.headers_mut().extend(origin.map(|origin| (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin)));
    response
}

/// `secret` is the new inbox secret, if the request sets one.
pub(super) fn to_json(reply: InboxReply, secret: Option<String>) -> Result<Value, InboxRefusal> {
    let mut json = match reply {
        InboxReply::Page(InboxPage { pushes, recalled, next }) => json!({
            "pushes": pushes.into_iter().map(envelope).collect::<Value>(),
            "recalled": recalled.iter().map(|push| push.0.to_string()).collect::<Value>(),
            "next": next.map(|after| format!("{}-{}", after.urgent.0, after.ordinary.0)),
        }),
        InboxReply::Reported { known } => json!({ "known": known }),
        InboxReply::Address { service, vapid_public_key } => {
            json!({ "service": service.map(Service::name), "vapid_public_key": vapid_public_key })
        }
        InboxReply::Done => json!({ "secret": secret }),
        InboxReply::Refused(refusal) => return Err(refusal),
    };
    if let Some(members) = json.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    Ok(json)
}

fn envelope(push: InboxPush) -> Value {
    let InboxPush { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message } = push;
    Envelope { id, wave, time_ms, expires_at_ms, urgent, collapse_key, message: Arc::new(message) }.to_json()
}

fn with_json(status: StatusCode, json: String) -> Response<String> {
    let mut response = Response::new(json);
    *response.status_mut() = status;
    response
        .headers_mut()
        .extend([fixed(header::CONTENT_TYPE, "application/json"), fixed(header::CACHE_CONTROL, "no-store")]);
    response
}

fn fixed(name: HeaderName, value: &'static str) -> (HeaderName, HeaderValue) {
    (name, HeaderValue::from_static(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_can_read_when_to_retry_a_temporary_refusal() {
        for (refusal, status, seconds) in [
            (InboxRefusal::TooOften { wait_ms: 1_001 }, 429, "2"),
            (InboxRefusal::Unavailable, 503, "1"),
            (InboxRefusal::Level, 503, "60"),
            (InboxRefusal::Paused, 503, "60"),
        ] {
            let response = Failure::from(refusal).response();
            assert_eq!(response.status().as_u16(), status);
            assert_eq!(response.headers()[header::RETRY_AFTER], seconds);
            assert_eq!(response.headers()[header::ACCESS_CONTROL_EXPOSE_HEADERS], "Retry-After");
        }
    }
}
