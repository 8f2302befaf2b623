//! The client options, which every command that calls a cluster accepts: addresses, credentials, timeout and output
//! format.

use std::{path::PathBuf, time::Duration};

use clap::Args;

use crate::config::parse_duration;

/// The heading of the client options in the help.
pub const CLIENT_OPTIONS_HEADING: &str = "Client options";

/// The options of every command that calls a cluster.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = CLIENT_OPTIONS_HEADING)]
pub(in crate::cli) struct ClientArgs {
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
