//! One node of a test cluster: its files, and its process while it runs.

use std::{
    fs,
    io::Write as _,
    net::{Ipv4Addr, SocketAddrV4},
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use rand::rngs::StdRng;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    net::TcpStream,
    process::{Child, Command},
    time::{sleep, timeout},
};

use super::{LIVE_LIMIT, READY_LIMIT, ports::Ports, run};
use crate::{
    http::{Request, Response},
    machine::{Loss, Machine, Trouble},
    network::Place,
};

const POLL: Duration = Duration::from_millis(20);
/// A node that has not exited this long after SIGTERM is killed, and `stop` fails.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// TLS settings with which certificates are renewed every 20 seconds.
const RENEWAL: &str = "renew = true\nlifetime = \"1m\"\n";

/// A node of the cluster under test.
#[derive(Debug)]
pub struct Node {
    /// The node id, from 1.
    pub id: u64,
    /// Whether the node has the control role. All nodes serve terminals.
    pub control: bool,
    /// Whether all configs list this node as a seed, so that the others find it without a leader's help.
    pub is_seed: bool,
    /// Whether its certificates come from `carillon setup` or `carillon join`, and are renewed automatically.
    pub renews: bool,
    /// The ports of the node's listeners.
    pub ports: Ports,
    /// Config sections that released programs would refuse. They are present only for the program under test.
    pub unreleased_config: Option<String>,
    /// Environment variables for the process. They can also add settings to a section that the config already has.
    pub environment: &'static [(&'static str, &'static str)],
    /// The most bytes of the process's data segment. Not for a node with its own network namespace.
    pub data_limit: Option<u64>,
    /// The port of a listener for MQTT over TLS, and the file with its certificate and key.
    pub mqtt_tls: Option<(u16, PathBuf)>,
    /// Whether the node runs `carillon dev --anonymous`, which needs no config.
    pub(super) is_dev: bool,
    binary: PathBuf,
    dir: PathBuf,
    process: Option<Child>,
    paused: bool,
    /// The simulated machine. Without one, the node uses the real disk and clocks.
    machine: Option<Machine>,
    /// The node's network namespace. Without one, the node shares that of this process.
    place: Option<Place>,
    /// Whether an injected fault may make the node exit, in which case it is restarted once.
    may_end: bool,
}

/// The ways in which terminals can connect, besides MQTT over TCP with a credential.
#[derive(Clone, Copy, Debug, Default)]
pub struct Listeners {
    /// Whether terminals may connect without credentials.
    pub anonymous: bool,
    /// Whether there is a WebSocket listener.
    pub websocket: bool,
}

impl Node {
    /// Creates a node that does not run yet. It has no config until [`Node::write_config`] is called.
    pub fn new(id: u64, control: bool, binary: &Path, root: &Path) -> Result<Self> {
        let dir = root.join(format!("node-{id}"));
        fs::create_dir_all(dir.join("data"))?;
        let ports = Ports::allocate()?;
        Ok(Self {
            id,
            control,
            is_seed: control,
            renews: false,
            ports,
            unreleased_config: None,
            environment: &[],
            data_limit: None,
            mqtt_tls: None,
            is_dev: false,
            binary: binary.to_owned(),
            dir,
            process: None,
            paused: false,
            machine: None,
            place: None,
            may_end: false,
        })
    }

    /// Assigns a network namespace. Call this before writing the config.
    pub(super) fn set_place(&mut self, place: Place) {
        self.place = Some(place);
    }

    /// Returns the node's network namespace, if it has its own.
    pub fn place(&self) -> Option<&Place> {
        self.place.as_ref()
    }

    /// Returns the IP address of the node's listeners.
    pub fn host(&self) -> Ipv4Addr {
        self.place.as_ref().map_or(Ipv4Addr::LOCALHOST, |place| place.address)
    }

    /// Returns the node's socket address with `port`.
    pub fn at(&self, port: u16) -> SocketAddrV4 {
        SocketAddrV4::new(self.host(), port)
    }

    /// Returns `127.0.0.1:port`.
    pub fn address(port: u16) -> String {
        format!("127.0.0.1:{port}")
    }

    /// Returns the path of the log, which holds the node's output across all restarts.
    pub fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// The text of [`Node::log_path`].
    pub fn log(&self) -> Result<String> {
        Ok(String::from_utf8_lossy(&fs::read(self.log_path())?).into_owned())
    }

    /// Returns the node's description for the `--node` option of `carillon cluster`.
    pub fn described(&self) -> String {
        let Ports { link, api, mqtt, .. } = self.ports;
        let [link, api, mqtt] = [link, api, mqtt].map(|port| self.at(port));
        format!("id={},link={link},api={api},mqtt={mqtt}", self.id)
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Returns the directory with the node's certificate and key.
    pub fn certs(&self) -> PathBuf {
        self.dir.join(if self.renews { "tls" } else { "certs" })
    }

    /// Returns the directory with all of the node's files.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns `carillon ARGUMENTS` on its machine, with that machine's contexts.
    pub fn cli(&self, arguments: &[&str]) -> Command {
        let mut command = self.program();
        command.args(arguments).env("CARILLON_CONTEXTS", self.dir.join("contexts.toml"));
        command.envs(self.machine.iter().flat_map(Machine::environment)).kill_on_drop(true);
        command
    }

    /// Returns `setup` or `join ADDR TOKEN`, completed with its host, ports, directory and role.
    pub fn installer(&self, arguments: &[&str]) -> Command {
        let mut command = self.cli(arguments);
        command.args(["--host", &self.host().to_string(), "--base-port", &self.ports.api.to_string()]);
        command.arg("--dir").arg(&self.dir).args((!self.control).then_some("--edge"));
        command
    }

    /// Runs [`Node::installer`], adopts the id that the node gets, and returns the JSON result.
    pub async fn install(&mut self, arguments: &[&str]) -> Result<serde_json::Value> {
        let mut command = self.installer(arguments);
        command.arg("--json");
        let result: serde_json::Value = serde_json::from_str(&run(command).await?)?;
        self.machine.iter_mut().try_for_each(Machine::sync)?;
        self.id = result["node"].as_u64().context("the result has no node id")?;
        self.renews = true;
        Ok(result)
    }

    /// Writes the node's config. `certs` is the directory of the CA. `seeds` and `control_api` are the link and gRPC
    /// addresses of control nodes.
    pub fn write_config(
        &self,
        certs: &Path,
        seeds: &[String],
        control_api: &[String],
        listeners: Listeners,
    ) -> Result<()> {
        let (id, host, Ports { mqtt, ws, api, http, link }) = (self.id, self.host(), self.ports);
        let anonymous = listeners.anonymous;
        let ws = if listeners.websocket { format!("ws_address = \"{host}:{ws}\"") } else { String::new() };
        let roles = if self.control { r#"["control", "edge"]"# } else { r#"["edge"]"# };
        let dir = self.dir.display();
        let own = self.certs();
        let (certs, renewal) = if self.renews { (own.as_path(), RENEWAL) } else { (certs, "") };
        let (certs, own) = (certs.display(), own.display());
        let text = format!(
            r#"[node]
id = {id}
roles = {roles}
data_dir = "{dir}/data"

[cluster]
seeds = {seeds:?}
control_api = {control_api:?}

[link]
address = "{host}:{link}"

[api]
address = "{host}:{api}"

[http]
address = "{host}:{http}"

[mqtt]
address = "{host}:{mqtt}"
anonymous = {anonymous}
{ws}

[tls]
ca = "{certs}/ca.pem"
cert = "{own}/node.pem"
key = "{own}/node.key"
{renewal}"#
        );
        fs::write(self.dir.join("carillon.toml"), text).context("write a node's config")
    }

    /// Appends sections to the config.
    pub fn add_config(&self, text: &str) -> Result<()> {
        let mut file = fs::OpenOptions::new().append(true).open(self.dir.join("carillon.toml"))?;
        writeln!(file, "{text}").context("write a node's config")
    }

    /// Undoes [`Node::add_config`].
    pub fn remove_config(&self, text: &str) -> Result<()> {
        self.edit_config(text, "")
    }

    /// Replaces text in the config.
    pub fn edit_config(&self, old: &str, new: &str) -> Result<()> {
        let path = self.dir.join("carillon.toml");
        fs::write(&path, fs::read_to_string(&path)?.replace(old, new)).context("write a node's config")
    }

    /// Adds lines to a section of the config, and the section if it is missing.
    pub fn configure(&self, section: &str, lines: &str) -> Result<()> {
        let header = format!("[{section}]\n");
        if !fs::read_to_string(self.dir.join("carillon.toml"))?.contains(&header) {
            self.add_config(&format!("\n{header}"))?;
        }
        self.edit_config(&header, &format!("{header}{lines}\n"))
    }

    /// Gives the node a simulated machine, whose disk and clock faults apply from its next start.
    pub fn ensure_machine(&mut self) -> Result<&Machine> {
        if self.machine.is_none() {
            self.machine = Some(Machine::new(&self.dir)?);
        }
        self.machine()
    }

    /// Returns the node's simulated machine. Fails if it has none.
    pub fn machine(&self) -> Result<&Machine> {
        self.machine.as_ref().with_context(|| format!("node {} has no simulated machine", self.id))
    }

    /// Shifts only this node's wall clock by `by_s` seconds. See `ensure_machine` for when that takes effect.
    pub fn shift_clock(&mut self, by_s: i64) -> Result<()> {
        self.ensure_machine()?.set(Trouble::WallClock, by_s * 1_000_000_000)
    }

    /// Kills the node, and may discard data that it had not synced. See [`Machine::lose_power`].
    pub async fn lose_power(&mut self, rng: &mut StdRng) -> Result<Loss> {
        self.kill().await?;
        let machine = self.machine.as_mut().context("the node has no simulated machine")?;
        machine.lose_power(rng)
    }

    /// Kills the node and deletes its data.
    pub async fn empty(&mut self) -> Result<()> {
        self.kill().await?;
        fs::remove_dir_all(self.data_dir())?;
        fs::create_dir(self.data_dir())?;
        self.machine.iter_mut().try_for_each(Machine::sync)
    }

    /// Runs `carillon ARGUMENTS --config FILE --json` on the node's machine. The node must be stopped.
    pub async fn command(&mut self, arguments: &[&str]) -> Result<serde_json::Value> {
        let mut command = self.program();
        command.args(arguments).arg("--config").arg(self.dir.join("carillon.toml")).arg("--json");
        let printed = run(command).await?;
        self.machine.iter_mut().try_for_each(Machine::sync)?;
        serde_json::from_str(&printed).with_context(|| format!("carillon {arguments:?} printed {printed:?}"))
    }

    /// Returns a command that runs the node's binary in the node's network namespace.
    fn program(&self) -> Command {
        // The allocator reserves its arenas at the start, so a limit that is set later would be exceeded already.
        if let Some(limit) = self.data_limit {
            let mut command = Command::new("prlimit");
            command.arg(format!("--data={limit}")).arg(&self.binary);
            return command;
        }
        let here = || std::process::Command::new(&self.binary);
        self.place.as_ref().map_or_else(here, |place| place.command(&self.binary)).into()
    }

    /// See [`Machine::tidy`].
    pub fn tidy(&mut self) -> Result<()> {
        self.machine.iter_mut().try_for_each(Machine::tidy)
    }

    /// Allows the node to exit once because of an injected fault. `check_alive` then restarts it.
    pub fn may_end(&mut self) {
        self.may_end = true;
    }

    /// Undoes `may_end`, so that any exit is a failure again.
    pub fn must_stay(&mut self) {
        self.may_end = false;
    }

    /// Sets the binary that the node runs from its next start.
    pub fn set_binary(&mut self, binary: &Path) {
        binary.clone_into(&mut self.binary);
    }

    /// Starts the process. Use [`Node::wait_for`] to wait until the node is ready.
    pub fn start(&mut self) -> Result<()> {
        if self.process.is_some() {
            bail!("node {} is running", self.id);
        }
        if let Some(sections) = &self.unreleased_config {
            self.remove_config(sections)?;
            if self.binary == super::find_binary()? {
                self.add_config(sections)?;
            }
        }
        self.machine.iter_mut().try_for_each(Machine::prepare)?;
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log_path())?;
        let tls = self.mqtt_tls.iter().flat_map(|(port, pem)| {
            let (address, pem) = (self.at(*port).to_string(), pem.display().to_string());
            [
                ("CARILLON_MQTT__TLS_ADDRESS", address),
                ("CARILLON_MQTT__TLS_CERT", pem.clone()),
                ("CARILLON_MQTT__TLS_KEY", pem),
            ]
        });
        let child = self
            .server()
            .envs(self.machine.iter().flat_map(Machine::environment))
            .envs(self.environment.iter().copied())
            .envs(tls)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("start {}", self.binary.display()))?;
        fs::write(self.dir.join("pid"), child.id().context("the process is gone")?.to_string())?;
        (self.process, self.paused) = (Some(child), false);
        Ok(())
    }

    /// Returns the command that runs the node.
    fn server(&self) -> Command {
        let mut command = self.program();
        if !self.is_dev {
            command.args(["node", "--config"]).arg(self.dir.join("carillon.toml"));
            return command;
        }
        command.args(["dev", "--anonymous", "--log-level", "info", "--data-dir"]).arg(self.data_dir());
        let Ports { mqtt, ws, api, http, link } = self.ports;
        for (flag, port) in
            [("--mqtt", mqtt), ("--ws", ws), ("--api", api), ("--http", http), ("--link", link)]
        {
            command.args([flag, &Self::address(port)]);
        }
        command.env("CARILLON_CONTEXTS", self.dir.join("contexts.toml"));
        command
    }

    /// Returns the id of the process.
    pub fn pid(&self) -> Result<u32> {
        self.process.as_ref().and_then(Child::id).context("the process is gone")
    }

    /// Returns the CPU time of the process, including threads that have exited, in steps of 10 ms.
    pub fn cpu(&self) -> Result<Duration> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.pid()?))?;
        let ticks = stat.rsplit(") ").next().unwrap_or_default().split(' ').skip(11).take(2);
        Ok(Duration::from_millis(10 * ticks.map(str::parse::<u64>).sum::<Result<u64, _>>()?))
    }

    /// Returns whether the node has been started and is not paused.
    pub fn is_running(&self) -> bool {
        self.process.is_some() && !self.paused
    }

    /// Returns the exit status if the process has exited on its own.
    pub fn ended_by_itself(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.try_wait().ok().flatten()
    }

    /// Fails if the process has exited on its own, unless `may_end` allowed that, in which case it is restarted.
    pub fn check_alive(&mut self) -> Result<()> {
        let Some(status) = self.ended_by_itself() else { return Ok(()) };
        if !std::mem::take(&mut self.may_end) {
            bail!("node {} exited unexpectedly ({status}); its log: {}", self.id, self.log_path().display());
        }
        self.process = None;
        self.start()
    }

    /// Waits until the process exits on its own.
    pub async fn wait_end(&mut self, limit: Duration) -> Result<ExitStatus> {
        let mut child = self.process.take().with_context(|| format!("node {} is not running", self.id))?;
        let ended = timeout(limit, child.wait()).await;
        Ok(ended.with_context(|| format!("node {} is still running after {limit:?}", self.id))??)
    }

    /// Sends SIGKILL without waiting.
    pub fn start_kill(&mut self) -> Result<()> {
        self.process.iter_mut().try_for_each(Child::start_kill).context("kill a node")
    }

    /// Sends SIGKILL, and waits until the process has exited.
    pub async fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.process.take() {
            child.kill().await?;
        }
        Ok(())
    }

    /// Sends SIGTERM, and fails unless the process exits successfully and in time.
    pub async fn stop(&mut self) -> Result<()> {
        let Some(mut child) = self.process.take() else { return Ok(()) };
        signal(&child, Signal::TERM)?;
        match timeout(STOP_LIMIT, child.wait()).await {
            Ok(status) if status.as_ref().is_ok_and(ExitStatus::success) => Ok(()),
            Ok(status) => bail!("node {} was asked to stop and exited with {status:?}", self.id),
            Err(_) => {
                child.kill().await?;
                bail!("node {} did not stop within {STOP_LIMIT:?}", self.id)
            }
        }
    }

    /// Stops and starts the node, and waits until it is ready.
    pub async fn restart(&mut self) -> Result<()> {
        self.stop().await?;
        self.start()?;
        self.wait_for("/readyz", READY_LIMIT).await
    }

    /// Sends SIGHUP.
    pub fn hang_up(&self) -> Result<()> {
        self.process.iter().try_for_each(|child| signal(child, Signal::HUP))
    }

    /// Sends SIGSTOP.
    pub fn pause(&mut self) -> Result<()> {
        if let Some(child) = &self.process {
            signal(child, Signal::STOP)?;
            self.paused = true;
        }
        Ok(())
    }

    /// Sends SIGCONT.
    pub fn resume(&mut self) -> Result<()> {
        if let Some(child) = &self.process {
            signal(child, Signal::CONT)?;
            self.paused = false;
        }
        Ok(())
    }

    /// Waits until the node is live and its API accepts connections.
    pub async fn wait_live(&mut self) -> Result<()> {
        self.wait_for("/livez", LIVE_LIMIT).await?;
        self.wait_listening(LIVE_LIMIT).await
    }

    /// Waits until the node's API accepts connections.
    pub async fn wait_listening(&self, limit: Duration) -> Result<()> {
        let deadline = Instant::now() + limit;
        while TcpStream::connect(self.at(self.ports.api)).await.is_err() {
            if Instant::now() > deadline {
                bail!("the API of node {} is not listening after {limit:?}", self.id);
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Returns the body of the response for `path`.
    pub async fn page(&self, path: &str) -> Result<String> {
        Ok(self.get(path).await?.text())
    }

    /// Returns whether `/readyz` responds with 200.
    pub async fn is_ready(&self) -> bool {
        self.get("/readyz").await.is_ok_and(|response| response.status() == 200)
    }

    /// Sends a GET request to the health listener.
    pub async fn get(&self, path: &str) -> Result<Response> {
        // The client's state would make every caller's future large.
        Box::pin(Request::new(&format!("GET {path}")).send(self.at(self.ports.http), None)).await
    }

    /// Returns the value of a series (a name with its labels) in `/metrics`, or 0 if it is absent.
    pub async fn metric(&self, series: &str) -> Result<f64> {
        let page = self.page("/metrics").await?;
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        value.map_or(Ok(0.0), |value| value.trim().parse().context("a metric's value is not a number"))
    }

    /// Waits until `path` (`/livez`, `/readyz`) responds with 200.
    pub async fn wait_for(&mut self, path: &str, limit: Duration) -> Result<()> {
        let deadline = Instant::now() + limit;
        let mut last = String::from("no answer");
        while Instant::now() < deadline {
            self.check_alive()?;
            match timeout(Duration::from_secs(2), self.get(path)).await {
                Ok(Ok(response)) if response.status() == 200 => return Ok(()),
                Ok(Ok(response)) => last = format!("{response:?}"),
                Ok(Err(error)) => last = error.to_string(),
                Err(_) => "no response within 2 s".clone_into(&mut last),
            }
            sleep(POLL).await;
        }
        bail!("node {} did not respond to {path} within {limit:?}: {last}", self.id)
    }
}

fn signal(child: &Child, signal: Signal) -> Result<()> {
    // A child that was not waited for keeps its pid, so this cannot hit another process.
    let pid =
        child.id().and_then(|pid| Pid::from_raw(pid.try_into().ok()?)).context("the process is gone")?;
    kill_process(pid, signal).context("signal a node")
}
