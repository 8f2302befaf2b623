//! `carillon log-level`: shows the log filter of each node, or replaces it for a limited time.

use std::time::Duration;

use api::diagnosis::LOG_LEVEL_FOR_MAX_MS;
use clap::{Args, builder::NonEmptyStringValueParser};
use cluster_grpc::admin;
use serde::Serialize;

use crate::{
    cli::{
        Failure,
        client::{Client, Repeat, rpc},
        output::{Out, table},
    },
    config::{parse_duration, print_duration},
};

#[derive(Debug, Args)]
pub(super) struct LogLevelArgs {
    /// error, warn, info, debug, trace, or a filter like info,carillon::edge=debug; omit it to show the current levels
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub filter: Option<String>,
    /// Apply to this node only
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub node: Option<u64>,
    /// How long the change lasts, at most one day; then the configured level applies again [default: 10m]
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_time, requires = "filter")]
    pub lasts: Option<Duration>,
    /// Return to the configured level now
    #[arg(long, conflicts_with = "filter")]
    pub reset: bool,
}

fn parse_time(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("must be more than 0".to_owned()),
        time if time > Duration::from_millis(LOG_LEVEL_FOR_MAX_MS) => {
            Err("must be at most one day: for longer, set log.level in the configuration".to_owned())
        }
        time => Ok(time),
    }
}

#[derive(Serialize)]
struct Levels {
    nodes: Vec<Level>,
}

#[derive(Serialize)]
struct Level {
    node: u64,
    filter: String,
    configured: String,
    left_ms: u64,
    #[serde(skip_serializing_if = "String::is_empty")]
    error: String,
}

pub(super) async fn run(args: LogLevelArgs, client: &mut Client, out: &mut Out) -> Result<(), Failure> {
    let node = args.node.unwrap_or(0);
    let is_change = args.filter.is_some() || args.reset;
    let answer = if is_change {
        let for_ms = args.lasts.map_or(0, |lasts| u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX));
        let request = admin::SetLogLevelRequest { node, filter: args.filter.unwrap_or_default(), for_ms };
        client.call(request, rpc!(diagnosis.set_log_level).with_repeat(Repeat::Slow)).await?
    } else {
        client
            .call(admin::GetLogLevelRequest { node }, rpc!(diagnosis.get_log_level).with_repeat(Repeat::Slow))
            .await?
    };
    let level = |admin::NodeLogLevel { node, filter, configured, left_ms, error }| Level {
        node,
        filter,
        configured,
        left_ms,
        error,
    };
    let levels = Levels { nodes: answer.nodes.into_iter().map(level).collect() };
    let rows: Vec<_> = levels.nodes.iter().map(Level::row).collect();
    out.result(&levels, || table(&["NODE", "FILTER", "CONFIGURED", "BACK IN"], &rows))?;
    let silent = levels.nodes.iter().filter(|level| !level.error.is_empty());
    let silent: Vec<_> = silent
        .map(|level| format!("node {} did not report its level ({})", level.node, level.error))
        .collect();
    match (silent.is_empty(), is_change) {
        (true, _) => Ok(()),
        (false, true) => Err(Failure::Unknown(format!("the outcome is unknown: {}", silent.join(", ")))),
        (false, false) => Err(Failure::Refused(silent.join(", "))),
    }
}

impl Level {
    fn row(&self) -> Vec<String> {
        let left = Duration::from_secs(self.left_ms.div_ceil(1_000));
        let left = if left.is_zero() { String::new() } else { print_duration(left) };
        let filter = if self.error.is_empty() { &self.filter } else { "?" };
        vec![self.node.to_string(), filter.to_owned(), self.configured.clone(), left]
    }
}
