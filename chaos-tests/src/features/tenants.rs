//! The features from level 8 on: terminals with owners, a second app, an intruder who tries the ids of both, and from level 9
//! a full backlog.

use std::sync::Arc;

use anyhow::{Context, Result};
use cluster_proto::Level;
use tokio::task::JoinSet;

use super::{full_backlog::FullBacklog, intruder, owners, second_app, user::addresses};
use crate::{evidence::now_ms, world::World};
use harness::cluster::Cluster;

/// The running clients. Dropping this ends them.
#[derive(Debug)]
pub(crate) struct Tenants {
    probes: u64,
    full_backlog: Option<FullBacklog>,
    _clients: JoinSet<()>,
}

impl Tenants {
    pub(crate) async fn start(cluster: &Cluster, world: &Arc<World>, level: u32) -> Result<Self> {
        let mut clients = JoinSet::new();
        let attempts = [
            owners::start(cluster, world, &mut clients).await.context("owners")?,
            second_app::start(cluster, world, &mut clients).await.context("the second app")?,
        ];
        intruder::start(attempts.concat(), addresses(cluster), world, &mut clients).await?;
        world.evidence().features.tenants_since_ms = Some(now_ms());
        let full_backlog = match level >= Level::V0_4.number() {
            true => Some(FullBacklog::start(cluster).await.context("the full backlog")?),
            false => None,
        };
        Ok(Self { probes: 0, full_backlog, _clients: clients })
    }

    /// After the last fault, when all nodes are ready.
    pub(crate) async fn finish(&mut self, world: &World) -> Result<()> {
        match self.full_backlog.take() {
            Some(backlog) => backlog.finish(world).await,
            None => Ok(()),
        }
    }

    /// After each fault, when all nodes are ready.
    pub(crate) async fn probe(&mut self, cluster: &Cluster, world: &World) -> Result<()> {
        self.probes += 1;
        second_app::probe(cluster, world, self.probes).await.context("the second app")
    }
}
