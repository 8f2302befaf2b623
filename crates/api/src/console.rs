//! Serves the static files of the web console. The binary embeds them, so that a change recompiles no library.
//!
//! The files contain no cluster data, so they need no token.

use std::{io::Write as _, sync::OnceLock};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{self, ACCEPT_ENCODING, IF_NONE_MATCH},
    request::Parts,
};
use http_body_util::Full;
use tonic::body::Body;
use xxhash_rust::xxh3::xxh3_64;

/// The Content Security Policy: the console may use only its own files and API, and no text can become markup or script.
///
/// The MQTT client may also open a WebSocket at the path `/mqtt`. The policy names no hosts for that, because edges come
/// and go while a page is open, and because anyone can read this header without a token. The script narrows the policy
/// to one listener or none: see `console/src/lib/policy.ts`.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self' ws://*:*/mqtt wss://*:*/mqtt; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

const ALWAYS: [(HeaderName, &str); 5] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    // Browsers revalidate each time, so that an upgrade shows at once; an unchanged file costs only a 304.
    (header::CACHE_CONTROL, "no-cache"),
    (header::VARY, "accept-encoding"),
];

struct File {
    path: &'static str,
    kind: &'static str,
    bytes: &'static [u8],
    /// The ETag and the gzipped bytes, computed at the first request.
    prepared: OnceLock<(String, Option<Bytes>)>,
}

static FILES: OnceLock<[File; 4]> = OnceLock::new();

/// The contents of the files in `console/dist`.
#[derive(Clone, Copy, Debug)]
pub struct Files {
    /// `index.html`.
    pub page: &'static [u8],
    /// `console.js`.
    pub script: &'static [u8],
    /// `console.css`.
    pub style: &'static [u8],
    /// `icon.svg`.
    pub icon: &'static [u8],
}

/// Sets the files that every server of this process serves. A second call changes nothing.
pub fn install(files: Files) {
    let file = |path, kind, bytes| File { path, kind, bytes, prepared: OnceLock::new() };
    FILES.get_or_init(|| {
        [
            file("/", "text/html; charset=utf-8", files.page),
            file("/console.js", "text/javascript; charset=utf-8", files.script),
            file("/console.css", "text/css; charset=utf-8", files.style),
            file("/icon.svg", "image/svg+xml", files.icon),
        ]
    });
}

/// Returns the response, or `None` if the request is not for one of the files.
pub(crate) fn answer(request: &Parts) -> Option<Response<Body>> {
    let is_read = [Method::GET, Method::HEAD].contains(&request.method);
    let file = FILES.get()?.iter().find(|file| is_read && file.path == request.uri.path())?;
    let (tag, packed) =
        file.prepared.get_or_init(|| (format!("W/\"{:016x}\"", xxh3_64(file.bytes)), gzip(file.bytes)));
    let packed = packed.clone().filter(|_| lists(&request.headers, &ACCEPT_ENCODING, "gzip"));
    let mut response = Response::builder().header(header::ETAG, tag);
    response.headers_mut()?.extend(ALWAYS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    if lists(&request.headers, &IF_NONE_MATCH, tag) {
        return response.status(StatusCode::NOT_MODIFIED).body(Body::empty()).ok();
    }
    if packed.is_some() {
        response = response.header(header::CONTENT_ENCODING, "gzip");
    }
    let bytes = packed.unwrap_or(Bytes::from_static(file.bytes));
    let response =
        response.header(header::CONTENT_TYPE, file.kind).header(header::CONTENT_LENGTH, bytes.len());
    response
        .body(if request.method == Method::HEAD { Body::empty() } else { Body::new(Full::new(bytes)) })
        .ok()
}

/// Whether a header has this among its items, without a weight.
fn lists(headers: &HeaderMap, name: &HeaderName, item: &str) -> bool {
    let values = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|listed| listed.trim() == item)
}

fn gzip(bytes: &[u8]) -> Option<Bytes> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed.write_all(bytes).and_then(|()| packed.finish()).ok().map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(path: &str, headers: &[(&str, &str)]) -> Option<Response<Body>> {
        let request = headers
            .iter()
            .fold(http::Request::get(path), |request, (name, value)| request.header(*name, *value));
        answer(&request.body(()).expect("a request").into_parts().0)
    }

    #[test]
    fn a_file_comes_with_the_policy_packed_if_that_is_asked_for_and_only_once() {
        install(Files { page: b"<p>", script: b"start()", style: b"p {}", icon: b"<svg/>" });
        let plain = get("/console.js", &[("accept-encoding", "gzip;q=0")]).expect("the script");
        assert_eq!(plain.headers()[header::CONTENT_SECURITY_POLICY], POLICY);
        assert!(!plain.headers().contains_key(header::CONTENT_ENCODING));
        let packed = get("/console.js", &[("accept-encoding", "br, gzip")]).expect("the script");
        assert_eq!(packed.headers()[header::CONTENT_ENCODING], "gzip");
        let known = [("if-none-match", plain.headers()[header::ETAG].to_str().expect("text"))];
        assert_eq!(get("/console.js", &known).expect("the script").status(), StatusCode::NOT_MODIFIED);
        assert_eq!(get("/", &known).expect("the page").status(), StatusCode::OK);
        assert!(get("/v1/pushes", &[]).is_none());
    }
}
