//! Locates the broker, from the options or from the file that `scripts/cluster.sh` writes.

use std::{
    env, fs,
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;

use crate::{
    args::{CarillonArgs, Carrier, Common},
    push_api::Access,
};

/// The default data directory of `carillon dev`, which holds its admin token.
const DEV_DATA_DIR: &str = "carillon-data";
const DEV_TOKEN: &str = "admin.token";

#[derive(Debug)]
pub(crate) struct Site {
    /// The broker's name in the results.
    pub(crate) name: String,
    pub(crate) addresses: Vec<SocketAddr>,
    /// The broker's process ids; empty if they are unknown or the broker is remote.
    pub(crate) pids: Vec<u32>,
    /// The CA certificate, as a PEM file.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) api: Option<Access>,
    /// Empty unless `--cluster` is given.
    pub(crate) nodes: Vec<Node>,
}

/// The contents of `cluster.json`.
#[derive(Debug, Deserialize)]
struct Cluster {
    nodes: Vec<Node>,
    ca: PathBuf,
    admin_token: PathBuf,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Node {
    pub(crate) id: u64,
    pub(super) pid: u32,
    roles: Vec<String>,
    mqtt: String,
    mqtts: String,
    ws: String,
    wss: String,
    pub(crate) api: String,
    #[serde(default)]
    pub(crate) http: String,
    #[serde(default)]
    pub(crate) link: String,
    log: PathBuf,
}

impl Site {
    pub(crate) fn find(common: &Common) -> Result<Self> {
        let mut site = match &common.carillon.cluster {
            Some(dir) => Self::of_cluster(dir, common.broker.transport)?,
            None => Self::as_typed(common)?,
        };
        if let Some(name) = &common.broker.name {
            site.name.clone_from(name);
        }
        Ok(site)
    }

    fn as_typed(common: &Common) -> Result<Self> {
        let broker = &common.broker;
        let carillon = &common.carillon;
        let api = api(carillon)?;
        Ok(Self {
            name: if api.is_some() { "Carillon".to_owned() } else { broker.target.join(",") },
            addresses: resolve(&broker.target)?,
            pids: broker.server_pid.clone(),
            ca: carillon.ca.clone(),
            api,
            nodes: Vec::new(),
        })
    }

    pub(crate) fn of_cluster(dir: &Path, carrier: Carrier) -> Result<Self> {
        let path = dir.join("cluster.json");
        let text = carillon_text::read(&path).with_context(|| {
            format!(
                "read {}; `scripts/cluster.sh up --dir {}` starts a cluster",
                path.display(),
                dir.display()
            )
        })?;
        let cluster: Cluster =
            serde_json::from_str(&text).with_context(|| format!("understand {}", path.display()))?;
        let addresses: Vec<String> =
            doors(&cluster.nodes).into_iter().map(|node| node.address(carrier).to_owned()).collect();
        let api = Access {
            addresses: cluster.nodes.iter().map(|node| node.api.clone()).collect(),
            token: Some(read_token(&cluster.admin_token)?),
            ca: Some(cluster.ca.clone()),
        };
        Ok(Self {
            name: "Carillon".to_owned(),
            addresses: resolve(&addresses)?,
            pids: cluster.nodes.iter().map(|node| node.pid).collect(),
            ca: Some(cluster.ca),
            api: Some(api),
            nodes: cluster.nodes,
        })
    }
}

impl Node {
    pub(crate) fn is_control(&self) -> bool {
        self.roles.iter().any(|role| role == "control")
    }

    /// Returns whether the process id still belongs to this node, since ids are reused.
    fn is_running(&self) -> bool {
        let command = fs::read(format!("/proc/{}/cmdline", self.pid)).unwrap_or_default();
        let dir = self.log.parent().map(|dir| dir.display().to_string()).unwrap_or_default();
        String::from_utf8_lossy(&command).contains(&format!("{dir}/carillon.toml"))
    }

    pub(crate) fn kill(&self) -> Result<()> {
        let id = self.id;
        ensure!(
            self.is_running(),
            "the process that --cluster lists for node {id} is not running; restart the cluster"
        );
        let pid = Pid::from_raw(self.pid as i32).context("the node has no valid process id")?;
        kill_process(pid, Signal::KILL).with_context(|| format!("kill node {id}"))
    }

    fn address(&self, carrier: Carrier) -> &str {
        match carrier {
            Carrier::Tcp => &self.mqtt,
            Carrier::Tls => &self.mqtts,
            Carrier::Ws => &self.ws,
            Carrier::Wss => &self.wss,
        }
    }
}

/// Returns the nodes that terminals connect to: the dedicated edges, or all nodes if there are none.
fn doors(nodes: &[Node]) -> Vec<&Node> {
    let edges: Vec<_> = nodes.iter().filter(|node| !node.is_control()).collect();
    if edges.is_empty() { nodes.iter().collect() } else { edges }
}

pub(super) fn addresses(nodes: &[Node], carrier: Carrier) -> Result<Vec<SocketAddr>> {
    resolve(&nodes.iter().map(|node| node.address(carrier).to_owned()).collect::<Vec<_>>())
}

fn resolve(targets: &[String]) -> Result<Vec<SocketAddr>> {
    let mut addresses = Vec::new();
    for target in targets {
        let mut found = target.to_socket_addrs().with_context(|| {
            format!("resolve {target:?}; --target takes HOST:PORT, such as 127.0.0.1:1883")
        })?;
        // One address per name, because a broker that listens on only one IP family would refuse half of the clients.
        addresses.extend(found.next());
    }
    if addresses.is_empty() {
        bail!("--target resolves to no address");
    }
    Ok(addresses)
}

fn api(args: &CarillonArgs) -> Result<Option<Access>> {
    // An empty environment variable counts as unset.
    let addresses: Vec<_> = args.api.iter().map(|address| address.trim().to_owned()).collect();
    if addresses.iter().all(String::is_empty) {
        return Ok(None);
    }
    let token = match args.token.as_deref().filter(|token| !token.is_empty()) {
        Some(token) => match token.strip_prefix('@') {
            Some(path) => Some(read_token(Path::new(path))?),
            None => Some(token.trim().to_owned()),
        },
        None => dev_token(&addresses)?,
    };
    Ok(Some(Access { addresses, token, ca: args.ca.clone() }))
}

/// Returns the admin token of `carillon dev`, but only for local addresses, so that it never leaves this machine.
fn dev_token(addresses: &[String]) -> Result<Option<String>> {
    if !addresses.iter().all(|address| is_this_machine(address)) {
        return Ok(None);
    }
    let dir = env::var_os("CARILLON_DATA_DIR").map_or_else(|| PathBuf::from(DEV_DATA_DIR), PathBuf::from);
    let path = dir.join(DEV_TOKEN);
    if path.exists() { read_token(&path).map(Some) } else { Ok(None) }
}

fn is_this_machine(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn read_token(path: &Path) -> Result<String> {
    let text = carillon_text::read(path).with_context(|| format!("read the token in {}", path.display()))?;
    Ok(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, roles: &[&str]) -> Node {
        let address = |port: u64| format!("127.0.0.1:{}", port + id);
        Node {
            id,
            pid: 1,
            roles: roles.iter().map(|role| (*role).to_owned()).collect(),
            mqtt: address(100),
            mqtts: address(200),
            ws: address(300),
            wss: address(400),
            api: address(500),
            http: String::new(),
            link: String::new(),
            log: "/none/log".into(),
        }
    }

    #[test]
    fn terminals_keep_away_from_control_nodes_where_they_can() {
        let ids = |nodes: &[Node]| doors(nodes).iter().map(|node| node.id).collect::<Vec<_>>();
        let control = [node(1, &["control", "edge"]), node(2, &["control", "edge"])];
        assert_eq!(ids(&control), [1, 2]);
        let [one, two] = control;
        assert_eq!(ids(&[one, two, node(3, &["edge"])]), [3]);
    }

    #[test]
    fn a_process_that_was_given_the_pid_of_a_node_is_not_taken_for_it() {
        let mut other = node(1, &["edge"]);
        other.pid = std::process::id();
        assert!(!other.is_running());
    }
}
