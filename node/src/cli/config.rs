//! `carillon config`.

use serde_json::json;

use super::{
    Failure,
    args::ConfigCommand,
    output::{Out, note},
    shared::ConfigArgs,
};
use crate::{
    config::{Config, ConfigError, Purpose, example, print, variables},
    node,
};

pub(super) fn run(command: ConfigCommand, out: &mut Out) -> Result<(), Failure> {
    match command {
        ConfigCommand::Check(args) => {
            let config = load(&args, Purpose::Run)?;
            node::check_certificates(&config)?;
            node::open_keys(&config).iter().for_each(|warning| note(warning));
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
