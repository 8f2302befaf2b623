//! Log lines on standard error.

use std::io::IsTerminal as _;

use tracing_subscriber::{EnvFilter, fmt, util::SubscriberInitExt as _};

use crate::config::{Log, LogFormat};

/// What the level `info` is: Carillon says itself who leads, who joins and who does not answer. openraft warns of each call that
/// fails, some twenty times a second for a member that is down, and logs as an error what it answers its caller. rustls
/// warns of each terminal that names the server by its address.
const INFO: &str = "info,openraft=error,openraft::raft=off,rustls::msgs=error";
/// The same for `warn`.
const WARN: &str = "warn,openraft=error,openraft::raft=off,rustls::msgs=error";

/// The parts of the program as filters name them, and where they log.
const PARTS: [(&str, &str); 8] = [
    ("carillon::api", "api"),
    ("carillon::auth", "net::tokens"),
    ("carillon::control", "control"),
    ("carillon::edge", "edge"),
    ("carillon::raft", "control::raft"),
    ("carillon::telemetry", "api::telemetry"),
    ("carillon::transport", "net"),
    ("carillon::webhook", "api::webhook"),
];

/// Sets up the process's log; call once. A second call changes nothing.
pub fn init(config: &Log) {
    let level = match &*config.level.0 {
        "info" => INFO,
        "warn" => WARN,
        level => level,
    };
    let filter = EnvFilter::try_new(with_crates(level)).unwrap_or_else(|_| EnvFilter::new(INFO));
    let builder = fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let done = match config.format {
        LogFormat::Json => builder.json().flatten_event(true).finish().try_init(),
        LogFormat::Text => builder.with_ansi(std::io::stderr().is_terminal()).finish().try_init(),
    };
    if done.is_err() {
        tracing::debug!("the log was set up before");
    }
}

/// A filter that says of each crate what `filter` says of its part, or else of `carillon`. Of two equal targets the later counts.
fn with_crates(filter: &str) -> String {
    let (mut of_all, mut of_parts) = (Vec::new(), Vec::new());
    for directive in filter.split(',').map(str::trim) {
        let (target, rest) = directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()));
        for (part, logs_as) in PARTS {
            if let Some(below) = directive.strip_prefix(part) {
                of_parts.push(format!("{logs_as}{below}"));
            } else if target == "carillon" && !logs_as.contains("::") {
                of_all.push(format!("{logs_as}{rest}"));
            }
        }
    }
    [of_all, of_parts, vec![filter.to_owned()]].concat().join(",")
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled, subscriber::with_default};

    use super::*;

    #[test]
    fn filters_that_name_carillon_reach_its_crates() {
        for (filter, debugged) in [
            ("info", [false, false]),
            ("info,carillon::edge=debug", [true, false]),
            ("info,carillon::raft::peer=debug", [false, true]),
            ("carillon=debug", [true, true]),
            ("carillon::edge=warn,carillon", [false, true]),
            ("edge=warn,carillon=debug", [false, true]),
        ] {
            let found = with_default(fmt().with_env_filter(with_crates(filter)).finish(), || {
                [
                    enabled!(target: "edge::hub", Level::DEBUG),
                    enabled!(target: "control::raft::peer", Level::DEBUG),
                ]
            });
            assert_eq!(found, debugged, "{filter}");
        }
    }
}
