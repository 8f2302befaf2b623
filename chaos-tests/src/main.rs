//! The command line of `carillon-chaos`, which injects faults into a real cluster and reports violated invariants.

#![allow(clippy::print_stdout, reason = "a command line tool prints to stdout")]

use std::{
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Result, bail, ensure};
use chaos_tests::{
    bench::Benchmark,
    faults::{Fault, Kind, Selection},
    program::{enter_network, run_in},
    run::Report,
    scenario::{self, Length},
    slow_line, soak,
    upgrade::{self, Detours, Newcomer, Order},
};
use clap::{Parser, Subcommand};
use harness::{cluster::find_binary, network, released};

/// Injects faults into real carillon processes. Tests the binary that CARILLON names, or the one beside this program.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Injects process, network, disk, clock and power faults into a cluster under load, and checks all invariants.
    Run {
        /// Seed for the fault schedule and the audiences. Random by default, and always printed.
        #[arg(long)]
        seed: Option<u64>,
        /// Minutes to inject faults for.
        #[arg(long, default_value_t = 5)]
        minutes: u64,
        /// Stop after this many faults, instead of after --minutes.
        #[arg(long)]
        faults: Option<usize>,
        /// Inject only these faults, by name or by kind (processes, networks, power, disks, clocks, operations).
        #[arg(long, value_delimiter = ',')]
        only: Vec<Selection>,
        /// Number of terminals.
        #[arg(long, default_value_t = 96)]
        terminals: u32,
        /// Directory for the nodes' data and logs. By default, a temporary directory.
        #[arg(long)]
        dir: Option<PathBuf>,
    },
    /// Runs rolling upgrades from each released version under load, in every node order, and checks all invariants.
    Upgrade {
        /// Seed for the audiences and for which terminals are offline. Random by default, and always printed.
        #[arg(long)]
        seed: Option<u64>,
        /// Start no further upgrade after this many minutes. Every node order runs at least once.
        #[arg(long, default_value_t = 5)]
        minutes: u64,
        /// Number of terminals.
        #[arg(long, default_value_t = 200)]
        terminals: u32,
        /// Directory for the nodes' data and logs. By default, a temporary directory.
        #[arg(long)]
        dir: Option<PathBuf>,
    },
    #[command(flatten)]
    Benchmark(Benchmark),
    /// Runs three nodes at half of their highest rate, and fails if disk, memory, backlog or latency trend upward.
    Soak {
        /// Minutes to run for, after the highest rate has been measured.
        #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=1_440))]
        minutes: u64,
        /// Directory for the nodes' data and logs. By default, a temporary directory.
        #[arg(long)]
        dir: Option<PathBuf>,
    },
    /// Checks that a follower which is several MiB behind catches up over a slow link.
    SlowLine {
        /// Bandwidth of the link, in KiB per second.
        #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
        kib_per_s: u32,
        /// Directory for the nodes' data and logs. By default, a temporary directory.
        #[arg(long)]
        dir: Option<PathBuf>,
    },
}

fn main() -> ExitCode {
    match execute(Arguments::parse().command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("FAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn execute(command: Command) -> Result<()> {
    match command {
        Command::Run { seed, minutes, faults, only, terminals, dir } => {
            if wanted(&only).iter().any(|fault| fault.kind() == Kind::Networks) {
                enter_network();
            }
            let length = faults.map_or(Length::Time(Duration::from_secs(60 * minutes)), Length::Faults);
            run_in(dir, async |dir| run(seed, length, &only, terminals, dir).await)
        }
        Command::Upgrade { seed, minutes, terminals, dir } => {
            run_in(dir, async |dir| upgrades(seed, minutes, terminals, dir).await)
        }
        Command::Benchmark(benchmark) => benchmark.run(),
        Command::Soak { minutes, dir } => run_in(dir, async |dir| {
            println!("the nodes' data and logs are in {}", dir.display());
            Box::pin(soak::run(dir, Duration::from_secs(60 * minutes), |line| println!("{line}"))).await
        }),
        Command::SlowLine { kib_per_s, dir } => {
            enter_network();
            run_in(dir, async |dir| {
                slow_line::run(dir, 1_024 * kib_per_s).await.map(|took| println!("{took}"))
            })
        }
    }
}

async fn run(
    seed: Option<u64>,
    length: Length,
    only: &[Selection],
    terminals: u32,
    dir: &Path,
) -> Result<()> {
    let seed = seed.unwrap_or_else(scenario::random_seed);
    let mut faults = wanted(only);
    if !network::is_entered() {
        faults.retain(|fault| fault.kind() != Kind::Networks);
    }
    ensure!(
        !faults.is_empty(),
        "none of the selected faults can run on this machine; select others with --only"
    );
    println!("seed {seed}; to replay: {}", replay(seed, length, only));
    println!("the nodes' data and logs are in {}", dir.display());
    let options = scenario::Options { seed, length, terminals, faults, dir: dir.to_owned() };
    conclude(&scenario::run(&options, |line| println!("{line}")).await?, seed)
}

/// Returns the selected faults, or all faults if none is selected.
fn wanted(only: &[Selection]) -> Vec<Fault> {
    let is_wanted = |fault: &Fault| only.is_empty() || only.iter().any(|some| some.0.contains(fault));
    Fault::ALL.into_iter().filter(is_wanted).collect()
}

/// Returns the command that replays this run.
fn replay(seed: u64, length: Length, only: &[Selection]) -> String {
    let names: Vec<String> = only.iter().flat_map(|some| &some.0).map(|fault| format!("{fault:?}")).collect();
    let names = names.join(",");
    match (length, names.is_empty()) {
        (Length::Time(time), true) => format!("make chaos SEED={seed} MINUTES={}", time.as_secs() / 60),
        (Length::Time(time), false) => {
            format!("make chaos SEED={seed} MINUTES={} ONLY={names}", time.as_secs() / 60)
        }
        (Length::Faults(count), true) => format!("carillon-chaos run --seed {seed} --faults {count}"),
        (Length::Faults(count), false) => {
            format!("carillon-chaos run --seed {seed} --faults {count} --only {names}")
        }
    }
}

fn conclude(report: &Report, seed: u64) -> Result<()> {
    println!("{} pushes accepted, {} messages received", report.accepted, report.receptions);
    if let Some(features) = &report.features {
        println!("{features}");
    }
    if !report.violations.is_empty() {
        bail!("invariants violated (seed {seed}):\n  {}", report.violations.join("\n  "));
    }
    println!("all invariants held");
    Ok(())
}

async fn upgrades(seed: Option<u64>, minutes: u64, terminals: u32, root: &Path) -> Result<()> {
    let old = released::all()?;
    let new = find_binary()?;
    if old.is_empty() {
        bail!("CARILLON_RELEASED is not set: run `make test-upgrade`, which builds the released programs");
    }
    let pairs: Vec<_> = old.iter().flat_map(|old| Order::ALL.map(|order| (old, order))).collect();
    let first_seed = seed.unwrap_or_else(scenario::random_seed);
    println!("the nodes' data and logs are in {}", root.display());
    let started = Instant::now();
    let limit = Duration::from_secs(60 * minutes);
    for (n, (old, order)) in pairs.iter().cycle().enumerate() {
        if n >= pairs.len() && started.elapsed() > limit {
            break;
        }
        let seed = first_seed.wrapping_add(n as u64);
        let dir = root.join(n.to_string());
        println!("{}, {order:?}, seed {seed}", old.display());
        let newcomer =
            Some(if n % Order::ALL.len() == 0 { Newcomer::WithSnapshot } else { Newcomer::WithLog });
        let detours = Detours { back: true, newcomer };
        let old = PathBuf::clone(old);
        let new = new.clone();
        let options =
            upgrade::Options { seed, terminals, dir: dir.clone(), old, new, order: *order, detours };
        conclude(&upgrade::run(&options, |line| println!("{line}")).await?, seed)?;
        fs::remove_dir_all(dir)?;
    }
    Ok(())
}
