//! `push`: pushes over Carillon's API, from the call to the terminal.

pub(super) mod calls;
mod receipts;
pub(super) mod source;
mod standard;

use std::{cell::RefCell, rc::Rc};

use anyhow::{Result, ensure};
use clap::ValueEnum;

use self::{
    calls::{Calls, Shared, one_by_one},
    source::{Message, Source, Whom},
};
use super::{condition, deliver::add_deliveries, subscribers};
use crate::{
    args::{Common, count},
    coordinator::{Phase, Plan, RATE_REACHED, Run, tag},
    figures::{CPU_PER_PUSHES, Findings, PUSHES},
    latency::Latencies,
    outcome::Outcome,
    push_api::Api,
    step::{GroupName, Hears},
};

#[derive(Debug, clap::Args)]
pub(crate) struct PushArgs {
    /// Number of terminals
    #[arg(long, value_name = "N", default_value = "1000", value_parser = count)]
    clients: u32,
    /// Send what the back-end libraries send: HTTP/JSON over TLS, with a random key, a notification and a category, to
    /// users with two terminals each, in the app `load-standard`, which has opt-outs and quiet hours
    #[arg(long, conflicts_with_all = ["keys", "random_payload", "receipts", "qos", "payload", "mqtt", "credentials"])]
    standard: bool,
    /// Spread the calls and the terminals over the nodes that do not lead
    #[arg(long, requires = "standard")]
    avoid_leader: bool,
    /// Audience of each push
    #[arg(long, value_enum, default_value_t = To::Each)]
    to: To,
    /// Kind of API call
    #[arg(long, value_enum, default_value_t = Call::Unary)]
    call: Call,
    /// Number of concurrent calls; for a stream, of pushes without a response (the server processes 256 at a time)
    #[arg(long, value_name = "N", default_value = "64", value_parser = count)]
    in_flight: u32,
    /// Number of pushes per batch call
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    batch: u32,
    /// Give each push an idempotency key
    #[arg(long)]
    keys: bool,
    /// Fill payloads with random bytes, which cannot be compressed, instead of text
    #[arg(long)]
    random_payload: bool,
    /// Also follow receipts, to measure how long the API takes to report a delivery
    #[arg(long)]
    receipts: bool,
    /// Register further terminals, which never connect, up to this total
    #[arg(long, value_name = "N", value_parser = count)]
    registered: Option<u32>,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum To {
    /// All registered terminals. Without --rate, the next push starts when all connected terminals have the previous one
    All,
    /// Each connected terminal in turn
    Each,
    /// Each terminal in turn; the terminals are registered but offline
    Offline,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Call {
    /// One push per call
    Unary,
    /// --batch pushes per call
    Batch,
    /// One streaming call for all pushes
    Stream,
}

pub(super) async fn run(args: &PushArgs) -> Result<Outcome> {
    let load = &args.common.load;
    let registered = args.registered.unwrap_or(args.clients);
    ensure!(registered >= args.clients, "--registered must be at least --clients, because it includes them");
    if args.standard {
        return Box::pin(standard::run(args, registered)).await;
    }
    let mut run = Run::start(&args.common, plan(args)).await?;
    let api = run.api()?;
    api.register((args.clients..registered).map(|number| format!("load-other-{number}"))).await?;
    let whom = match args.to {
        To::All => Whom::Everyone,
        To::Each => Whom::Each(run.terminals()?),
        To::Offline => Whom::Each(register_offline(&api, args.clients).await?),
    };
    let connected = match args.to {
        To::Offline => 0,
        To::All | To::Each => run.connect(run.usual(GroupName::Subscribers)).await?.connected,
    };
    let message = Message {
        topic: format!("load/{}", tag()),
        qos: load.qos.unwrap_or(1),
        payload_len: load.payload as usize,
        with_keys: args.keys,
        is_random: args.random_payload,
    };
    let source: Shared = Rc::new(RefCell::new(Source::new(message, whom, run.pushed())));
    let repeated_before = api.repeated();

    if load.warm_up > 0.0 {
        source.borrow_mut().begin(load.warm_up, load.rate);
        run.hold_during(false, work(args, connected, &source, &api)).await?;
        run.drain(sent(args, &source)).await?;
    }
    let before = run.mark();
    source.borrow_mut().begin(load.seconds, load.rate);
    let (receipts, mut tally) = run.hold_during(false, work(args, connected, &source, &api)).await?;
    tally.add_step(&run.drain(sent(args, &source)).await?);
    let phase = run.measured(tally, &before);

    let mut found = findings(args, &mut run, &source.borrow(), phase, api.repeated() - repeated_before);
    found.add_times("receipt", receipts);
    Ok(run.finish(found).await)
}

/// Returns the figures of the measured pushes, and adds their warnings to the run.
fn findings<C>(args: &PushArgs, run: &mut Run, source: &Source<C>, phase: Phase, repeated: u64) -> Findings {
    let pushes = source.accepted_per_second();
    let accepted = source.accepted_count() as f64;
    run.warn_if(args.common.load.rate.is_some_and(|rate| pushes < rate * RATE_REACHED), || {
        format!("only {pushes:.0} pushes/s were accepted, limited by the server or by --in-flight; lower --rate, or raise \
             --in-flight")
    });
    run.warn_if(repeated > 0, || format!("{repeated} calls had to be retried, which may cause duplicates"));
    let mut found = Findings::default();
    found.add(PUSHES, pushes, "/s");
    found.add(CPU_PER_PUSHES, phase.cost.cpu_s / accepted * 1e6, "s");
    found.add_times("push", source.latency().clone());
    if args.to != To::Offline {
        add_deliveries(&mut found, phase);
    }
    found
}

/// Pushes until the source has no more. Returns the times until the API reported each delivery, if they are measured.
async fn work(args: &PushArgs, connected: u64, source: &Shared, api: &Api) -> Result<Latencies> {
    let in_flight = args.in_flight;
    if args.to == To::All && args.common.load.rate.is_none() {
        return one_by_one(source, api, connected).await;
    }
    let calls = match args.call {
        Call::Unary => Calls::Unary { in_flight },
        Call::Batch => Calls::Batch { in_flight, len: args.batch },
        Call::Stream => Calls::Stream { in_flight },
    };
    let pushing = calls::push(source, api, calls);
    if !args.receipts || args.to == To::Offline {
        pushing.await?;
        return Ok(Latencies::default());
    }
    let terminals = if args.to == To::All { connected } else { 1 };
    calls::follow_receipts(source, api, terminals, pushing).await
}

/// Returns the number of messages in each stream that connected terminals must receive.
fn sent<C>(args: &PushArgs, source: &Shared<C>) -> Vec<u64> {
    if args.to == To::Offline { Vec::new() } else { source.borrow().sent() }
}

/// Registers terminals with ids that no client of this program connects with.
async fn register_offline(api: &Api, count: u32) -> Result<Vec<String>> {
    let ids: Vec<_> = (0..count).map(|number| format!("load-offline-{number}")).collect();
    api.register(ids.iter().cloned()).await?;
    Ok(ids)
}

fn plan(args: &PushArgs) -> Plan {
    let load = &args.common.load;
    let (connected, streams, hears) = match args.to {
        To::All => (args.clients, 1, Hears::All),
        To::Each => (args.clients, args.clients, Hears::Own),
        To::Offline => (0, 0, Hears::Nothing),
    };
    let to = match args.to {
        To::All => "everyone at once",
        To::Each => "one connected terminal each",
        To::Offline => "one offline terminal each",
    };
    let random = if args.random_payload { "random " } else { "" };
    let mut conditions = conditions(args, to);
    conditions.push(condition("QoS", load.qos.unwrap_or(1)));
    conditions.push(condition("payload", format!("{} {random}bytes", load.payload)));
    Plan {
        scenario: "push",
        // Pushes to terminals need no subscription.
        groups: vec![subscribers(connected, &tag(), None, hears)],
        streams,
        one_process_because: None,
        conditions,
    }
}

/// Returns the conditions that every kind of push has.
fn conditions(args: &PushArgs, to: &str) -> Vec<(String, String)> {
    let load = &args.common.load;
    let calls = match args.call {
        _ if args.to == To::All && load.rate.is_none() => "one push at a time".to_owned(),
        Call::Unary => format!("{} at a time", args.in_flight),
        Call::Batch => format!("{} at a time, of {} pushes", args.in_flight, args.batch),
        Call::Stream => format!("a stream, {} pushes in flight", args.in_flight),
    };
    let pace = load.rate.map_or("as fast as it goes".to_owned(), |rate| format!("{rate} pushes/s"));
    let keys = if args.keys { ", with idempotency keys" } else { "" };
    vec![
        condition("terminals", args.clients),
        condition("registered", args.registered.unwrap_or(args.clients)),
        condition("pushes to", to),
        condition("calls", calls + keys),
        condition("pace", pace),
    ]
}
