//! Clock faults: clocks that jump, differ between nodes, or stop while a machine is suspended.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use rand::{RngExt, rngs::StdRng};
use tokio::time::sleep;

use super::is_met;
use crate::{faults::Fault, run::Run};
use harness::{cluster::Node, machine::Trouble};

const NS_PER_S: i64 = 1_000_000_000;
/// From a minute to most of a year: tokens last for one.
const JUMPS_S: [i64; 4] = [60, 3_600, 86_400, 300 * 86_400];
const DIFFERENCE_S_MAX: i64 = 600;

pub(super) async fn disturb(run: &mut Run, fault: Fault, lasts: Duration) -> Result<String> {
    let leader = run.api.leader().await?;
    match fault {
        Fault::JumpClock => {
            let by_s = JUMPS_S[run.rng.random_range(0..JUMPS_S.len())] * sign(&mut run.rng);
            let node = run.cluster.node(leader);
            let before = met(node)?;
            node.machine()?.set(Trouble::WallClock, by_s * NS_PER_S)?;
            sleep(lasts).await;
            ensure!(
                is_met(|| Ok(met(node)? > before)).await?,
                "the fault had no effect: node {leader} did not read its clock"
            );
            node.machine()?.set(Trouble::WallClock, 0)?;
            Ok(format!("the clock of node {leader} went {by_s} s ahead and back"))
        }
        Fault::DifferentClocks => {
            let before = run.cluster.nodes.iter().map(met).collect::<Result<Vec<_>>>()?;
            let mut ahead_s = Vec::new();
            for node in &run.cluster.nodes {
                let by_s = run.rng.random_range(1..=DIFFERENCE_S_MAX) * sign(&mut run.rng);
                node.machine()?.set(Trouble::WallClock, by_s * NS_PER_S)?;
                ahead_s.push(by_s);
            }
            sleep(lasts).await;
            for (node, before) in run.cluster.nodes.iter().zip(before) {
                ensure!(
                    is_met(|| Ok(met(node)? > before)).await?,
                    "the fault had no effect: node {} did not read its clock",
                    node.id
                );
                node.machine()?.set(Trouble::WallClock, 0)?;
            }
            Ok(format!("clocks were ahead by {ahead_s:?} s"))
        }
        Fault::Sleep => {
            let node = run.cluster.node(leader);
            node.pause()?;
            sleep(lasts).await;
            let machine = node.machine()?;
            let slept = machine.how(Trouble::MonotonicClock)? - i64::try_from(lasts.as_nanos())?;
            machine.set(Trouble::MonotonicClock, slept)?;
            let before = machine.met(Trouble::MonotonicClock)?;
            node.resume()?;
            // It looks at its clocks as soon as it goes on.
            sleep(Duration::from_millis(300)).await;
            let looked = || Ok(node.machine()?.met(Trouble::MonotonicClock)? > before);
            ensure!(is_met(looked).await?, "the fault had no effect: node {leader} did not read its clocks");
            Ok(format!("node {leader} slept"))
        }
        _ => bail!("{fault:?} is not a clock fault"),
    }
}

fn met(node: &Node) -> Result<i64> {
    node.machine()?.met(Trouble::WallClock)
}

fn sign(rng: &mut StdRng) -> i64 {
    if rng.random() { 1 } else { -1 }
}
