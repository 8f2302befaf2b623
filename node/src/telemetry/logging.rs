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

/// Sets up the process's log; call once. A second call changes nothing.
pub fn init(config: &Log) {
    let level = match &*config.level.0 {
        "info" => INFO,
        "warn" => WARN,
        level => level,
    };
    let filter = EnvFilter::try_new(level).unwrap_or_else(|_| EnvFilter::new(INFO));
    let builder = fmt().with_env_filter(filter).with_writer(std::io::stderr);
    let done = match config.format {
        LogFormat::Json => builder.json().flatten_event(true).finish().try_init(),
        LogFormat::Text => builder.with_ansi(std::io::stderr().is_terminal()).finish().try_init(),
    };
    if done.is_err() {
        tracing::debug!("the log was set up before");
    }
}
