//! The subcommands of `carillon-load`.

use chaos_tests::bench::Benchmark;
use clap::{Parser, Subcommand};

use crate::{
    backup::BackupArgs,
    bench::BenchArgs,
    fleet::FleetArgs,
    looking::LookingArgs,
    relay::RelayArgs,
    report::ReportArgs,
    scenarios::Scenario,
    status::{StatusArgs, terminals::TerminalsArgs},
};

/// Puts load on any MQTT broker or on Carillon's push API, and reports the server's CPU and memory cost.
#[derive(Debug, Parser)]
#[command(name = "carillon-load", version, max_term_width = 100)]
#[command(after_help = "\
Examples:
  carillon-load fanout --subscribers 1000 --server-pid $(pidof mosquitto)
  carillon-load p2p --pairs 500 --rate 1000 --qos 1 --target 10.0.0.4:1883 --json > p2p.json
  carillon-load push --standard --clients 1000 --cluster .cluster

`carillon-load SCENARIO --help` lists the options of a scenario. The benchmarks after `bench` start
their own nodes, with the program that CARILLON names or the one beside this program.")]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Scenario(Box<Scenario>),
    /// Loads a cluster's control nodes with synthetic edges, whose terminals have no sockets: see scripts/fleet.sh. Never
    /// use it on a cluster that is in service
    Fleet(Box<FleetArgs>),
    /// Writes an HTML report with plots from saved results
    Report(ReportArgs),
    /// Runs a set of scenarios against several brokers in turn, and compares them
    Bench(Box<BenchArgs>),
    #[command(flatten)]
    Benchmark(Benchmark),
    /// Measures the cost of tracking the status of broad pushes, in the tables and in a control node
    Status(StatusArgs),
    /// Measures a backup, its effect on the latency of pushes, and its restore
    Backup(BackupArgs),
    /// Times the console, searches and campaign commands on a cluster with many terminals
    Looking(LookingArgs),
    #[command(hide = true)]
    StatusTerminals(TerminalsArgs),
    #[command(hide = true)]
    Worker,
    #[command(hide = true)]
    Relay(RelayArgs),
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn every_option_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_cluster_and_a_target_exclude_each_other() {
        let parse = |args: &[&str]| Cli::try_parse_from([&["carillon-load", "fanout"][..], args].concat());
        assert!(parse(&["--cluster", "dir"]).is_ok());
        assert!(parse(&["--target", "a:1,b:1"]).is_ok());
        assert!(parse(&["--cluster", "dir", "--target", "a:1"]).is_err());
        assert!(parse(&["--rate", "0"]).is_err());
        assert!(parse(&["--rate", "10", "--outstanding", "3"]).is_err());
        assert!(parse(&["--payload", "23"]).is_err());
    }
}
