//! Nodes behind nginx, and nodes that call other servers through tinyproxy.

mod egress;
mod nginx;
mod terminals;

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use harness::{
    answer,
    cluster::{Cluster, Listeners, Ports, Setup, find_binary},
    eventually,
    nodes::Nodes,
    server::scratch,
    unique,
};
use serde_json::Value;
use tokio::runtime::Runtime;

const CONTROL: u64 = 1;
const EDGE: u64 = 2;

/// A node with both roles, and an edge.
struct Site {
    nodes: Nodes,
    dir: PathBuf,
}

impl Site {
    /// `edit` gets the id and the configuration of each node, and returns the configuration to use.
    fn start(edit: impl Fn(u64, String) -> String) -> Self {
        let (runtime, dir) = (Runtime::new().unwrap(), scratch(&unique("proxies")));
        let listeners = Listeners { anonymous: false, websocket: true };
        let setup = Setup { binary: find_binary().unwrap(), control: 1, edges: 1, listeners, settings: "" };
        let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).unwrap();
        for id in [CONTROL, EDGE] {
            let file = cluster.node(id).dir().join("carillon.toml");
            fs::write(&file, edit(id, fs::read_to_string(&file).unwrap())).unwrap();
        }
        runtime.block_on(cluster.begin(&setup.binary)).unwrap();
        let site = Self { nodes: Nodes::of(runtime, cluster, dir.clone()), dir };
        eventually("the cluster has level 9", || site.json("cluster status")["level"].as_u64() >= Some(9));
        site
    }

    fn text(&self, line: &str) -> String {
        self.nodes.command(&line.split(' ').collect::<Vec<_>>())
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{line} --json"))).unwrap()
    }

    /// Returns both outputs of a command that may fail.
    fn output(&self, line: &str) -> String {
        let output = self.nodes.run(&line.split(' ').collect::<Vec<_>>());
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// Registers a terminal, and returns its credential.
    fn credential(&self, id: &str) -> String {
        answer::text(&self.text(&format!("terminal credential {id} --json")), "token")
    }

    /// Writes a file, and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        fs::write(self.dir.join(name), text).unwrap();
        self.dir.join(name).display().to_string()
    }
}

/// A server's process, which is killed when this is dropped.
struct Server(Child);

impl Server {
    fn start(program: &str, arguments: &[&str], address: SocketAddr) -> Self {
        let mut command = Command::new(program);
        command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap()));
        let child = command.args(arguments).stdin(Stdio::null()).spawn();
        let server = Self(child.unwrap_or_else(|error| panic!("{program}: {error}; run scripts/setup.sh")));
        eventually("the server listens", || TcpStream::connect(address).is_ok());
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn free_address() -> SocketAddr {
    ([127, 0, 0, 1], Ports::allocate().unwrap().http).into()
}

/// Adds lines to a section that the configuration has.
fn with(config: &str, section: &str, lines: &str) -> String {
    config.replace(&format!("[{section}]\n"), &format!("[{section}]\n{lines}\n"))
}

/// Returns curl with the arguments that every test needs.
fn curl() -> Command {
    let mut command = Command::new("curl");
    command.args(["-sS", "--noproxy", "*", "--max-time", "60"]);
    command
}

/// Runs curl, and returns the response with its head.
fn response(curl: &mut Command) -> String {
    let output = curl.arg("-i").output().expect("curl");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn status(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or_default()
}
