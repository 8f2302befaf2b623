//! Translates HTTP/JSON requests without a server, for the fuzz targets and tests.

use std::sync::LazyLock;

use bytes::Bytes;
use http::{HeaderValue, Method, Uri};
use prost_reflect::{DynamicMessage, MessageDescriptor};
use tonic::Status;

use super::{
    reader, request,
    routes::{Route, RouteMatch, Routes},
};
use crate::{intake::wire::PREFIX_LEN, methods, services::pushes::default_qos};

pub(super) static ROUTES: LazyLock<Option<Routes>> = LazyLock::new(|| Routes::of(methods::own_api()?).ok());

/// The type of the request's message, and the message as gRPC frames it. `None`: there is no such route.
///
/// # Panics
///
/// If the direct reader accepts the request, and reflection refuses it or gives another result.
#[doc(hidden)]
pub fn translate_request(
    method: &Method,
    uri: &Uri,
    body: &[u8],
) -> Result<Option<(MessageDescriptor, Bytes)>, Status> {
    let found = ROUTES.as_ref().map(|routes| routes.find(method, uri.path())).transpose()?;
    let Some(RouteMatch::Route(route, bound)) = found else { return Ok(None) };
    let compared = compare(route, &bound, uri.query().unwrap_or_default(), body)?;
    Ok(Some((route.rpc.input(), compared.framed.into())))
}

/// An accepted request.
pub(super) struct Compared {
    pub(super) framed: Vec<u8>,
    /// Whether the direct reader accepted the request too.
    #[cfg_attr(not(test), expect(dead_code))]
    pub(super) is_direct: bool,
}

/// Converts a request by reflection, and asserts that the direct reader declines it or agrees.
pub(super) fn compare(
    route: &Route,
    bound: &[(&str, String)],
    query: &str,
    body: &[u8],
) -> Result<Compared, Status> {
    let reflected = reflect(route, bound, query, body);
    let Some((framed, header)) =
        reader::layout(route, query, body).and_then(|layout| reader::read(layout, body))
    else {
        return reflected.map(|(framed, _)| Compared { framed, is_direct: false });
    };
    let shown = body.escape_ascii();
    let (expected, expected_header) =
        reflected.unwrap_or_else(|refused| panic!("only reflection refuses {shown}: {refused}"));
    let decode = |framed: &[u8]| DynamicMessage::decode(route.rpc.input(), &framed[PREFIX_LEN..]);
    // Printing a dynamic message overflows the stack, because its descriptors are recursive.
    assert!(decode(&framed) == decode(&expected), "the message of {shown}");
    assert_eq!(framed[..PREFIX_LEN], expected[..PREFIX_LEN], "the length of {shown}");
    assert_eq!(header, expected_header, "the QoS header of {shown}");
    Ok(Compared { framed, is_direct: true })
}

fn reflect(
    route: &Route,
    bound: &[(&str, String)],
    query: &str,
    body: &[u8],
) -> Result<(Vec<u8>, Option<HeaderValue>), Status> {
    let body = request::text(route, body)?;
    let framed = request::message(route, bound, query, &body, request::survey(route, &body)?)?;
    Ok((framed, default_qos::header(route.rpc.input().name(), query, &body)))
}
