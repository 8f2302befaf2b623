//! Derives an option of `carillon cluster settings` from each cluster setting of the configuration.

use std::{collections::HashMap, path::Path, sync::LazyLock};

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use crate::{
    cli::{Failure, input::files},
    config::{self, Scope, SettingInfo},
};

/// Each cluster setting with the name of its option.
static OPTIONS: LazyLock<Vec<(String, SettingInfo)>> = LazyLock::new(|| {
    let of_cluster =
        config::settings().into_iter().filter(|setting| matches!(setting.scope, Scope::Cluster(_)));
    of_cluster.map(|setting| (name_of(setting.key), setting)).collect()
});

/// The options that were given, with their values.
#[derive(Debug)]
pub(super) struct SharedArgs(Vec<(&'static SettingInfo, String)>);

impl SharedArgs {
    /// Returns the values by key, with the contents of files instead of their names.
    pub(super) fn values(&self) -> Result<HashMap<String, String>, Failure> {
        let read = |(setting, value): &(&SettingInfo, String)| {
            let is_file = setting.is_pem && !value.is_empty();
            let value = if is_file { files::read_pem(Path::new(value))? } else { value.clone() };
            Ok((setting.key.to_owned(), value))
        };
        self.0.iter().map(read).collect()
    }
}

/// Returns the name of a setting's option, such as `retention` or `webhook-timeout`.
pub(super) fn name_of(key: &str) -> String {
    let short = key.strip_prefix("push.").or_else(|| key.strip_prefix("mqtt.")).unwrap_or(key);
    short.replace(['.', '_'], "-")
}

/// Returns the key of the option with this name. Anything else is taken as a key, which the cluster checks.
pub(super) fn key_of(name: &str) -> &str {
    OPTIONS.iter().find(|(option, _)| option == name).map_or(name, |(_, setting)| setting.key)
}

fn value_name(setting: &SettingInfo) -> &'static str {
    match setting.kind {
        "path" => "FILE",
        "duration" => "DURATION",
        "size" => "SIZE",
        "boolean" => "BOOL",
        "integer" | "number" => "N",
        "list of strings" => "LIST",
        _ => "VALUE",
    }
}

impl Args for SharedArgs {
    fn augment_args(command: Command) -> Command {
        command.args(OPTIONS.iter().map(|(name, setting)| {
            let summary =
                setting.description.split_once(". ").map_or(setting.description, |(first, _)| first);
            Arg::new(setting.key)
                .long(name.as_str())
                .value_name(value_name(setting))
                .help(summary.trim_end_matches('.'))
                .help_heading("Settings that a node's own configuration can override")
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SharedArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = OPTIONS
            .iter()
            .filter_map(|(_, setting)| Some((setting, matches.get_one::<String>(setting.key)?.clone())));
        Ok(Self(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
