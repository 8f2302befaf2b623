//! Network faults between nodes: partitions, packet loss and delay. Terminals and back-ends still reach every node.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rand::{RngExt, rngs::StdRng, seq::SliceRandom};
use tokio::time::{sleep, timeout};

use super::{MET_LIMIT, POLL, is_met, pick};
use crate::{
    faults::Fault,
    long_log,
    run::{Run, setup},
};
use harness::{
    cluster::find_binary,
    network::{Line, Switch},
};

const SMALL_MTU: u32 = 1_280;
const FLAP_MS: std::ops::Range<u64> = 50..600;
/// Adding a node takes so long at most, once nothing is in its way.
const ADDED_LIMIT: Duration = Duration::from_secs(60);

pub(super) async fn disturb(run: &mut Run, fault: Fault, lasts: Duration) -> Result<String> {
    match fault {
        Fault::CutNewcomer => return cut_newcomer(run, lasts).await,
        Fault::CutSnapshot => {
            long_log::make(&run.cluster).await?;
            return cut_newcomer(run, lasts).await;
        }
        Fault::SmallPackets => return send_small_packets(run, lasts).await,
        _ => {}
    }
    let leader = run.api.leader().await?;
    let any = pick(run, |node| node.control)?;
    let mut nodes: Vec<u64> = run.cluster.nodes.iter().map(|node| node.id).collect();
    nodes.shuffle(&mut run.rng);
    let delay = Line { delay_ms: Some(10..run.rng.random_range(20..200)), ..Line::default() };
    let lossy = |lost_percent| Line { lost_percent, ..Line::default() };
    let moments = moments(&mut run.rng);

    let switch = run.cluster.switch()?;
    let before = switch.suffered();
    match fault {
        Fault::CutLeader => cut(switch, &[leader], &nodes),
        Fault::Split => {
            let (one, other) = nodes.split_at(nodes.len() / 2);
            cut(switch, one, other);
        }
        Fault::OneWayLoss => all_lines(&[any], &nodes).for_each(|(from, to)| switch.set(from, to, Line::CUT)),
        Fault::Bridge => {
            // Followers have nothing to say to each other.
            let follower = nodes.iter().find(|id| **id != leader && is_control(run, **id));
            cut(switch, &[leader], &[*follower.context("no follower")?]);
        }
        Fault::Lose5Percent => switch.set_between(&nodes, &lossy(5)),
        Fault::Lose20Percent => switch.set_between(&nodes, &lossy(20)),
        Fault::Delay => switch.set_between(&nodes, &delay),
        Fault::Flap => flap(switch, any, &nodes, &moments, lasts).await,
        _ => bail!("{fault:?} is not a network fault"),
    }
    if fault != Fault::Flap {
        sleep(lasts).await;
    }
    ensure!(
        is_met(|| Ok(switch.suffered() > before)).await?,
        "the fault had no effect: no packet was lost or delayed"
    );
    switch.repair();
    let suffered = switch.suffered() - before;
    Ok(format!("{suffered} packets were lost or delayed"))
}

fn is_control(run: &Run, id: u64) -> bool {
    run.cluster.nodes.iter().any(|node| node.id == id && node.control)
}

/// From each of some to each of others.
fn all_lines(some: &[u64], others: &[u64]) -> impl Iterator<Item = (u64, u64)> {
    let lines = some.iter().flat_map(move |from| others.iter().map(move |to| (*from, *to)));
    lines.filter(|(from, to)| from != to)
}

/// Both ways.
fn cut(switch: &Switch, some: &[u64], others: &[u64]) {
    for (from, to) in all_lines(some, others) {
        switch.set(from, to, Line::CUT);
        switch.set(to, from, Line::CUT);
    }
}

/// How long a node is cut off and reached, in turn.
fn moments(rng: &mut StdRng) -> Vec<[Duration; 2]> {
    let mut moment = || Duration::from_millis(rng.random_range(FLAP_MS));
    (0..50).map(|_| [moment(), moment()]).collect()
}

async fn flap(switch: &Switch, node: u64, others: &[u64], moments: &[[Duration; 2]], lasts: Duration) {
    let started = Instant::now();
    let before = switch.suffered();
    let goes_on = || started.elapsed() < if switch.suffered() > before { lasts } else { lasts + MET_LIMIT };
    for [cut_off, reached] in moments.iter().cycle().take_while(|_| goes_on()) {
        cut(switch, &[node], others);
        sleep(*cut_off).await;
        switch.repair();
        sleep(*reached).await;
    }
}

async fn send_small_packets(run: &Run, lasts: Duration) -> Result<String> {
    let places = || run.cluster.nodes.iter().filter_map(|node| node.place());
    places().try_for_each(|place| place.set_mtu(SMALL_MTU))?;
    let switch = run.cluster.switch()?;
    let deadline = Instant::now() + MET_LIMIT;
    // Longer ones that were sent before may still be on their way.
    let (carried, longest) = loop {
        let (before, _) = (switch.carried(), switch.take_longest());
        sleep(lasts).await;
        let carried = switch.carried() - before;
        let longest = switch.take_longest();
        if (carried > 0 && longest <= SMALL_MTU as usize) || Instant::now() > deadline {
            break (carried, longest);
        }
    };
    places().try_for_each(|place| place.reset_mtu())?;
    ensure!(carried > 0 && longest <= SMALL_MTU as usize, "{carried} packets, of up to {longest} bytes");
    Ok(format!("{carried} packets had up to {longest} bytes"))
}

/// The cluster keeps the new node.
async fn cut_newcomer(run: &mut Run, lasts: Duration) -> Result<String> {
    let binary = find_binary()?;
    let id = run.cluster.start_control(&setup(&binary)).await?;
    let moments = moments(&mut run.rng);
    let leader = run.api.leader().await?;
    let purged = run.cluster.node(leader).metric(long_log::PURGED).await?;
    let nodes: Vec<u64> = run.cluster.nodes.iter().map(|node| node.id).collect();
    let switch = run.cluster.switch()?;
    let before = switch.suffered();
    let mut last = None;
    let adding = async {
        // Whoever is told that it failed tries again.
        while let Err(error) = run.cluster.make_member(&binary, id).await {
            last = Some(format!("{error:#}"));
            sleep(POLL).await;
        }
    };
    let (added, ()) =
        tokio::join!(timeout(lasts + ADDED_LIMIT, adding), flap(switch, id, &nodes, &moments, lasts));
    added.with_context(|| {
        format!("node {id} was not added within {ADDED_LIMIT:?}; last response: {last:?}")
    })?;
    ensure!(switch.suffered() > before, "the fault had no effect: no packet was lost");
    let with = if purged > 0.0 { "a snapshot" } else { "the whole log" };
    Ok(format!("node {id} was added with {with}"))
}
