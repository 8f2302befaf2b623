//! `carillon-load`: a load generator that measures a broker's throughput and latency, and their cost in CPU time and
//! memory. It also runs the benchmarks, which start their own servers.
//!
//! The [`coordinator`] takes worker processes through the steps of one of the [`scenarios`]; [`step`] defines the
//! messages between them.

mod args;
mod backup;
mod bench;
mod cli;
mod clock;
mod coordinator;
mod figures;
mod fleet;
mod http;
mod latency;
mod looking;
mod outcome;
mod output;
mod payload;
mod push_api;
mod relay;
mod report;
mod scenarios;
mod status;
mod step;
mod worker;

use anyhow::Result;
use chaos_tests::program::until_interrupted;
use clap::Parser as _;
use tokio::{runtime::Runtime, task::LocalSet};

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
        Command::Benchmark(benchmark) => benchmark.run(),
        // Without `run`, because filling the tables blocks for minutes and would delay Ctrl-C.
        Command::Status(args) => Runtime::new()?.block_on(Box::pin(status::run(&args))),
        Command::Backup(args) => run(Box::pin(backup::run(&args))),
        Command::Looking(args) => run(Box::pin(looking::run(args))),
        Command::StatusTerminals(args) => status::terminals::run(&args),
        Command::Worker => worker::run(),
        Command::Relay(args) => relay::run(args),
    }
}

fn run<T>(scenario: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, until_interrupted(scenario))
}
