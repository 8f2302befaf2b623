//! Log lines on standard error.

use std::io::IsTerminal as _;

use tracing_subscriber::{EnvFilter, filter::LevelFilter, fmt, util::SubscriberInitExt as _};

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

/// A filter that says of each part's target what `filter` says of the part, or else of `carillon`, or else of everything: some
/// targets lie within others. Of two equal targets the later counts.
fn with_crates(filter: &str) -> String {
    if !filter.contains("carillon") {
        return filter.to_owned();
    }
    let directives = || filter.split(',').map(str::trim).filter(|directive| !directive.is_empty());
    let of_everything = directives().filter_map(|directive| directive.parse().ok()).next_back();
    let mut all = Vec::new();
    for (part, logs_as) in PARTS {
        all.push(format!("{logs_as}={}", of_everything.unwrap_or(LevelFilter::OFF)));
        let of_carillon = directives().filter_map(|directive| directive.strip_prefix("carillon"));
        let of_carillon = of_carillon.map(|rest| rest.trim_start_matches(':'));
        let of_carillon = of_carillon.filter(|rest| !rest.starts_with(char::is_alphabetic));
        let of_part = directives().filter_map(|directive| directive.strip_prefix(part));
        all.extend(of_carillon.chain(of_part).map(|rest| format!("{logs_as}{rest}")));
    }
    format!("{},{filter}", all.join(","))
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
            ("debug,carillon::control=off", [true, true]),
            ("carillon::control=debug", [false, false]),
            ("carillon::=debug", [true, true]),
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
