//! The scenarios with persistent sessions: `offline-backlog` and `reconnect-storm`.

use anyhow::{Result, ensure};

use super::{
    condition,
    deliver::{add_faults, add_rates},
    load_conditions, publishers, subscribers,
};
use crate::{
    args::{Common, count},
    coordinator::{Plan, Run, tag},
    figures::{CPU_PER_CONNECTIONS, Findings},
    outcome::Outcome,
    step::{Connect, Farewell, Filter, GroupName, Hears, Pace, Publish, Step, Topic},
};

/// The time limit for publishing the backlog.
const BACKLOG_WITHIN_S: f64 = 3_600.0;

#[derive(Debug, clap::Args)]
pub(crate) struct BacklogArgs {
    /// Number of offline clients
    #[arg(long, value_name = "N", default_value = "1000", value_parser = count)]
    clients: u32,
    /// Number of messages queued for each client
    #[arg(long, value_name = "M", default_value = "100", value_parser = count)]
    messages: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct StormArgs {
    /// Number of clients that reconnect
    #[arg(long, value_name = "N", default_value = "10000", value_parser = count)]
    clients: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) async fn backlog(args: &BacklogArgs) -> Result<Outcome> {
    let load = &args.common.load;
    let qos = load.qos.unwrap_or(1);
    ensure!(
        qos > 0,
        "this scenario needs --qos 1 or 2, because brokers queue only those messages for offline clients"
    );
    let mut run = Run::start(&args.common, backlog_plan(args, qos)).await?;

    // A session left by an interrupted run would have other subscriptions.
    run.forget(GroupName::Subscribers).await?;
    let stay = Connect { clean: false, ..run.usual(GroupName::Subscribers) };
    run.connect(stay.clone()).await?;
    run.step(Step::Disconnect { group: GroupName::Subscribers, how: Farewell::Disconnect }).await?;

    run.connect(run.usual(GroupName::Publishers)).await?;
    let pace = load.rate.map_or(Pace::Outstanding(load.outstanding), Pace::PerSecond);
    let messages_each = Some(u64::from(args.messages));
    let publish = Publish { seconds: BACKLOG_WITHIN_S, messages_each, pace };
    let published = run.step(Step::Publish(publish)).await?;

    let before = run.mark();
    let mut tally = run.connect(stay).await?;
    tally.add_step(&run.drain(published.sent).await?);
    let phase = run.measured(tally, &before);
    run.forget(GroupName::Subscribers).await?;

    let mut found = Findings::default();
    found.add("time until all had everything", phase.tally.seconds(), "s");
    // Latency is left out, because it would mostly measure how long the clients were offline.
    add_rates(&mut found, &phase);
    add_faults(&mut found, &phase.tally);
    Ok(run.finish(found).await)
}

fn backlog_plan(args: &BacklogArgs, qos: u8) -> Plan {
    let tag = tag();
    let topic = format!("load/{tag}");
    let filter = Filter { filter: topic.clone(), qos };
    // The subscribers are offline and get no copies, so the publisher waits for acknowledgements instead.
    let topic = Topic { topic, qos, copies: 0 };
    let mut conditions = vec![condition("clients", args.clients), condition("messages each", args.messages)];
    conditions.extend(load_conditions(&args.common.load, qos));
    Plan {
        scenario: "offline-backlog",
        groups: vec![subscribers(args.clients, &tag, Some(filter), Hears::All), publishers(1, &tag, topic)],
        streams: 1,
        one_process_because: None,
        conditions,
    }
}

pub(super) async fn storm(args: &StormArgs) -> Result<Outcome> {
    let mut run = Run::start(&args.common, storm_plan(args)).await?;
    run.forget(GroupName::Subscribers).await?;
    let stay = Connect { clean: false, ..run.usual(GroupName::Subscribers) };
    run.connect(stay.clone()).await?;

    let before = run.mark();
    let mut tally = run.step(Step::Disconnect { group: GroupName::Subscribers, how: Farewell::Drop }).await?;
    let at_once = args.common.load.connecting.unwrap_or(args.clients);
    tally.add_step(&run.connect(Connect { at_once, ..stay }).await?);
    let phase = run.measured(tally, &before);
    run.forget(GroupName::Subscribers).await?;

    let tally = phase.tally;
    let cost = phase.cost;
    let connected = tally.connected as f64;
    let mut found = Findings::default();
    found.add("time until all were back", tally.seconds(), "s");
    found.add(CPU_PER_CONNECTIONS, cost.cpu_s / connected * 1e3, "s");
    found.add("sessions resumed", tally.resumed as f64, "");
    found.add("tries that failed", tally.failed.values().sum::<u64>() as f64, "");
    found.add_times("connect", tally.connecting);
    Ok(run.finish(found).await)
}

fn storm_plan(args: &StormArgs) -> Plan {
    let tag = tag();
    let qos = args.common.load.qos.unwrap_or(1);
    let filter = Filter { filter: format!("load/{tag}/{{n}}"), qos };
    Plan {
        scenario: "reconnect-storm",
        groups: vec![subscribers(args.clients, &tag, Some(filter), Hears::Nothing)],
        streams: 0,
        one_process_because: None,
        conditions: vec![condition("clients", args.clients), condition("QoS", qos)],
    }
}
