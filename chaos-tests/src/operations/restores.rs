//! Restores, recoveries and rehearsals: `docs/backup.md`.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use rand::{Rng, seq::IndexedRandom};
use serde_json::Value;
use tokio::time::sleep;

use super::members::{grow, members};
use crate::{
    api::Api,
    cluster::{Cluster, Node, READY_LIMIT, Setup, wait_until},
    disturb::pick,
    evidence::now_ms,
    long_log::APPLIED,
    run::{Run, setup},
};

/// A backup file, the key that opens it, and the last push in it.
struct Backup {
    file: PathBuf,
    key: PathBuf,
    last_push: u64,
}

impl Backup {
    async fn take(cluster: &Cluster) -> Result<Self> {
        let (file, key) = (cluster.dir().join("carillon.backup"), cluster.dir().join("backup.key"));
        if key.exists() {
            fs::remove_file(&key)?;
        }
        let recipient = cluster.local_command(&["backup", "key", "--out", &key.to_string_lossy()]).await?;
        let take = ["backup", "--out", &file.to_string_lossy(), "--recipient", recipient.trim()];
        let last_push = last_push(&cluster.command(&take).await?)?;
        Ok(Self { file, key, last_push })
    }

    /// Fills the empty data directory of a node.
    async fn restore(&self, cluster: &mut Cluster, id: u64, options: &[&str]) -> Result<()> {
        let [file, key] = [&self.file, &self.key].map(|path| path.to_string_lossy());
        let arguments = [&["restore", "--from", &file, "--identity", &key], options].concat();
        let restored = last_push(&cluster.node(id).command(&arguments).await?)?;
        ensure!(
            restored == self.last_push,
            "the backup ends at push {}, its restore at {restored}",
            self.last_push
        );
        Ok(())
    }
}

/// A backup is taken, the load goes on, and all control nodes are lost. Any machine gets the backup.
pub(super) async fn restore(run: &mut Run, lasts: Duration) -> Result<String> {
    let complete_at_ms = now_ms();
    let backup = Backup::take(&run.cluster).await?;
    sleep(lasts).await;
    let ended_at_ms = lose_control_nodes(run, None).await?;
    let seeds: Vec<u64> = run.cluster.spares.iter().filter(|node| node.is_seed).map(|node| node.id).collect();
    let id = *seeds.choose(&mut run.rng).context("no machine that edges know")?;
    run.cluster.take_spare(id)?;
    backup.restore(&mut run.cluster, id, &[]).await?;
    let lost = run.roll_back(complete_at_ms, ended_at_ms, backup.last_push);
    Ok(format!("node {id} was restored without {lost} pushes; {}", start_new_cluster(run, id, lasts).await?))
}

/// All control nodes but one voter are lost. If that is a follower, it may have stopped some time before.
pub(super) async fn recover(run: &mut Run, lasts: Duration) -> Result<String> {
    let voters = members(run, "voter").await?;
    let id = pick(run, |node| node.is_seed && voters.contains(&node.id))?;
    let complete_at_ms = now_ms();
    wait_caught_up(run, id).await?;
    if run.api.leader().await? != id && run.rng.random() {
        run.cluster.node(id).kill().await?;
    }
    sleep(lasts).await;
    let ended_at_ms = lose_control_nodes(run, Some(id)).await?;
    let last_push = last_push(&run.cluster.node(id).command(&["recover"]).await?)?;
    let lost = run.roll_back(complete_at_ms, ended_at_ms, last_push);
    Ok(format!("node {id} was recovered without {lost} pushes; {}", start_new_cluster(run, id, lasts).await?))
}

/// A copy runs beside the cluster under another authority. It has the last push of its backup, and the cluster must
/// not notice it.
pub(super) async fn rehearse(run: &mut Run, lasts: Duration) -> Result<String> {
    let backup = Backup::take(&run.cluster).await?;
    let (dir, binary) = (run.cluster.dir().join("rehearsal"), run.cluster.binary().to_owned());
    let mut copy = Cluster::prepare(&dir, &Setup { control: 1, edges: 0, ..setup(&binary) }).await?;
    let has_option = copy.local_command(&["restore", "--help"]).await?.contains("--rehearsal");
    backup.restore(&mut copy, 1, has_option.then_some("--rehearsal").as_slice()).await?;
    copy.admin_token.clone_from(&run.cluster.admin_token);
    copy.heal()?;
    copy.wait_ready().await?;
    Api::new(&copy)?.status(backup.last_push).await.context("the copy")?;
    sleep(lasts).await;
    let panics = copy.panics()?;
    ensure!(panics.is_empty(), "the copy panicked: {panics:?}");
    copy.stop().await?;
    fs::remove_dir_all(dir)?;
    Ok(format!("a copy up to push {} ran beside the cluster", backup.last_push))
}

/// Until this node has applied everything that was answered until now.
async fn wait_caught_up(run: &mut Run, id: u64) -> Result<()> {
    let position = run.log_position().await?;
    let node = run.cluster.node(id);
    let has_applied = async || Ok((node.metric(APPLIED).await? >= position as f64).then_some(()));
    wait_until("the survivor catches up", READY_LIMIT, has_applied).await
}

/// Kills all control nodes at once, and empties all but the survivor. Returns when the last of them had ended.
async fn lose_control_nodes(run: &mut Run, survivor: Option<u64>) -> Result<u64> {
    let ids: Vec<u64> = run.cluster.nodes.iter().filter(|node| node.control).map(|node| node.id).collect();
    run.cluster.nodes.iter_mut().filter(|node| node.control).try_for_each(Node::strike)?;
    for id in &ids {
        run.cluster.node(*id).kill().await?;
    }
    let ended_at_ms = now_ms();
    for id in ids.into_iter().filter(|id| Some(*id) != survivor) {
        run.cluster.set_aside(id).await?;
    }
    Ok(ended_at_ms)
}

/// "Start the new cluster". Half of the time its only node is killed once before others join.
async fn start_new_cluster(run: &mut Run, id: u64, lasts: Duration) -> Result<String> {
    run.cluster.founder = id;
    run.cluster.heal()?;
    if run.rng.random() {
        sleep(lasts / 2).await;
        run.cluster.node(id).check_alive()?;
        run.cluster.node(id).kill().await?;
        run.cluster.heal()?;
    }
    run.cluster.wait_ready().await?;
    grow(run).await
}

fn last_push(summary: &Value) -> Result<u64> {
    summary["last_push"].as_u64().with_context(|| format!("no last push in {summary}"))
}
