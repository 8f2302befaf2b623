//! `carillon doctor`, `log-level` and `trace`, contexts and progress, against real processes.

mod bundle;
mod contexts;
mod doctor;
mod log_level;
mod other_cluster;
mod outage;
mod progress;
mod trace;

use std::{
    path::PathBuf,
    process::{Command, Output},
};

use harness::{
    cluster::{Cluster, Listeners, Node, Setup, find_binary},
    server::scratch,
    unique,
};
use serde_json::Value;
use tokio::runtime::Runtime;

/// A cluster of a test's own.
struct Site {
    cluster: Cluster,
    runtime: Runtime,
    dir: PathBuf,
}

impl Site {
    /// No node runs yet.
    fn prepare(control: u64, edges: u64) -> Self {
        let (runtime, dir) = (Runtime::new().expect("a runtime"), scratch(&unique("diagnosis")));
        let listeners = Listeners { anonymous: false, websocket: true };
        let setup =
            Setup { binary: find_binary().expect("the product"), control, edges, listeners, settings: "" };
        let cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).expect("a cluster");
        Self { cluster, runtime, dir }
    }

    fn start(control: u64, edges: u64) -> Self {
        let mut site = Self::prepare(control, edges);
        site.begin();
        site
    }

    fn begin(&mut self) {
        self.runtime.block_on(self.cluster.begin(&find_binary().expect("the product"))).expect("founded");
    }

    fn node(&self, id: u64) -> &Node {
        &self.cluster.nodes[id as usize - 1]
    }

    fn kill(&mut self, id: u64) {
        self.runtime.block_on(self.cluster.node(id).kill()).expect("kill");
    }

    fn api(&self, id: u64) -> String {
        Node::address(self.node(id).ports.api)
    }

    /// `carillon LINE` at the API of one node, as the administrator.
    fn command(&self, at: u64, line: &str) -> Command {
        let mut command = Command::new(find_binary().expect("the product"));
        command.args(line.split(' ')).env("CARILLON_API", self.api(at));
        command
            .env("CARILLON_TOKEN", &self.cluster.admin_token)
            .env("CARILLON_CA", self.dir.join("certs/ca.pem"));
        command
    }

    fn run(&self, at: u64, line: &str) -> Output {
        self.command(at, line).output().expect("the product")
    }

    /// What a command that succeeds prints for machines.
    fn json(&self, at: u64, line: &str) -> Value {
        let output = self.run(at, &format!("{line} --json"));
        assert!(output.status.success(), "carillon {line}: {output:?}");
        serde_json::from_slice(&output.stdout).expect("JSON")
    }

    /// What a command that is refused complains about.
    fn refused(&self, at: u64, line: &str) -> String {
        let output = self.run(at, line);
        assert_eq!(output.status.code(), Some(1), "carillon {line}: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// The token in what a command prints.
    fn token(&self, line: &str) -> String {
        let answer = self.json(1, line).to_string();
        let (_, rest) = answer.split_once("\"token\":\"").expect("a token");
        rest.split('"').next().expect("a string").to_owned()
    }

    fn leader(&self, asked: u64) -> u64 {
        self.json(asked, "cluster status")["leader"].as_u64().expect("a leader")
    }

    fn log(&self, id: u64) -> String {
        String::from_utf8_lossy(&std::fs::read(self.node(id).log_path()).expect("a log")).into_owned()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // Processes that are being killed may still write; what is left lies in the temporary directory.
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}
