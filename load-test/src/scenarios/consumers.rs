//! The scenarios of a back-end consumer with a persistent session: `consumer` and `consumer-backlog`.

use anyhow::{Result, ensure};

use super::{
    condition,
    deliver::{add_deliveries, add_faults},
    load_conditions, publishers, subscribers,
};
use crate::{
    args::{Common, count},
    coordinator::{Plan, Run, tag},
    figures::Findings,
    outcome::Outcome,
    step::{Connect, Farewell, Filter, GroupName, Hears, Pace, Publish, Step, Tally, Topic},
};

/// The time limit for publishing a backlog.
const BACKLOG_WITHIN_S: f64 = 3_600.0;
/// The consumer stays away this long after the last message, so that Carillon has written the whole backlog to its tables.
const AWAY_S: f64 = 2.5;

#[derive(Debug, clap::Args)]
pub(crate) struct ConsumerArgs {
    /// Number of publishers, each with its own topic
    #[arg(long, value_name = "N", default_value = "100", value_parser = count)]
    publishers: u32,
    /// Use a plain subscription instead of a shared one
    #[arg(long)]
    plain: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, clap::Args)]
pub(crate) struct BacklogArgs {
    /// Number of messages that wait at each return; a multiple of --publishers
    #[arg(long, value_name = "M", default_value = "10000", value_parser = count)]
    messages: u32,
    /// How often the consumer returns
    #[arg(long, value_name = "N", default_value = "5", value_parser = count)]
    returns: u32,
    #[command(flatten)]
    pub(super) consumer: ConsumerArgs,
}

pub(super) async fn keep_up(args: &ConsumerArgs) -> Result<Outcome> {
    let (mut run, _) = start(args, plan("consumer", args, 1)?).await?;
    let phase = run.publish().await?;
    run.forget(GroupName::Subscribers).await?;
    let mut found = Findings::default();
    add_deliveries(&mut found, phase);
    Ok(run.finish(found).await)
}

pub(super) async fn backlog(args: &BacklogArgs) -> Result<Outcome> {
    let BacklogArgs { messages, returns, ref consumer } = *args;
    ensure!(messages.is_multiple_of(consumer.publishers), "--messages must be a multiple of --publishers");
    // The consumer is offline and gets no copies, so the publishers wait for acknowledgements instead.
    let mut plan = plan("consumer-backlog", consumer, 0)?;
    plan.conditions.extend([condition("messages", messages), condition("returns", returns)]);
    let (mut run, stay) = start(consumer, plan).await?;
    let load = &consumer.common.load;
    let pace = load.rate.map_or(Pace::Outstanding(load.outstanding), Pace::PerSecond);
    let messages_each = Some(u64::from(messages / consumer.publishers));

    let (mut found, mut faults) = (Findings::default(), Tally::default());
    for nth in 1..=returns {
        run.step(Step::Disconnect { group: GroupName::Subscribers, how: Farewell::Disconnect }).await?;
        let published =
            run.step(Step::Publish(Publish { seconds: BACKLOG_WITHIN_S, messages_each, pace })).await?;
        run.step(Step::Hold { seconds: AWAY_S, reconnect: false }).await?;

        let before = run.mark();
        let mut tally = run.connect(stay.clone()).await?;
        tally.add_step(&run.drain(published.sent).await?);
        // The broker has dealt with the last acknowledgements once it has confirmed a new connection.
        run.step(Step::Disconnect { group: GroupName::Subscribers, how: Farewell::Disconnect }).await?;
        tally.duplicates += run.connect(stay.clone()).await?.duplicates;
        let phase = run.measured(tally, &before);
        let cost_us = phase.cost.cpu_s / phase.tally.received as f64 * 1e6;
        found.add(&format!("CPU per message at return {nth}"), cost_us, "µs");
        found.add(&format!("time of return {nth}"), phase.tally.seconds(), "s");
        // `missing` already includes the earlier returns.
        faults.missing = phase.tally.missing;
        faults.duplicates += phase.tally.duplicates;
        faults.out_of_order += phase.tally.out_of_order;
    }
    run.forget(GroupName::Subscribers).await?;
    add_faults(&mut found, &faults);
    Ok(run.finish(found).await)
}

/// Connects all clients, and returns how the consumer resumes its session.
async fn start(args: &ConsumerArgs, plan: Plan) -> Result<(Run, Connect)> {
    let mut run = Run::start(&args.common, plan).await?;
    // A session left by an interrupted run would have other subscriptions.
    run.forget(GroupName::Subscribers).await?;
    let stay = Connect { clean: false, ..run.usual(GroupName::Subscribers) };
    run.connect(stay.clone()).await?;
    run.connect(run.usual(GroupName::Publishers)).await?;
    Ok((run, stay))
}

fn plan(scenario: &'static str, args: &ConsumerArgs, copies: u32) -> Result<Plan> {
    let (tag, qos) = (tag(), args.common.load.qos.unwrap_or(1));
    ensure!(qos > 0, "this scenario needs --qos 1 or 2, because brokers queue only those messages");
    let topic = Topic { topic: format!("load/{tag}/{{n}}"), qos, copies };
    let (share, kind) = if args.plain { ("", "plain") } else { ("$share/load/", "shared") };
    let filter = Filter { filter: format!("{share}load/{tag}/+"), qos };
    let mut conditions = vec![condition("publishers", args.publishers), condition("subscription", kind)];
    conditions.extend(load_conditions(&args.common.load, qos));
    Ok(Plan {
        scenario,
        groups: vec![
            publishers(args.publishers, &tag, topic),
            subscribers(1, &tag, Some(filter), Hears::All),
        ],
        streams: args.publishers,
        one_process_because: Some("the publishers wait for the one consumer"),
        conditions,
    })
}
