//! Serves TLS and HTTP, applies the service's rules to each request, and then plays the device's script.

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use http::Method;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{
    body::Incoming,
    server::conn::{http1, http2},
    service::service_fn,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use rustls::pki_types::PrivateKeyDer;
use serde_json::json;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

use crate::{
    Device, Kind, Received, Script, apns, counting,
    exchange::{Login, Refusal, Request, Valid, refusal, violation},
    fcm, first_stream,
    state::State,
    web_push,
};

type Response = http::Response<Full<Bytes>>;

/// Each service has its own port, because their connections differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    WebPush,
    UnifiedPush,
    Fcm,
    Apns,
}

impl Port {
    pub(crate) const ALL: [Self; 4] = [Self::WebPush, Self::UnifiedPush, Self::Fcm, Self::Apns];

    pub(crate) fn tls(self, certificate: &rcgen::Certificate, key: &rcgen::KeyPair) -> TlsAcceptor {
        #[expect(deprecated, reason = "ring has no post-quantum key exchange, which only aws-lc-rs offers")]
        let mut config =
            rustls::ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("TLS versions")
                .with_no_client_auth()
                .with_single_cert(
                    vec![certificate.der().clone()],
                    PrivateKeyDer::Pkcs8(key.serialize_der().into()),
                )
                .expect("a matching key");
        config.alpn_protocols = match self {
            Self::UnifiedPush => vec![],
            Self::Apns => vec![b"h2".into()],
            Self::WebPush | Self::Fcm => vec![b"h2".into(), b"http/1.1".into()],
        };
        Arc::new(config).into()
    }
}

pub(crate) async fn listen(state: Arc<State>, port: Port, listener: std::net::TcpListener, tls: TlsAcceptor) {
    let listener =
        listener.set_nonblocking(true).and_then(|()| TcpListener::from_std(listener)).expect("a listener");
    while let Ok((tcp, _)) = listener.accept().await {
        state.counts.lock().connections += 1;
        let connection = Arc::new(Connection { state: state.clone(), port, login: Mutex::default() });
        tokio::spawn(connection.serve(tcp, tls.clone()));
    }
}

struct Connection {
    state: Arc<State>,
    port: Port,
    login: Mutex<Login>,
}

impl Connection {
    async fn serve(self: Arc<Self>, tcp: TcpStream, tls: TlsAcceptor) {
        let _ = tcp.set_nodelay(true);
        let Ok(tls) = tls.accept(tcp).await else { return };
        if matches!(self.port, Port::WebPush | Port::Apns) && self.state.settings.only_counts {
            let status = if self.port == Port::Apns { counting::OK } else { counting::CREATED };
            let _ = counting::serve(Box::new(tls), &self.state, status).await;
        } else if self.port == Port::Apns {
            let (near, far) = tokio::io::duplex(64 * 1024);
            tokio::spawn(self.clone().serve_http2(far));
            let _ = first_stream::relay(tls, near, &self.state, &self.login).await;
        } else if tls.get_ref().1.alpn_protocol() == Some(b"h2") {
            self.serve_http2(Box::new(tls)).await;
        } else {
            let service = service_fn(|request| self.clone().respond(request));
            let _ = http1::Builder::new().serve_connection(TokioIo::new(tls), service).await;
        }
    }

    async fn serve_http2(self: Arc<Self>, io: impl AsyncRead + AsyncWrite + Unpin) {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.max_concurrent_streams(self.state.settings.stream_limit);
        let service = service_fn(|request| self.clone().respond(request));
        let mut serving = pin!(builder.serve_connection(TokioIo::new(io), service));
        tokio::select! {
            _ = &mut serving => return,
            () = self.state.go_away.notified() => serving.as_mut().graceful_shutdown(),
        }
        let _ = serving.await;
    }

    async fn respond(self: Arc<Self>, request: http::Request<Incoming>) -> Result<Response, h2::Error> {
        let (head, body) = request.into_parts();
        let body = Limited::new(body, 64 * 1024).collect().await.map_err(|_| h2::Reason::CANCEL)?.to_bytes();
        let text = |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
        let authority = head.uri.authority().map(ToString::to_string);
        let request = Request {
            authority: authority.or_else(|| head.headers.get("host").map(text)).unwrap_or_default(),
            path: head.uri.path().to_owned(),
            headers: head.headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect(),
            body,
            at_ms: self.state.now_ms(),
        };
        let mut response = match self.check(&head.method, &request) {
            Ok(Valid::Wake(device, received)) => self.play(&request, &device, *received).await?,
            Ok(Valid::Other(json)) => response(200, json.to_string()),
            Err(refusal) => self.refuse(&request, &refusal),
        };
        if let Some(id) = head.headers.get("apns-id") {
            response.headers_mut().insert("apns-id", id.clone());
        }
        Ok(response)
    }

    fn check(&self, method: &Method, request: &Request) -> Result<Valid, Refusal> {
        let (state, login) = (&self.state, &mut self.login.lock());
        match self.port {
            _ if method != Method::POST => Err(violation(405, "MethodNotAllowed")),
            Port::WebPush => web_push::check(state, login, request, Kind::WebPush),
            Port::UnifiedPush => web_push::check(state, login, request, Kind::UnifiedPush),
            Port::Fcm if request.path == "/token" => fcm::log_in(state, request),
            Port::Fcm if request.path == "/v1/token" => fcm::exchange(request),
            Port::Fcm if request.path.ends_with(":generateAccessToken") => fcm::impersonate(state, request),
            Port::Fcm => fcm::check(state, request),
            Port::Apns => apns::check(state, login, request),
        }
    }

    async fn play(
        &self,
        request: &Request,
        device: &Device,
        received: Received,
    ) -> Result<Response, h2::Error> {
        let refuse = |status, code| self.refuse(request, &refusal(status, code));
        let with = |mut response: Response, name: &'static str, value: &str| {
            response.headers_mut().insert(name, value.parse().expect("a header value"));
            response
        };
        let accept = || {
            device.record().accepted.push(received);
            self.state.counts.lock().accepted += 1;
            match self.port {
                Port::WebPush | Port::UnifiedPush => response(201, String::new()),
                Port::Fcm => response(200, fcm::accepted().to_string()),
                Port::Apns => response(200, String::new()),
            }
        };
        Ok(match device.next_script().await {
            Script::Accept | Script::Hang => accept(),
            Script::Gone if self.port == Port::Fcm => refuse(404, "UNREGISTERED"),
            Script::Gone => refuse(410, "Unregistered"),
            Script::Status(status @ 300..=399) => with(refuse(status, ""), "location", &request.path),
            Script::Status(status) => refuse(status, ""),
            Script::Error(status, code) => refuse(status, code),
            Script::RetryAfter(status, wait) => with(refuse(status, ""), "retry-after", wait),
            Script::WnsStatus(status) => with(response(200, String::new()), "x-wns-status", status),
            Script::AcceptAndFlood => accept().map(|_| vec![b' '; 1 << 20].into()),
            Script::AcceptAndBreak => {
                accept();
                return Err(h2::Reason::INTERNAL_ERROR.into());
            }
            Script::RefuseStream => return Err(h2::Reason::REFUSED_STREAM.into()),
        })
    }

    fn refuse(&self, request: &Request, refusal: &Refusal) -> Response {
        if refusal.is_violation {
            self.state.violations.lock().push(format!(
                "{:?}: {}",
                self.port,
                refusal.field.unwrap_or(refusal.code)
            ));
        }
        let body = match self.port {
            Port::Fcm if request.path.ends_with("/token") => json!({ "error": refusal.code }),
            Port::Fcm => fcm::error(refusal),
            Port::Apns if refusal.status == 410 => {
                json!({ "reason": refusal.code, "timestamp": request.at_ms })
            }
            _ => json!({ "reason": refusal.code }),
        };
        response(refusal.status, body.to_string())
    }
}

fn response(status: u16, body: String) -> Response {
    let response = http::Response::builder().status(status).header("content-type", "application/json");
    response.body(body.into()).expect("a valid status")
}
