//! `carillon dev` and `carillon node`: load the configuration, set up logging and run a node in this process.

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;
use raft_store::OpenError;

use crate::{
    cli::{Failure, contexts::Contexts, output::note},
    config::{Config, DATA_DIR, DevOptions, LogLevel, Purpose, variables},
    node, telemetry,
};

#[derive(Debug, Args)]
pub(super) struct DevArgs {
    /// The directory for data, certificates and the admin token
    #[arg(long, value_name = "DIR", env = "CARILLON_DATA_DIR", default_value = DATA_DIR)]
    pub data_dir: PathBuf,
    /// The listen address for MQTT [default: 127.0.0.1:1883]
    #[arg(long, value_name = "ADDR")]
    pub mqtt: Option<SocketAddr>,
    /// The listen address for MQTT over WebSocket, at the path /mqtt [default: 127.0.0.1:8083, or none if --mqtt is
    /// given]
    #[arg(long, value_name = "ADDR")]
    pub ws: Option<SocketAddr>,
    /// The listen address of the API and the console [default: 127.0.0.1:7400]
    #[arg(long, value_name = "ADDR")]
    pub api: Option<SocketAddr>,
    /// The listen address for /livez, /readyz and /metrics [default: 127.0.0.1:7480]
    #[arg(long, value_name = "ADDR")]
    pub http: Option<SocketAddr>,
    /// The UDP listen address for traffic between nodes [default: 127.0.0.1:7401]
    #[arg(long, value_name = "ADDR")]
    pub link: Option<SocketAddr>,
    /// Accept MQTT clients without credentials
    #[arg(long)]
    pub anonymous: bool,
    /// The log level: error, warn, info, debug, trace, or a filter like info,carillon::edge=debug
    #[arg(long, value_name = "LEVEL", default_value = "info", env = "CARILLON_LOG__LEVEL")]
    pub log_level: String,
}

#[derive(Debug, Args)]
pub(super) struct NodeArgs {
    /// The configuration file (TOML); without it, all settings come from environment variables such as
    /// CARILLON_NODE__ID
    #[arg(long, short, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

pub(super) fn dev(args: DevArgs) -> Result<(), Failure> {
    let options = DevOptions {
        data_dir: Some(args.data_dir).filter(|typed| typed.as_os_str() != DATA_DIR),
        mqtt: args.mqtt,
        ws: args.ws,
        api: args.api,
        http: args.http,
        link: args.link,
        anonymous: args.anonymous,
    };
    let mut config = Config::dev_with(&options, variables()?)?;
    config.log.level = LogLevel(args.log_level);
    telemetry::logging::init(&config.log);
    node::block_on(true, |threads| node::dev(config, threads, leave_current_context)).map_err(ended)
}

/// Keeps commands that are meant for `carillon dev` away from a remembered cluster, in whichever directory they run.
fn leave_current_context() {
    let Some(name) = Contexts::load().ok().and_then(|contexts| contexts.current) else { return };
    note(&match Contexts::update(|contexts| Ok(contexts.current.take())) {
        Ok(_) => {
            format!("commands no longer call the context {name}: `carillon context use {name}` returns to it")
        }
        Err(why) => format!("warning: commands in other directories still call the context {name}: {why}"),
    });
}

pub(super) fn node(args: NodeArgs) -> Result<(), Failure> {
    let config = Config::load(args.config.as_deref(), variables()?, Purpose::Run)?;
    telemetry::logging::init(&config.log);
    node::block_on(config.node.roles.control, |threads| node::run(config, threads)).map_err(ended)
}

fn ended(error: anyhow::Error) -> Failure {
    match error.downcast_ref() {
        Some(fenced @ (OpenError::Fenced(_) | OpenError::OldClusterRuns { .. })) => {
            Failure::Fenced(fenced.to_string())
        }
        _ => error.into(),
    }
}
