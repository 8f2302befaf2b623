//! An HTTP/1.1 client with a deadline on every wait, and the messages that it shares with the mock server.

use std::{fmt, net::SocketAddr, process::Command, sync::Arc, thread, time::Duration};

use anyhow::{Context as _, Result};
use http_body_util::{BodyExt as _, Full};
use hyper::{
    HeaderMap,
    body::{Bytes, Incoming},
    client::conn::http1::{SendRequest, handshake},
};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    runtime,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, pem::PemObject as _},
    },
};

/// The name in the nodes' certificates.
const HOST: &str = "carillon";
const LIMIT: Duration = Duration::from_secs(60);

/// A request or a response.
#[derive(Clone)]
pub struct Message<Start> {
    start: Start,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// Starts with a route, such as `GET /readyz`.
pub type Request = Message<String>;
/// Starts with a status.
pub type Response = Message<u16>;

impl<Start> Message<Start> {
    pub fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.append(name, value.parse().expect("a valid header value"));
        self
    }

    pub fn with_body(self, body: impl AsRef<[u8]>) -> Self {
        Self { body: Bytes::copy_from_slice(body.as_ref()), ..self }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns `null` if the body is not JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

impl<Start: fmt::Display> fmt::Debug for Message<Start> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?} {}", self.start, self.headers, self.text())
    }
}

impl Response {
    pub fn new(status: u16) -> Self {
        Self { start: status, headers: HeaderMap::new(), body: Bytes::new() }
    }

    pub fn status(&self) -> u16 {
        self.start
    }

    /// Asserts the status 200, and returns [`Self::json`].
    #[track_caller]
    pub fn expect_ok(self) -> Value {
        assert_eq!(self.status(), 200, "{self:?}");
        self.json()
    }
}

impl Request {
    pub fn new(route: &str) -> Self {
        Self { start: route.to_owned(), headers: HeaderMap::new(), body: Bytes::new() }
    }

    pub fn route(&self) -> &str {
        &self.start
    }

    pub fn with_token(self, token: &str) -> Self {
        self.with_header("authorization", &format!("Bearer {token}"))
    }

    /// Sends the request on a new connection. See [`Connection::open`] for `ca`.
    pub async fn send(self, address: impl Into<SocketAddr>, ca: Option<&[u8]>) -> Result<Response> {
        Connection::open(address, ca).await?.send(self).await
    }

    /// [`Self::send`] for synchronous code. It runs on its own thread, so the caller may be inside a runtime.
    pub fn send_blocking(self, address: impl Into<SocketAddr>, ca: Option<&[u8]>) -> Result<Response> {
        let sending = self.send(address.into(), ca);
        let run = || runtime::Builder::new_current_thread().enable_all().build()?.block_on(sending);
        thread::scope(|scope| scope.spawn(run).join().expect("the HTTP client does not panic"))
    }
}

/// A connection that is kept alive between requests.
#[derive(Debug)]
pub struct Connection(SendRequest<Full<Bytes>>);

impl Connection {
    /// Uses TLS if `ca` has the PEM of a cluster's authority.
    pub async fn open(address: impl Into<SocketAddr>, ca: Option<&[u8]>) -> Result<Self> {
        let tcp = in_time(TcpStream::connect(address.into())).await??;
        let Some(ca) = ca else { return Self::over(tcp).await };
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(ca)?)?;
        let config = ClientConfig::builder_with_provider(crate::mutual_tls::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connecting = TlsConnector::from(Arc::new(config)).connect(HOST.try_into()?, tcp);
        // The TLS state would make every caller's future large.
        Self::over(Box::new(in_time(Box::pin(connecting)).await??)).await
    }

    async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Self> {
        let (sender, connection) = handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        Ok(Self(sender))
    }

    pub async fn send(&mut self, request: Request) -> Result<Response> {
        let (head, body) = self.begin(request).await?.into_parts();
        let body = in_time(body.collect()).await??.to_bytes();
        Ok(Response { start: head.status.as_u16(), headers: head.headers, body })
    }

    /// Returns the body of the response while the server is still writing it.
    pub async fn stream(&mut self, request: Request) -> Result<Chunks> {
        Ok(Chunks(self.begin(request).await?.into_body()))
    }

    async fn begin(&mut self, request: Request) -> Result<hyper::Response<Incoming>> {
        let (method, path) = request.start.split_once(' ').context("a route is a method and a path")?;
        let head = hyper::Request::builder().method(method).uri(path).header("host", HOST);
        let mut outgoing = head.body(Full::new(request.body))?;
        outgoing.headers_mut().extend(request.headers);
        in_time(self.0.ready()).await??;
        Ok(in_time(self.0.send_request(outgoing)).await??)
    }
}

/// A streamed body. The API writes each JSON line as one chunk.
#[derive(Debug)]
pub struct Chunks(Incoming);

impl Chunks {
    /// Returns `None` at the end of the body.
    pub async fn next_json(&mut self) -> Result<Option<Value>> {
        let Some(frame) = in_time(self.0.frame()).await? else { return Ok(None) };
        Ok(Some(serde_json::from_slice(frame?.data_ref().context("trailers instead of data")?)?))
    }
}

/// Returns curl with a deadline and without a proxy, for tests that need an outside client or one of its options.
pub fn curl() -> Command {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--noproxy", "*", "--max-time", &LIMIT.as_secs().to_string()]);
    curl
}

async fn in_time<T>(step: impl Future<Output = T>) -> Result<T> {
    tokio::time::timeout(LIMIT, step).await.context("the HTTP server did not respond in time")
}
