//! `limit`: a fanout over a relay that only copies bytes.

use std::{env, process::Stdio};

use anyhow::{Context as _, Result, ensure};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
};

use super::deliver::{self, Shape};
use crate::{
    args::{Carrier, Common, count},
    coordinator::tag,
    outcome::Outcome,
    step::Hears,
};

#[derive(Debug, clap::Args)]
pub(crate) struct LimitArgs {
    /// Number of subscribers, each of which gets every message
    #[arg(long, value_name = "N", default_value = "1000", value_parser = count)]
    subscribers: u32,
    /// Maximum number of messages that the relay puts into one write
    #[arg(long, value_name = "N", default_value = "1", value_parser = count)]
    coalesce: u32,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) async fn run(args: &LimitArgs) -> Result<Outcome> {
    ensure!(
        args.common.load.qos.unwrap_or(0) == 0,
        "the relay does not acknowledge messages, so --qos must be 0"
    );
    ensure!(
        args.common.broker.transport == Carrier::Tcp,
        "the relay only copies bytes, so --transport must be tcp"
    );
    // Dropping `relay` kills the process.
    let (relay, address) = start(args.coalesce).await?;
    let common = with_relay(&args.common, &relay, address)?;
    let topic = format!("load/{}", tag());
    let shape = Shape {
        scenario: "limit",
        apps: 1,
        is_persistent: false,
        publishers: 1,
        subscribers: args.subscribers,
        filter: topic.clone(),
        topic,
        hears: Hears::All,
        copies: args.subscribers,
    };
    let mut outcome = deliver::run(&common, &shape).await?;
    outcome.conditions.push(super::condition("messages per write", args.coalesce));
    Ok(outcome)
}

async fn start(coalesce: u32) -> Result<(Child, String)> {
    let mut relay = Command::new(env::current_exe().context("find the path of this program")?)
        .args(["relay", "--listen", "127.0.0.1:0", "--coalesce", &coalesce.to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .context("start the relay")?;
    let output = relay.stdout.take().context("the relay process has no pipe for its output")?;
    let line = BufReader::new(output).lines().next_line().await?.unwrap_or_default();
    let address =
        line.strip_prefix("listening on ").context("the relay did not start; its output is printed above")?;
    Ok((relay, address.to_owned()))
}

/// Returns the same options, with the relay as the broker.
fn with_relay(common: &Common, relay: &Child, address: String) -> Result<Common> {
    let mut common = common.clone();
    common.broker.target = vec![address];
    common.broker.server_pid = vec![relay.id().context("the relay has exited")?];
    common.broker.credentials = None;
    common.broker.name.get_or_insert_with(|| "limit".to_owned());
    common.carillon.cluster = None;
    common.carillon.api.clear();
    Ok(common)
}
