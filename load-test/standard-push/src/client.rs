//! Sends standard pushes over one kept-alive HTTP/1.1 connection with TLS.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Request, StatusCode,
    body::Bytes,
    client::conn::http1::{self, SendRequest},
    header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, HeaderValue},
};
use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, RootCertStore,
    crypto::ring,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};
use serde::Deserialize;
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};
use tokio_rustls::TlsConnector;

use crate::Push;

/// The name in every node's certificate.
const TLS_NAME: &str = "carillon";
/// The limit of one attempt, and of all attempts of a call.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(20);
const CALL_WITHIN: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(50);
/// The gRPC codes CANCELLED, UNKNOWN, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED and UNAVAILABLE.
const TRANSIENT_CODES: [u32; 5] = [1, 2, 4, 8, 14];

/// A cluster's API, and the app that pushes are for.
#[derive(Debug)]
pub struct Server {
    addresses: Vec<String>,
    tls: Arc<ClientConfig>,
    bearer: HeaderValue,
    app: String,
}

impl Server {
    /// `addresses` have the form `HOST:PORT`, and `ca` is in PEM.
    pub fn new(addresses: Vec<String>, ca: &[u8], token: &str, app: &str) -> Result<Arc<Self>> {
        ensure!(!addresses.is_empty(), "there is no node to send pushes to");
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(ca) {
            roots.add(certificate.context("read the CA certificate")?).context("trust the CA certificate")?;
        }
        #[expect(deprecated, reason = "ring has no post-quantum key exchange, which only aws-lc-rs offers")]
        let tls = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let bearer =
            format!("Bearer {token}").parse().context("the API token contains invalid characters")?;
        Ok(Arc::new(Self { addresses, tls: Arc::new(tls), bearer, app: app.to_owned() }))
    }
}

/// Makes one call at a time. A call that fails at one node is retried at the next.
#[derive(Debug)]
pub struct Client {
    server: Arc<Server>,
    node: usize,
    connection: Option<SendRequest<Full<Bytes>>>,
    retried_calls: u64,
}

#[derive(Deserialize)]
struct BatchResponse {
    results: Vec<PushResult>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PushResult {
    code: u32,
    message: String,
}

impl Client {
    /// Clients with consecutive numbers use the server's addresses in turn. The first call connects.
    pub fn new(server: Arc<Server>, number: usize) -> Self {
        Self { node: number % server.addresses.len(), server, connection: None, retried_calls: 0 }
    }

    /// Returns how often a whole call has been retried.
    pub fn retried_calls(&self) -> u64 {
        self.retried_calls
    }

    /// Returns when the push is accepted.
    pub async fn push(&mut self, push: &Push) -> Result<()> {
        let mut json = String::with_capacity(512);
        push.write(&self.server.app, &mut json);
        self.call("/v1/pushes", json.into()).await.map(drop)
    }

    /// Sends at most 1,000 pushes as a batch. When all are accepted, returns how often one was refused and sent again.
    pub async fn push_all(&mut self, mut pushes: Vec<Push>) -> Result<u64> {
        let began = Instant::now();
        let mut refusals = 0;
        loop {
            let mut json = String::with_capacity(400 * pushes.len());
            json.push_str(r#"{"requests":["#);
            for (index, push) in pushes.iter().enumerate() {
                json.push_str(if index == 0 { "" } else { "," });
                push.write(&self.server.app, &mut json);
            }
            json.push_str("]}");
            let response = self.call("/v1/pushes:batch", json.into()).await?;
            pushes = to_retry(pushes, &response)?;
            if pushes.is_empty() {
                return Ok(refusals);
            }
            ensure!(began.elapsed() < CALL_WITHIN, "{} pushes of a batch are still refused", pushes.len());
            refusals += pushes.len() as u64;
            sleep(PAUSE).await;
        }
    }

    /// Posts any JSON, and returns the body of the successful response.
    pub async fn call(&mut self, path: &'static str, json: Bytes) -> Result<Bytes> {
        let began = Instant::now();
        loop {
            let error = match timeout(ATTEMPT_WITHIN, self.attempt(path, json.clone())).await {
                Ok(Ok((StatusCode::OK, body))) => return Ok(body),
                Ok(Ok((status, body))) => {
                    let error = anyhow!("{status}: {}", String::from_utf8_lossy(&body));
                    if !status.is_server_error() && status != StatusCode::TOO_MANY_REQUESTS {
                        return Err(error.context(format!("{} refused POST {path}", self.address())));
                    }
                    error
                }
                Ok(Err(error)) => error,
                Err(_) => anyhow!("no response within {} s", ATTEMPT_WITHIN.as_secs()),
            };
            if began.elapsed() > CALL_WITHIN {
                return Err(error.context(format!("POST {path} keeps failing, last at {}", self.address())));
            }
            self.connection = None;
            self.node = (self.node + 1) % self.server.addresses.len();
            self.retried_calls += 1;
            sleep(PAUSE).await;
        }
    }

    async fn attempt(&mut self, path: &'static str, json: Bytes) -> Result<(StatusCode, Bytes)> {
        let request = Request::post(path)
            .header(AUTHORIZATION, &self.server.bearer)
            .header(CONTENT_TYPE, HeaderValue::from_static("application/json"))
            .header(HOST, self.address())
            .header(CONNECTION, HeaderValue::from_static("keep-alive"))
            .body(Full::new(json))?;
        // A node closes a connection that is idle for long.
        let connection = match self.connection.take().filter(|connection| !connection.is_closed()) {
            Some(connection) => connection,
            None => Box::pin(self.connect()).await?,
        };
        let connection = self.connection.insert(connection);
        connection.ready().await?;
        let response = connection.send_request(request).await?;
        Ok((response.status(), response.into_body().collect().await?.to_bytes()))
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>> {
        let tcp = TcpStream::connect(self.address()).await?;
        tcp.set_nodelay(true)?;
        let name = ServerName::try_from(TLS_NAME)?;
        let tls = TlsConnector::from(self.server.tls.clone()).connect(name, tcp).await?;
        let (sender, connection) = http1::handshake(TokioIo::new(tls)).await?;
        // The task ends when the sender is dropped.
        tokio::spawn(connection);
        Ok(sender)
    }

    fn address(&self) -> &str {
        &self.server.addresses[self.node]
    }
}

/// Returns the pushes of a batch that were refused for a transient reason. Any other refusal is an error.
fn to_retry(pushes: Vec<Push>, response: &[u8]) -> Result<Vec<Push>> {
    let BatchResponse { results } =
        serde_json::from_slice(response).context("parse the response to a batch")?;
    ensure!(
        results.len() == pushes.len(),
        "the API returned {} results for {} pushes",
        results.len(),
        pushes.len()
    );
    let mut again = Vec::new();
    for (push, PushResult { code, message }) in pushes.into_iter().zip(results) {
        if TRANSIENT_CODES.contains(&code) {
            again.push(push);
        } else if code != 0 {
            bail!("a push of a batch was refused with code {code}: {message}");
        }
    }
    Ok(again)
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng as _, rngs::StdRng};

    use super::*;
    use crate::Stamp;

    #[test]
    fn only_pushes_with_a_transient_refusal_are_retried() {
        let push = Push::new(Stamp { user: 0, number: 0, due_ns: 0 }, None, &mut StdRng::seed_from_u64(0));
        let retried = |second: &str| {
            let response = format!(r#"{{"results":[{{"response":{{"push":"1"}}}}{second}]}}"#);
            to_retry(vec![push; 2], response.as_bytes()).map(|again| again.len()).ok()
        };
        assert_eq!(retried(r#",{"code":0}"#), Some(0));
        assert_eq!(retried(r#",{"code":14}"#), Some(1));
        assert_eq!(retried(r#",{"code":3,"message":"no title"}"#), None);
        assert_eq!(retried(""), None);
    }
}
