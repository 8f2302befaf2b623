//! `push --standard`: the [standard push](standard_push), to users whose devices connect like the device library.

use std::{
    cell::RefCell,
    rc::Rc,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, ensure};
use rand::rngs::StdRng;
use standard_push::{Client, Push, Server, users};
use tokio::task::JoinSet;

use super::{
    Call, PushArgs, To,
    calls::{Shared, next},
    conditions, findings, sent,
    source::{Source, Turns},
};
use crate::{
    args::Common,
    coordinator::{Node, Plan, Run, Site, tag},
    figures::LEADER_CPU_PER_PUSHES,
    outcome::Outcome,
    push_api::{Access, Api},
    scenarios::{condition, subscribers},
    step::{Connect, GroupName, Hears, Version},
};

/// A separate app, so that its opt-outs do not affect other scenarios.
const APP: &str = "load-standard";
/// Pushes to offline users expire within the run, which therefore includes purging them.
const OFFLINE_TTL: Duration = Duration::from_secs(2);

pub(super) async fn run(args: &PushArgs, registered: u32) -> Result<Outcome> {
    ensure!(args.to != To::All, "--standard sends to one user at a time; use --to each or --to offline");
    ensure!(args.call != Call::Stream, "--standard uses HTTP/JSON; use --call unary or --call batch");
    ensure!(args.clients.is_multiple_of(users::DEVICES), "--clients must be even: each user has two devices");
    let mut common: Common = args.common.clone();
    common.broker.mqtt = Version::V5;
    let load = &common.load;
    let site = Site::find(&common)?;
    let access = site.api.context("--standard needs --cluster DIR, or --api with --ca and --token")?;
    let api = Api::connect(&access).await?;
    let leader = api.find_leader().await?;
    let (leading, others): (Vec<Node>, Vec<Node>) = site.nodes.into_iter().partition(|it| it.id == leader.0);
    ensure!(!args.avoid_leader || !others.is_empty(), "--avoid-leader needs a --cluster of several nodes");
    let server = server(&access, &leader.1, args.avoid_leader.then_some(&others))?;
    prepare_app(&api, registered).await?;

    let mut run = Run::start_in_apps(&common, plan(args), &[APP.to_owned()]).await?;
    if args.avoid_leader {
        run.aim_at(&others, common.broker.transport).await?;
    }
    if args.to == To::Each {
        run.connect(Connect { as_library: true, ..run.usual(GroupName::Subscribers) }).await?;
    }
    let users = args.clients / users::DEVICES;
    let source = Rc::new(RefCell::new(Source::of_users(users, run.pushed())));
    let mut callers = Caller::all(args, args.in_flight.min(users), &server);

    if load.warm_up > 0.0 {
        source.borrow_mut().begin(load.warm_up, load.rate);
        (callers, _) = run.hold_during(false, push(callers, &source)).await?;
        run.drain(sent(args, &source)).await?;
    }
    let before = run.mark();
    source.borrow_mut().begin(load.seconds, load.rate);
    let (callers, mut tally) = run.hold_during(false, push(callers, &source)).await?;
    tally.add_step(&run.drain(sent(args, &source)).await?);
    let phase = run.measured(tally, &before);

    let extra = phase.tally.duplicates;
    run.warn_if(extra > 0, || {
        format!("{extra} deliveries were duplicates, or went to a device that has opted out")
    });
    let retried = callers.iter().map(|caller| caller.refusals + caller.client.retried_calls()).sum();
    let mut found = findings(args, &mut run, &source.borrow(), phase, retried);
    let has_same_leader = api.leader().await? == leader.0;
    run.warn_if(!has_same_leader, || {
        "the leader changed during the run, so its CPU time is unknown".to_owned()
    });
    if let Some(cpu_s) = leading.first().filter(|_| has_same_leader).and_then(|node| run.cpu_s_of(node)) {
        found.add(LEADER_CPU_PER_PUSHES, cpu_s / source.borrow().accepted_count() as f64 * 1e6, "s");
    }
    Ok(run.finish(found).await)
}

/// Calls go to the nodes `instead` if there are any, or else to the leader if its address is among those given.
fn server(access: &Access, leader: &str, instead: Option<&Vec<Node>>) -> Result<Arc<Server>> {
    let path = access.ca.as_ref().context("--standard calls the API over TLS; pass --ca or --cluster")?;
    let ca =
        carillon_text::read(path).with_context(|| format!("read the CA certificate {}", path.display()))?;
    let given: Vec<String> =
        access.addresses.iter().map(|address| Access::bare(address).to_owned()).collect();
    let addresses = match instead {
        Some(nodes) => nodes.iter().map(|node| node.api.clone()).collect(),
        None if given.iter().any(|address| address == leader) => vec![leader.to_owned()],
        None => given,
    };
    Server::new(addresses, ca.as_bytes(), access.token.as_deref().unwrap_or_default(), APP)
}

async fn prepare_app(api: &Api, devices: u32) -> Result<()> {
    api.create_app(APP.to_owned()).await?;
    api.register_in(APP, users::terminals(devices, SystemTime::now())).await?;
    for request in users::opt_outs(APP, devices) {
        api.opt_out(request).await?;
    }
    Ok(())
}

/// Pushes until the source has no more, and returns the callers with their open connections.
async fn push(callers: Vec<Caller>, source: &Shared<()>) -> Result<Vec<Caller>> {
    let mut calling = JoinSet::new();
    for caller in callers {
        calling.spawn_local(caller.push(source.clone()));
    }
    let mut callers = Vec::new();
    while let Some(done) = calling.join_next().await {
        callers.push(done.context("a task that calls the API failed")??);
    }
    Ok(callers)
}

/// One connection to the API, and the users that only this connection pushes to.
struct Caller {
    client: Client,
    turns: Turns,
    /// The pushes per call, or `None` for single calls.
    batch: Option<usize>,
    ttl: Option<Duration>,
    random: StdRng,
    /// How often a push of a batch was refused and sent again.
    refusals: u64,
}

impl Caller {
    fn all(args: &PushArgs, count: u32, server: &Arc<Server>) -> Vec<Self> {
        let caller = |number| Self {
            client: Client::new(server.clone(), number as usize),
            turns: Turns::of(number, count),
            batch: (args.call == Call::Batch).then_some(args.batch as usize),
            ttl: (args.to == To::Offline).then_some(OFFLINE_TTL),
            random: rand::make_rng::<StdRng>(),
            refusals: 0,
        };
        (0..count).map(caller).collect()
    }

    async fn push(mut self, source: Shared<()>) -> Result<Self> {
        let mut all = Vec::new();
        loop {
            while all.len() < self.batch.unwrap_or(1) {
                let Some(due) = next(&source, &mut self.turns).await else { break };
                all.push(due);
            }
            let pushes: Vec<Push> =
                all.iter().map(|due| Push::new(due.stamp(), self.ttl, &mut self.random)).collect();
            match (pushes.first(), self.batch) {
                (None, _) => return Ok(self),
                (Some(push), None) => self.client.push(push).await?,
                (Some(_), Some(_)) => self.refusals += self.client.push_all(pushes).await?,
            }
            all.drain(..).for_each(|due| source.borrow_mut().count_accepted(&due));
        }
    }
}

fn plan(args: &PushArgs) -> Plan {
    let (connected, to) = match args.to {
        To::Offline => (0, "one user each, with two offline devices"),
        To::All | To::Each => (args.clients, "one user each, with two connected devices"),
    };
    let mut conditions = conditions(args, to);
    conditions.push(condition("push", "standard"));
    conditions.extend(args.avoid_leader.then(|| condition("calls and devices", "not at the leader")));
    Plan {
        scenario: "push",
        groups: vec![subscribers(connected, &tag(), None, Hears::User)],
        streams: connected / users::DEVICES,
        one_process_because: None,
        conditions,
    }
}
