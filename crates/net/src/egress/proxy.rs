//! The address and credentials of the egress proxy, and the `CONNECT` request that opens a tunnel through it.
//!
//! Plain HTTP is tunnelled too. If the proxy forwarded it, an error page of the proxy could pass for the response of a
//! webhook receiver or a login hook.

use std::{fmt, path::Path, str::FromStr, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{StatusCode, Uri};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, timeout_at},
};

use super::{Error, connect_directly};
use crate::{error_chain, is_loopback_host};

const HEAD_LEN_MAX: usize = 16 * 1024;
const HEADERS_MAX: usize = 100;
const CREDENTIALS_LEN_MAX: usize = 4096;

/// The address of an HTTP proxy, written as `http://HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proxy {
    host: String,
    port: u16,
}

/// A user name and password for Basic authentication, in base64.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials(String);

impl Credentials {
    /// Reads a file with the single line `USER:PASSWORD`. Errors do not quote the content.
    pub fn read(path: &Path) -> Result<Self, String> {
        let text =
            carillon_text::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        let line = text.trim();
        let is_one_line = line.len() <= CREDENTIALS_LEN_MAX && !line.contains(char::is_control);
        if !is_one_line || line.split_once(':').is_none_or(|(user, _)| user.is_empty()) {
            return Err(format!("{} must contain the single line USER:PASSWORD", path.display()));
        }
        Ok(Self(STANDARD.encode(line)))
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").finish_non_exhaustive()
    }
}

impl Proxy {
    pub(super) fn is_on_loopback(&self) -> bool {
        is_loopback_host(&self.host)
    }

    /// Returns a connection that the proxy relays to `target`, which is `HOST:PORT`.
    pub(super) async fn tunnel(
        &self,
        target: &str,
        credentials: Option<&Credentials>,
        within: Duration,
    ) -> Result<TcpStream, Error> {
        // Ends before the caller's own timeout, whose error would not name the proxy.
        let within = within * 3 / 4;
        let deadline = Instant::now() + within;
        let connected = timeout_at(deadline, connect_directly(&self.host, self.port, within)).await;
        let connected = connected
            .map_or_else(|_| Err("timed out".to_owned()), |it| it.map_err(|error| error_chain(&error)));
        let mut tcp =
            connected.map_err(|why| Error::Proxy(format!("cannot be reached (see egress.proxy): {why}")))?;
        let status = timeout_at(deadline, request(&mut tcp, target, credentials))
            .await
            .map_err(|_| {
                Error::Proxy(format!("opened no tunnel to the server within {} ms", within.as_millis()))
            })?
            .map_err(Error::Proxy)?;
        let advice = match status.as_u16() {
            200..=299 => return Ok(tcp),
            401 | 407 if credentials.is_some() => "it rejects the credentials in egress.credentials_file",
            401 | 407 => "it needs credentials, so set egress.credentials_file",
            403 | 405 => "allow CONNECT to this host and port there, or see egress.no_proxy",
            500..=599 => "it cannot reach the server",
            _ => "check that egress.proxy names an HTTP proxy",
        };
        Err(Error::Proxy(format!("responded with {status}: {advice}")))
    }
}

/// Sends `CONNECT`, and returns the status of the response. In TLS and HTTP the client speaks first, so no byte of the
/// server follows that response.
async fn request(
    tcp: &mut TcpStream,
    target: &str,
    credentials: Option<&Credentials>,
) -> Result<StatusCode, String> {
    let broken = |error: std::io::Error| format!("broke the connection: {}", error.kind());
    let not_http = || "sent a response that is not valid HTTP: check egress.proxy".to_owned();
    let authorization =
        credentials.map(|it| format!("Proxy-Authorization: Basic {}\r\n", it.0)).unwrap_or_default();
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{authorization}\r\n");
    tcp.write_all(request.as_bytes()).await.map_err(broken)?;
    let mut head = Vec::with_capacity(1024);
    while head.len() < HEAD_LEN_MAX {
        if tcp.read_buf(&mut head).await.map_err(broken)? == 0 {
            return Err("closed the connection without a response".to_owned());
        }
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut response = httparse::Response::new(&mut headers);
        if response.parse(&head).map_err(|_| not_http())?.is_complete() {
            return response.code.and_then(|code| StatusCode::from_u16(code).ok()).ok_or_else(not_http);
        }
    }
    Err(not_http())
}

impl FromStr for Proxy {
    type Err = String;

    /// An error is worded to follow the setting's name. It does not quote `text`, which may contain a password.
    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains('@') {
            return Err(
                "must not contain a user name or password: put them in `egress.credentials_file`".to_owned()
            );
        }
        let url = text.parse::<Uri>().ok().filter(|url| {
            url.scheme_str() == Some("http")
                && url.path_and_query().is_none_or(|rest| rest == "/")
                && !text.contains('#')
        });
        match url.as_ref().and_then(|url| url.host().zip(url.port_u16())) {
            Some((host, port @ 1..)) if !host.is_empty() => Ok(Self { host: host.to_ascii_lowercase(), port }),
            _ => Err("must be http://HOST:PORT, like http://proxy.example:3128; proxies that need TLS or SOCKS are not \
                      supported"
                .to_owned()),
        }
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}:{}", self.host, self.port)
    }
}
