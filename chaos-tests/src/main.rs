//! The command line of `carillon-chaos`, which injects faults into a real cluster and reports violated invariants.

#![allow(clippy::print_stdout, reason = "a command line tool prints to stdout")]

use std::{
    env, fs,
    path::PathBuf,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, bail, ensure};
use chaos_tests::{
    campaign_latency, distance, failover,
    faults::{Fault, Kind, Selection},
    growth,
    run::Report,
    scenario::{self, Length},
    slow_line, soak,
    upgrade::{self, Detours, Newcomer, Order},
    wake_rate,
};
use clap::{Parser, Subcommand};
use harness::{cluster::find_binary, network, released};
use tokio::{
    runtime::Runtime,
    signal::unix::{SignalKind, signal},
};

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
    /// Measures how long pushes wait after the leader is killed.
    Failover {
        /// Number of times to kill the leader.
        #[arg(long, default_value_t = 20)]
        trials: u32,
        /// Directory for the nodes' data and logs. By default, a temporary directory.
        #[arg(long)]
        dir: Option<PathBuf>,
    },
    /// Measures push latency between distant nodes, with the default settings and with those that their logs recommend.
    Distance {
        /// Round-trip times between nodes to test, in ms.
        #[arg(long, value_delimiter = ',', default_value = "20,40,60,100,200,350,700")]
        round_trips: Vec<u64>,
        /// Skip the measurement after killing the leader.
        #[arg(long)]
        idle_only: bool,
        /// Directory for the nodes' data and logs. By default, a temporary directory.
        #[arg(long)]
        dir: Option<PathBuf>,
    },
    /// Measures how fast one node and a group send encrypted wakes to a mock service.
    Wakes {
        /// Number of Web Push addresses.
        #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
        addresses: u64,
        /// Control nodes of the group. With 1, only the single node is measured.
        #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=7))]
        nodes: u64,
        /// Compare native with sealed wakes instead, on one node.
        #[arg(long, conflicts_with = "nodes")]
        native: bool,
    },
    /// Measures how long one node takes to accept a push in 10 languages and 30 zones, and to count it by user.
    People {
        /// Number of terminals. Each user has two.
        #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(1_000..))]
        terminals: u64,
    },
    /// Checks that idle stored data costs no CPU, by running each case at one size and at ten times that size.
    Growth {
        /// Run only these cases.
        #[arg(long, value_delimiter = ',')]
        only: Vec<growth::Case>,
    },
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
    let command = Arguments::parse().command;
    // Must run before any thread starts, because entering a namespace executes this program again.
    let network = match &command {
        Command::Run { only, .. } if wanted(only).iter().any(|fault| fault.kind() == Kind::Networks) => {
            network::enter()
        }
        Command::Distance { .. } | Command::SlowLine { .. } => network::enter(),
        _ => Ok(()),
    };
    if let Err(error) = &network {
        println!("networks are left out, because this machine does not allow network namespaces: {error:#}");
    }
    match Runtime::new() {
        Ok(runtime) => runtime.block_on(work(command)),
        Err(error) => {
            println!("FAILED: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn work(command: Command) -> ExitCode {
    let work = async {
        match command {
            Command::Run { seed, minutes, faults, only, terminals, dir } => {
                let length = faults.map_or(Length::Time(Duration::from_secs(60 * minutes)), Length::Faults);
                run(seed, length, &only, terminals, dir).await
            }
            Command::Upgrade { seed, minutes, terminals, dir } => {
                upgrades(seed, minutes, terminals, dir).await
            }
            Command::Failover { trials, dir } => measure_failover(trials, dir).await,
            Command::Distance { round_trips, idle_only, dir } => {
                let (dir, temporary) = directory(dir);
                distance::run(&dir, &round_trips, idle_only, |line| println!("{line}")).await?;
                remove(&dir, temporary)
            }
            Command::Wakes { addresses, nodes, native } => {
                let ((dir, temporary), tell) = (directory(None), |line| println!("{line}"));
                match native {
                    true => Box::pin(wake_rate::compare_native(&dir, addresses, tell)).await?,
                    false => Box::pin(wake_rate::run(&dir, addresses, nodes, tell)).await?,
                }
                remove(&dir, temporary)
            }
            Command::People { terminals } => {
                let (dir, temporary) = directory(None);
                let result =
                    Box::pin(campaign_latency::run(&dir, terminals, |line| println!("{line}"))).await;
                result.and(remove(&dir, temporary))
            }
            Command::Growth { only } => {
                let (dir, temporary) = directory(None);
                let result = growth::run(&dir, &only, |line| println!("{line}")).await;
                remove(&dir, temporary).and(result)
            }
            Command::Soak { minutes, dir } => {
                let (dir, temporary) = directory(dir);
                println!("the nodes' data and logs are in {}", dir.display());
                Box::pin(soak::run(&dir, Duration::from_secs(60 * minutes), |line| println!("{line}")))
                    .await?;
                remove(&dir, temporary)
            }
            Command::SlowLine { kib_per_s, dir } => {
                let (dir, temporary) = directory(dir);
                println!("{}", slow_line::run(&dir, 1_024 * kib_per_s).await?);
                remove(&dir, temporary)
            }
        }
    };
    // Dropping the work kills the nodes, paused ones too, which would otherwise stay for ever.
    let result = tokio::select! {
        result = work => result,
        () = interrupted() => Err(anyhow!("interrupted")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("FAILED: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn interrupted() {
    let Ok(mut terminate) = signal(SignalKind::terminate()) else { return std::future::pending().await };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
}

async fn run(
    seed: Option<u64>,
    length: Length,
    only: &[Selection],
    terminals: u32,
    dir: Option<PathBuf>,
) -> Result<()> {
    let seed = seed.unwrap_or_else(scenario::random_seed);
    let (dir, temporary) = directory(dir);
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
    let options = scenario::Options { seed, length, terminals, faults, dir: dir.clone() };
    conclude(&scenario::run(&options, |line| println!("{line}")).await?, seed)?;
    remove(&dir, temporary)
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

async fn upgrades(seed: Option<u64>, minutes: u64, terminals: u32, dir: Option<PathBuf>) -> Result<()> {
    let old = released::all()?;
    let new = find_binary()?;
    if old.is_empty() {
        bail!("CARILLON_RELEASED is not set: run `make test-upgrade`, which builds the released programs");
    }
    let pairs: Vec<_> = old.iter().flat_map(|old| Order::ALL.map(|order| (old, order))).collect();
    let first_seed = seed.unwrap_or_else(scenario::random_seed);
    let (root, temporary) = directory(dir);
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
    remove(&root, temporary)
}

async fn measure_failover(trials: u32, dir: Option<PathBuf>) -> Result<()> {
    let (dir, temporary) = directory(dir);
    let all = failover::run(&dir, trials, |line| println!("{line}")).await?;
    if let Some((median, longest)) = failover::summary(&all) {
        println!(
            "{} trials: median {} ms, longest {} ms",
            all.len(),
            median.as_millis(),
            longest.as_millis()
        );
    }
    remove(&dir, temporary)
}

fn directory(given: Option<PathBuf>) -> (PathBuf, bool) {
    let temporary = given.is_none();
    (
        given.unwrap_or_else(|| env::temp_dir().join(format!("carillon-chaos-{}", std::process::id()))),
        temporary,
    )
}

fn remove(dir: &PathBuf, temporary: bool) -> Result<()> {
    if temporary {
        fs::remove_dir_all(dir)?;
    }
    Ok(())
}
