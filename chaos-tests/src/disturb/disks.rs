//! Disk faults: disks that are full, slow or failing.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use rand::RngExt;
use tokio::time::sleep;

use super::{POLL, is_met, pick};
use crate::{faults::Fault, run::Run};
use harness::machine::Trouble;

const SLOWER_MS: std::ops::Range<i64> = 5..100;
const FAILING_ONE_IN: std::ops::Range<i64> = 1..20;
/// A node that met it at the last moment may still say that it is ready, and end after that.
const ENDS_WITHIN: Duration = Duration::from_secs(2);

pub(super) async fn disturb(run: &mut Run, fault: Fault, lasts: Duration) -> Result<String> {
    let leader = run.api.leader().await?;
    let any = pick(run, |node| node.control)?;
    let one_in = run.rng.random_range(FAILING_ONE_IN);
    let (trouble, how, id) = match fault {
        Fault::FullDisk => (Trouble::FullDisk, 1, any),
        Fault::SlowDisk => (Trouble::SlowDisk, 1_000_000 * run.rng.random_range(SLOWER_MS), leader),
        Fault::FailingReads => (Trouble::FailingReads, one_in, any),
        Fault::FailingWrites => (Trouble::FailingWrites, one_in, any),
        Fault::FailingSyncs => (Trouble::FailingSyncs, one_in, any),
        _ => bail!("{fault:?} is not a disk fault"),
    };
    let node = run.cluster.node(id);
    if trouble == Trouble::FailingReads {
        // What a node needs is in memory; it reads when it starts.
        node.kill().await?;
    }
    let before = node.machine()?.met(trouble)?;
    node.machine()?.set(trouble, how)?;
    if trouble != Trouble::SlowDisk {
        node.may_end();
    }
    if !node.is_running() {
        node.start()?;
    }
    sleep(lasts).await;
    let machine = node.machine()?;
    ensure!(
        is_met(|| Ok(machine.met(trouble)? > before)).await?,
        "the fault had no effect: node {id} did not access its disk"
    );
    machine.set(trouble, 0)?;
    let met = machine.met(trouble)? - before;
    let deadline = Instant::now() + ENDS_WITHIN;
    while trouble != Trouble::SlowDisk && node.ended_by_itself().is_none() && Instant::now() < deadline {
        sleep(POLL).await;
    }
    let ended = if node.ended_by_itself().is_some() { " and ended" } else { "" };
    Ok(format!("node {id} hit the fault {met} times{ended}"))
}
