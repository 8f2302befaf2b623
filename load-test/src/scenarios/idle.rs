//! `idle`: the CPU time of a server that has no clients.

use anyhow::Result;

use super::{condition, subscribers};
use crate::{
    args::Common,
    coordinator::{Plan, Run, tag},
    figures::{Findings, IDLE_CPU},
    outcome::Outcome,
    step::{Hears, Step},
};

#[derive(Debug, clap::Args)]
pub(crate) struct IdleArgs {
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) async fn run(args: &IdleArgs) -> Result<Outcome> {
    let load = &args.common.load;
    let plan = Plan {
        scenario: "idle",
        groups: vec![subscribers(0, &tag(), None, Hears::Nothing)],
        streams: 0,
        one_process_because: None,
        conditions: vec![condition("clients", 0)],
    };
    let mut run = Run::start(&args.common, plan).await?;
    run.step(Step::Hold { seconds: load.warm_up, reconnect: false }).await?;
    let before = run.mark();
    let held = run.step(Step::Hold { seconds: load.seconds, reconnect: false }).await?;
    let phase = run.measured(held, &before);

    let mut found = Findings::default();
    found.add(IDLE_CPU, phase.cost.cpu_s / phase.tally.seconds() * 60.0, "s");
    Ok(run.finish(found).await)
}
