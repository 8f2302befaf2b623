//! `/livez`, `/readyz`, `/metrics`.

use std::{convert::Infallible, io, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header::CONTENT_TYPE};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use metrics_exporter_prometheus::PrometheusHandle;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::MissedTickBehavior,
};

use super::Health;

/// Probes and scrapers are few. Over it, new connections wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 64;
/// A client that sends its request slower than this is no probe.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// How often histograms are drained while nobody scrapes; without it they grow.
const UPKEEP_EVERY: Duration = Duration::from_secs(5);
/// After a failed accept (no file descriptors left), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What the answers are made of.
#[derive(Clone, Debug)]
pub struct Pages {
    /// For `/readyz`.
    pub health: Health,
    /// For `/metrics`.
    pub metrics: PrometheusHandle,
}

/// Serves until dropped.
pub async fn serve(listener: TcpListener, pages: Pages) {
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut upkeep = tokio::time::interval(UPKEEP_EVERY);
    upkeep.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = upkeep.tick() => pages.metrics.run_upkeep(),
            accepted = accept(&listener, &room) => match accepted {
                Ok((stream, permit)) => {
                    let pages = pages.clone();
                    tokio::spawn(async move {
                        connection(stream, pages).await;
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "accept http connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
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

async fn connection(stream: TcpStream, pages: Pages) {
    let service = service_fn(move |request| {
        let response = answer(&pages, &request);
        async move { Ok::<_, Infallible>(response) }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(error) = served {
        tracing::debug!(%error, "http connection");
    }
}

fn answer(pages: &Pages, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return page(StatusCode::METHOD_NOT_ALLOWED, "only GET is here\n".to_owned());
    }
    match request.uri().path() {
        "/livez" => page(StatusCode::OK, "alive\n".to_owned()),
        "/readyz" => ready(&pages.health),
        "/metrics" => page(StatusCode::OK, pages.metrics.render()),
        _ => page(StatusCode::NOT_FOUND, "there are /livez, /readyz and /metrics\n".to_owned()),
    }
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
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::telemetry::Condition;

    async fn get(address: std::net::SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.expect("connect");
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("write");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("read");
        answer
    }

    #[tokio::test]
    async fn readiness_names_the_reason_and_follows_the_node() {
        let health = Health::new(&[Condition::Serving, Condition::Leader]);
        let metrics = PrometheusBuilder::new().build_recorder().handle();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("address");
        let server = tokio::spawn(serve(listener, Pages { health: health.clone(), metrics }));

        assert!(get(address, "/livez").await.starts_with("HTTP/1.1 200"));
        assert!(get(address, "/readyz").await.starts_with("HTTP/1.1 503"));
        health.met(Condition::Serving);
        health.met(Condition::Leader);
        assert!(get(address, "/readyz").await.starts_with("HTTP/1.1 200"));
        health.unmet(Condition::Leader, "no leader for 3s");
        let answer = get(address, "/readyz").await;
        assert!(
            answer.starts_with("HTTP/1.1 503") && answer.contains("leader: no leader for 3s"),
            "{answer}"
        );
        health.met_but(Condition::Leader, "look at it");
        let answer = get(address, "/readyz").await;
        assert!(
            answer.starts_with("HTTP/1.1 200") && answer.ends_with("ready\nleader: look at it\n"),
            "{answer}"
        );
        health.met(Condition::Leader);
        assert!(get(address, "/readyz").await.ends_with("\r\n\r\nready\n"));
        assert!(get(address, "/metrics").await.starts_with("HTTP/1.1 200"));
        assert!(get(address, "/").await.starts_with("HTTP/1.1 404"));
        server.abort();
    }
}
