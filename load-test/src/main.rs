//! `carillon-load`: a load generator that measures a broker's throughput and latency, and their cost in CPU time and
//! memory.
//!
//! The [`coordinator`] takes worker processes through the steps of one of the [`scenarios`]; [`step`] defines the
//! messages between them.

mod args;
mod bench;
mod cli;
mod clock;
mod coordinator;
mod figures;
mod fleet;
mod http;
mod latency;
mod outcome;
mod output;
mod payload;
mod push_api;
mod relay;
mod report;
mod scenarios;
mod step;
mod worker;

use anyhow::{Context as _, Result, bail};
use clap::Parser as _;
use tokio::{
    signal::unix::{SignalKind, signal},
    task::LocalSet,
};

use self::cli::{Cli, Command};

fn main() -> Result<()> {
    match Cli::parse().command {
        Command::Scenario(scenario) => output::write(scenario.output(), &run(scenario.run())?),
        Command::Fleet(args) => {
            let (outcome, result) = run(Box::pin(fleet::run(&args)))?;
            output::write(&args.output, &outcome).and(result)
        }
        Command::Report(args) => report::run(args),
        Command::Bench(args) => bench::run(&args),
        Command::Worker => worker::run(),
        Command::Relay(args) => relay::run(args),
    }
}

fn run<T>(scenario: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        tokio::select! {
            outcome = scenario => outcome,
            // What is dropped with the scenario ends its processes and removes its files.
            why = interrupted() => bail!(why?),
        }
    })
}

async fn interrupted() -> Result<&'static str> {
    let mut interrupt = signal(SignalKind::interrupt()).context("install the SIGINT handler")?;
    let mut terminate = signal(SignalKind::terminate()).context("install the SIGTERM handler")?;
    tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
    Ok("interrupted")
}
