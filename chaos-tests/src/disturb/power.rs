//! Power loss: nodes are killed, and their disks lose what was not synced.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::time::sleep;

use crate::{faults::Fault, run::Run};
use harness::{cluster::Node, machine::Loss};

/// Now and then everything is synced at that very moment.
const ATTEMPTS: usize = 20;

pub(super) async fn disturb(run: &mut Run, fault: Fault, lasts: Duration) -> Result<String> {
    for _ in 0..ATTEMPTS {
        let loss = strike(run, fault).await?;
        if !loss.is_nothing() {
            sleep(lasts).await;
            return Ok(loss.to_string());
        }
        run.cluster.heal()?;
        run.cluster.wait_ready().await?;
        sleep(lasts).await;
    }
    bail!("the power loss had no effect: all data was already synced in each of {ATTEMPTS} attempts")
}

async fn strike(run: &mut Run, fault: Fault) -> Result<Loss> {
    let leader = run.api.leader().await?;
    let all = fault == Fault::LoseAllPower;
    let mut struck: Vec<&mut Node> =
        run.cluster.nodes.iter_mut().filter(|node| all || node.id == leader).collect();
    struck.iter_mut().try_for_each(|node| node.start_kill())?;
    let mut loss = Loss::default();
    for node in struck {
        let lost = node.lose_power(&mut run.rng).await;
        loss = loss.and(lost.with_context(|| format!("the disk of node {}", node.id))?);
    }
    Ok(loss)
}
