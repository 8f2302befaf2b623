//! Drains and rolling upgrades: `docs/operate/drain.md` and `docs/operate/upgrade.md`.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_proto::Level;
use rand::seq::SliceRandom;
use tokio::time::sleep;

use crate::{
    features::Inherited,
    run::{Run, pick},
};
use harness::cluster::{READY_LIMIT, find_binary, wait_until};

/// Drains any node, restarts it, ends the drain and rebalances.
pub(super) async fn drain(run: &mut Run, lasts: Duration) -> Result<String> {
    let id = pick(run, |_| true)?;
    run.cluster.command(&["cluster", "drain", &id.to_string()]).await?;
    let node = run.cluster.node(id);
    node.stop().await?;
    sleep(lasts).await;
    node.start()?;
    run.cluster.command(&["cluster", "undrain", &id.to_string()]).await?;
    run.cluster.wait_ready().await?;
    run.cluster.command(&["cluster", "rebalance"]).await?;
    Ok(format!("node {id} was drained and restarted"))
}

/// Restarts the nodes with this program, one at a time and in any order, and waits until the level is raised.
pub(super) async fn upgrade(run: &mut Run) -> Result<String> {
    let binary = find_binary()?;
    let before = run.api.cluster_status().await?.level;
    let inherited = match before < Level::V0_4.number() {
        true => Some(Inherited::start(&run.cluster, &run.api).await.context("pushes before the upgrade")?),
        false => None,
    };
    let mut ids: Vec<u64> = run.cluster.nodes.iter().map(|node| node.id).collect();
    ids.shuffle(&mut run.rng);
    run.cluster.set_binary(&binary);
    for id in &ids {
        run.cluster.node(*id).restart().await?;
        run.cluster.wait_ready().await?;
    }
    let level = wait_until("the level is raised", READY_LIMIT, async || {
        let status = run.api.cluster_status().await?;
        let is_raised =
            status.upgrade.is_empty() && status.nodes.iter().all(|node| node.level <= status.level);
        Ok(is_raised.then_some(status.level))
    })
    .await?;
    if let Some(inherited) = inherited {
        inherited.finish(&run.api).await.context("the pushes from before the upgrade")?;
    }
    Ok(format!("nodes {ids:?} were restarted with this program, from level {before} to {level}"))
}
