//! Serves the API over HTTP/JSON, on the same port as gRPC.
//!
//! ```text
//!  caller ──► listener ──► content type application/grpc ──────────────────────► forward ─► services
//!                      └─► anything else ──► JSON to message, message to JSON ──►┘
//! ```
//! This module knows no individual method. Routes, parameters and the OpenAPI document come from the API's descriptors,
//! in which a method declares its route with a `google.api.http` option. A request is translated into the equivalent
//! gRPC call, so that rights, limits and forwarding are the same.
//!
//! - [`routes`] finds the method for a path.
//! - [`request`] converts path, query and body to the method's message.
//! - [`answer`] converts response messages and statuses to JSON.
//! - [`openapi`] generates the OpenAPI document.

mod answer;
pub(crate) mod fuzzing;
pub(crate) mod guard;
mod layout;
mod openapi;
mod parts;
mod reader;
mod request;
mod routes;
mod survey;
#[cfg(test)]
mod tests;
mod translate;
mod writer;

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use bytes::Bytes;
use cluster_proto::trace::{TRACEPARENT, TRACESTATE};
use http::{
    HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version,
    header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, TE, X_CONTENT_TYPE_OPTIONS},
    request::Parts,
};
use http_body_util::Full;
use tonic::{Status, body::Body};
use tower::{Layer, Service, ServiceExt as _};

pub use self::request::from_json;
use self::{
    answer::Refusal,
    routes::{Route, RouteMatch, Routes},
};
use crate::{
    console,
    forward::{self, Admitted, Forward, LOCAL_HEADER},
    intake, methods,
    reason::{self, Reason},
    revision,
    services::pushes::default_qos,
};

/// Where the OpenAPI document is.
const DOCUMENT: &str = "/openapi.json";
const GRPC: &str = "application/grpc";

/// The tower layer that translates HTTP/JSON requests to gRPC calls, and their responses back.
#[derive(Clone, Debug)]
pub(crate) struct Json {
    api: Arc<Api>,
    forward: Forward,
    serves: Serves,
}

/// What a port serves beside HTTP/JSON.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Serves {
    pub(crate) grpc: bool,
    pub(crate) console: bool,
}

#[derive(Debug)]
struct Api {
    routes: Routes,
    /// The OpenAPI document, generated on the first request: most nodes are never asked for it.
    document: OnceLock<Bytes>,
}

impl Json {
    /// From the descriptors in this binary; an error says what is wrong with them.
    pub(crate) fn new(forward: Forward, serves: Serves) -> Result<Self, String> {
        let routes = Routes::of(methods::own_api().ok_or("the descriptors of the API do not decode")?)?;
        Ok(Self { api: Arc::new(Api { routes, document: OnceLock::new() }), forward, serves })
    }

    /// The same for another port.
    pub(crate) fn serving(&self, serves: Serves) -> Self {
        Self { serves, ..self.clone() }
    }
}

impl<S> Layer<S> for Json {
    type Service = Translating<S>;

    fn layer(&self, inner: S) -> Self::Service {
        Translating { json: self.clone(), inner }
    }
}

/// The gRPC services of this node, with [`Json`] before them.
#[derive(Clone, Debug)]
pub(crate) struct Translating<S> {
    json: Json,
    inner: S,
}

impl<S> Service<Request<Body>> for Translating<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { json, inner } = self.clone();
        Box::pin(async move {
            if is_grpc(request.headers()) && !json.serves.grpc {
                let why = "this address serves only the console: send gRPC calls to api.address";
                return Ok(Reason::PathNotFound.status(why).into_http());
            }
            if is_grpc(request.headers()) && request.version() == Version::HTTP_2 {
                return inner.oneshot(request).await;
            }
            let mut response = json.answer(request, inner).await.unwrap_or_else(Refusal::into_http);
            // Answers hold credentials, and what users wrote: a browser neither keeps them nor takes them for a page.
            for (name, value) in [(CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff")] {
                response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
            }
            Ok(response)
        })
    }
}

impl Json {
    async fn answer<S>(&self, request: Request<Body>, inner: S) -> Result<Response<Body>, Refusal>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    {
        let (parts, body) = request.into_parts();
        if is_grpc(&parts.headers) {
            return Err(unsupported("gRPC needs HTTP/2; over HTTP/1.1 send application/json"));
        }
        if parts.method == Method::GET && parts.uri.path() == DOCUMENT {
            let generate = || openapi::document(&self.api.routes).to_string().into();
            return Ok(answer::json(StatusCode::OK, self.api.document.get_or_init(generate).clone()));
        }
        if let Some(file) = self.serves.console.then(|| console::answer(&parts)).flatten() {
            return Ok(file);
        }
        let (route, bound) = match self.api.routes.find(&parts.method, parts.uri.path())? {
            RouteMatch::Route(route, bound) => (route, bound),
            RouteMatch::OtherMethods(methods) => return Err(Refusal::other_methods(&methods)),
            RouteMatch::Nothing => {
                return Err(Reason::PathNotFound.status(nothing_at(parts.uri.path())).into());
            }
        };
        let path = route.rpc_path.path();
        let (method, no_certificate) = (methods::find(path), http::Extensions::new());
        let arrived = tokio::time::Instant::now();
        let body = self.forward.pass_gate(method, &parts.headers, &no_certificate, body).await;
        let body = body.inspect_err(|refused| forward::record_refusal(path, arrived, refused))?;
        let at_once =
            method.and_then(|method| self.forward.admit_at_once(method, &parts.headers, &no_certificate));
        if at_once.is_none() {
            self.know(&parts.headers).await?;
        }
        let began = tokio::time::Instant::now();
        let record = |refused: &Status| {
            if reason::info(refused).reason != Reason::RequestMalformed.name() {
                forward::record_refusal(path, began, refused);
            }
        };
        let admitted = match &at_once {
            Some(Admitted(intake)) => Ok(intake.clone()),
            None => self.forward.admit(method, &parts.headers, &no_certificate).await,
        };
        let intake = match admitted.inspect_err(record) {
            Ok(intake) => intake,
            Err(refused) => {
                intake::discard(body).await;
                return Err(refused.into());
            }
        };
        let body = request::read(&intake, body).await?;
        // Of no body, clients say that it is a form.
        if !body.is_empty() {
            check_type(&parts, &body)?;
        }
        let query = parts.uri.query().unwrap_or_default();
        let (message, absent) =
            translate::message(&intake, route, bound, query, body).await.inspect_err(record)?;
        let mut call = call(route, &parts.headers, message);
        if let Some(digits) = absent {
            call.headers_mut().insert(default_qos::HEADER, digits);
        }
        if let Some(admitted) = at_once {
            call.extensions_mut().insert(admitted);
        }
        if let Some(connection) = crate::origin::connection(&parts.extensions) {
            call.extensions_mut().insert(connection.clone());
        }
        let response = match inner.oneshot(call).await {
            Ok(response) => response,
            Err(never) => match never {},
        };
        let read_at = response.headers().get(revision::HEADER).cloned();
        // That something does not exist is a result of the read too.
        let mut response = answer::translate(route, response).await.unwrap_or_else(Refusal::into_http);
        if let Some(read_at) = read_at {
            response.headers_mut().insert(revision::HEADER, read_at);
        }
        Ok(response)
    }

    /// Callers are known before anything they send is looked at, unless this node has no keys yet: then the leader
    /// knows them, or the cluster is not bootstrapped. Their token is what counts, never the certificate of an
    /// operator: a browser that has one sends it wherever a page tells it to.
    async fn know(&self, headers: &HeaderMap) -> Result<(), Status> {
        self.forward.token_check().know(headers, &http::Extensions::new()).await
    }
}

/// A refusal, as the caller of a request with these headers reads one.
pub(crate) fn refuse(headers: &HeaderMap, status: Status) -> Response<Body> {
    if is_grpc(headers) { status.into_http() } else { Refusal::from(status).into_http() }
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(GRPC.as_bytes()))
}

/// A body is JSON, and says so or nothing.
fn check_type(parts: &Parts, body: &[u8]) -> Result<(), Refusal> {
    let is_known = |said: &HeaderValue| {
        ["gzip", "x-gzip", "identity"]
            .iter()
            .any(|known| said.as_bytes().eq_ignore_ascii_case(known.as_bytes()))
    };
    if let Some(packed) = parts
        .headers
        .get(CONTENT_ENCODING)
        .filter(|said| !is_known(said) && std::str::from_utf8(body).is_err())
    {
        return Err(unsupported(&format!(
            "the content encoding {packed:?} is not supported: send the body uncompressed, or with gzip"
        )));
    }
    let Some(value) = parts.headers.get(CONTENT_TYPE) else { return Ok(()) };
    let essence = value.to_str().unwrap_or_default().split(';').next().unwrap_or_default().trim();
    if essence.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    Err(unsupported(
        "the content type is not supported: send `content-type: application/json` (with curl: --json)",
    ))
}

fn unsupported(why: &str) -> Refusal {
    Refusal::with(StatusCode::UNSUPPORTED_MEDIA_TYPE, Reason::RequestMalformed.status(why))
}

fn nothing_at(path: &str) -> String {
    let path: String = path.chars().take(200).collect();
    format!("no method has the path {path}: {DOCUMENT} lists all paths")
}

/// The gRPC call that a request stands for.
fn call(route: &Route, headers: &HeaderMap, message: Bytes) -> Request<Body> {
    let mut call = Request::new(Body::new(Full::new(message)));
    *call.method_mut() = Method::POST;
    *call.uri_mut() = route.rpc_path.clone();
    *call.version_mut() = Version::HTTP_2;
    let to = call.headers_mut();
    to.insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
    to.insert(TE, HeaderValue::from_static("trailers"));
    for name in [AUTHORIZATION.as_str(), LOCAL_HEADER, revision::CONDITION_HEADER] {
        if let Some(value) = headers.get(name) {
            to.insert(http::HeaderName::from_static(name), value.clone());
        }
    }
    for name in [TRACEPARENT, TRACESTATE] {
        to.extend(
            headers.get_all(name).iter().map(|value| (http::HeaderName::from_static(name), value.clone())),
        );
    }
    call
}
