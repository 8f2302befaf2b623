//! Turns on the features that a chaos run uses besides plain pushes, and runs their consumers.
//!
//! Messages that terminals publish to [`CHAT`] go to a shared subscription, over a bridge to mosquitto, into the event
//! stream and to a webhook. Messages come in over the same bridge, receipts go to a second webhook, some terminals log in
//! by password, an ACL rule forbids one topic, and pushes have labels. `Tenants` adds owners and a second app with a full backlog,
//! `Sleepers` adds wakes, inboxes, fallbacks and recall notices, `People` adds users, languages, local times and
//! quiet hours, and `Crowd` and `Inherited` add work that is done in steps.

mod bridge;
mod crowd;
mod events;
mod full_backlog;
mod inbox;
mod inherited;
mod intruder;
mod labels;
mod logins;
mod owners;
mod people;
mod second_app;
mod settings;
mod sleepers;
mod subscriber;
mod tenants;
mod user;
mod webhooks;

use std::{net::Ipv4Addr, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use tokio::task::JoinSet;

use self::{bridge::Bridge, events::Reader, subscriber::Subscriber, user::User};
pub(crate) use self::{
    bridge::wait_passed,
    crowd::{Crowd, Moment},
    inherited::Inherited,
    logins::check_guards,
    people::{APP as PEOPLE_APP, People},
    settings::Settings as ClusterSettings,
    sleepers::{APP as SLEEPERS_APP, LostPeriod, NATIVES_APP, Sleepers},
    tenants::Tenants,
};
use crate::{
    api::Api,
    evidence::{Terminal, now_ms},
    terminal::{CHAT, PASSWORD},
    world::World,
};
use harness::{cluster::Cluster, mock_server::MockServer, network};

/// The client ids of the members of the shared subscription.
const WORKERS: [&str; 3] = ["worker-1", "worker-2", "worker-3"];

/// Above the longest pause after a failed connection to a push service or a webhook.
const RETRY_LIMIT: Duration = Duration::from_secs(360);

/// The running programs. Dropping this ends them.
#[derive(Debug)]
pub(crate) struct Features {
    bridge: Bridge,
    events: Reader,
    webhooks: MockServer,
    _workers: JoinSet<()>,
}

/// Returns the address at which the nodes reach this process.
fn host(cluster: &Cluster) -> Ipv4Addr {
    if cluster.network.is_some() { network::own_address() } else { Ipv4Addr::LOCALHOST }
}

impl Features {
    /// Turns them on in a running cluster. The checks cover what is proposed after this returns.
    pub(crate) async fn start(
        cluster: &Cluster,
        api: &Arc<Api>,
        world: &Arc<World>,
        terminals: &[Terminal],
        seed: u64,
    ) -> Result<Self> {
        let host = host(cluster);
        logins::configure(cluster, world, terminals).await.context("logins")?;
        let webhooks = webhooks::start(cluster, world, host).await.context("webhooks")?;
        let events = Reader::start(cluster, api, world).await.context("events")?;
        let bridge = Bridge::start(cluster, world, host, seed).await.context("the bridge")?;
        let mut workers = JoinSet::new();
        for id in WORKERS {
            let worker = Subscriber {
                id,
                users: vec![User("", PASSWORD.to_owned())],
                addresses: user::addresses(cluster),
                filters: vec![format!("$share/workers/{CHAT}")],
                stays: Duration::MAX,
                received: |record, _| &mut record.shared,
            };
            worker.start(world, &mut workers).await?;
        }
        world.evidence().features.since_ms = Some(now_ms());
        Ok(Self { bridge, events, webhooks, _workers: workers })
    }

    /// No more messages come in over the bridge.
    pub(crate) async fn stop_publishing(&mut self) {
        self.bridge.stop_publishing().await;
    }

    /// When all is quiet: reads what is left to read.
    pub(crate) async fn finish(self, api: &Api, world: &World) -> Result<()> {
        // In this order, so that every event that was posted is read too.
        drop(self.webhooks);
        self.events.finish().await.context("events")?;
        labels::list(api, world).await.context("labels")
    }
}
