//! Sends concurrent single pushes over HTTP/JSON to all nodes, which merge them into bundles with several categories.
//!
//! **Invariant.** Each call gets the id of its own push. Both devices of the user receive that push with its metadata,
//! unless the user has opted out of its category.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use harness::cluster::Cluster;
use serde_json::{Value, json};
use standard_push::{Client, Server};
use tokio::task::JoinSet;

use super::{APP, TOPIC, command, device::Device};

const USER: &str = "hal";
const OPTED_OUT: &str = "sales";
/// A node merges calls while at least two others are in flight.
const CALLS_PER_NODE: usize = 8;
const TTL_MS: u64 = 86_400_000;

#[derive(Debug)]
pub(super) struct Burst {
    devices: [Device; 2],
    /// The id of each push of the last burst, by its text.
    pushes: BTreeMap<String, String>,
}

impl Burst {
    pub(super) async fn start(cluster: &Cluster) -> Result<Self> {
        let devices = ["desk", "car"].map(|id| Device::new(id, USER).with_metadata());
        let mut burst = Self { devices, pushes: BTreeMap::new() };
        burst.sign_in(cluster).await?;
        command(cluster, &format!("opt-out add --user {USER} --category {OPTED_OUT}")).await?;
        Ok(burst)
    }

    pub(super) async fn sign_in(&mut self, cluster: &Cluster) -> Result<()> {
        for device in &mut self.devices {
            device.sign_in(cluster).await?;
        }
        Ok(())
    }

    /// Returns when all pushes are accepted.
    pub(super) async fn send(&mut self, cluster: &Cluster, round: u32) -> Result<()> {
        let running = cluster.nodes.iter().filter(|node| node.is_running());
        let apis: Vec<String> = running.map(|node| node.at(node.ports.api).to_string()).collect();
        let nodes = apis.len();
        let server = Server::new(apis, &cluster.ca, &cluster.admin_token, APP)?;
        let mut calls = JoinSet::new();
        for number in 0..nodes * CALLS_PER_NODE {
            let text = format!("burst-{round}-{number}");
            let category = ["orders", "codes", OPTED_OUT][number / nodes % 3];
            if category != OPTED_OUT {
                self.devices.iter().for_each(|device| device.expect(text.clone()));
            }
            calls.spawn(push(Client::new(server.clone(), number), text, category));
        }
        self.pushes = calls.join_all().await.into_iter().collect::<Result<_>>()?;
        Ok(())
    }

    pub(super) async fn check(&self) -> Result<()> {
        for device in &self.devices {
            device.check().await?;
            self.pushes.iter().try_for_each(|(text, push)| device.check_id(text, push))?;
        }
        Ok(())
    }
}

/// Returns the text, and the id of its push.
async fn push(mut client: Client, text: String, category: &'static str) -> Result<(String, String)> {
    let request = json!({
        "app": APP,
        "audience": { "expression": format!("alias:{USER}") },
        "topic": TOPIC,
        "text": text,
        "category": category,
        "idempotencyKey": text,
        "ttlMs": TTL_MS,
    });
    let response = client.call("/v1/pushes", request.to_string().into()).await?;
    let response: Value = serde_json::from_slice(&response)?;
    let id = response["push"].as_str().with_context(|| format!("the response has no id: {response}"))?;
    Ok((text, id.to_owned()))
}
