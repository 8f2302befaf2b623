//! `carillon-load fleet`: synthetic edges that speak the link protocol over QUIC to real control nodes.
//!
//! The terminals have no sockets and speak no MQTT, so a run measures only the control group. It fails if a terminal
//! misses a push, or if a status differs from what the terminals have received.

mod args;
mod driver;
mod edge;
mod edges;
mod longest;
mod probe;
mod steps;
mod terminals;

use std::{
    env,
    io::{self, Write as _},
    rc::Rc,
    time::Instant,
};

use anyhow::{Context as _, Result};
use cluster_grpc::admin::{AliasChange, CreateAppRequest, NewTerminal};

pub(crate) use self::args::FleetArgs;
use self::{
    args::Step,
    edge::{Behaviour, wall_ms},
    edges::Edges,
    longest::Longest,
    probe::Probe,
    steps::Steps,
};
use crate::{
    args::Carrier,
    coordinator::{ControlCost, Site, command_line, tag},
    figures::{DUPLICATES, Findings},
    latency::Latencies,
    outcome::{Figure, Outcome},
    push_api::Api,
};

const PAYLOAD_LEN: usize = 100;
const SESSION_EXPIRY_S: u32 = 86_400;

/// Returns the figures so far even if a step has failed, with the reason for that.
pub(crate) async fn run(args: &FleetArgs) -> Result<(Outcome, Result<()>)> {
    args.check()?;
    let began_at_s = wall_ms() / 1_000;
    let site = Site::of_cluster(&args.cluster, Carrier::Tcp)?;
    let access = site.api.context("the cluster has no API")?;
    let api = Api::connect(&access).await?;
    let nodes: Vec<_> = site.nodes.into_iter().filter(|node| node.is_control()).collect();
    let (app, other_app) = (format!("fleet-{}", tag()), format!("probe-{}", tag()));
    let alias_change = AliasChange::Logout.into();
    api.create_app_with(CreateAppRequest { name: app.clone(), alias_change, ..Default::default() }).await?;
    api.create_app(other_app.clone()).await?;
    let terminal = NewTerminal { id: probe::TERMINAL.to_owned(), ..Default::default() };
    api.register_in(&other_app, [terminal].into_iter()).await?;

    let behaviour = Behaviour {
        app: app.clone(),
        session_expiry_s: if args.clean { 0 } else { SESSION_EXPIRY_S },
        topic: args.subscribe.clone(),
        connecting_max: args.connecting.div_ceil(args.edges.into()) as usize,
    };
    let ca_dir = site.ca.as_ref().and_then(|ca| ca.parent()).context("the cluster has no CA")?;
    let seeds: Vec<_> = nodes.iter().map(|node| node.link.clone()).collect();
    let edges = Edges::start(args.edges, args.terminals, &behaviour, ca_dir, &seeds)?;
    let backlog = Vec::new();
    let mut steps =
        Steps { args, api: &api, app: &app, nodes: &nodes, edges, pushes: 0, user_changes: 0, backlog };
    let mut meter = Meter {
        api: &api,
        cost: ControlCost::new(&nodes)?,
        longest: Longest::watch(nodes.iter().map(|node| node.http.parse()).collect::<Result<_, _>>()?),
        probe: Probe::start(access, other_app)?,
        probed: Latencies::default(),
        found: Findings::default(),
    };
    let result = perform_all(args, &mut steps, &mut meter).await;

    let Meter { cost, longest, probed, mut found, .. } = meter;
    let counts = steps.edges.counts();
    found.add("deliveries counted", counts.deliveries as f64, "");
    found.add(DUPLICATES, counts.duplicates as f64, "");
    found.add("links lost", counts.links_lost as f64, "");
    found.add("running edges declared dead", counts.edges_declared_dead as f64, "");
    longest.end_run(&mut found);
    found.add_times("another app's push", probed);
    let outcome = Outcome {
        scenario: "fleet".to_owned(),
        broker: site.name,
        command: command_line(env::args()),
        began_at_s,
        conditions: conditions(args),
        figures: found.figures,
        latencies: found.latencies,
        seconds: Vec::new(),
        processes: cost.of_run(),
        warnings: result.as_ref().err().map(|error| format!("{error:#}")).into_iter().collect(),
    };
    Ok((outcome, result))
}

async fn perform_all(args: &FleetArgs, steps: &mut Steps<'_>, meter: &mut Meter<'_>) -> Result<()> {
    let terminals = (args.terminals, "terminal");
    steps.edges.until_steady(0).await?;
    meter.measure("register", terminals, steps.register()).await?;
    meter.measure("connect", terminals, steps.connect()).await?;
    for &step in &args.steps {
        steps.prepare(step).await.with_context(|| format!("prepare the step {step}"))?;
        let items = if step == Step::Relay { (args.messages, "message") } else { terminals };
        meter.measure(&step.to_string(), items, steps.perform(step)).await?;
    }
    Ok(())
}

struct Meter<'a> {
    api: &'a Api,
    cost: ControlCost,
    longest: Rc<Longest>,
    probe: Probe,
    /// The probe's latencies in all steps so far.
    probed: Latencies,
    found: Findings,
}

impl Meter<'_> {
    async fn measure(
        &mut self,
        step: &str,
        items: (u32, &str),
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let known = self.found.figures.len();
        // The run continues if progress cannot be printed.
        let _ = writeln!(io::stderr(), "fleet: {step}");
        self.probed.add(&self.probe.take()?);
        self.cost.begin();
        let began = Instant::now();
        Box::pin(work).await.with_context(|| format!("the step {step} has failed"))?;
        self.found.add(&format!("{step}: time"), began.elapsed().as_secs_f64(), "s");
        self.cost.end(step, self.api.leader().await?, items, &mut self.found);
        self.longest.end_step(step, &mut self.found).await;
        let probed = self.probe.take()?;
        self.found.add(
            &format!("{step}: another app's slowest push"),
            probed.longest().as_secs_f64() * 1e6,
            "µs",
        );
        self.probed.add(&probed);
        for Figure { name, value, unit, .. } in &self.found.figures[known..] {
            let _ = writeln!(io::stderr(), "  {name}: {value:.1} {unit}");
        }
        Ok(())
    }
}

fn conditions(args: &FleetArgs) -> Vec<(String, String)> {
    let all = [
        ("terminals", format!("{}, without sockets", args.terminals)),
        ("synthetic edges", args.edges.to_string()),
        ("sessions", if args.clean { "clean" } else { "persistent" }.to_owned()),
        ("subscription", args.subscribe.clone().unwrap_or_else(|| "none".to_owned())),
        ("backlog", format!("{} pushes", args.backlog)),
    ];
    all.map(|(name, value)| (name.to_owned(), value)).into()
}
