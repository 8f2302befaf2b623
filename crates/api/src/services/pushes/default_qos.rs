//! Gives QoS 1 to pushes over HTTP/JSON that do not set `qos`.
//!
//! Protobuf cannot distinguish an absent `qos` from 0, and the message must stay as it was sent, because the digest of
//! an idempotency key covers it. So a header beside the message has one digit for each push of the call, `1` where
//! `qos` is absent. A leader of version 0.1.0 ignores the header.

use cluster_proto::Qos;
use http::HeaderValue;
use serde::{Deserialize, de::IgnoredAny};
use tonic::metadata::MetadataMap;

use super::request::BATCH_MAX;

pub(crate) const HEADER: &str = crate::forward::QOS_ABSENT_HEADER;
/// The field whose absence the header reports.
pub(crate) const FIELD: &str = "carillon.v1.PushRequest.qos";
const PUSH: &str = "PushRequest";
const BATCH: &str = "PushBatchRequest";

/// What matters here of a push, or of a batch.
#[derive(Default, Deserialize)]
struct Said {
    qos: Option<IgnoredAny>,
    requests: Option<Vec<Said>>,
}

/// Returns whether a request whose message has this name gets the header.
pub(crate) fn has_header(message: &str) -> bool {
    [PUSH, BATCH].contains(&message)
}

/// The header for a request whose message has this name.
pub(crate) fn header(message: &str, query: &str, body: &str) -> Option<HeaderValue> {
    // Of a field that stands twice the last one counts, as in the message.
    let by_last = |_| serde_json::from_str(body).and_then(serde_json::from_value);
    let said = || serde_json::from_str::<Said>(body).or_else(by_last).unwrap_or_default();
    let pushes = match message {
        PUSH if form_urlencoded::parse(query.as_bytes()).all(|(name, _)| name != "qos") => {
            vec![said()]
        }
        BATCH => said().requests?,
        _ => return None,
    };
    digits(pushes.iter().map(|push| push.qos.is_none()))
}

/// Returns the header, given whether each push lacks `qos`. A call without pushes has none.
pub(crate) fn digits(lacks_qos: impl IntoIterator<Item = bool>) -> Option<HeaderValue> {
    let digits: Vec<u8> = lacks_qos.into_iter().take(BATCH_MAX).map(|lacks| b'0' + u8::from(lacks)).collect();
    HeaderValue::from_bytes(&digits).ok().filter(|digits| !digits.is_empty())
}

/// Returns what 0 stands for in the push at each place of a call.
pub(crate) fn by_place(metadata: &MetadataMap) -> impl Fn(usize) -> Qos {
    let digits = metadata.get(HEADER).map(|digits| digits.as_bytes()).unwrap_or_default();
    move |place| if digits.get(place) == Some(&b'1') { Qos::AtLeastOnce } else { Qos::AtMostOnce }
}
