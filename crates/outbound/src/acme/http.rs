//! Sends the requests of `instant-acme` through the node's outbound connector, with bounds on time and size.

use std::{pin::Pin, sync::Arc, time::Duration};

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http::{
    Method, Request, Response, StatusCode, Uri,
    header::{RETRY_AFTER, USER_AGENT},
};
use http_body_util::{BodyExt as _, Full, Limited};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use net::{https, pem::CaSource};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::timeout;

use super::schedule::RETRY_AFTER_MAX;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Many times the size of a certificate chain.
const RESPONSE_LEN_MAX: usize = 64 * 1024;

/// The HTTP client of one attempt. Clones share their state.
#[derive(Clone, Debug)]
pub(super) struct Http {
    client: https::Client,
    retry_after: Arc<Mutex<Option<Duration>>>,
}

impl Http {
    pub(super) fn new(ca: Option<&CaSource>) -> anyhow::Result<Self> {
        // Health: reported as `Kind::Acme`.
        let client = https::trusting(ca, CONNECT_TIMEOUT).context("acme.ca")?;
        Ok(Self { client, retry_after: Arc::default() })
    }

    /// Returns the pause that the CA asked for when it last refused a request.
    pub(super) fn retry_after(&self) -> Option<Duration> {
        *self.retry_after.lock()
    }

    /// Checks that the CA responds with a directory.
    pub(super) async fn fetch_directory(&self, url: &str) -> anyhow::Result<()> {
        let request = Request::get(url).header(USER_AGENT, "carillon").body(Full::default())?;
        self.send(request).await.map(drop)
    }

    async fn send(&self, request: Request<Full<Bytes>>) -> anyhow::Result<Response<Bytes>> {
        let host = request.uri().host().unwrap_or_default().to_owned();
        ensure!(request.uri().scheme_str() == Some("https"), "the CA has named a URL at {host} without TLS");
        // All other requests of ACME use POST or HEAD.
        let is_directory = request.method() == Method::GET;
        let exchange = async {
            let response = self.client.request(request).await;
            let (head, body) =
                response.map_err(|error| anyhow!("{}", net::error_chain(&error)))?.into_parts();
            let body =
                Limited::new(body, RESPONSE_LEN_MAX).collect().await.map_err(|error| anyhow!("{error}"))?;
            anyhow::Ok(Response::from_parts(head, body.to_bytes()))
        };
        let received =
            timeout(REQUEST_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(anyhow!("no response")));
        let mut response = received.with_context(|| format!("cannot reach the CA at {host}"))?;
        let pause = net::retry_after::up_to(response.headers(), RETRY_AFTER_MAX);
        if [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE].contains(&response.status()) {
            *self.retry_after.lock() = pause;
        }
        // The library adds this header to the time without checking for an overflow.
        response.headers_mut().remove(RETRY_AFTER);
        if let Some(pause) = pause {
            response.headers_mut().insert(RETRY_AFTER, pause.as_secs().max(1).into());
        }
        check(&response, is_directory).with_context(|| format!("the CA at {host}"))?;
        Ok(response)
    }
}

impl HttpClient for Http {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let this = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let sent = this.send(Request::from_parts(head, Full::new(body.to_bytes()))).await;
            let (parts, body) = sent.map_err(|error| Error::Other(format!("{error:#}").into()))?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}

/// Refuses what the library would report unclearly, and a `newNonce` that is no URL, on which it would panic.
fn check(response: &Response<Bytes>, is_directory: bool) -> anyhow::Result<()> {
    let (status, json) =
        (response.status(), serde_json::from_slice::<Value>(response.body()).unwrap_or_default());
    ensure!(status.is_success() || (json.is_object() && !is_directory), "the response has status {status}");
    let has_nonce_url = json["newNonce"].as_str().is_some_and(|url| url.parse::<Uri>().is_ok());
    ensure!(has_nonce_url || !is_directory, "the response is not an ACME directory: correct acme.directory");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_usable_directory_and_refusals_in_json_reach_the_library() {
        let passes = |status: u16, body: &'static str, is_directory| {
            check(&Response::builder().status(status).body(Bytes::from(body)).unwrap(), is_directory).is_ok()
        };
        assert!(passes(200, r#"{"newNonce": "https://localhost/nonce"}"#, true));
        for body in [r#"{"newNonce": "no url"}"#, "{}", "[1]", "<html>", ""] {
            assert!(!passes(200, body, true), "{body}");
        }
        assert!(passes(200, "", false) && passes(429, r#"{"detail": "later"}"#, false));
        assert!(!passes(502, "<html>", false) && !passes(404, "{}", true));
    }
}
