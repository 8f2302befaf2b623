//! Calls an edge's HTTP inbox, as woken code does.

use std::net::SocketAddrV4;

use anyhow::{Result, ensure};
use harness::{
    cluster::{READY_LIMIT, wait_until},
    http::{Request, Response},
};
use serde_json::Value;

/// Returns the body of a successful response.
pub(super) async fn call(edge: SocketAddrV4, secret: &str, route: &str, body: &str) -> Result<Value> {
    let response = send(edge, secret, route, body).await?;
    ensure!(response.status() == 200, "{route}: {response:?}");
    Ok(serde_json::from_slice(&response.body)?)
}

/// Returns the whole response, once the cluster is available.
pub(super) async fn send(edge: SocketAddrV4, secret: &str, route: &str, body: &str) -> Result<Response> {
    wait_until("the inbox responds", READY_LIMIT, async || {
        let response = Request::new(route).with_token(secret).with_body(body).send(edge, None).await?;
        Ok((response.status() != 503).then_some(response))
    })
    .await
}
