//! What can be typed after `doctor`, `log-level` and `trace`.

use std::time::Duration;

use api::diagnosis::LOG_LEVEL_FOR_MAX_MS;
use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};

use crate::config::parse_duration;

#[derive(Debug, Args)]
#[command(after_help = "Exit status: 0 no problem was found, 1 there is one, or no node could be asked.")]
pub(super) struct DoctorArgs {
    /// Warnings end with status 1, too
    #[arg(long)]
    pub strict: bool,
}

#[derive(Debug, Args)]
pub(super) struct LogLevelArgs {
    /// error, warn, info, debug, trace, or a filter like info,carillon::edge=debug; without one, nothing is changed
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub filter: Option<String>,
    /// Only this node
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub node: Option<u64>,
    /// How long, a day at most; then the configured level is back [default: 10m]
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_time, requires = "filter")]
    pub lasts: Option<Duration>,
    /// Back to the configured level now
    #[arg(long, conflicts_with = "filter")]
    pub reset: bool,
}

#[derive(Debug, Args)]
pub(super) struct TraceArgs {
    #[command(subcommand)]
    pub subject: Subject,
    /// End after this time; without it, at Ctrl-C
    #[arg(long = "for", global = true, value_name = "DURATION", value_parser = parse_duration)]
    pub lasts: Option<Duration>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Subject {
    /// Its connections, subscriptions, messages and pushes; it need not be connected or registered
    Terminal {
        /// Terminal id
        id: String,
    },
    /// Its way to each terminal that does not have it yet
    Push {
        /// Push id
        #[arg(value_parser = clap::value_parser!(u64).range(1..))]
        id: u64,
    },
}

fn parse_time(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("must be more than 0".to_owned()),
        time if time > Duration::from_millis(LOG_LEVEL_FOR_MAX_MS) => {
            Err("a day at most: for longer, set log.level in the config".to_owned())
        }
        time => Ok(time),
    }
}
