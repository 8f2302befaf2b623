//! Translates one call and its response without a server, for `make bench-guard`.

use http::Method;

use super::{fuzzing::ROUTES, reader, routes::RouteMatch, writer};

/// `serve` gets the framed request, and returns the response message. Returns `None` if either needs reflection.
pub(crate) fn post(path: &str, body: &[u8], serve: impl FnOnce(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let RouteMatch::Route(route, _) = ROUTES.as_ref()?.find(&Method::POST, path).ok()? else { return None };
    let (framed, _) = reader::read(reader::layout(route, "", body)?, body)?;
    writer::write(route.output?, &serve(&framed)?)
}
