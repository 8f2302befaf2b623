//! Interprets the replies that mean the same at every service.

use std::time::Duration;

use cluster_proto::wake::Unwakeable;
use serde_json::Value;

use crate::{Response, Verdict, transport::Reply};

/// The wait after a refusal that an operator probably has to fix.
pub(super) const LOGIN_RETRY: Duration = Duration::from_secs(60);
pub(super) const QUOTA_RETRY: Duration = Duration::from_secs(60);
pub(super) const OUTAGE_RETRY: Duration = Duration::from_secs(10);
pub(super) const RECONNECT: Duration = Duration::from_secs(1);

/// A verdict, and words that continue the service's name.
pub(super) type Meaning = (Verdict, &'static str);

pub(super) const GONE: Meaning =
    (Verdict::Failed(Unwakeable::AddressGone), "says that the address no longer exists");

pub(super) fn by_status(reply: &Reply, now_ms: u64, outage_retry: Duration) -> Meaning {
    let wait = |default| reply.retry_after(now_ms).unwrap_or(default);
    match reply.status {
        200..=299 => (Verdict::Accepted, "accepted the wake"),
        408 => (Verdict::RetryAddress(wait(OUTAGE_RETRY)), "did not receive the request in time"),
        413 => (Verdict::Failed(Unwakeable::MessageRejected), "says that the message is too large"),
        429 => (Verdict::RetryService(wait(QUOTA_RETRY)), "asks for fewer requests"),
        300..=499 => (Verdict::Failed(Unwakeable::MessageRejected), "rejected the message"),
        503 => (Verdict::RetryService(wait(outage_retry)), "is unavailable"),
        _ => (Verdict::Unknown(wait(outage_retry)), "failed, and may have accepted the wake"),
    }
}

/// Returns a service's error code, or nothing if it is free text, which could quote a token.
pub(super) fn code(value: &Value) -> &str {
    let is_code =
        |text: &&str| text.len() <= 40 && text.bytes().all(|c| c.is_ascii_alphabetic() || c == b'_');
    value.as_str().filter(is_code).unwrap_or_default()
}

pub(super) fn describe(service: &str, reply: &Reply, code: &str, (verdict, words): Meaning) -> Response {
    let space = if code.is_empty() { "" } else { " " };
    verdict.because(format!("{service} {words} (HTTP {}{space}{code})", reply.status))
}

pub(super) fn cannot_sign(_: ring::error::Unspecified) -> Response {
    Verdict::RetryService(LOGIN_RETRY).because("cannot sign with the service's key: set it again")
}
