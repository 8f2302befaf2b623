//! Takes backups, and runs restores that must not affect the running cluster. Follows `docs/operate/backup-restore.md`.

use std::{fs, path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::time::sleep;

use super::members::members;
use crate::{
    api::Api,
    features::{Crowd, Moment},
    run::{Run, setup},
};
use harness::cluster::{Cluster, Node, READY_LIMIT, Setup};

/// Of a node that is fenced, or that finds the cluster which it would replace running.
const EXIT_FENCED: i32 = 4;

/// A backup file, the key that opens it, and the last push in it.
pub(super) struct Backup {
    file: String,
    key: String,
    pub(super) last_push: u64,
    log_index: u64,
}

impl Backup {
    pub(super) async fn take(cluster: &Cluster) -> Result<Self> {
        let [file, key] = ["carillon.backup", "backup.key"].map(|name| cluster.dir().join(name));
        if key.exists() {
            fs::remove_file(&key)?;
        }
        let [file, key] = [file, key].map(|path: PathBuf| path.display().to_string());
        let recipient = cluster.local_command(&["backup", "key", "--out", &key]).await?;
        let summary = cluster.command(&["backup", "--out", &file, "--recipient", recipient.trim()]).await?;
        let log_index = summary["log_index"].as_u64().context("the summary has no log index")?;
        Ok(Self { file, key, last_push: last_push(&summary)?, log_index })
    }

    /// Fills the empty data directory of a node, with its config and this option.
    pub(super) async fn restore(&self, node: &mut Node, option: Option<&str>) -> Result<()> {
        let restored = last_push(&node.command(&[&self.arguments(), option.as_slice()].concat()).await?)?;
        ensure!(
            restored == self.last_push,
            "the backup ends at push {}, its restore at {restored}",
            self.last_push
        );
        Ok(())
    }

    fn arguments(&self) -> [&str; 5] {
        ["restore", "--from", &self.file, "--identity", &self.key]
    }
}

/// Runs a copy beside the cluster, under another CA. The copy has the last push from before its backup, finishes the
/// steps that the backup interrupted, and must not affect the cluster.
pub(super) async fn rehearse(run: &mut Run, lasts: Duration) -> Result<String> {
    let (_, push) = run.world().evidence().kept_ids().next_back().context("no push was accepted")?;
    let backup = Backup::take(&run.cluster).await?;
    run.moment = Some(Moment::LogIndex(backup.log_index));
    let dir = run.cluster.dir().join("rehearsal");
    let binary = run.cluster.binary().to_owned();
    let mut copy = Cluster::prepare(&dir, &Setup { control: 1, edges: 0, ..setup(&binary) }).await?;
    let option = copy.offered("restore", "--rehearsal").await?;
    backup.restore(copy.node(1), option).await?;
    copy.admin_token.clone_from(&run.cluster.admin_token);
    copy.heal()?;
    copy.wait_ready().await?;
    let api = Api::new(&copy)?;
    api.status(push).await.context("the copy")?;
    Crowd::check_settled(&api, &run.crowd_backlog).await.context("the steps that the backup interrupted")?;
    sleep(lasts).await;
    let panics = copy.panics()?;
    ensure!(panics.is_empty(), "the copy panicked: {panics:?}");
    copy.stop().await?;
    fs::remove_dir_all(dir)?;
    Ok(format!("a copy up to push {} ran beside the cluster", backup.last_push))
}

/// One disk is lost, and the operator restores it without a config, as etcd would need. The node must exit, and is then
/// started empty. Nothing may be lost.
pub(super) async fn restore_one_disk(run: &mut Run, lasts: Duration) -> Result<String> {
    // Without a config, the restored node is the backup's first voter.
    let id = members(run, "voter").await?.into_iter().min().context("no voter")?;
    let backup = Backup::take(&run.cluster).await?;
    sleep(lasts).await;
    run.cluster.node(id).empty().await?;
    let dir = run.cluster.node(id).data_dir().display().to_string();
    run.cluster.local_command(&[&backup.arguments()[..], &["--data-dir", &dir]].concat()).await?;
    start_to_be_fenced(run.cluster.node(id)).await?;
    Ok(format!("node {id} was restored while the cluster had a quorum, exited, and was emptied"))
}

/// Starts a node whose data must not take part, waits until it exits, and empties it.
pub(super) async fn start_to_be_fenced(node: &mut Node) -> Result<()> {
    node.start()?;
    let status = node.wait_end(READY_LIMIT).await?;
    ensure!(status.code() == Some(EXIT_FENCED), "node {} exited with {status}", node.id);
    node.empty().await
}

/// Of what `backup`, `restore` or `recover` prints.
pub(super) fn last_push(summary: &Value) -> Result<u64> {
    summary["last_push"]
        .as_u64()
        .with_context(|| format!("the summary does not name the last push: {summary}"))
}
