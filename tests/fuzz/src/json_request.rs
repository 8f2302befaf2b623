//! HTTP/JSON requests: each is refused as the caller's mistake, or becomes a message that the gRPC side can decode.
//! `translate_request` also asserts that the direct reader declines a request or agrees with reflection.

use http::{Method, Uri};
use prost_reflect::DynamicMessage;
use tonic::Code;

/// The input is `METHOD PATH?QUERY`, a line feed, and the body.
pub(crate) fn check(data: &[u8]) -> bool {
    let Some((method, uri, body)) = split(data) else { return false };
    match api::translate_request(&method, &uri, body) {
        Ok(None) => false,
        Ok(Some((descriptor, framed))) => {
            let (prefix, message) = framed.split_at(5);
            assert_eq!(prefix, [&[0][..], &(message.len() as u32).to_be_bytes()].concat());
            DynamicMessage::decode(descriptor, message).expect("the message can be decoded");
            true
        }
        Err(status) => {
            assert!(!matches!(status.code(), Code::Ok | Code::Internal | Code::Unknown), "{status}");
            false
        }
    }
}

fn split(data: &[u8]) -> Option<(Method, Uri, &[u8])> {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let (method, uri) = std::str::from_utf8(parts.next()?).ok()?.split_once(' ')?;
    Some((method.parse().ok()?, uri.parse().ok()?, parts.next().unwrap_or_default()))
}
