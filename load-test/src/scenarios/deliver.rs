//! Messages from publishers to subscribers: `fanout`, `p2p`, `fanin` and `sharedsub`.

use std::mem;

use anyhow::Result;

use super::{condition, load_conditions, publishers, subscribers};
use crate::{
    args::{Common, count},
    coordinator::{Phase, Plan, Run, tag},
    figures::{
        CPU_PER_DELIVERIES, DELIVERIES, DELIVERIES_PER_CPU_SECOND, DUPLICATES, Findings, LOST, OUT_OF_ORDER,
    },
    outcome::Outcome,
    step::{Connect, Filter, GroupName, Hears, Tally, Topic},
};

const CLOSED_LOOP: &str = "publishers wait until the subscribers in their own process have received their messages. With --rate they do not \
     wait, and any number of processes is possible";
const SHARED: &str =
    "only a process that has all subscribers can check that each message arrived exactly once";

#[derive(Debug, clap::Args)]
pub(crate) struct FanoutArgs {
    /// Number of subscribers, each of which gets every message
    #[arg(long, value_name = "N", default_value = "1000", value_parser = count)]
    subscribers: u32,
    /// Number of publishers, which all send to the same topic
    #[arg(long, value_name = "N", default_value = "1", value_parser = count)]
    publishers: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct P2pArgs {
    /// Number of pairs, each with its own topic
    #[arg(long, value_name = "N", default_value = "500", value_parser = count)]
    pairs: u32,
    /// Number of Carillon apps to spread the pairs over; the further apps are created
    #[arg(long, value_name = "N", default_value = "1", value_parser = count)]
    apps: u32,
    /// Give publishers and subscribers persistent sessions
    #[arg(long)]
    persistent: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct FaninArgs {
    /// Number of publishers, each with its own topic
    #[arg(long, value_name = "N", default_value = "100", value_parser = count)]
    publishers: u32,
    /// Number of subscribers, each of which gets the messages of all publishers
    #[arg(long, value_name = "N", default_value = "1", value_parser = count)]
    subscribers: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SharedsubArgs {
    /// Number of publishers, each with its own topic
    #[arg(long, value_name = "N", default_value = "100", value_parser = count)]
    publishers: u32,
    /// Number of members of the shared subscription
    #[arg(long, value_name = "M", default_value = "10", value_parser = count)]
    subscribers: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

/// The publishers, subscribers and topics of a scenario.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) scenario: &'static str,
    pub(super) apps: u32,
    pub(super) is_persistent: bool,
    pub(super) publishers: u32,
    pub(super) subscribers: u32,
    pub(super) topic: String,
    pub(super) filter: String,
    pub(super) hears: Hears,
    /// The number of subscribers that get each message.
    pub(super) copies: u32,
}

pub(super) async fn fanout(args: &FanoutArgs) -> Result<Outcome> {
    let topic = format!("load/{}", tag());
    let shape = Shape {
        scenario: "fanout",
        apps: 1,
        is_persistent: false,
        publishers: args.publishers,
        subscribers: args.subscribers,
        filter: topic.clone(),
        topic,
        hears: Hears::All,
        copies: args.subscribers,
    };
    run(&args.common, &shape).await
}

pub(super) async fn p2p(args: &P2pArgs) -> Result<Outcome> {
    anyhow::ensure!(args.pairs.is_multiple_of(args.apps), "--pairs must be a multiple of --apps");
    let topic = format!("load/{}/{{n}}", tag());
    let shape = Shape {
        scenario: "p2p",
        apps: args.apps,
        is_persistent: args.persistent,
        publishers: args.pairs,
        subscribers: args.pairs,
        filter: topic.clone(),
        topic,
        hears: Hears::Own,
        copies: 1,
    };
    run(&args.common, &shape).await
}

pub(super) async fn fanin(args: &FaninArgs) -> Result<Outcome> {
    let tag = tag();
    let shape = Shape {
        scenario: "fanin",
        apps: 1,
        is_persistent: false,
        publishers: args.publishers,
        subscribers: args.subscribers,
        topic: format!("load/{tag}/{{n}}"),
        filter: format!("load/{tag}/+"),
        hears: Hears::All,
        copies: args.subscribers,
    };
    run(&args.common, &shape).await
}

pub(super) async fn sharedsub(args: &SharedsubArgs) -> Result<Outcome> {
    let tag = tag();
    let shape = Shape {
        scenario: "sharedsub",
        apps: 1,
        is_persistent: false,
        publishers: args.publishers,
        subscribers: args.subscribers,
        topic: format!("load/{tag}/{{n}}"),
        filter: format!("$share/load/load/{tag}/+"),
        hears: Hears::Shared,
        copies: 1,
    };
    run(&args.common, &shape).await
}

pub(super) async fn run(common: &Common, shape: &Shape) -> Result<Outcome> {
    let name = |app| if app == 0 { String::new() } else { format!("load-{app}") };
    let apps: Vec<String> = (0..shape.apps).map(name).collect();
    let mut run = Run::start_in_apps(common, plan(common, shape), &apps).await?;
    let groups = [GroupName::Subscribers, GroupName::Publishers];
    for group in groups {
        if shape.is_persistent {
            run.forget(group).await?;
        }
        run.connect(Connect { clean: !shape.is_persistent, ..run.usual(group) }).await?;
    }
    let phase = run.publish().await?;
    for group in groups.into_iter().filter(|_| shape.is_persistent) {
        run.forget(group).await?;
    }
    let mut found = Findings::default();
    add_deliveries(&mut found, phase);
    Ok(run.finish(found).await)
}

fn plan(common: &Common, shape: &Shape) -> Plan {
    let tag = tag();
    let qos = common.load.qos.unwrap_or(0);
    let topic = Topic { topic: shape.topic.clone(), qos, copies: shape.copies };
    let filter = Filter { filter: shape.filter.clone(), qos };
    let mut conditions =
        vec![condition("publishers", shape.publishers), condition("subscribers", shape.subscribers)];
    conditions.extend((shape.apps > 1).then(|| condition("apps", shape.apps)));
    conditions.extend(shape.is_persistent.then(|| condition("sessions", "persistent")));
    conditions.extend(load_conditions(&common.load, qos));
    Plan {
        scenario: shape.scenario,
        groups: vec![
            publishers(shape.publishers, &tag, topic),
            subscribers(shape.subscribers, &tag, Some(filter), shape.hears),
        ],
        streams: shape.publishers,
        one_process_because: match shape.hears {
            Hears::Shared => Some(SHARED),
            // Both clients of a pair are always in the same process.
            Hears::Own => None,
            _ => common.load.rate.is_none().then_some(CLOSED_LOOP),
        },
        conditions,
    }
}

/// Adds the rate, CPU cost, latency and faults of the deliveries.
pub(super) fn add_deliveries(found: &mut Findings, mut phase: Phase) {
    add_rates(found, &phase);
    found.add_times("delivery", mem::take(&mut phase.tally.latency));
    add_faults(found, &phase.tally);
}

pub(super) fn add_rates(found: &mut Findings, Phase { tally, cost }: &Phase) {
    let received = tally.received as f64;
    found.add(DELIVERIES, received / tally.seconds(), "/s");
    found.add(DELIVERIES_PER_CPU_SECOND, received / cost.cpu_s, "");
    found.add(CPU_PER_DELIVERIES, cost.cpu_s / received * 1e6, "s");
}

pub(super) fn add_faults(found: &mut Findings, tally: &Tally) {
    found.add(LOST, tally.missing as f64, "");
    found.add(DUPLICATES, tally.duplicates as f64, "");
    found.add(OUT_OF_ORDER, tally.out_of_order as f64, "");
}
