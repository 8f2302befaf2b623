//! `carillon config`: validates a node's configuration, prints its effective values, or prints an example.
//! The subcommands for the cluster's configuration are in `config_file`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::{
    call,
    config_file::{self, ApplyArgs, DiffArgs},
};
use crate::{
    cli::{
        Failure,
        client::args::ClientArgs,
        output::{Out, note},
    },
    config::{Config, ConfigError, Purpose, example, print, variables},
    node,
};

#[derive(Debug, Args)]
pub(super) struct ConfigArgs {
    /// The configuration file; without it, only defaults and environment variables apply
    #[arg(long, short, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Report every problem of a configuration, or else the first unusable certificate or key
    Check(ConfigArgs),
    /// Print the effective configuration, merged from defaults, file and environment
    Print(ConfigArgs),
    /// Print an example configuration with every setting, its description and its default
    Example,
    /// Print the cluster's settings, apps, login steps, ACL rules, webhooks, bridges and wake services as one TOML file
    ///
    /// References to files stand for the secrets, which are never exported.
    Export {
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Check a file, and show what `apply` would change; exits with status 5 if it would change anything
    Diff {
        #[command(flatten)]
        args: DiffArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
    /// Make the cluster match a file in the format of `export`
    ///
    /// A file with any fault changes nothing. What the file does not mention is kept, unless --prune is given. After an
    /// interruption, repeat the command.
    Apply {
        #[command(flatten)]
        args: ApplyArgs,
        #[command(flatten)]
        shared: ClientArgs,
    },
}

pub(super) fn run(command: ConfigCommand, out: &mut Out) -> Result<(), Failure> {
    match command {
        ConfigCommand::Check(args) => {
            let config = load(&args, Purpose::Run)?;
            let expired = node::check_certificates(&config)?;
            expired.iter().chain(&node::open_keys(&config)).for_each(|warning| note(warning));
            out.result(&json!({ "valid": true }), || "the config is valid".to_owned())
        }
        ConfigCommand::Print(args) => {
            out.text(&print(&load(&args, Purpose::Print)?));
            Ok(())
        }
        ConfigCommand::Example => {
            out.text(&example());
            Ok(())
        }
        ConfigCommand::Export { shared } => call(&shared, (), config_file::export),
        ConfigCommand::Diff { args, shared } => call(&shared, args, config_file::diff),
        ConfigCommand::Apply { args, shared } => call(&shared, args, config_file::apply),
    }
}

fn load(args: &ConfigArgs, purpose: Purpose) -> Result<Config, Failure> {
    Ok(Config::load(args.config.as_deref(), variables()?, purpose)?)
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        match error.problems() {
            [one] => Self::Refused(one.to_string()),
            _ => Self::Refused(format!("the config has {} problems:\n{error}", error.problems().len())),
        }
    }
}
