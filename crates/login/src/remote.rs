//! Makes the HTTP calls of login steps, to hooks and key set URLs. Only administrators of the whole cluster can set
//! those URLs, and redirects are not followed.

use std::{sync::OnceLock, time::Duration};

use bytes::Bytes;
use cluster_proto::login::PAUSED_URL;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use net::https;
use rustls::RootCertStore;

use crate::certificate::authorities;

const ANSWER_LEN_MAX: usize = 256 * 1024;
const CONNECT_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct Remote {
    url: Uri,
    trusted: RootCertStore,
    /// Connections that are kept open.
    kept_max: usize,
    /// Made at the first call: that reads the CAs of the system.
    client: OnceLock<Result<(https::Connector, https::Client), String>>,
}

/// Why a call failed.
#[derive(Clone, Debug)]
pub(crate) struct CallError {
    pub(crate) why: String,
    /// No connection was established, so a probe can show that the failure is over.
    pub(crate) is_connect: bool,
}

impl From<String> for CallError {
    fn from(why: String) -> Self {
        Self { why, is_connect: false }
    }
}

impl Remote {
    pub(crate) fn new(url: &str, trust: &str, kept_max: usize) -> Result<Self, String> {
        if url == PAUSED_URL {
            return Err(
                "outbound traffic is paused after a restore: see `carillon cluster status`".to_owned()
            );
        }
        let url = url.parse().map_err(|error| format!("the step's URL is invalid: {error}"))?;
        Ok(Self { url, trusted: authorities(trust)?, kept_max, client: OnceLock::new() })
    }

    /// Posts `json`, or gets where there is none. The caller bounds the time.
    pub(crate) async fn call(
        &self,
        headers: &HeaderMap,
        json: Option<Bytes>,
    ) -> Result<(StatusCode, Bytes), CallError> {
        let (_, client) = self.client().map_err(String::clone)?;
        let send = || client.request(self.request(headers, json.clone()));
        let answer = match send().await {
            // The server may have closed a connection that was kept, just as it was used again.
            Err(error) if !error.is_connect() => send().await,
            answer => answer,
        };
        let (head, body) = answer
            .map_err(|error| CallError { why: net::error_chain(&error), is_connect: error.is_connect() })?
            .into_parts();
        let body =
            Limited::new(body, ANSWER_LEN_MAX).collect().await.map_err(|error| net::error_chain(&*error))?;
        Ok((head.status, body.to_bytes()))
    }

    /// Tests that the server accepts a connection. A request could be mistaken for a login, so none is sent.
    pub(crate) async fn probe(&self) -> Result<(), String> {
        let (connector, _) = self.client()?;
        let probed = tokio::time::timeout(CONNECT_WITHIN, connector.probe(self.url.clone())).await;
        probed.unwrap_or_else(|_| Err(format!("no connection within {CONNECT_WITHIN:?}")))
    }

    fn client(&self) -> Result<&(https::Connector, https::Client), &String> {
        let make = || {
            // Health: reported as `Kind::LoginHook` or `Kind::KeySet`.
            let connector = https::Connector::new(self.trusted.clone(), CONNECT_WITHIN);
            connector.map(|it| (it.clone(), it.client(self.kept_max))).map_err(|error| error.to_string())
        };
        self.client.get_or_init(make).as_ref()
    }

    fn request(&self, headers: &HeaderMap, json: Option<Bytes>) -> Request<Full<Bytes>> {
        const JSON: HeaderValue = HeaderValue::from_static("application/json");
        let mut request = Request::new(Full::new(json.clone().unwrap_or_default()));
        request.uri_mut().clone_from(&self.url);
        let agent = HeaderValue::from_static(concat!("carillon/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().extend([(header::USER_AGENT, agent), (header::ACCEPT, JSON)]);
        if json.is_some() {
            *request.method_mut() = Method::POST;
            request.headers_mut().insert(header::CONTENT_TYPE, JSON);
        }
        request.headers_mut().extend(headers.clone());
        request
    }
}
