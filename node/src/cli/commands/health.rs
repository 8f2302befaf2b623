//! `carillon health`: queries `/readyz` or `/livez` of the local node. It exists for scripts and for the container
//! image, which has no HTTP client.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::Args;
use serde_json::json;

use super::config::ConfigArgs;
use crate::{
    cli::{Failure, output::Out},
    config::{Config, Purpose, parse_duration, variables},
};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_millis(50);
const ANSWER_LEN_MAX: u64 = 64 * 1024;

#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    /// Check liveness instead of readiness; a node without a leader is alive, and should not be restarted
    #[arg(long)]
    live: bool,
    /// Retry for this long until the check passes
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    node: ConfigArgs,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn run(args: &HealthArgs) -> Result<(), Failure> {
    // Connecting to the unspecified address reaches this machine.
    let address = Config::load(args.node.config.as_deref(), variables()?, Purpose::Print)?.http.address;
    let (is_healthy, text) = wait(address, if args.live { "/livez" } else { "/readyz" }, args.wait)?;
    let json = json!({ "healthy": is_healthy, "reasons": text.lines().skip(1).collect::<Vec<_>>() });
    Out::new(args.json).result(&json, || text.clone())?;
    if is_healthy { Ok(()) } else { Err(Failure::Refused("the node is not ready".to_owned())) }
}

/// Repeats a check until it passes or `timeout` expires, and returns its last result.
pub(super) fn wait(address: SocketAddr, path: &str, timeout: Duration) -> anyhow::Result<(bool, String)> {
    let began = Instant::now();
    loop {
        match ask(address, path) {
            Ok((false, _)) | Err(_) if began.elapsed() < timeout => thread::sleep(ASK_EVERY),
            answer => return answer,
        }
    }
}

/// Returns whether the check passed, and the body of the response.
fn ask(address: SocketAddr, path: &str) -> anyhow::Result<(bool, String)> {
    let answer = get(address, path).with_context(|| {
        format!(
            "no node responds at {address} (start the node, or give its --config if it has another `http.address`)"
        )
    })?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    match head.split(' ').nth(1) {
        Some(status @ ("200" | "503")) => Ok((status == "200", body.trim_end().to_owned())),
        _ => anyhow::bail!("the server at {address} is not a Carillon node: check `http.address`"),
    }
}

/// Uses HTTP/1.0, so that the response ends when the connection closes.
fn get(address: SocketAddr, path: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, ANSWER_WITHIN)?;
    stream.set_read_timeout(Some(ANSWER_WITHIN))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.take(ANSWER_LEN_MAX).read_to_string(&mut answer)?;
    Ok(answer)
}
