//! `million`: connects enough terminals to need many edges, pushes to all of them, kills the leader, and pushes again.
//!
//! Terminals stay connected throughout. The scenario measures how long it takes until all have acknowledged each push.

use std::time::Duration;

use anyhow::Result;
use cluster_grpc::admin::{Audience, Everyone, PushRequest, StatusResponse, audience::Of};
use tokio::time::{Instant, sleep};

use super::{condition, kill::leading, subscribers};
use crate::{
    args::{Common, count},
    clock::now_ns,
    coordinator::{ControlCost, Plan, Run, tag},
    figures::{
        CONNECTIONS, CONNECTIONS_LOST, DUPLICATES, Findings, KERNEL_PER_CONNECTION, LOST,
        RESIDENT_PER_CONNECTION,
    },
    outcome::Outcome,
    payload::Header,
    push_api::Api,
    step::{Connect, Filter, GroupName, Hears},
};

/// The interval at which a push's status is polled.
const LOOK: Duration = Duration::from_millis(50);
/// A terminal that has not received a push within this time counts as having missed it.
const DELIVERED_WITHIN: Duration = Duration::from_secs(600);

#[derive(Debug, clap::Args)]
pub(crate) struct MillionArgs {
    /// Number of terminals
    #[arg(long, value_name = "N", default_value = "1000000", value_parser = count)]
    clients: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

/// The result of a push to all terminals.
struct Broadcast {
    accepted_s: f64,
    /// NaN if some terminals never received the push.
    delivered_s: f64,
    status: StatusResponse,
}

pub(super) async fn run(args: &MillionArgs) -> Result<Outcome> {
    let topic = format!("load/{}", tag());
    let mut run = Run::start(&args.common, plan(args, &topic)).await?;
    let api = run.api()?;
    let nodes = run.nodes()?.to_vec();

    // The same figures as those of `fleet`, for comparing real edges with synthetic ones.
    let (mut cost, mut costs, each) =
        (ControlCost::new(&nodes)?, Findings::default(), (args.clients, "terminal"));
    cost.begin();
    let before = run.mark();
    let stay = Connect { clean: false, ..run.usual(GroupName::Subscribers) };
    let connected = run.connect(stay).await?;
    let connecting = run.measured(connected, &before);
    let terminals = connecting.tally.connected;
    cost.end("connect", api.leader().await?, each, &mut costs);

    let before = run.mark();
    let push = |number| broadcast(&api, &topic, args, number, terminals);
    let work = async {
        cost.begin();
        let first = push(0).await?;
        cost.end("push", api.leader().await?, each, &mut costs);
        cost.begin();
        // With dedicated edges, no terminal is connected to the leader.
        leading(&api, &nodes).await?.kill()?;
        let second = push(1).await?;
        cost.end("kill-leader", api.leader().await?, each, &mut costs);
        Ok::<_, anyhow::Error>([first, second])
    };
    let ([first, second], mut tally) = run.hold_during(false, work).await?;
    tally.add_step(&run.drain(vec![2]).await?);
    let phase = run.measured(tally, &before);
    for Broadcast { status, .. } in [&first, &second] {
        // QoS 0 has no acknowledgements, so the status only reaches `sent`.
        let has = if args.common.load.qos == Some(0) { status.sent } else { status.delivered };
        let whom = status.audience;
        run.warn_if(has != terminals || whom != terminals, || {
            format!("the status reports that {has} of {whom} terminals received a push, but {terminals} are connected")
        });
    }

    let clients = terminals as f64;
    let mut found = Findings::default();
    found.add("terminals connected", clients, "");
    found.add("time until all had the push", first.delivered_s, "s");
    found.add("time until all had the push after the leader's death", second.delivered_s, "s");
    found.add("time until it was accepted then", second.accepted_s, "s");
    found.add(CONNECTIONS_LOST, phase.tally.lost.values().sum::<u64>() as f64, "");
    found.add(LOST, phase.tally.missing as f64, "");
    found.add(DUPLICATES, phase.tally.duplicates as f64, "");
    found.add("time until all were connected", connecting.tally.seconds(), "s");
    found.add(CONNECTIONS, clients / connecting.tally.seconds(), "/s");
    found.add(RESIDENT_PER_CONNECTION, connecting.cost.resident_growth_kib / clients, "KiB");
    found.add(KERNEL_PER_CONNECTION, connecting.cost.kernel_growth_kib / clients, "KiB");
    found.add("CPU-seconds of both pushes", phase.cost.cpu_s, "s");
    found.add_times("connect", connecting.tally.connecting);
    found.add_times("delivery", phase.tally.latency);
    found.figures.append(&mut costs.figures);
    Ok(run.finish(found).await)
}

async fn broadcast(
    api: &Api,
    topic: &str,
    args: &MillionArgs,
    number: u64,
    terminals: u64,
) -> Result<Broadcast> {
    let load = &args.common.load;
    let began = Instant::now();
    let mut payload = vec![0; load.payload as usize];
    Header { stream: 0, number, due_ns: now_ns() }.write_with_text(&mut payload);
    let request = PushRequest {
        audience: Some(Audience { of: Some(Of::All(Everyone {})) }),
        topic: topic.to_owned(),
        payload,
        qos: u32::from(load.qos.unwrap_or(1)),
        ttl_ms: DELIVERED_WITHIN.as_millis() as u64,
        idempotency_key: format!("{topic}/{number}"),
        ..Default::default()
    };
    let push = api.push(request).await?.push;
    let accepted_s = began.elapsed().as_secs_f64();
    loop {
        let status = api.status(push).await?;
        let elapsed = began.elapsed();
        let is_done = status.delivered + status.sent >= terminals;
        if is_done || elapsed > DELIVERED_WITHIN {
            let delivered_s = if is_done { elapsed.as_secs_f64() } else { f64::NAN };
            return Ok(Broadcast { accepted_s, delivered_s, status });
        }
        sleep(LOOK).await;
    }
}

fn plan(args: &MillionArgs, topic: &str) -> Plan {
    let load = &args.common.load;
    let qos = load.qos.unwrap_or(1);
    // Each terminal has its own topic. The pushes need no subscription, and must not cost more because of one.
    let filter = Filter { filter: format!("{topic}/{{n}}"), qos };
    Plan {
        scenario: "million",
        groups: vec![subscribers(args.clients, &tag(), Some(filter), Hears::All)],
        streams: 1,
        one_process_because: None,
        conditions: vec![
            condition("terminals", args.clients),
            condition("keep alive", format!("{} s", load.keep_alive)),
            condition("QoS", qos),
            condition("payload", format!("{} bytes", load.payload)),
        ],
    }
}
