//! Translates HTTP/JSON requests without a server, for the fuzz targets.

use std::sync::LazyLock;

use bytes::Bytes;
use http::{Method, Uri};
use prost_reflect::MessageDescriptor;
use tonic::Status;

use super::{
    request,
    routes::{RouteMatch, Routes},
};
use crate::{methods, services::pushes::default_qos};

/// The type of the request's message, and the message as gRPC frames it. `None`: there is no such route.
#[doc(hidden)]
pub fn translate_request(
    method: &Method,
    uri: &Uri,
    body: &[u8],
) -> Result<Option<(MessageDescriptor, Bytes)>, Status> {
    static ROUTES: LazyLock<Option<Routes>> = LazyLock::new(|| Routes::of(methods::own_api()?).ok());
    let found = ROUTES.as_ref().map(|routes| routes.find(method, uri.path())).transpose()?;
    let Some(RouteMatch::Route(route, bound)) = found else { return Ok(None) };
    let body = request::text(route, body)?;
    let query = uri.query().unwrap_or_default();
    let framed = request::message(route, &bound, query, &body, request::survey(route, &body)?)?;
    default_qos::header(route.rpc.input().name(), query, &body);
    Ok(Some((route.rpc.input(), framed.into())))
}
