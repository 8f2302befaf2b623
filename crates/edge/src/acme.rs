//! The edge's part in ACME: passes the leader's frames to the node, and serves HTTP-01 challenges (RFC 8555, 8.3).
//!
//! The server does not use the client's address, so it skips a PROXY header if there is one, and needs no setting.

use std::{collections::VecDeque, convert::Infallible, future::ready, time::Duration};

use bytes::Bytes;
use cluster_proto::acme::{PublicTls, PublicTlsReport};
use http_body_util::Full;
use hyper::{
    Request, Response, StatusCode,
    body::Incoming,
    header::{CONTENT_TYPE, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{sleep, timeout},
};

use crate::{hub::run::Order, shard::proxy};

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// At this limit, a new connection closes the oldest, so that idle clients cannot keep the CA out.
const CONNECTIONS_MAX: usize = 128;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_LEN_MAX: usize = 16 * 1024;
/// The pause after a failed accept, which usually means that no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Connects the node's TLS configuration with the edge's link to the leader.
#[derive(Debug)]
pub struct AcmeLink {
    /// The certificate and challenges that the leader last sent.
    pub received: watch::Receiver<PublicTls>,
    pub(crate) hub: mpsc::WeakSender<Order>,
}

impl AcmeLink {
    /// Informs this leader and later ones of what the node serves.
    pub async fn report(&self, report: PublicTlsReport) {
        if let Some(hub) = self.hub.upgrade() {
            // An error means that the edge has stopped.
            let _ = hub.send(Order::PublicTls(report)).await;
        }
    }
}

/// The HTTP server that a CA calls.
#[derive(Debug)]
pub struct ChallengeServer {
    listener: TcpListener,
    received: watch::Receiver<PublicTls>,
    connections: VecDeque<JoinHandle<()>>,
}

impl ChallengeServer {
    /// Returns a server for the challenges in `received`.
    pub fn new(listener: TcpListener, received: watch::Receiver<PublicTls>) -> Self {
        Self { listener, received, connections: VecDeque::new() }
    }

    /// Accepts connections. This is cancel safe, and accepted connections are served even after a cancellation.
    pub async fn accept(&mut self) -> Infallible {
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            self.connections.retain(|connection| !connection.is_finished());
            if self.connections.len() >= CONNECTIONS_MAX {
                self.connections.pop_front().inspect(JoinHandle::abort);
            }
            let served = timeout(CONNECTION_TIMEOUT, serve(stream, self.received.clone()));
            // Health: serves one inbound connection.
            self.connections.push_back(tokio::spawn(async move {
                if let Ok(Err(error)) = served.await {
                    tracing::debug!("a request for an ACME challenge failed: {error}");
                }
            }));
        }
    }
}

async fn serve(mut stream: TcpStream, received: watch::Receiver<PublicTls>) -> anyhow::Result<()> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    // The two versions of the PROXY header begin with these bytes, and neither GET nor HEAD does.
    if matches!(first, [b'P' | b'\r']) {
        proxy::read(&mut stream).await?;
    }
    let service = service_fn(|request: Request<Incoming>| {
        let response = respond(request.uri().path(), &received.borrow());
        ready(Ok::<_, Infallible>(response))
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .max_buf_size(REQUEST_LEN_MAX)
        .serve_connection(TokioIo::new(stream), service);
    Ok(connection.await?)
}

fn respond(path: &str, current: &PublicTls) -> Response<Full<Bytes>> {
    let token = path.strip_prefix(CHALLENGE_PATH);
    let (status, body) = match current.challenges.iter().find(|it| Some(it.token.as_str()) == token) {
        Some(challenge) => (StatusCode::OK, challenge.response.as_str()),
        // Load balancers check this path by default.
        None if path == "/" => (StatusCode::OK, "this port serves only ACME challenges\n"),
        None => (StatusCode::NOT_FOUND, "no ACME challenge has this path\n"),
    };
    let mut response = Response::new(Full::new(Bytes::copy_from_slice(body.as_bytes())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use cluster_proto::acme::HttpChallenge;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    async fn start() -> SocketAddr {
        let challenges = vec![HttpChallenge { token: "abc".to_owned(), response: "abc.key".to_owned() }];
        let (_, received) = watch::channel(PublicTls { challenges, ..PublicTls::default() });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { ChallengeServer::new(listener, received).accept().await });
        address
    }

    async fn get(address: SocketAddr, header: &[u8], token: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {CHALLENGE_PATH}{token} HTTP/1.1\r\nHost: a\r\n\r\n");
        stream.write_all(&[header, request.as_bytes()].concat()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn only_pending_challenges_are_served_with_or_without_a_proxy_header() {
        let address = start().await;
        let text = b"PROXY TCP4 198.51.100.7 203.0.113.1 40000 80\r\n";
        let binary = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";
        for header in [&b""[..], text, binary] {
            assert!(get(address, header, "abc").await.ends_with("\r\n\r\nabc.key"), "{header:?}");
            assert!(get(address, header, "ab").await.starts_with("HTTP/1.1 404"), "{header:?}");
        }
    }

    #[tokio::test]
    async fn the_oldest_idle_connection_makes_room_for_the_ca() {
        let address = start().await;
        let mut idle = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            idle.push(TcpStream::connect(address).await.unwrap());
        }
        assert!(get(address, b"", "abc").await.ends_with("abc.key"));
        assert_eq!(idle[0].read(&mut [0]).await.unwrap(), 0);
    }
}
