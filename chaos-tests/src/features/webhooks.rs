//! The HTTP server that receives webhooks.

use std::{net::Ipv4Addr, sync::Arc};

use anyhow::Result;
use base64::{Engine, prelude::BASE64_STANDARD};
use harness::{cluster::Cluster, http::Response, mock_server::MockServer};
use serde_json::{Value, json};

use crate::{
    evidence::{Key, Posted, Record, Terminal, now_ms},
    world::World,
};

/// Receives the events and receipts of the first app.
pub(super) async fn start(cluster: &Cluster, world: &Arc<World>, host: Ipv4Addr) -> Result<MockServer> {
    let world = world.clone();
    let receiver = listen(host, move |data| record(data, &mut world.evidence().features));
    cluster.command(&["webhook", "set", &receiver.url(), "--expand", "--state", "delivered"]).await?;
    cluster.command(&["webhook", "set", &receiver.url(), "--events"]).await?;
    Ok(receiver)
}

/// Passes the `data` of each post to `record`, and then confirms the post and accepts its wakes.
pub(super) fn listen(host: Ipv4Addr, record: impl Fn(&Value) + Send + 'static) -> MockServer {
    MockServer::unrecorded(host, move |request| {
        let data = &request.json()["data"];
        record(data);
        let accept = |wake: &Value| json!({ "key": wake["key"], "result": "accepted" });
        let results: Value = items(&data["wakes"]).map(accept).collect();
        Some(Response::new(200).with_body(json!({ "results": results }).to_string()))
    })
}

fn record(data: &Value, record: &mut Record) {
    for event in items(&data["events"]) {
        let payload = event["payload"].as_str().and_then(|payload| BASE64_STANDARD.decode(payload).ok());
        let posted = Posted { key: payload.and_then(|payload| Key::from_payload(&payload)), at_ms: now_ms() };
        record.posted.entry(event["id"].as_u64().unwrap_or_default()).or_insert(posted);
    }
    for receipt in items(&data["receipts"]).filter(|receipt| receipt["state"] == "delivered") {
        let terminals = items(&receipt["ids"]).filter_map(|id| Terminal::from_id(id.as_str()?));
        record.receipts.entry(receipt["push"].as_u64().unwrap_or_default()).or_default().extend(terminals);
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
