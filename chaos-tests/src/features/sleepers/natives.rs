//! From level 9, a further app whose imported phones have no library, and one of which a webhook wakes.
//!
//! **Invariant.** Every push reaches every phone, and ends as sent for all of them.

use std::{collections::BTreeSet, fs};

use anyhow::{Context as _, Result};
use harness::{
    cluster::{Cluster, wait_until},
    mock_server::MockServer,
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::watch;
use wake_mocks::{Device, Kind, Mock};

use crate::{
    features::{RETRY_LIMIT, host, webhooks},
    phones,
};

pub(crate) const APP: &str = "natives";

#[derive(Debug)]
pub(super) struct Natives {
    devices: [Device; 2],
    /// The pushes whose wakes the webhook has got.
    posted: watch::Receiver<BTreeSet<u64>>,
    webhook: MockServer,
    files: TempDir,
    pushes: Vec<u64>,
}

impl Natives {
    /// Does what needs no level 9.
    pub(super) async fn prepare(cluster: &Cluster, mock: &Mock) -> Result<Self> {
        cluster.command(&["app", "create", APP]).await?;
        phones::set_services(cluster, mock, APP).await?;
        let (post, posted) = watch::channel(BTreeSet::new());
        let record = move |data: &Value| {
            let wakes = data["wakes"].as_array().into_iter().flatten();
            post.send_modify(|pushes| pushes.extend(wakes.filter_map(|wake| wake["push"].as_u64())));
        };
        let webhook = webhooks::listen(host(cluster), record);
        let (devices, files) = ([Kind::Fcm, Kind::Apns].map(|kind| mock.device(kind)), TempDir::new()?);
        let [fcm, apns] = devices.each_ref().map(Device::token);
        let table =
            format!("id,kind,token\nandroid,fcm,{fcm}\niphone,apns,{apns}\nhuawei,webhook,vendor:a\n");
        fs::write(files.path().join("devices.csv"), table)?;
        fs::write(files.path().join("secret"), format!("whsec_{}", "a".repeat(32)))?;
        Ok(Self { devices, posted, webhook, files, pushes: Vec::new() })
    }

    /// Sends a push whose wakes the next fault interrupts. The import is repeated, because a retired key voids addresses.
    pub(super) async fn push(&mut self, cluster: &Cluster) -> Result<()> {
        let [devices, secret] =
            ["devices.csv", "secret"].map(|name| self.files.path().join(name).display().to_string());
        if self.pushes.is_empty() {
            let account = ["--url", &self.webhook.url(), "--channel", "vendor=10", "--secret-file", &secret];
            command(cluster, &[&["wake", "set", "webhook"][..], &account].concat()).await?;
        }
        command(cluster, &["import", &devices]).await?;
        let key = format!("native-{}", self.pushes.len());
        let push =
            ["push", "--to", "all", "--title", &key, "--idempotency-key", &key, "--wake", "--over", "3s"];
        self.pushes.push(command(cluster, &push).await?["push"].as_u64().context("the push has no id")?);
        Ok(())
    }

    /// Waits until the invariant holds, and returns the number of wakes.
    pub(super) async fn wait_sent(&self, cluster: &Cluster) -> Result<usize> {
        let phones = self.devices.len() + 1;
        for push in &self.pushes {
            let id = push.to_string();
            let has_shown =
                |device: &Device| device.received().iter().any(|wake| wake.native()["carillon_id"] == id);
            wait_until(&format!("push {push} is sent to all native addresses"), RETRY_LIMIT, async || {
                let is_sent = command(cluster, &["status", &id]).await?["sent"] == phones;
                Ok((is_sent && self.devices.iter().all(has_shown) && self.posted.borrow().contains(push))
                    .then_some(()))
            })
            .await?;
        }
        Ok(self.pushes.len() * phones)
    }
}

async fn command(cluster: &Cluster, words: &[&str]) -> Result<Value> {
    cluster.command(&[words, &["--app", APP]].concat()).await
}
