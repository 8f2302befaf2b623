//! `carillon config`: validates a node's configuration, prints its effective values, or prints an example.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use crate::{
    cli::{
        Failure,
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
