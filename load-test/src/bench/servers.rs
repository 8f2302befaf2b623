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

/// A server must serve within this.
const START_LIMIT: Duration = Duration::from_secs(60);
/// And a cluster within this: its script waits for each node.
const CLUSTER_START_LIMIT: Duration = Duration::from_secs(180);

/// Starts and stops clusters, in a checkout.
pub(super) const CLUSTER_SCRIPT: &str = "scripts/cluster.sh";
/// Short, so that a measurement includes the cost of purging, as a cluster's steady state does.
const RETENTION: [(&str, &str); 1] = [("CARILLON_PUSH__RETENTION", "2s")];

/// The end of a log that an error shows.
const LOG_LINES: usize = 15;

/// A broker that runs. Dropping it stops it and removes its data.
#[derive(Debug)]
pub(super) struct Server {
    /// None where a script started them.
    processes: Vec<Child>,
    dir: PathBuf,
    /// How the harness is told of it.
    pub(super) arguments: Vec<String>,
    /// Of a cluster of Carillon.
    pub(super) nodes: Vec<Node>,
}

/// What is read of `cluster.json`.
#[derive(Deserialize)]
struct Cluster {
    nodes: Vec<Node>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Node {
    pub(super) pid: u32,
    /// Where it tells its metrics.
    pub(super) http: SocketAddr,
}

/// A process of a broker that is yet to be started.
#[derive(Debug)]
pub(super) struct Launch {
    pub(super) command: Command,
    pub(super) mqtt: SocketAddr,
}

impl Server {
    /// `carillon dev`, in `dir`.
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

    /// A cluster of so many control nodes, and edges that are no control nodes, in `dir`.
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
        // The token of another cluster would be taken for that of this one.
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

    /// Starts all, and waits until each `is_ready` at its address.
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

/// Ends the cluster in `dir`, if one runs there, and removes everything.
pub(super) fn clear(dir: &Path) {
    // It has bounds of its own, and goes on when this process is told to stop.
    let mut script = Command::new(CLUSTER_SCRIPT);
    script.args(["down", "--dir"]).arg(dir).process_group(0);
    let _ = script.stdin(Stdio::null()).stdout(Stdio::null()).status();
    // What is left lies where the results are.
    let _ = fs::remove_dir_all(dir);
}

pub(super) fn make(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).with_context(|| format!("make the directory {}", dir.display()))
}

/// In a process group of its own: Ctrl-C reaches this process alone, which then stops the others in order.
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

/// For an error: why it is one often stands there.
pub(super) fn end_of_log(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
    if end.is_empty() { "the process printed nothing".into() } else { format!("the process printed:\n{end}") }
}
