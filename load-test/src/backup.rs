//! `carillon-load backup`: measures a backup, its effect on the latency of pushes, and its restore.

use std::{
    cell::Cell,
    env,
    fs::{self, File},
    io::{BufWriter, Write as _},
    time::Duration,
};

use anyhow::{Context as _, Result};
use bench_report::{Report, Value};
use chaos_tests::bench::process::{as_administrator, carillon, cli, output, resident};
use harness::{
    back_end::BackEnd,
    cluster::{Cluster, Node},
};

use crate::{args::positive, report::Spread};

#[derive(clap::Args, Debug)]
pub(crate) struct BackupArgs {
    /// Number of registered terminals, with four tags each
    #[arg(long, value_name = "N", default_value_t = 10_000_000)]
    terminals: u64,
    /// Pushes per second
    #[arg(long, value_name = "R", default_value = "500", value_parser = positive)]
    rate: f64,
    /// Seconds to push for in each round, first alone and then during backups
    #[arg(long, value_name = "S", default_value = "20", value_parser = positive)]
    seconds: f64,
    /// Number of rounds
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

pub(crate) async fn run(args: &BackupArgs) -> Result<()> {
    let (mut report, dir) = (Report::start(), tempfile::tempdir()?);
    let mut cluster = Cluster::start(dir.path(), 3, 0).await?;
    let recipient = output(&mut cli(&cluster, "backup key --out backup.key")?).await?;
    let backup = format!("backup --out backup --recipient {}", recipient.trim());
    report.note(&format!("{} registered terminals, {} pushes a second.", args.terminals, args.rate));
    register(&cluster, args.terminals).await?;
    // The compactions that the registration caused end during this warm-up.
    push_p99(&cluster, args).await?;

    let leader = BackEnd::new(&cluster)?.leader().await?;
    let leader = cluster.node(leader).pid()?;
    let [before, _] = resident(leader)?;
    fs::write(format!("/proc/{leader}/clear_refs"), "5").context("reset the leader's peak memory")?;
    // docs/operate/backup-restore.md recommends `nice` on a machine that also serves.
    let back_up = async || timed(&cluster, &["nice"], &backup).await;
    report.add("backup, idle cluster", [back_up().await?.0]);
    report.add("memory of the leader before; at the peak", [before, resident(leader)?[1]].map(Value::bytes));

    let (mut rounds, mut longest, mut memory) = (Vec::new(), Duration::ZERO, 0);
    for round in 1..=args.rounds {
        let alone = push_p99(&cluster, args).await?;
        let is_pushing = Cell::new(true);
        let pushes = async { push_p99(&cluster, args).await.inspect(|_| is_pushing.set(false)) };
        let backups = async {
            while is_pushing.get() {
                let (took, peak) = back_up().await?;
                (longest, memory) = (longest.max(took), memory.max(peak));
            }
            Ok(())
        };
        let p99 = [alone, tokio::try_join!(pushes, backups)?.0];
        report
            .add(&format!("round {round}: p99 of accepting a push, alone; during backups"), p99.map(micros));
        rounds.push(p99);
    }
    let median = |at: usize| Spread::of(rounds.iter().map(|p99| p99[at])).map_or(0.0, |spread| spread.median);
    report.add(
        "their medians; ratio",
        [micros(median(0)), micros(median(1)), Value(median(1) / median(0), "×")],
    );
    report.add(
        "longest backup during pushes; peak memory of the command",
        [longest.into(), Value::bytes(memory)],
    );
    report.add("file", [Value::bytes(fs::metadata(dir.path().join("backup"))?.len())]);

    for node in &mut cluster.nodes {
        node.stop().await?;
    }
    let (took, peak) =
        timed(&cluster, &[], "restore --from backup --identity backup.key --data-dir restored").await?;
    report.add("restore; its peak memory", [took.into(), Value::bytes(peak)]);
    Ok(())
}

fn micros(value: f64) -> Value<'static> {
    Value(value, "µs")
}

async fn register(cluster: &Cluster, terminals: u64) -> Result<()> {
    let path = cluster.dir().join("terminals");
    let mut file = BufWriter::new(File::create(&path)?);
    for no in 1..=terminals {
        let os = ["tv", "phone", "watch", "car"][no as usize % 4];
        let plan = if no % 10 == 0 { "paid" } else { "free" };
        writeln!(file, "terminal-{no:08} cell={} os={os} plan={plan} region={}", no >> 16, no * 7 % 16)?;
    }
    drop(file.into_inner()?);
    output(&mut cli(cluster, "terminal register --from-file terminals --timeout 10m")?).await?;
    Ok(fs::remove_file(path)?)
}

/// Runs the scenario `push`, and returns the 99th percentile of the time until a push is accepted, in µs.
async fn push_p99(cluster: &Cluster, args: &BackupArgs) -> Result<f64> {
    let targets: Vec<_> = cluster.nodes.iter().map(|node| Node::address(node.ports.mqtt)).collect();
    let (targets, BackupArgs { rate, seconds, .. }) = (targets.join(","), args);
    let line =
        format!("push --target {targets} --clients 100 --rate {rate} --seconds {seconds} --out load.json");
    output(as_administrator(cluster, env::current_exe()?).args(line.split(' '))).await?;
    crate::report::read(&cluster.dir().join("load.json"))?.figure("push p99").context("no push was accepted")
}

/// Runs `carillon` through `wrapper` under GNU time, and returns its duration and its peak memory in bytes.
async fn timed(cluster: &Cluster, wrapper: &[&str], line: &str) -> Result<(Duration, u64)> {
    let mut time = as_administrator(cluster, "/usr/bin/time");
    time.args(["--output", "timed", "--format", "%e %M"]).args(wrapper);
    output(time.arg(carillon()?).args(line.split(' '))).await?;
    let timed = fs::read_to_string(cluster.dir().join("timed"))?;
    let (seconds, kib) = timed.trim().split_once(' ').context("GNU time wrote no result")?;
    Ok((Duration::from_secs_f64(seconds.parse()?), kib.parse::<u64>()? * 1_024))
}
