//! The HTTP server that receives webhooks.

use std::{net::Ipv4Addr, sync::Arc};

use anyhow::Result;
use base64::{Engine, prelude::BASE64_STANDARD};
use http_body_util::BodyExt;
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};

use crate::{
    evidence::{Key, Posted, Record, Terminal, now_ms},
    world::World,
};
use harness::cluster::Cluster;

#[derive(Debug)]
pub(super) struct Receiver {
    pub(super) url: String,
    task: JoinSet<()>,
}

impl Receiver {
    /// Receives the events and receipts of the first app.
    pub(super) async fn start(cluster: &Cluster, world: &Arc<World>, host: Ipv4Addr) -> Result<Self> {
        let world = world.clone();
        let receiver = Self::listen(host, move |data| record(data, &mut world.evidence().features)).await?;
        cluster.command(&["webhook", "set", &receiver.url, "--expand", "--state", "delivered"]).await?;
        cluster.command(&["webhook", "set", &receiver.url, "--events"]).await?;
        Ok(receiver)
    }

    /// Passes the `data` of each post to `record`, and then confirms the post and accepts its wakes.
    pub(super) async fn listen(
        host: Ipv4Addr,
        record: impl Fn(&Value) + Send + Sync + 'static,
    ) -> Result<Self> {
        let listener = TcpListener::bind((host, 0)).await?;
        let url = format!("http://{}/", listener.local_addr()?);
        let mut task = JoinSet::new();
        task.spawn(serve(listener, Arc::new(record)));
        Ok(Self { url, task })
    }

    pub(super) async fn stop(mut self) {
        self.task.shutdown().await;
    }
}

async fn serve(listener: TcpListener, record: Arc<impl Fn(&Value) + Send + Sync + 'static>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let record = record.clone();
        let service = service_fn(move |request| receive(request, record.clone()));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn receive(request: Request<Incoming>, record: Arc<impl Fn(&Value)>) -> Result<Response<String>> {
    let post: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    record(&post["data"]);
    let accept = |wake: &Value| json!({ "key": wake["key"], "result": "accepted" });
    Ok(Response::new(
        json!({ "results": items(&post["data"]["wakes"]).map(accept).collect::<Value>() }).to_string(),
    ))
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
