//! `carillon dev` and `carillon node`.

use raft_store::OpenError;

use super::{
    Failure,
    args::{DevArgs, NodeArgs},
};
use crate::{
    config::{Config, DATA_DIR, DevOptions, LogLevel, Purpose, variables},
    node, telemetry,
};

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
    node::block_on(true, |threads| node::dev(config, threads)).map_err(ended)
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
