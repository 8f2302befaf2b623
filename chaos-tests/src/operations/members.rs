//! Control nodes are added, promoted and removed: "Add and remove nodes" in `docs/operate/deploy-manually.md`.

use std::time::Duration;

use anyhow::{Context, Result};
use harness::cluster::{READY_LIMIT, wait_until};
use rand::{RngExt, seq::IndexedRandom};
use tokio::time::sleep;

use crate::{
    long_log,
    run::{Run, pick},
};

/// No operation leaves fewer.
const VOTERS_MIN: usize = 3;
/// A single voter writes so many entries before others join. A node that later replays the log then spends some time
/// in the membership of that one voter. They stay below the 16 MiB from which nodes purge a log that exceeds their tables:
/// after that, a node gets a snapshot and replays nothing.
const LONE_ENTRIES: usize = 12;
const LONE_ENTRY_LEN: usize = 1_000_000;

/// Adds a learner, which stays one until a later operation promotes it.
pub(super) async fn add(run: &mut Run) -> Result<String> {
    if run.cluster.spares.is_empty() {
        let removed = remove(run, Duration::ZERO).await?;
        return Ok(format!("{removed}; node {} was added", add_learner(run).await?));
    }
    Ok(format!("node {} was added", add_learner(run).await?))
}

pub(super) async fn promote(run: &mut Run) -> Result<String> {
    if members(run, "learner").await?.is_empty() {
        add(run).await?;
    }
    Ok(format!("node {} was promoted", add_voter(run).await?))
}

/// Removes any control node, also the leader, after replacing it if too few voters would remain.
pub(super) async fn remove(run: &mut Run, lasts: Duration) -> Result<String> {
    let id = pick(run, |node| node.control)?;
    let voters = members(run, "voter").await?;
    if voters.contains(&id) && voters.len() <= VOTERS_MIN {
        add_voter(run).await?;
    }
    if run.rng.random() {
        run.cluster.command(&["cluster", "drain", &id.to_string()]).await?;
        run.cluster.command(&["cluster", "remove", &id.to_string()]).await?;
        run.cluster.set_aside(id).await?;
        run.cluster.command(&["cluster", "undrain", &id.to_string()]).await?;
        return Ok(format!("node {id} was drained and removed"));
    }
    run.cluster.set_aside(id).await?;
    sleep(lasts).await;
    run.cluster.command(&["cluster", "remove", &id.to_string()]).await?;
    Ok(format!("node {id} was lost and removed"))
}

/// From one voter to three.
pub(super) async fn grow(run: &mut Run) -> Result<String> {
    let mut written = 0;
    while written < LONE_ENTRIES {
        written += long_log::add(&run.api, LONE_ENTRIES - written, LONE_ENTRY_LEN).await?;
    }
    let mut added = Vec::new();
    while members(run, "voter").await?.len() < VOTERS_MIN {
        added.push(add_voter(run).await?);
    }
    Ok(format!("nodes {added:?} joined node {}", run.cluster.founder))
}

/// The ids of the members of this kind: `voter` or `learner`.
pub(super) async fn members(run: &Run, kind: &str) -> Result<Vec<u64>> {
    let nodes = run.api.cluster_status().await?.nodes.into_iter();
    Ok(nodes.filter(|node| node.member == kind).filter_map(|node| Some(node.node?.id)).collect())
}

/// Promotes a learner, which is added first if there is none.
async fn add_voter(run: &mut Run) -> Result<u64> {
    let id = match members(run, "learner").await?.first() {
        Some(id) => *id,
        None => add_learner(run).await?,
    };
    run.cluster.command(&["cluster", "promote", &id.to_string()]).await?;
    Ok(id)
}

async fn add_learner(run: &mut Run) -> Result<u64> {
    let id = run.cluster.spares.choose(&mut run.rng).context("no spare machine")?.id;
    let node = run.cluster.take_spare(id)?;
    node.start()?;
    node.wait_live().await?;
    let described = node.described();
    // If the node was killed a moment ago, the leader's connection to its last process has not timed out yet.
    let is_stale = |error: &str| error.contains("did not respond in time") || error.contains(" broke: ");
    let add = async || match run.cluster.command(&["cluster", "add", "--node", &described]).await {
        Err(error) if is_stale(&error.to_string()) => Ok(None),
        result => Ok(Some(result)),
    };
    wait_until("the new node responds to the leader", READY_LIMIT, add).await??;
    Ok(id)
}
