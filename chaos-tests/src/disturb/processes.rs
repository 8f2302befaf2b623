//! Process faults: nodes are killed, paused or stopped.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::time::sleep;

use super::pick;
use crate::{faults::Fault, features::Moment, run::Run};

pub(super) async fn disturb(run: &mut Run, fault: Fault, lasts: Duration) -> Result<String> {
    let leader = run.api.leader().await?;
    let follower = pick(run, |node| node.control && node.id != leader)?;
    let edge = pick(run, |node| !node.control)?;
    match fault {
        Fault::KillLeader => {
            run.cluster.node(leader).kill().await?;
            run.moment = Some(Moment::Time(Instant::now()));
        }
        Fault::KillFollower => run.cluster.node(follower).kill().await?,
        Fault::KillEdge => run.cluster.node(edge).kill().await?,
        Fault::PauseLeader => run.cluster.node(leader).pause()?,
        Fault::PauseFollower => run.cluster.node(follower).pause()?,
        Fault::PauseEdge => run.cluster.node(edge).pause()?,
        Fault::StopLeader => run.cluster.node(leader).stop().await?,
        Fault::KillAll => {
            for node in &mut run.cluster.nodes {
                node.kill().await?;
            }
        }
        _ => bail!("{fault:?} is not a process fault"),
    }
    sleep(lasts).await;
    Ok("done".to_owned())
}
