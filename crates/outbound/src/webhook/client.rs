//! Validates webhook URLs, and sends one signed POST request.
//!
//! Only administrators set URLs, and the requests come from inside the operator's network: a receiver may be any host that
//! `webhook.allow_hosts` allows. Redirects are not followed, so a receiver cannot send the request elsewhere, and only the
//! status of a response is reported to users. `Retry-After` is honoured, up to a limit.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full, Limited};
use net::{https, pem::CaSource, retry_after};
use raft_store::{MachineClock as _, SystemClock};

use super::{batch::Post, sign::Signer};

const URL_LEN_MAX: usize = 2_048;
/// A response body is read up to this size, so that the connection can be reused. A larger body closes the connection.
const ANSWER_LEN_MAX: usize = 64 * 1024;

/// Parses a webhook URL. It must use `https`, or `http` to a loopback host, or to any host if `allow_http` is set.
pub fn check_url(text: &str, allow_http: bool) -> Result<Uri, String> {
    if text.is_empty() || text.len() > URL_LEN_MAX {
        return Err(format!("must be 1 to {URL_LEN_MAX} bytes long"));
    }
    let uri: Uri = text.parse().map_err(|error| format!("not a valid URL: {error}"))?;
    let host = uri
        .host()
        .filter(|host| !host.is_empty())
        .ok_or("the URL has no host: expected https://HOST/PATH")?;
    if uri.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return Err("must not contain a user name or password".to_owned());
    }
    match uri.scheme_str() {
        Some("https") => Ok(uri),
        Some("http") if allow_http || net::is_loopback_host(host) => Ok(uri),
        Some("http") => {
            Err("plain http is allowed only to loopback hosts: use https, or ask the cluster's operator to set webhook.allow_http"
                .to_owned())
        }
        _ => Err("must begin with https:// (or http://)".to_owned()),
    }
}

/// The outcome of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Taken,
    /// 410: the receiver wants no more requests.
    Gone,
    /// 429 or 503 with `Retry-After`: the error text and the requested delay.
    Later(String, Duration),
    /// 413, with the error text. A smaller request may be accepted.
    TooLarge(String),
    /// Any other status, or no response, with the error text.
    Failed(String),
}

impl Answer {
    fn of(status: StatusCode, retry_after: Option<Duration>) -> Self {
        match (status, retry_after) {
            (status, _) if status.is_success() => Self::Taken,
            (StatusCode::GONE, _) => Self::Gone,
            (StatusCode::PAYLOAD_TOO_LARGE, _) => Self::TooLarge(format!(
                "the receiver responded with {status}: raise its limit on request size"
            )),
            (StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE, Some(pause)) => Self::Later(
                format!(
                    "the receiver responded with {status} and asked for a retry in {} s",
                    pause.as_secs()
                ),
                pause,
            ),
            (status, _) if status.is_redirection() => {
                Self::Failed(format!("the receiver responded with {status}: redirects are not followed"))
            }
            (status, _) => Self::Failed(format!("the receiver responded with {status}")),
        }
    }
}

/// What a receiver has responded.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) retry_after: Option<Duration>,
    /// Empty if it was too long, or was cut off.
    pub(crate) body: Bytes,
}

/// Why a request has no response.
#[derive(Debug)]
pub(crate) struct NoReply {
    pub(crate) why: String,
    pub(crate) may_have_arrived: bool,
}

/// The HTTP client for webhooks. Cheap to clone; connections are shared, and kept for a while.
#[derive(Clone)]
pub(super) struct Client {
    inner: https::Client,
    timeout: Duration,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

impl Client {
    /// Trusts the system's CAs and those in `ca`.
    pub(super) fn new(ca: Option<&CaSource>, timeout: Duration) -> anyhow::Result<Self> {
        // Health: reported as `Kind::ReceiptWebhook`, `Kind::EventWebhook` or `Kind::FallbackWebhook`.
        let inner = https::trusting(ca, timeout).context("`webhook.ca`")?;
        Ok(Self { inner, timeout })
    }

    /// Makes one attempt.
    pub(super) async fn post(&self, url: &Uri, signer: &Signer, post: &Post) -> Answer {
        match self.exchange(url, signer, &post.id, &post.body).await {
            Ok(reply) => Answer::of(reply.status, reply.retry_after),
            Err(NoReply { why, .. }) => Answer::Failed(why),
        }
    }

    pub(super) async fn exchange(
        &self,
        url: &Uri,
        signer: &Signer,
        id: &str,
        body: &Bytes,
    ) -> Result<Reply, NoReply> {
        let tried = tokio::time::timeout(self.timeout, self.send(url, signer, id, body));
        tried.await.unwrap_or_else(|_| {
            Err(NoReply {
                why: format!("no response within {} ms", self.timeout.as_millis()),
                may_have_arrived: true,
            })
        })
    }

    async fn send(&self, url: &Uri, signer: &Signer, id: &str, body: &Bytes) -> Result<Reply, NoReply> {
        let now = SystemClock.read().wall_ms / 1_000;
        let request = Request::builder()
            .method(Method::POST)
            .uri(url)
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, concat!("carillon/", env!("CARGO_PKG_VERSION")))
            .header("webhook-id", id)
            .header("webhook-timestamp", now)
            .header("webhook-signature", signer.sign(id, now, body))
            .body(Full::new(body.clone()))
            .map_err(|error| NoReply { why: error.to_string(), may_have_arrived: false })?;
        let answer = self.inner.request(request).await;
        let answer = answer.map_err(|error| NoReply {
            why: net::error_chain(&error),
            may_have_arrived: !error.is_connect(),
        })?;
        let (head, body) = answer.into_parts();
        let body = Limited::new(body, ANSWER_LEN_MAX)
            .collect()
            .await
            .map(|body| body.to_bytes())
            .unwrap_or_default();
        Ok(Reply { status: head.status, retry_after: retry_after::of(&head.headers), body })
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, io::Write as _, sync::Arc};

    use http_body_util::Empty;
    use hyper::{server::conn::http1, service::service_fn};
    use hyper_util::rt::TokioIo;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::webhook::Secret;

    #[test]
    fn http_is_for_this_machine_unless_the_config_allows_it() {
        for url in [
            "https://example.org/hook?a=b",
            "http://127.0.0.1:8080/",
            "http://localhost/x",
            "http://[::1]:1/",
        ] {
            assert!(check_url(url, false).is_ok(), "{url}");
        }
        assert!(check_url("http://10.0.0.1/", false).expect_err("refused").contains("webhook.allow_http"));
        assert!(check_url("http://localhost.example.org/", false).is_err());
        assert!(check_url("http://10.0.0.1/", true).is_ok());
    }

    #[test]
    fn what_is_no_url_is_refused_with_a_reason() {
        let long = format!("https://example.org/{}", "x".repeat(URL_LEN_MAX));
        let wrong = [
            ("", "bytes"),
            ("example.org", "begin with"),
            ("/path", "no host"),
            ("ftp://example.org/", "begin with"),
            ("https://user:secret@example.org/", "user name"),
            ("https://exa mple.org/", "not a valid URL"),
            (long.as_str(), "bytes"),
        ];
        for (url, why) in wrong {
            let told = check_url(url, true).expect_err(url);
            assert!(told.contains(why), "{url}: {told}");
        }
    }

    #[test]
    fn only_too_many_requests_and_unavailable_are_asked_again_when_they_say() {
        let pause = Some(Duration::from_secs(30));
        for status in [StatusCode::TOO_MANY_REQUESTS, StatusCode::SERVICE_UNAVAILABLE] {
            assert!(matches!(Answer::of(status, pause), Answer::Later(_, later) if Some(later) == pause));
            assert!(matches!(Answer::of(status, None), Answer::Failed(_)));
        }
        assert!(matches!(Answer::of(StatusCode::FOUND, pause), Answer::Failed(_)));
        assert_eq!(Answer::of(StatusCode::GONE, pause), Answer::Gone);
        assert_eq!(Answer::of(StatusCode::NO_CONTENT, pause), Answer::Taken);
    }

    #[tokio::test]
    async fn a_receiver_is_called_over_tls_if_its_authority_is_known() {
        let pair = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).expect("certificate");
        let address = serve(&pair).await;
        let mut ca = tempfile::NamedTempFile::new().expect("file");
        ca.write_all(pair.cert.pem().as_bytes()).expect("write");
        let url = check_url(&format!("https://localhost:{}/hook", address.port()), false).expect("url");
        let post = Post { id: "rcpt_1".to_owned(), body: "{}".into() };
        let post = async |ca: Option<&CaSource>| {
            let client = Client::new(ca, Duration::from_secs(20)).expect("client");
            client.post(&url, &Secret(vec![7; 32]).into(), &post).await
        };
        assert_eq!(post(Some(&ca.path().to_owned().into())).await, Answer::Taken);
        let Answer::Failed(why) = post(None).await else { panic!("a certificate of nobody was trusted") };
        assert!(why.contains("certificate"), "{why}");
        let missing = Client::new(Some(&CaSource::File("/nowhere/ca.pem".into())), Duration::from_secs(1));
        assert!(missing.expect_err("no file").to_string().contains("webhook.ca"));
    }

    #[tokio::test]
    async fn a_receiver_that_does_not_answer_is_given_up_in_time() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let url = format!("http://{}/", listener.local_addr().expect("address"));
        let url = check_url(&url, false).expect("url");
        let client = Client::new(None, Duration::from_millis(50)).expect("client");
        let post = Post { id: "rcpt_1".to_owned(), body: "{}".into() };
        let answer = client.post(&url, &Secret(vec![7; 32]).into(), &post).await;
        assert_eq!(answer, Answer::Failed("no response within 50 ms".to_owned()));
    }

    /// Answers one request after the other with 204, over TLS.
    async fn serve(pair: &rcgen::CertifiedKey<rcgen::KeyPair>) -> std::net::SocketAddr {
        let key = PrivateKeyDer::try_from(pair.signing_key.serialize_der()).expect("key");
        let tls = rustls::ServerConfig::builder_with_provider(net::provider())
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![pair.cert.der().clone()], key)
            .expect("certificate");
        let acceptor = TlsAcceptor::from(Arc::new(tls));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("address");
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // A client that does not trust it hangs up.
                let Ok(stream) = acceptor.accept(stream).await else { continue };
                let service = service_fn(|_| async {
                    let answer = http::Response::builder().status(204).body(Empty::<Bytes>::new());
                    Ok::<_, Infallible>(answer.expect("answer"))
                });
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        address
    }
}
