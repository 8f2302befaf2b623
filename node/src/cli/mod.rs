//! The `carillon` command line: parses the arguments, runs one command and maps its result to an exit status.
//!
//! - `commands`: one module for each command or group of commands, with its arguments and help texts.
//! - `client`: calls a cluster's API, with failover between addresses and retries where they are safe.
//! - `contexts`: the file of remembered clusters.
//! - `input`: reads the files that commands take, such as lists of terminals or users.
//! - `output`: prints tables, JSON, times and progress.
//!
//! Scripts rely on the `--json` output, on column headings and on [`EXIT_STATUSES`], so these must not change.

mod client;
mod commands;
mod contexts;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
mod input;
mod output;

use std::{fmt, process::ExitCode};

use clap::CommandFactory as _;

pub use self::client::args::CLIENT_OPTIONS_HEADING;
use self::commands::Cli;

/// The exit statuses and their meanings, for the help and the reference.
pub const EXIT_STATUSES: [(u8, &str); 6] = [
    (0, "success"),
    (1, "the request was refused or failed; nothing was changed, unless the error says otherwise"),
    (2, "invalid arguments"),
    (3, "the outcome is unknown: the request may have been applied"),
    (4, "the node is fenced, or was restored in place of a member of a running cluster; do not restart it"),
    (5, "`carillon config diff` found differences"),
];

/// Why a command failed. Each variant has its own exit status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The cluster refused the request, or the command failed locally.
    Refused(String),
    /// The arguments are invalid in a way that clap cannot detect.
    Usage(String),
    /// The request may or may not have been applied.
    Unknown(String),
    /// The node is fenced, or was restored in place of a member of a running cluster. Restarting it does not help.
    Fenced(String),
    /// A comparison has found differences.
    Differs(String),
}

impl Failure {
    /// Adds what the command had done before it failed.
    pub(crate) fn after(mut self, done: &str) -> Self {
        let (Self::Refused(why)
        | Self::Usage(why)
        | Self::Unknown(why)
        | Self::Fenced(why)
        | Self::Differs(why)) = &mut self;
        *why = format!("{done}; then: {why}");
        self
    }

    fn code(&self) -> u8 {
        match self {
            Self::Refused(_) => 1,
            Self::Usage(_) => 2,
            Self::Unknown(_) => 3,
            Self::Fenced(_) => 4,
            Self::Differs(_) => 5,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why)
            | Self::Usage(why)
            | Self::Unknown(why)
            | Self::Fenced(why)
            | Self::Differs(why) => f.write_str(why),
        }
    }
}

impl From<anyhow::Error> for Failure {
    /// Joins the error and its causes, skipping any cause that the text already contains.
    fn from(error: anyhow::Error) -> Self {
        let mut text = String::new();
        for cause in error.chain().map(ToString::to_string) {
            if text.is_empty() {
                text = cause;
            } else if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        Self::Refused(text)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Refused(error.to_string())
    }
}

/// Parses the arguments of this process, runs the command and returns its exit status.
pub fn main() -> ExitCode {
    let cli = match Cli::read(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => {
            // clap returns status 0 for help and version, and 2 otherwise. A failure to print cannot be reported.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    match commands::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::complain(&failure);
            ExitCode::from(failure.code())
        }
    }
}

/// Returns the clap definition of all commands.
pub fn command() -> clap::Command {
    Cli::command()
}
