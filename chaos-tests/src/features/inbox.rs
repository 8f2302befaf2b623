//! Calls an edge's HTTP inbox, as woken code does.

use std::net::SocketAddrV4;

use anyhow::{Context as _, Result};
use harness::cluster::{READY_LIMIT, wait_until};
use serde_json::Value;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

/// Returns the body of a successful response.
pub(super) async fn call(edge: SocketAddrV4, secret: &str, route: &str, body: &str) -> Result<Value> {
    let response = send(edge, secret, route, body).await?;
    let parts = response.split_once("\r\n\r\n").filter(|(head, _)| head.starts_with("HTTP/1.1 200"));
    Ok(serde_json::from_str(parts.with_context(|| format!("{route}: {response}"))?.1)?)
}

/// Returns the whole response, once the cluster is available.
pub(super) async fn send(edge: SocketAddrV4, secret: &str, route: &str, body: &str) -> Result<String> {
    let len = body.len();
    let request = format!(
        "{route} HTTP/1.1\r\nHost: edge\r\nAuthorization: Bearer {secret}\r\nContent-Length: {len}\r\n\r\n{body}"
    );
    wait_until("the inbox responds", READY_LIMIT, async || {
        let (mut stream, mut response) = (TcpStream::connect(edge).await?, String::new());
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await?;
        Ok((!response.starts_with("HTTP/1.1 503")).then_some(response))
    })
    .await
}
