//! A cluster of real processes with its own certificates, ports and directories.

mod disk_usage;
mod guard;
mod joined;
mod node;
mod operator;
mod ports;

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tokio::process::{Child, Command};

use crate::network::{Network, Switch};
pub use node::{Listeners, Node};
pub use operator::wait_until;
pub use ports::Ports;

/// How long a started node may take to become live.
const LIVE_LIMIT: Duration = Duration::from_secs(30);
/// How long a node may take to become ready after the last node was started or resumed.
pub const READY_LIMIT: Duration = Duration::from_secs(60);

/// The initial configuration of a cluster.
#[derive(Clone, Debug)]
pub struct Setup<'a> {
    /// The program that all nodes run, and that bootstraps the cluster.
    pub binary: PathBuf,
    /// The number of control nodes, which also serve terminals.
    pub control: u64,
    /// The number of nodes with only the edge role.
    pub edges: u64,
    /// The ways in which terminals can connect.
    pub listeners: Listeners,
    /// Additional TOML settings for every node, in sections that its config does not have yet.
    pub settings: &'a str,
}

/// The nodes under test. Dropping it kills them.
#[derive(Debug)]
pub struct Cluster {
    /// The nodes in service. Ids count from 1: first the control nodes, then the edges, then nodes added later.
    pub nodes: Vec<Node>,
    /// Machines for control nodes that are not members. They do not run, and have no data.
    pub spares: Vec<Node>,
    /// The node on which the cluster was bootstrapped, or last restored or recovered.
    pub founder: u64,
    /// An API token with all scopes.
    pub admin_token: String,
    /// The token with which a chaos run pushes instead of `admin_token`, once it has been issued.
    pub send_token: Option<String>,
    /// The CA certificate, as PEM.
    pub ca: Vec<u8>,
    /// The simulated network between the nodes, if there is one.
    pub network: Option<Network>,
    binary: PathBuf,
    dir: PathBuf,
    _guard: Child,
}

impl Cluster {
    /// Starts `control` nodes with both roles and `edges` more, bootstraps the cluster, and waits until all are ready.
    pub async fn start(dir: &Path, control: u64, edges: u64) -> Result<Self> {
        Self::start_with(dir, control, edges, Listeners::default()).await
    }

    /// Like `start`, with other listeners for terminals.
    pub async fn start_with(dir: &Path, control: u64, edges: u64, listeners: Listeners) -> Result<Self> {
        Self::start_tuned(dir, control, edges, listeners, "").await
    }

    /// Like `start_with`, with additional TOML settings in sections that a node's config does not have yet.
    pub async fn start_tuned(
        dir: &Path,
        control: u64,
        edges: u64,
        listeners: Listeners,
        settings: &str,
    ) -> Result<Self> {
        let binary = find_binary()?;
        Self::start_from(dir, &Setup { binary, control, edges, listeners, settings }).await
    }

    /// Creates the certificates, configs and directories, but starts no node.
    pub async fn prepare(dir: &Path, setup: &Setup<'_>) -> Result<Self> {
        Self::prepare_in(dir, setup, None).await
    }

    /// Like `prepare`, but places the nodes in `network` if one is given.
    pub async fn prepare_in(dir: &Path, setup: &Setup<'_>, network: Option<Network>) -> Result<Self> {
        fs::create_dir_all(dir)?;
        let dir = dir.canonicalize()?;
        let nodes = write_files(&dir, setup, network.as_ref()).await?;
        let ca = fs::read(dir.join("certs/ca.pem"))?;
        let guard = guard::watch(&dir, false)?;
        Ok(Self { ca, network, ..Self::new(nodes, setup.binary.clone(), dir, guard) })
    }

    /// Prepares one node that runs `carillon dev --anonymous`, whose API has no TLS.
    pub(crate) fn prepare_dev(dir: &Path) -> Result<Self> {
        let binary = find_binary()?;
        let mut node = Node::new(1, true, &binary, dir)?;
        node.is_dev = true;
        // The node may be in a static, which is never dropped.
        let guard = guard::watch(dir, env::var_os("CONFORMANCE_KEEP").is_none())?;
        Ok(Self::new(vec![node], binary, dir.to_owned(), guard))
    }

    fn new(nodes: Vec<Node>, binary: PathBuf, dir: PathBuf, guard: Child) -> Self {
        let (spares, ca, admin_token) = Default::default();
        Self {
            nodes,
            spares,
            founder: 1,
            admin_token,
            send_token: None,
            ca,
            network: None,
            binary,
            dir,
            _guard: guard,
        }
    }

    /// Prepares, starts and bootstraps a cluster, and waits until all nodes are ready.
    pub async fn start_from(dir: &Path, setup: &Setup<'_>) -> Result<Self> {
        let mut cluster = Self::prepare(dir, setup).await?;
        cluster.begin(&setup.binary).await?;
        Ok(cluster)
    }

    /// Starts and bootstraps the prepared cluster, and waits until all nodes are ready.
    pub async fn begin(&mut self, binary: &Path) -> Result<()> {
        self.nodes.iter_mut().try_for_each(Node::start)?;
        self.wait_all("/livez", LIVE_LIMIT).await?;
        self.bootstrap(binary).await?;
        self.wait_ready().await
    }

    /// Adds a control node to the running cluster, and returns its id once it is a voter.
    pub async fn add_control(&mut self, setup: &Setup<'_>) -> Result<u64> {
        let id = self.start_control(setup).await?;
        self.make_member(&setup.binary, id).await?;
        Ok(id)
    }

    /// Starts another control node, which is not a member yet, and returns its id.
    pub async fn start_control(&mut self, setup: &Setup<'_>) -> Result<u64> {
        let mut node = self.prepare_control(setup).await?;
        let id = node.id;
        node.start()?;
        node.wait_live().await?;
        self.nodes.push(node);
        Ok(id)
    }

    /// Creates the files of a control node with the next id. No other node has it among its seeds.
    async fn prepare_control(&self, setup: &Setup<'_>) -> Result<Node> {
        let id = self.machines().count() as u64 + 1;
        let mut node = new_node(id, true, &setup.binary, &self.dir, self.network.as_ref())?;
        node.is_seed = false;
        node.unreleased_config = self.machines().find_map(|other| other.unreleased_config.clone());
        node.environment = self.machines().map(|other| other.environment).next().unwrap_or_default();
        if let Some((_, pem)) = self.machines().find_map(|other| other.mqtt_tls.clone()) {
            node.mqtt_tls = Some((Ports::allocate()?.mqtt, pem));
        }
        write_node_files(&node, &Addresses::of(self.machines()), &self.authority(), setup).await?;
        if self.nodes.iter().any(|node| node.machine().is_ok()) {
            node.ensure_machine()?;
        }
        Ok(node)
    }

    /// Adds a started control node to the cluster, and promotes it to voter once it has caught up.
    pub async fn make_member(&self, binary: &Path, id: u64) -> Result<()> {
        let node = self.nodes.iter().find(|node| node.id == id).context("no such node")?;
        self.operate(binary, &["add", "--node", &node.described()]).await?;
        self.operate(binary, &["promote", &id.to_string()]).await
    }

    /// Runs `carillon cluster ARGUMENTS` as the administrator.
    pub async fn operate(&self, binary: &Path, arguments: &[&str]) -> Result<()> {
        let mut command = Command::new(binary);
        command.arg("cluster").args(arguments).args(["--api", &api_of(&self.nodes[0])]);
        command.arg("--ca").arg(self.dir.join("certs/ca.pem")).args(["--token", &self.admin_token]);
        run(command).await.map(drop)
    }

    /// Returns the switch of the simulated network.
    pub fn switch(&self) -> Result<&Switch> {
        Ok(self.network.as_ref().context("the nodes have no network of their own")?.switch())
    }

    /// Returns the node with this id. Panics if it is not in service.
    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).expect("the node is in service")
    }

    /// Starts every stopped node, and resumes every paused one.
    pub fn heal(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.check_alive()?;
            node.resume()?;
            if !node.is_running() {
                node.start()?;
            }
        }
        Ok(())
    }

    /// Waits until every node reports that it is ready.
    pub async fn wait_ready(&mut self) -> Result<()> {
        self.wait_all("/readyz", READY_LIMIT).await
    }

    /// Stops every node, and fails unless all exit successfully.
    pub async fn stop(mut self) -> Result<()> {
        for node in &mut self.nodes {
            node.stop().await?;
        }
        Ok(())
    }

    /// Returns the lines of all nodes' logs that report a panic.
    pub fn panics(&self) -> Result<Vec<String>> {
        let mut found = Vec::new();
        for node in self.machines().filter(|node| node.log_path().exists()) {
            let log = node.log()?;
            let panics = log.lines().filter(|line| line.contains("panicked at"));
            found.extend(panics.map(|line| format!("node {}: {line}", node.id)));
        }
        Ok(found)
    }

    async fn wait_all(&mut self, path: &str, limit: Duration) -> Result<()> {
        for node in &mut self.nodes {
            node.wait_for(path, limit).await?;
        }
        Ok(())
    }

    async fn bootstrap(&mut self, binary: &Path) -> Result<()> {
        // A node is live before its API listens.
        self.nodes[0].wait_listening(LIVE_LIMIT).await?;
        let certs = self.dir.join("certs");
        let token = self.dir.join("admin.token");
        let mut command = Command::new(binary);
        command.args(["cluster", "init", "--api", &api_of(&self.nodes[0])]);
        command.arg("--ca").arg(certs.join("ca.pem"));
        command.arg("--cert").arg(certs.join("operator.pem")).arg("--key").arg(certs.join("operator.key"));
        for node in self.nodes.iter().filter(|node| node.control) {
            command.args(["--node", &node.described()]);
        }
        command.arg("--token-out").arg(&token);
        // Clock faults jump by up to 300 days. The first release has no such option, and needs none.
        let help = Command::new(binary).args(["cluster", "init", "--help"]).output().await?;
        if String::from_utf8_lossy(&help.stdout).contains("--token-ttl") {
            command.args(["--token-ttl", "366d"]);
        }
        run(command).await?;
        self.admin_token = fs::read_to_string(&token)?.trim().to_owned();
        Ok(())
    }
}

fn api_of(node: &Node) -> String {
    node.at(node.ports.api).to_string()
}

/// The link and API addresses of the control nodes.
struct Addresses {
    seeds: Vec<String>,
    control_api: Vec<String>,
}

impl Addresses {
    fn of<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Self {
        let control = nodes.into_iter().filter(|node| node.control);
        let (seeds, control_api) =
            control.map(|node| (node.at(node.ports.link).to_string(), api_of(node))).unzip();
        Self { seeds, control_api }
    }

    fn configure(&self, node: &Node, certs: &Path, setup: &Setup<'_>) -> Result<()> {
        node.write_config(certs, &self.seeds, &self.control_api, setup.listeners)?;
        node.add_config(setup.settings)
    }
}

async fn write_files(dir: &Path, setup: &Setup<'_>, network: Option<&Network>) -> Result<Vec<Node>> {
    let binary = &setup.binary;
    let certs = dir.join("certs");
    certificate(binary, "authority", &[], &certs).await?;
    certificate(binary, "operator", &["--ca", &certs.to_string_lossy()], &certs).await?;
    let nodes: Vec<Node> = (1..=setup.control + setup.edges)
        .map(|id| new_node(id, id <= setup.control, binary, dir, network))
        .collect::<Result<_>>()?;
    let addresses = Addresses::of(&nodes);
    for node in &nodes {
        write_node_files(node, &addresses, &certs, setup).await?;
    }
    Ok(nodes)
}

fn new_node(id: u64, control: bool, binary: &Path, dir: &Path, network: Option<&Network>) -> Result<Node> {
    let mut node = Node::new(id, control, binary, dir)?;
    if let Some(network) = network {
        node.set_place(network.join(id)?);
    }
    Ok(node)
}

/// Writes a node's certificate and config.
async fn write_node_files(node: &Node, addresses: &Addresses, certs: &Path, setup: &Setup<'_>) -> Result<()> {
    certify(&setup.binary, node, certs).await?;
    addresses.configure(node, certs, setup)
}

async fn certify(binary: &Path, node: &Node, certs: &Path) -> Result<()> {
    let roles = if node.control { "control,edge" } else { "edge" };
    let id = node.id.to_string();
    let arguments = ["--ca", &certs.to_string_lossy(), "--id", &id, "--roles", roles];
    certificate(binary, "node", &arguments, &node.certs()).await
}

async fn certificate(binary: &Path, kind: &str, arguments: &[&str], out: &Path) -> Result<()> {
    let mut command = Command::new(binary);
    command.args(["certs", kind]).args(arguments).arg("--out").arg(out);
    run(command).await.map(drop)
}

/// Runs a command that must succeed, and returns its standard output.
async fn run(mut command: Command) -> Result<String> {
    let output = command.kill_on_drop(true).output().await.with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns the path in `CARILLON`, or else the binary that was built beside this program.
pub fn find_binary() -> Result<PathBuf> {
    if let Some(path) = env::var_os("CARILLON") {
        return Ok(path.into());
    }
    let beside = Some(crate::released::profile_directory()?.join("carillon")).filter(|path| path.is_file());
    beside.context("no carillon binary beside this program: build it (`make build`), or set CARILLON to one")
}
