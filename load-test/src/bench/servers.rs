//! Starts a broker for one measurement, as a process or a cluster on free ports, and removes its data afterwards.

use std::{
    fs::{self, File},
    net::SocketAddr,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;

use super::{ports, process};
use crate::http;

const START_LIMIT: Duration = Duration::from_secs(60);
/// A cluster gets longer to start, because its script waits for each node.
const CLUSTER_START_LIMIT: Duration = Duration::from_secs(180);

/// The path is relative to the root of a checkout.
pub(super) const CLUSTER_SCRIPT: &str = "scripts/cluster.sh";
/// Short, so that a measurement includes the cost of purging, as a cluster's steady state does.
const RETENTION: [(&str, &str); 1] = [("CARILLON_PUSH__RETENTION", "2s")];

/// The number of lines from the end of a log that an error shows.
const LOG_LINES: usize = 15;

/// A running broker. Dropping it stops the broker and removes its data.
#[derive(Debug)]
pub(super) struct Server {
    /// Empty if a script started the processes.
    processes: Vec<Child>,
    dir: PathBuf,
    /// The options that point the load generator at this broker.
    pub(super) arguments: Vec<String>,
    /// Empty unless the broker is a Carillon cluster.
    pub(super) nodes: Vec<Node>,
}

/// The part of `cluster.json` that is needed here.
#[derive(Deserialize)]
struct Cluster {
    nodes: Vec<Node>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Node {
    pub(super) pid: u32,
    /// The address that serves the metrics.
    pub(super) http: SocketAddr,
}

#[derive(Debug)]
pub(super) struct Launch {
    pub(super) command: Command,
    pub(super) mqtt: SocketAddr,
}

impl Server {
    /// Starts `carillon dev` with its data in `dir`.
    pub(super) fn carillon(program: &Path, dir: &Path) -> Result<Self> {
        let [mqtt, api, health, link] = ports::free()?;
        let mut command = Command::new(program);
        command.args(["dev", "--anonymous", "--log-level", "warn", "--data-dir"]).arg(dir.join("data"));
        for (option, address) in [("--mqtt", mqtt), ("--api", api), ("--http", health), ("--link", link)] {
            command.args([option, &address.to_string()]);
        }
        command.envs(RETENTION);
        Self::start(vec![Launch { command, mqtt }], dir, |_| http::get(health, "/readyz").is_ok())
    }

    /// Starts a cluster of `control` control nodes and `edges` dedicated edges in `dir`.
    pub(super) fn cluster(
        program: &Path,
        script: &Path,
        control: u32,
        edges: u32,
        dir: &Path,
    ) -> Result<Self> {
        make(dir)?;
        let arguments = vec!["--cluster".to_owned(), dir.display().to_string()];
        let mut server = Self { processes: Vec::new(), dir: dir.to_owned(), arguments, nodes: Vec::new() };
        let mut script = Command::new(script);
        script.args(["up", "--anonymous", "--control", &control.to_string(), "--edges", &edges.to_string()]);
        script.arg("--dir").arg(dir);
        // An inherited token belongs to another cluster, but would be used for this one.
        script.env("CARILLON", program).envs(RETENTION).env_remove("CARILLON_TOKEN");
        let mut script = spawn(script, dir)?;
        let status = process::wait(&mut script, CLUSTER_START_LIMIT).context("start a cluster")?;
        if !status.success() {
            bail!("the cluster failed to start: {}", end_of_log(&log(dir)));
        }
        let text = fs::read_to_string(dir.join("cluster.json")).context("read cluster.json")?;
        let cluster: Cluster = serde_json::from_str(&text).context("parse cluster.json")?;
        server.nodes = cluster.nodes;
        Ok(server)
    }

    /// Starts all processes, and waits until `is_ready` holds for the MQTT address of each.
    pub(super) fn start(
        launches: Vec<Launch>,
        dir: &Path,
        is_ready: impl Fn(SocketAddr) -> bool,
    ) -> Result<Self> {
        make(dir)?;
        let mut server =
            Self { processes: Vec::new(), dir: dir.to_owned(), arguments: Vec::new(), nodes: Vec::new() };
        let addresses: Vec<_> = launches.iter().map(|launch| launch.mqtt).collect();
        for launch in launches {
            server.processes.push(spawn(launch.command, dir)?);
        }
        for (child, mqtt) in server.processes.iter_mut().zip(addresses) {
            process::wait_ready(child, START_LIMIT, || is_ready(mqtt))
                .with_context(|| format!("start the server: {}", end_of_log(&log(dir))))?;
            let told = ["--target", &mqtt.to_string(), "--server-pid", &child.id().to_string()];
            server.arguments.extend(told.map(str::to_owned));
        }
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.processes.iter_mut().for_each(process::stop);
        clear(&self.dir);
    }
}

/// Stops the cluster in `dir`, if one is running, and removes the directory.
pub(super) fn clear(dir: &Path) {
    // The script has its own time limits. Its own process group lets it finish after Ctrl-C.
    let mut script = Command::new(CLUSTER_SCRIPT);
    script.args(["down", "--dir"]).arg(dir).process_group(0);
    let _ = script.stdin(Stdio::null()).stdout(Stdio::null()).status();
    // A failure only leaves files in the output directory.
    let _ = fs::remove_dir_all(dir);
}

pub(super) fn make(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("make the directory {}", dir.display()))
}

/// Starts the command in its own process group, so that Ctrl-C reaches only this process, which stops the servers.
fn spawn(mut command: Command, dir: &Path) -> Result<Child> {
    let path = log(dir);
    let output = File::options()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("write {}", path.display()))?;
    let errors = output.try_clone()?;
    let name = command.get_program().display().to_string();
    let command = command.stdin(Stdio::null()).stdout(output).stderr(errors).process_group(0);
    command.spawn().with_context(|| format!("start {name}"))
}

fn log(dir: &Path) -> PathBuf {
    dir.join("log")
}

/// Returns the last lines of a log for an error message, because they often give the cause.
pub(super) fn end_of_log(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
    if end.is_empty() { "the process printed nothing".into() } else { format!("the process printed:\n{end}") }
}
