//! The HTTP server for `/livez`, `/readyz` and `/metrics`.
//!
//! If a certificate is configured, the port accepts both TLS and plain HTTP, because health probes need neither TLS nor a
//! token.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    Method, Request, Response, StatusCode,
    header::{CONTENT_TYPE, WWW_AUTHENTICATE},
};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;

use super::{Access, Health, Metrics};

/// Probes and scrapers are few. Over it, new connections wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 64;
/// A client that sends its request slower than this is no probe.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The first byte of a TLS connection. No plain HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 0x16;
/// After a failed accept (no file descriptors left), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The sources of the responses.
#[derive(Clone, Debug)]
pub struct Pages {
    /// For `/readyz`.
    pub health: Health,
    /// For `/metrics`.
    pub metrics: Metrics,
    /// Who may read the metrics.
    pub access: Access,
}

/// Serves until dropped.
pub async fn serve(listener: TcpListener, pages: Pages) {
    tokio::join!(pages.metrics.keep_up(), accept_all(listener, &pages));
}

async fn accept_all(listener: TcpListener, pages: &Pages) {
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        match accept(&listener, &room).await {
            Ok((stream, permit)) => {
                let pages = pages.clone();
                // Health: serves one inbound connection.
                tokio::spawn(async move {
                    if let Err(error) = connection(stream, &pages).await {
                        tracing::debug!(
                            target: "api::telemetry::http",
                            %error, "a connection to the health and metrics port failed"
                        );
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(
                    target: "api::telemetry::http",
                    %error, "cannot accept a connection on the health and metrics port"
                );
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn accept(
    listener: &TcpListener,
    room: &Arc<Semaphore>,
) -> io::Result<(TcpStream, tokio::sync::OwnedSemaphorePermit)> {
    let permit = Arc::clone(room).acquire_owned().await.map_err(io::Error::other)?;
    let (stream, _) = listener.accept().await?;
    Ok((stream, permit))
}

async fn connection(stream: TcpStream, pages: &Pages) -> anyhow::Result<()> {
    let Some(tls) = &pages.access.tls else { return requests(stream, pages, false).await };
    let mut first = [0];
    timeout(HEADER_TIMEOUT, stream.peek(&mut first)).await??;
    if first != [TLS_HANDSHAKE] {
        return requests(stream, pages, true).await;
    }
    let stream = timeout(HEADER_TIMEOUT, TlsAcceptor::from(tls.current()).accept(stream)).await??;
    Box::pin(requests(stream, pages, false)).await
}

/// Serves one connection. `lacks_tls` means that the connection is unencrypted although TLS is configured.
async fn requests(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    pages: &Pages,
    lacks_tls: bool,
) -> anyhow::Result<()> {
    let service = service_fn(|request| {
        let response = answer(pages, &request, lacks_tls);
        async move { Ok::<_, Infallible>(response) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    Ok(served.await?)
}

fn answer(pages: &Pages, request: &Request<Incoming>, lacks_tls: bool) -> Response<Full<Bytes>> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return page(StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use GET or HEAD\n".to_owned());
    }
    match request.uri().path() {
        "/livez" => page(StatusCode::OK, "alive\n".to_owned()),
        "/readyz" => ready(&pages.health),
        "/metrics" if lacks_tls => {
            page(StatusCode::FORBIDDEN, "/metrics requires TLS: use https\n".to_owned())
        }
        "/metrics" if !pages.access.lets_in(request.headers()) => unauthorized(),
        "/metrics" => page(StatusCode::OK, pages.metrics.render(pages.health.is_ready())),
        _ => page(
            StatusCode::NOT_FOUND,
            "not found: this port serves /livez, /readyz and /metrics\n".to_owned(),
        ),
    }
}

fn unauthorized() -> Response<Full<Bytes>> {
    let why =
        "/metrics requires a token: send `authorization: Bearer TOKEN` with a token from http.token_file\n";
    let mut response = page(StatusCode::UNAUTHORIZED, why.to_owned());
    response
        .headers_mut()
        .insert(WWW_AUTHENTICATE, http::HeaderValue::from_static(r#"Bearer realm="carillon""#));
    response
}

fn ready(health: &Health) -> Response<Full<Bytes>> {
    let reasons = health.reasons();
    if reasons.is_empty() {
        let remarks = health.to_look_at().into_iter().map(|remark| remark + "\n").collect::<String>();
        return page(StatusCode::OK, format!("ready\n{remarks}"));
    }
    page(StatusCode::SERVICE_UNAVAILABLE, format!("not ready\n{}\n", reasons.join("\n")))
}

fn page(status: StatusCode, text: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    // The exposition format's own content type; probes do not look at it.
    response.headers_mut().insert(CONTENT_TYPE, http::HeaderValue::from_static("text/plain; version=0.0.4"));
    response
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;
    use crate::Condition;

    #[tokio::test]
    async fn readiness_names_the_reason_and_follows_the_node() {
        let health = Health::new(&[Condition::Serving, Condition::Leader]);
        let metrics = Metrics::new(PrometheusBuilder::new().build_recorder().handle());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("address");
        let server = tokio::spawn(serve(
            listener,
            Pages { health: health.clone(), metrics, access: Access::default() },
        ));
        let get = async |path: &str| {
            let request = harness::http::Request::new(&format!("GET {path}"));
            let response = request.send(address, None).await.expect("a response");
            (response.status(), response.text())
        };

        assert_eq!(get("/livez").await.0, 200);
        assert_eq!(get("/readyz").await.0, 503);
        health.met(Condition::Serving);
        health.met(Condition::Leader);
        assert_eq!(get("/readyz").await.0, 200);
        health.unmet(Condition::Leader, "no leader for 3s");
        let (status, text) = get("/readyz").await;
        assert!(status == 503 && text.contains("leader: no leader for 3s"), "{status} {text}");
        health.met_but(Condition::Leader, "look at it");
        assert_eq!(get("/readyz").await, (200, "ready\nleader: look at it\n".to_owned()));
        health.met(Condition::Leader);
        assert_eq!(get("/readyz").await.1, "ready\n");
        assert_eq!(get("/metrics").await.0, 200);
        assert_eq!(get("/").await.0, 404);
        server.abort();
    }
}
