//! Loses the quorum, and starts a new cluster from a backup or a surviving node. Follows
//! `docs/operate/backup-restore.md`.

use std::time::Duration;

use anyhow::{Context, Result};
use rand::{RngExt, seq::IndexedRandom};
use tokio::time::sleep;

use super::{
    backups::{Backup, last_push, start_to_be_fenced},
    members::{grow, members},
};
use crate::{
    evidence::now_ms,
    features::{NATIVES_APP, PEOPLE_APP, SLEEPERS_APP},
    long_log::APPLIED,
    run::{Run, pick},
};
use harness::cluster::{Node, READY_LIMIT, wait_until};

/// What is left of the old cluster.
struct Outage {
    /// When its last control node had ended.
    ended_at_ms: u64,
    /// A voter that kept its data unknown to the operator, and returns later.
    straggler: Option<Node>,
    voters: Vec<u64>,
}

/// A backup is taken, the load goes on, and all control nodes are lost. Any machine gets the backup.
pub(super) async fn restore(run: &mut Run, lasts: Duration) -> Result<String> {
    let complete_at_ms = run.checkpoint().await?;
    let backup = Backup::take(&run.cluster).await?;
    if let Some(lost_period) = run.lost_period.take() {
        lost_period.play(&run.cluster).await.context("fallbacks after the backup")?;
    }
    sleep(lasts).await;
    let outage = lose_control_nodes(run, None).await?;
    let seeds: Vec<u64> = run.cluster.spares.iter().filter(|node| node.is_seed).map(|node| node.id).collect();
    let id = *seeds.choose(&mut run.rng).context("no machine is left that the edges have as a seed")?;
    let hold = choose_hold(run).await?;
    backup.restore(run.cluster.take_spare(id)?, hold).await?;
    let lost = run.world().roll_back(complete_at_ms, outage.ended_at_ms, backup.last_push);
    let started = start_new_cluster(run, id, hold.is_some(), lasts).await?;
    Ok(format!("node {id} was restored without {lost} pushes; {started}{}", outage.end(run).await?))
}

/// All control nodes but one voter are lost. If that is a follower, it may have stopped some time before.
pub(super) async fn recover(run: &mut Run, lasts: Duration) -> Result<String> {
    let voters = members(run, "voter").await?;
    let leader = run.api.leader().await?;
    let stops_early = run.rng.random_ratio(2, 3);
    let may_survive = |node: &Node| node.is_seed && voters.contains(&node.id);
    let id = pick(run, |node| may_survive(node) && !(stops_early && node.id == leader))
        .or_else(|_| pick(run, may_survive))?;
    let complete_at_ms = run.checkpoint().await?;
    wait_caught_up(run, id).await?;
    if stops_early && run.api.leader().await? != id {
        run.cluster.node(id).kill().await?;
    }
    sleep(lasts).await;
    let outage = lose_control_nodes(run, Some(id)).await?;
    let hold = choose_hold(run).await?;
    let summary = run.cluster.node(id).command(&[&["recover"], hold.as_slice()].concat()).await?;
    let lost = run.world().roll_back(complete_at_ms, outage.ended_at_ms, last_push(&summary)?);
    let started = start_new_cluster(run, id, hold.is_some(), lasts).await?;
    Ok(format!("node {id} was recovered without {lost} pushes; {started}{}", outage.end(run).await?))
}

/// Until this node has applied everything that was answered until now.
async fn wait_caught_up(run: &mut Run, id: u64) -> Result<()> {
    let position = run.log_position().await?;
    let node = run.cluster.node(id);
    let has_applied = async || Ok((node.metric(APPLIED).await? >= position as f64).then_some(()));
    wait_until("the survivor catches up", READY_LIMIT, has_applied).await
}

/// Kills all control nodes at once. All lose their data but the survivor and, half of the time, a straggler.
async fn lose_control_nodes(run: &mut Run, survivor: Option<u64>) -> Result<Outage> {
    let voters = members(run, "voter").await?;
    let straggler = pick(run, |node| voters.contains(&node.id) && Some(node.id) != survivor)?;
    let has_straggler = run.rng.random::<bool>();
    let ids: Vec<u64> = run.cluster.nodes.iter().filter(|node| node.control).map(|node| node.id).collect();
    run.cluster.nodes.iter_mut().filter(|node| node.control).try_for_each(Node::start_kill)?;
    for id in &ids {
        run.cluster.node(*id).kill().await?;
    }
    let ended_at_ms = now_ms();
    let straggler = run.cluster.nodes.extract_if(.., |node| has_straggler && node.id == straggler).next();
    for id in ids {
        if Some(id) != survivor && straggler.as_ref().is_none_or(|node| node.id != id) {
            run.cluster.set_aside(id).await?;
        }
    }
    Ok(Outage { ended_at_ms, straggler, voters })
}

impl Outage {
    /// The straggler returns and must be fenced, if the new cluster listens at an address that it calls.
    async fn end(self, run: &mut Run) -> Result<String> {
        let Some(mut node) = self.straggler else { return Ok(String::new()) };
        let mut said = String::new();
        if run.cluster.nodes.iter().any(|new| self.voters.contains(&new.id)) {
            start_to_be_fenced(&mut node).await.context("an old member returned")?;
            said = format!("; node {} returned and was fenced", node.id);
        }
        node.empty().await?;
        run.cluster.spares.push(node);
        Ok(said)
    }
}

/// `--hold`, half of the time.
async fn choose_hold(run: &mut Run) -> Result<Option<&'static str>> {
    let holds = run.rng.random::<bool>();
    Ok(run.cluster.offered("restore", "--hold").await?.filter(|_| holds))
}

/// "Start the new cluster". Half of the time its only node is killed once before others join.
async fn start_new_cluster(run: &mut Run, id: u64, holds: bool, lasts: Duration) -> Result<String> {
    run.cluster.founder = id;
    run.cluster.heal()?;
    if run.rng.random() {
        sleep(lasts / 2).await;
        run.cluster.node(id).check_alive()?;
        run.cluster.node(id).kill().await?;
        run.cluster.heal()?;
    }
    run.cluster.wait_ready().await?;
    if holds {
        sleep(lasts).await;
        run.world().end_hold();
    }
    let resumed = resume(run).await?;
    Ok(format!("{resumed}{}", grow(run).await?))
}

/// Lets everything go out that the new cluster has paused or held.
async fn resume(run: &Run) -> Result<String> {
    let status = run.cluster.command(&["cluster", "status"]).await?;
    let restored = &status["restored"];
    let mut said = String::new();
    let held = restored["held_pushes"].as_array().map_or(&[][..], Vec::as_slice);
    for push in held {
        // The status does not name a push's app.
        let push = push.to_string();
        let mut resumed = run.cluster.command(&["resume", &push]).await;
        for app in [SLEEPERS_APP, NATIVES_APP, PEOPLE_APP] {
            if let Err(error) = resumed {
                resumed = run.cluster.command(&["resume", &push, "--app", app]).await.context(error);
            }
        }
        resumed?;
    }
    if !held.is_empty() {
        said = format!("{} held releases were resumed; ", held.len());
    }
    if let Some(why) = restored["outbound_paused"].as_str().filter(|why| !why.is_empty()) {
        run.cluster.command(&["cluster", "resume"]).await?;
        said += &format!("the cluster was resumed ({why}); ");
    }
    Ok(said)
}
