//! A phone that uses its inbox after each fault. It reports only the pushes that woke it, so a push is delivered only if
//! no wake was lost.

use std::{collections::BTreeSet, net::SocketAddrV4};

use anyhow::{Context as _, Result, ensure};
use harness::{
    back_end::BackEnd,
    cluster::{Cluster, READY_LIMIT, wait_until},
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use wake_mocks::{Device, Script};

use super::{APP, id_of, wakes::Wakes};
use crate::{api::Api, faults::Fault, phones};

#[derive(Debug)]
pub(super) struct Phone {
    id: String,
    device: Device,
    /// Its service takes every wake without responding, which provokes repetitions.
    loses_responses: bool,
    secret: String,
    wakes: Wakes,
}

impl Phone {
    pub(super) fn new(id: String, device: Device, loses_responses: bool) -> Self {
        if loses_responses {
            device.always(Script::AcceptAndBreak);
        }
        Self { id, device, loses_responses, secret: String::new(), wakes: Wakes::default() }
    }

    pub(super) async fn register(&mut self, cluster: &Cluster) -> Result<()> {
        self.secret = phones::register(&BackEnd::new(cluster)?, APP, &self.id, &self.device).await?;
        Ok(())
    }

    pub(super) fn expect(&mut self, push: u64, term: u64, fault: Fault) {
        // After these, no leader that still runs has missed a response.
        let only_ends_processes = matches!(
            fault,
            Fault::KillLeader | Fault::KillFollower | Fault::KillEdge | Fault::KillAll | Fault::StopLeader
        );
        self.wakes.expect(push, term, self.loses_responses || !only_ends_processes);
    }

    pub(super) fn missing(&self) -> Vec<String> {
        self.wakes.missing(&self.id, &self.woken_by())
    }

    pub(super) fn violations(&self) -> Vec<String> {
        self.wakes.violations(&self.id, &self.woken_by())
    }

    fn woken_by(&self) -> Vec<u64> {
        self.device.received().iter().filter_map(|wake| id_of(&wake.envelope)).collect()
    }

    pub(super) async fn use_inbox(&mut self, edge: SocketAddrV4, api: &Api) -> Result<()> {
        let reported = self.wakes.reported();
        let new = &BTreeSet::from_iter(self.woken_by()) - &reported;
        let page = self.call(edge, "GET /inbox", "").await?;
        let owed: BTreeSet<_> = page["pushes"].as_array().into_iter().flatten().filter_map(id_of).collect();
        ensure!(owed.is_superset(&new), "the inbox has {owed:?}, but {new:?} are not reported");
        ensure!(owed.is_disjoint(&reported), "the inbox has reported pushes among {owed:?}");
        if !new.is_empty() {
            let report = json!({ "delivered": new.iter().map(u64::to_string).collect::<Vec<_>>() });
            self.call(edge, "POST /inbox:report", &report.to_string()).await?;
            let term = api.cluster_status().await?.term;
            new.into_iter().for_each(|push| self.wakes.note_reported(push, term));
        }
        Ok(())
    }

    async fn call(&self, edge: SocketAddrV4, route: &str, body: &str) -> Result<Value> {
        let (secret, len) = (&self.secret, body.len());
        let request = format!(
            "{route} HTTP/1.1\r\nHost: edge\r\nAuthorization: Bearer {secret}\r\nContent-Length: {len}\r\n\r\n{body}"
        );
        wait_until("the inbox responds", READY_LIMIT, async || {
            let (mut stream, mut response) = (TcpStream::connect(edge).await?, String::new());
            stream.write_all(request.as_bytes()).await?;
            stream.read_to_string(&mut response).await?;
            if response.starts_with("HTTP/1.1 503") {
                return Ok(None);
            }
            let parts = response.split_once("\r\n\r\n").filter(|(head, _)| head.starts_with("HTTP/1.1 200"));
            Ok(Some(serde_json::from_str(parts.with_context(|| format!("{route}: {response}"))?.1)?))
        })
        .await
    }
}
