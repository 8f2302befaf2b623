//! The client options, which every command that calls a cluster accepts: addresses, credentials, timeout and output
//! format.

use std::{path::PathBuf, time::Duration};

use clap::{ArgMatches, Args, Command, FromArgMatches, parser::ValueSource};

use crate::config::parse_duration;

/// The heading of the client options in the help.
pub const CLIENT_OPTIONS_HEADING: &str = "Client options";

/// The options of every command that calls a cluster.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = CLIENT_OPTIONS_HEADING)]
pub(in crate::cli) struct ClientArgs {
    // First, because clap removes each value from the matches when it fills the field.
    #[command(flatten)]
    pub sources: Sources,
    /// The remembered cluster to call instead of the current one; see `carillon context`
    #[arg(long, global = true, value_name = "NAME", env = "CARILLON_CONTEXT")]
    pub context: Option<String>,
    /// The app (tenant) to act on
    #[arg(long, global = true, value_name = "NAME", default_value = "default", env = "CARILLON_APP")]
    pub app: String,
    /// The API addresses of nodes, separated by commas; if one does not respond, another is tried
    #[arg(long, global = true, value_name = "ADDR", default_value = "127.0.0.1:7400", env = "CARILLON_API")]
    pub api: String,
    /// The API token, or @FILE to read it from a file; the token of a local `carillon dev` is found automatically
    #[arg(long, global = true, value_name = "TOKEN", env = "CARILLON_TOKEN", hide_env_values = true)]
    pub token: Option<String>,
    /// The CA certificate of the cluster (PEM); enables TLS
    #[arg(long, global = true, value_name = "FILE", env = "CARILLON_CA")]
    pub ca: Option<PathBuf>,
    /// An operator certificate (PEM), to authenticate without a token
    #[arg(long, global = true, value_name = "FILE", env = "CARILLON_CERT", requires = "key")]
    pub cert: Option<PathBuf>,
    /// The private key of --cert (PEM)
    #[arg(long, global = true, value_name = "FILE", env = "CARILLON_KEY", requires = "cert")]
    pub key: Option<PathBuf>,
    /// How long to keep retrying, across all addresses
    #[arg(long, global = true, value_name = "DURATION", default_value = "15s", value_parser = parse_duration)]
    pub timeout: Duration,
    /// Print the result as JSON
    #[arg(long, global = true)]
    pub json: bool,
    /// Print a list as CSV for spreadsheets
    #[arg(long, global = true)]
    pub csv: bool,
    /// The columns for `--csv`.
    #[arg(skip)]
    pub csv_layout: Option<crate::cli::output::csv::Layout>,
}

/// Whether each option came from a flag, a variable or its default. Adds no argument.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Sources(pub(super) Vec<(&'static str, ValueSource)>);

impl Sources {
    /// Returns whether an option was given by `weakest` or by a source that overrides it.
    pub(super) fn has(&self, option: &str, weakest: ValueSource) -> bool {
        self.0.iter().any(|(name, source)| *name == option && *source >= weakest)
    }
}

impl FromArgMatches for Sources {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let options = ["context", "app", "api", "token", "ca", "cert"];
        Ok(Self(options.into_iter().filter_map(|name| Some((name, matches.value_source(name)?))).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|sources| *self = sources)
    }
}

impl Args for Sources {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
