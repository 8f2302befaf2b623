//! Empties data directories and fills disks. Follows `docs/operate/failures.md`.

use std::{
    fs::{self, File},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rand::RngExt;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tokio::time::sleep;

use super::members::members;
use crate::run::{Run, pick};
use harness::cluster::READY_LIMIT;

/// The reserve of the node whose disk fills is set so far below the free space.
const MARGIN: u64 = 512 << 20;
const POLL: Duration = Duration::from_millis(100);

/// Empties the node that bootstrapped the cluster, or any control node if the founder was removed.
pub(super) async fn empty_founder(run: &mut Run, lasts: Duration) -> Result<String> {
    let founder = run.cluster.founder;
    if run.cluster.nodes.iter().any(|node| node.id == founder) {
        empty(run, founder, lasts).await
    } else {
        empty_any(run, lasts).await
    }
}

pub(super) async fn empty_any(run: &mut Run, lasts: Duration) -> Result<String> {
    let id = pick(run, |node| node.control)?;
    empty(run, id, lasts).await
}

/// Half of the time, the node is killed while it catches up.
async fn empty(run: &mut Run, id: u64, lasts: Duration) -> Result<String> {
    let killed_after = run.rng.random::<bool>().then(|| lasts / 2);
    let node = run.cluster.node(id);
    node.stop().await?;
    node.empty().await?;
    node.start()?;
    let Some(after) = killed_after else { return Ok(format!("node {id} was emptied")) };
    sleep(after).await;
    node.check_alive()?;
    node.kill().await?;
    Ok(format!("node {id} was emptied, and killed {} ms after its start", after.as_millis()))
}

/// All nodes share a file system. So one voter gets a reserve just below the free space and takes the lead, and then a
/// file takes the difference. The node must hand over the lead, and become ready again when the file is deleted.
pub(super) async fn fill(run: &mut Run, lasts: Duration) -> Result<String> {
    let voters = members(run, "voter").await?;
    let id = pick(run, |node| voters.contains(&node.id))?;
    let ballast = run.cluster.dir().join("ballast");
    let reserve = free_bytes(run.cluster.dir())?.checked_sub(MARGIN).context("the disk is full already")?;
    let setting = format!("[storage]\ndisk_reserve = \"{reserve}B\"\n");
    run.cluster.node(id).add_config(&setting)?;
    run.cluster.node(id).restart().await?;
    run.cluster.command(&["cluster", "transfer-leader", &id.to_string()]).await?;
    let handed_over = wait_handed_over(run, id, &ballast, reserve).await;
    sleep(lasts).await;
    fs::remove_file(&ballast)?;
    let leader = handed_over?;
    // Other programs may have used up the margin.
    if free_bytes(run.cluster.dir())? > reserve + MARGIN / 2 {
        run.cluster.node(id).wait_for("/readyz", READY_LIMIT).await?;
    }
    let node = run.cluster.node(id);
    node.remove_config(&setting)?;
    node.stop().await?;
    Ok(format!("the disk of node {id} was full, and node {leader} became the leader"))
}

/// Keeps the free space below the reserve until the node is not ready and another leads. Returns that leader.
async fn wait_handed_over(run: &mut Run, id: u64, ballast: &Path, reserve: u64) -> Result<u64> {
    let file = File::create(ballast)?;
    let deadline = Instant::now() + READY_LIMIT;
    loop {
        let excess = (free_bytes(ballast)? + MARGIN / 2).saturating_sub(reserve);
        if excess > 0 {
            fallocate(&file, FallocateFlags::empty(), file.metadata()?.len(), excess)
                .context("fill the disk")?;
        }
        let is_ready = run.cluster.node(id).get("/readyz").await?.status() == 200;
        let leader = run.api.leader().await?;
        if leader != id && !is_ready {
            return Ok(leader);
        }
        ensure!(
            Instant::now() < deadline,
            "the disk of node {id} has been full for {READY_LIMIT:?}; node {leader} leads; ready: {is_ready}"
        );
        sleep(POLL).await;
    }
}

fn free_bytes(path: &Path) -> Result<u64> {
    let stat = statvfs(path)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}
