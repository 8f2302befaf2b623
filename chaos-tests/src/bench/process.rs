//! Runs the command line against a benchmark's cluster, and reads the memory of processes.

use std::{ffi::OsStr, fs, path::PathBuf};

use anyhow::{Context as _, Result, ensure};
use harness::cluster::{Cluster, Node, find_binary};
use tokio::process::Command;

/// Returns the program under test, by a path that is valid in every directory.
pub fn carillon() -> Result<PathBuf> {
    find_binary().map(|path| path.canonicalize().unwrap_or(path))
}

/// Returns `carillon` with the words of `line`. See [`as_administrator`].
pub fn cli(cluster: &Cluster, line: &str) -> Result<Command> {
    let mut command = as_administrator(cluster, carillon()?);
    command.args(line.split(' '));
    Ok(command)
}

/// Returns `program` in the cluster's directory, with the variables that give access to the control nodes' API.
pub fn as_administrator(cluster: &Cluster, program: impl AsRef<OsStr>) -> Command {
    let control = cluster.nodes.iter().filter(|node| node.control);
    let api: Vec<_> = control.map(|node| Node::address(node.ports.api)).collect();
    let mut command = Command::new(program);
    command.current_dir(cluster.dir()).kill_on_drop(true).env("CARILLON_API", api.join(","));
    command.env("CARILLON_CA", "certs/ca.pem").env("CARILLON_TOKEN", &cluster.admin_token);
    command
}

/// Runs a command once, and returns its standard output. Fails with its standard error.
pub async fn output(command: &mut Command) -> Result<String> {
    let words =
        format!("{:?} {:?}", command.as_std().get_program(), command.as_std().get_args().collect::<Vec<_>>());
    let output = command.output().await.with_context(|| format!("start {words}"))?;
    ensure!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the current and the peak resident memory of a process, in bytes.
pub fn resident(pid: u32) -> Result<[u64; 2]> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let field = |name: &str| -> Result<u64> {
        let kib = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
        Ok(kib.context("the process has exited")?.parse::<u64>()? * 1_024)
    };
    Ok([field("VmRSS:")?, field("VmHWM:")?])
}
