//! `kill-leader` and `kill-edge`: the effect on terminals and back-ends when a node dies.

use std::{cell::RefCell, rc::Rc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use tokio::time::sleep;

use super::{
    condition,
    push::{
        calls::{self, Calls, Shared},
        source::{Message, Source, Whom},
    },
    subscribers,
};
use crate::{
    args::{Common, count},
    clock::now_ns,
    coordinator::{Node, Plan, Run, tag},
    figures::{CONNECTIONS_LOST, DUPLICATES, Findings, LOST, UNTIL_NEXT_PUSH},
    outcome::Outcome,
    push_api::Api,
    step::{Connect, GroupName, Hears, Step},
};

/// The default number of pushes per second.
const RATE: f64 = 100.0;
/// Enough concurrent calls for the pushes that become due while there is no leader.
const IN_FLIGHT: u32 = 1_000;
/// The share of the run after which the node is killed.
const KILL_AFTER: f64 = 1.0 / 3.0;
/// Longer than the roughly 8 seconds after which the pushes in flight at a lost edge are delivered again.
const PATIENCE_S: f64 = 15.0;

#[derive(Debug, clap::Args)]
pub(crate) struct KillArgs {
    /// Number of terminals
    #[arg(long, value_name = "N", default_value = "1000", value_parser = count)]
    clients: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) async fn leader(args: &KillArgs) -> Result<Outcome> {
    let run = Run::start(&args.common, plan("kill-leader", args)).await?;
    let node = leading(&run.api()?, run.nodes()?).await?.clone();
    kill_one(args, run, node).await
}

pub(super) async fn leading<'a>(api: &Api, nodes: &'a [Node]) -> Result<&'a Node> {
    let leader = api.leader().await?;
    let node = nodes.iter().find(|node| node.id == leader);
    node.with_context(|| format!("node {leader} is the leader, but --cluster does not list it"))
}

pub(super) async fn edge(args: &KillArgs) -> Result<Outcome> {
    let run = Run::start(&args.common, plan("kill-edge", args)).await?;
    let leader = run.api()?.leader().await?;
    let nodes = run.nodes()?;
    let edges = nodes.iter().filter(|node| !node.is_control()).count();
    ensure!(
        nodes.len() > 1 && edges != 1,
        "the killed edge's terminals need another edge to reconnect to; start one more"
    );
    let others = || nodes.iter().filter(|node| node.id != leader);
    let node = others().rfind(|node| !node.is_control()).or_else(|| others().next_back()).cloned();
    kill_one(args, run, node.context("the cluster has no node besides the leader")?).await
}

async fn kill_one(args: &KillArgs, mut run: Run, node: Node) -> Result<Outcome> {
    let load = &args.common.load;
    let api = run.api()?;
    // Sessions are persistent, so that no push is lost while a terminal reconnects to another edge.
    run.forget(GroupName::Subscribers).await?;
    let stay = Connect { clean: false, ..run.usual(GroupName::Subscribers) };
    run.connect(stay).await?;
    let message = Message {
        topic: format!("load/{}", tag()),
        qos: load.qos.unwrap_or(1),
        payload_len: load.payload as usize,
        with_keys: true,
        is_random: false,
    };
    let whom = Whom::Each(run.terminals()?);
    let source: Shared = Rc::new(RefCell::new(Source::new(message, whom, run.pushed())));

    let before = run.mark();
    source.borrow_mut().begin(load.seconds, Some(load.rate.unwrap_or(RATE)));
    let pushing = calls::push(&source, &api, Calls::Unary { in_flight: IN_FLIGHT });
    let killing = kill(&source, &node, load.seconds * KILL_AFTER);
    let work = async { tokio::try_join!(pushing, killing) };
    let (((), killed_ns), mut tally) = run.hold_during(true, work).await?;
    let sent = source.borrow().sent();
    tally.add_step(&run.step(Step::Drain { sent, patience_s: PATIENCE_S }).await?);
    let tally = run.measured(tally, &before).tally;
    run.forget(GroupName::Subscribers).await?;

    let lost: u64 = tally.lost.values().sum();
    let back_s = tally.last_connected_ns.saturating_sub(killed_ns) as f64 / 1e9;
    let mended_s =
        source.borrow().mended_after_s().context("no push was accepted after the node was killed")?;
    let mut found = Findings::default();
    found.add(UNTIL_NEXT_PUSH, mended_s, "s");
    found.add("longest wait for a delivery", tally.latency.longest().as_secs_f64(), "s");
    found.add(CONNECTIONS_LOST, lost as f64, "");
    if lost > 0 {
        found.add("time until all were connected again", back_s, "s");
    }
    found.add(LOST, tally.missing as f64, "");
    found.add(DUPLICATES, tally.duplicates as f64, "");
    found.add_times("push", source.borrow().latency().clone());
    found.add_times("delivery", tally.latency);
    Ok(run.finish(found).await)
}

/// Kills the node after `after_s` seconds, and returns the time of the kill.
async fn kill(source: &Shared, node: &Node, after_s: f64) -> Result<u64> {
    sleep(Duration::from_secs_f64(after_s)).await;
    let killed_ns = now_ns();
    node.kill()?;
    source.borrow_mut().is_broken_at(killed_ns);
    Ok(killed_ns)
}

fn plan(scenario: &'static str, args: &KillArgs) -> Plan {
    let load = &args.common.load;
    Plan {
        scenario,
        groups: vec![subscribers(args.clients, &tag(), None, Hears::Own)],
        streams: args.clients,
        one_process_because: None,
        conditions: vec![
            condition("terminals", args.clients),
            condition("pace", format!("{} pushes/s", load.rate.unwrap_or(RATE))),
            condition("QoS", load.qos.unwrap_or(1)),
            condition("payload", format!("{} bytes", load.payload)),
        ],
    }
}
