//! The command line.
//!
//! Exit status: 0 done, 1 refused or failed (nothing was done, or the reason says what), 2 wrong usage, 3 the outcome
//! is unknown.
//!
//! - `args`: what can be typed.
//! - `client`: calls to a cluster, over several addresses, repeated where that is safe.
//! - one file per group of commands; `output`: tables, JSON, times; `files`: what is read;
//!   `list` and `csv`: lists of terminals.

mod apps;
mod args;
mod audit;
mod backup;
mod certs;
mod client;
mod cluster;
mod config;
mod csv;
mod describe;
mod diagnosis_args;
mod doctor;
mod drain;
mod files;
mod health;
mod keys;
mod list;
mod log_level;
mod nodes;
mod output;
mod pushes;
mod receipts;
mod refound;
mod registration;
mod release;
mod seal;
mod settings;
mod terminals;
mod tokens;
mod trace;
mod webhooks;

#[cfg(test)]
mod tests;

use std::{fmt, process::ExitCode};

use clap::CommandFactory as _;

use self::{
    args::{Cli, Command, Shared},
    client::Client,
    output::Out,
};

/// Why a command did not succeed; its number is the exit status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// Refused, or failed here.
    Refused(String),
    /// The command line is wrong in a way the parser cannot see.
    Usage(String),
    /// It may or may not have been done.
    Unknown(String),
}

impl Failure {
    fn code(&self) -> u8 {
        match self {
            Self::Refused(_) => 1,
            Self::Usage(_) => 2,
            Self::Unknown(_) => 3,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(why) | Self::Usage(why) | Self::Unknown(why) => f.write_str(why),
        }
    }
}

impl From<anyhow::Error> for Failure {
    /// With its causes, but for those that the text above them says already.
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

/// Parses the command line of this process, runs it, and says how it ended.
pub fn main() -> ExitCode {
    let cli = match Cli::read(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => {
            // Help and version are not failures; everything else is usage (2). Nobody to tell if this fails.
            let _ = error.print();
            return ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2));
        }
    };
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::complain(&failure);
            ExitCode::from(failure.code())
        }
    }
}

/// Everything that can be typed.
pub fn command() -> clap::Command {
    Cli::command()
}

fn run(cli: Cli) -> Result<(), Failure> {
    match cli.command {
        Command::Dev(args) => nodes::dev(args),
        Command::Node(args) => nodes::node(args),
        Command::Health(args) => health::run(&args),
        Command::Config { json, command } => config::run(command, &mut Out::new(json)),
        Command::Certs { json, command } => certs::run(command, &mut Out::new(json)),
        Command::Backup { args: backup::BackupArgs { command: Some(command), .. }, shared } => {
            backup::offline(command, &mut Out::new(shared.json))
        }
        Command::Restore(args) => refound::restore(args),
        Command::Recover(args) => refound::recover(&args),
        Command::Describe(command) => describe::run(command),
        remote => {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                tokio::select! {
                    done = call(remote) => done,
                    _ = tokio::signal::ctrl_c() => Err(Failure::Refused("interrupted".to_owned())),
                }
            })
        }
    }
}

async fn call(command: Command) -> Result<(), Failure> {
    match command {
        Command::Cluster { shared, command } => {
            let (mut client, mut out) = open(&shared)?;
            cluster::run(command, &mut client, &mut out).await
        }
        Command::Terminal { shared, command } => {
            let (mut client, mut out) = open(&shared)?;
            terminals::run(command, &mut client, &mut out).await
        }
        Command::App { shared, command } => {
            let (mut client, mut out) = open(&shared)?;
            apps::run(command, &mut client, &mut out).await
        }
        Command::Token { args, shared } => {
            let (mut client, mut out) = open(&shared)?;
            tokens::run(args, &mut client, &mut out).await
        }
        Command::Key { shared, command } => {
            let (mut client, mut out) = open(&shared)?;
            keys::run(command, &mut client, &mut out).await
        }
        Command::Audit(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            audit::run(args, &mut client, &mut out).await
        }
        Command::Push(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            pushes::push(*args, &mut client, &mut out).await
        }
        Command::Status(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            pushes::status(args, &mut client, &mut out).await
        }
        Command::Explain(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            pushes::explain(args, &mut client, &mut out).await
        }
        Command::Cancel(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            pushes::cancel(args, &mut client, &mut out).await
        }
        Command::Hold(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            pushes::hold(args, &mut client, &mut out).await
        }
        Command::Resume(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            pushes::resume(args, &mut client, &mut out).await
        }
        Command::Receipts(args) => {
            let (mut client, mut out) = open(&args.shared)?;
            receipts::run(args, &mut client, &mut out).await
        }
        Command::Doctor { args, shared } => doctor::run(args, open(&shared)?).await,
        Command::LogLevel { args, shared } => log_level::run(args, open(&shared)?).await,
        Command::Trace { args, shared } => trace::run(args, open(&shared)?).await,
        Command::Webhook { shared, command } => {
            let (mut client, mut out) = open(&shared)?;
            webhooks::run(command, &mut client, &mut out).await
        }
        Command::Backup { args, shared } => {
            let (mut client, mut out) = open(&shared)?;
            backup::take(args, &mut client, &mut out).await
        }
        // Handled without a client.
        _ => Ok(()),
    }
}

fn open(shared: &Shared) -> Result<(Client, Out), Failure> {
    Ok((Client::new(shared)?, Out::new(shared.json)))
}
