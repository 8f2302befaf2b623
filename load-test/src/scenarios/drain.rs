//! `drain`: the effect on terminals and back-ends when edges are drained.

use std::{cell::RefCell, rc::Rc, time::Duration};

use anyhow::{Result, bail, ensure};
use tokio::time::{Instant, sleep};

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
    coordinator::{Node, Plan, Run, tag},
    figures::{DUPLICATES, Findings, LOST},
    outcome::Outcome,
    push_api::Api,
    step::{Connect, GroupName, Hears, Step},
};

/// The default number of pushes per second, high enough that many arrive while their terminal is reconnecting.
const RATE: f64 = 1_000.0;
const IN_FLIGHT: u32 = 1_000;
/// The time limit for emptying the edges. Pushes continue until they are empty.
const DRAIN_S_MAX: f64 = 3_600.0;
/// How long pushes continue after the edges are empty, to cover the terminals that left last.
const AFTERWARDS: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const PATIENCE_S: f64 = 15.0;

#[derive(Debug, clap::Args)]
pub(crate) struct DrainArgs {
    /// Number of terminals
    #[arg(long, value_name = "N", default_value = "1000", value_parser = count)]
    clients: u32,
    /// Number of edges that the terminals start on, which are drained together
    #[arg(long, value_name = "N", default_value = "1", value_parser = count)]
    edges: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) async fn run(args: &DrainArgs) -> Result<Outcome> {
    let mut run = Run::start(&args.common, plan(args)).await?;
    let api = run.api()?;
    let load = &args.common.load;
    let mut drained: Vec<Node> = run.nodes()?.iter().filter(|node| !node.is_control()).cloned().collect();
    ensure!(
        drained.len() > args.edges as usize,
        "this needs a cluster with more than {} --edges",
        args.edges
    );
    let others = drained.split_off(args.edges as usize);

    run.forget(GroupName::Subscribers).await?;
    run.aim_at(&drained, args.common.broker.transport).await?;
    let stay = Connect { clean: false, ..run.usual(GroupName::Subscribers) };
    let connected = run.connect(stay).await?.connected;
    // Send reconnects to the other edges, as a load balancer that checks `/readyz` would.
    run.aim_at(&others, args.common.broker.transport).await?;
    let topic = format!("load/{}", tag());
    let qos = load.qos.unwrap_or(1);
    let message =
        Message { topic, qos, payload_len: load.payload as usize, with_keys: true, is_random: false };
    let source: Shared =
        Rc::new(RefCell::new(Source::new(message, Whom::Each(run.terminals()?), run.pushed())));

    let before = run.mark();
    source.borrow_mut().begin(DRAIN_S_MAX, Some(load.rate.unwrap_or(RATE)));
    let pushing = calls::push(&source, &api, Calls::Unary { in_flight: IN_FLIGHT.min(args.clients) });
    let work = async { tokio::try_join!(pushing, drain(&api, &drained, &source)) };
    let result = run.hold_during(true, work).await;
    // A drain outlives this process, so end it even after an error.
    let mut undrained = Ok(());
    for node in &drained {
        undrained = undrained.and(api.undrain(node.id).await.map(drop));
    }
    let (((), moved_s), mut tally) = result?;
    undrained?;
    let sent = source.borrow().sent();
    tally.add_step(&run.step(Step::Drain { sent, patience_s: PATIENCE_S }).await?);
    // A drain is meant to end these connections, so they must not cause a warning.
    let left: u64 = std::mem::take(&mut tally.lost).values().sum();
    let tally = run.measured(tally, &before).tally;
    run.forget(GroupName::Subscribers).await?;

    let mut found = Findings::default();
    found.add("longest wait for the next connection", tally.away.longest().as_secs_f64(), "s");
    found.add("longest delay of a push", tally.latency.longest().as_secs_f64(), "s");
    found.add("time from the end of the notice until the edges were empty", moved_s, "s");
    found.add("terminals sent away", left as f64, "");
    found.add("terminals that did not come back", left.saturating_sub(tally.away.count()) as f64, "");
    found.add(LOST, tally.missing as f64, "");
    found.add(DUPLICATES, tally.duplicates as f64, "");
    found.add_times("away", tally.away);
    found.add_times("push", source.borrow().latency().clone());
    found.add_times("delivery", tally.latency);
    run.warn_if(left != connected, || {
        format!("{connected} terminals lost {left} connections; expected exactly one each")
    });
    Ok(run.finish(found).await)
}

/// Drains the nodes, and then ends the pushes. Returns the seconds from the end of the notice until they were empty.
async fn drain(api: &Api, nodes: &[Node], source: &Shared) -> Result<f64> {
    for node in nodes {
        api.drain(node.id).await?;
    }
    let ordered = Instant::now();
    let mut began = Instant::now();
    while ordered.elapsed().as_secs_f64() < DRAIN_S_MAX {
        sleep(LOOK_EVERY).await;
        let drains = api.drains().await?.nodes;
        if drains.iter().all(|drain| drain.state == "drained") {
            let moved_s = began.elapsed().as_secs_f64();
            sleep(AFTERWARDS).await;
            source.borrow_mut().end();
            return Ok(moved_s);
        }
        if drains.iter().all(|drain| drain.state == "notice") {
            began = Instant::now();
        }
    }
    bail!("the edges are not empty after {DRAIN_S_MAX} s; `carillon cluster status` shows why")
}

fn plan(args: &DrainArgs) -> Plan {
    let load = &args.common.load;
    Plan {
        scenario: "drain",
        groups: vec![subscribers(args.clients, &tag(), None, Hears::Own)],
        streams: args.clients,
        one_process_because: None,
        conditions: vec![
            condition("terminals", args.clients),
            condition("edges drained", args.edges),
            condition("pace", format!("{} pushes/s", load.rate.unwrap_or(RATE))),
            condition("QoS", load.qos.unwrap_or(1)),
            condition("payload", format!("{} bytes", load.payload)),
        ],
    }
}
