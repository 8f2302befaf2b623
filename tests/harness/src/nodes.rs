//! Test clusters. Concurrent tests share a cluster of three nodes with both roles and one dedicated edge. A test can
//! also start its own.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    ops::{Deref, DerefMut},
    path::PathBuf,
    process::{Command, Output},
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak},
    time::{Duration, Instant},
};

use crate::cluster::{Cluster, Listeners, Setup, find_binary};
use tokio::runtime::Runtime;

use crate::{
    V311,
    answer::{number, texts},
    build::Connect,
    client::Client,
    server::scratch,
    unique,
};

/// The id of the dedicated edge. Killing it causes no election.
pub const EDGE: u64 = 4;
const SETTLE_LIMIT: Duration = Duration::from_secs(30);

/// The nodes of a cluster. Dropping the last handle stops them.
#[derive(Debug)]
pub struct Nodes {
    runtime: Runtime,
    cluster: RwLock<Cluster>,
    addresses: Vec<(SocketAddr, SocketAddr)>,
    /// The API address of the last node, normally [`EDGE`], which forwards every call.
    api: SocketAddr,
    dir: PathBuf,
}

impl Drop for Nodes {
    fn drop(&mut self) {
        if std::env::var_os("CONFORMANCE_KEEP").is_none() {
            // This may fail while nodes are still writing. Any leftovers are in the temporary directory.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

/// Returns the shared cluster, and starts it if no other test holds a handle.
pub fn nodes() -> Arc<Nodes> {
    static SHARED: Mutex<Weak<Nodes>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
    shared.upgrade().unwrap_or_else(|| {
        let nodes = Arc::new(Nodes::start(Listeners { anonymous: true, websocket: false }));
        *shared = Arc::downgrade(&nodes);
        nodes
    })
}

impl Nodes {
    /// Starts a cluster that is not shared.
    pub fn start(listeners: Listeners) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let dir = scratch(&unique("cluster"));
        let cluster = runtime.block_on(Cluster::start_with(&dir, 3, 1, listeners)).expect("a cluster");
        Self::of(runtime, cluster, dir)
    }

    /// Like `start`, with more lines in the `[mqtt]` section of every node.
    pub fn start_with_mqtt(listeners: Listeners, lines: &str) -> Self {
        let runtime = Runtime::new().expect("a runtime");
        let dir = scratch(&unique("cluster"));
        let binary = find_binary().expect("the product");
        let setup = Setup { binary, control: 3, edges: 1, listeners, settings: "" };
        let mut cluster = runtime.block_on(Cluster::prepare(&dir, &setup)).expect("the cluster's files");
        for file in cluster.nodes.iter().map(|node| node.dir().join("carillon.toml")) {
            let config = fs::read_to_string(&file).expect("a config");
            fs::write(&file, config.replace("[mqtt]", &format!("[mqtt]\n{lines}"))).expect("write");
        }
        runtime.block_on(cluster.begin(&setup.binary)).expect("a cluster");
        Self::of(runtime, cluster, dir)
    }

    /// Wraps a running cluster. Its directory `dir` is deleted on drop.
    pub fn of(runtime: Runtime, cluster: Cluster, dir: PathBuf) -> Self {
        let here = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let addresses =
            cluster.nodes.iter().map(|node| (here(node.ports.mqtt), here(node.ports.ws))).collect();
        let api = here(cluster.nodes.last().expect("a node").ports.api);
        Self { runtime, cluster: RwLock::new(cluster), addresses, api, dir }
    }

    /// Returns the MQTT address of node `id`.
    pub fn mqtt(&self, id: u64) -> SocketAddr {
        self.addresses[id as usize - 1].0
    }

    /// Returns the WebSocket address of node `id`.
    pub fn ws(&self, id: u64) -> SocketAddr {
        self.addresses[id as usize - 1].1
    }

    /// Runs `carillon ARGUMENTS` as the administrator, asserts success, and returns the standard output.
    pub fn command(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "carillon {arguments:?}: {error}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Runs `carillon ARGUMENTS`, asserts failure, and returns the standard error.
    pub fn refused(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(!output.status.success(), "carillon {arguments:?} is not refused: {output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    }

    /// Runs `carillon ARGUMENTS` as the administrator, and returns its output and exit status.
    pub fn run(&self, arguments: &[&str]) -> Output {
        Command::new(find_binary().expect("the product"))
            .args(arguments)
            .env("CARILLON_API", self.api.to_string())
            .env("CARILLON_TOKEN", format!("@{}", self.dir.join("admin.token").display()))
            .env("CARILLON_CA", self.dir.join("certs/ca.pem"))
            .output()
            .expect("the product")
    }

    /// Registers a terminal with a unique id, and returns the id.
    pub fn registered(&self, kind: &str) -> String {
        let id = unique(kind);
        self.command(&["terminal", "register", &id]);
        id
    }

    /// Pushes to an audience with these options of `carillon push`, and returns the push id.
    pub fn push(&self, to: &str, options: &[&str]) -> u64 {
        number(&self.command(&[&["push", "--json", "--to", to][..], options].concat()), "push")
    }

    /// Sends a batch of pushes, one per line of JSON, and returns their ids.
    pub fn push_all(&self, lines: &str) -> Vec<u64> {
        let file = std::env::temp_dir().join(unique("pushes"));
        fs::write(&file, lines).expect("write");
        let answers = self.command(&["push", "--json", "--batch", file.to_str().expect("utf-8")]);
        fs::remove_file(file).expect("remove");
        answers.lines().map(|line| number(line, "push")).collect()
    }

    /// Returns the number of terminals for which a push is in `state`.
    pub fn count(&self, push: u64, state: &str) -> u64 {
        number(&self.command(&["status", "--json", &push.to_string()]), state)
    }

    /// Returns the terminals for which a push is in `state`.
    pub fn listed(&self, push: u64, state: &str) -> BTreeSet<String> {
        let answer = self.command(&["status", "--json", &push.to_string(), "--terminals", state]);
        texts(&answer, "terminals").into_iter().collect()
    }

    /// Takes a shared lock, which keeps other tests from killing or pausing nodes.
    pub fn steady(&self) -> RwLockReadGuard<'_, Cluster> {
        self.cluster.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes exclusive access to the cluster. Dropping the guard heals the cluster.
    pub fn alone(&self) -> Alone<'_> {
        let cluster = self.cluster.write().unwrap_or_else(PoisonError::into_inner);
        Alone { nodes: self, cluster }
    }
}

/// Exclusive access to a cluster, which allows a test to kill and pause nodes.
#[derive(Debug)]
pub struct Alone<'a> {
    nodes: &'a Nodes,
    cluster: RwLockWriteGuard<'a, Cluster>,
}

impl Alone<'_> {
    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, id: u64) {
        self.nodes.runtime.block_on(self.cluster.node(id).kill()).expect("kill");
    }

    /// Stops a node with SIGTERM, and waits until it has exited.
    pub fn stop(&mut self, id: u64) {
        self.nodes.runtime.block_on(self.cluster.node(id).stop()).expect("stop");
    }

    /// Starts a stopped node without waiting for it.
    pub fn begin(&mut self, id: u64) {
        let _inside = self.nodes.runtime.enter();
        self.cluster.node(id).start().expect("start");
    }

    /// Pauses a node with SIGSTOP.
    pub fn pause(&mut self, id: u64) {
        self.cluster.node(id).pause().expect("pause");
    }

    /// Starts or resumes all nodes, and waits until each is ready and no longer refuses CONNECT as unavailable.
    pub fn heal(&mut self) {
        // Spawning a process requires a tokio runtime context.
        let inside = self.nodes.runtime.enter();
        self.cluster.heal().expect("heal");
        drop(inside);
        self.nodes.runtime.block_on(self.cluster.wait_ready()).expect("ready");
        let deadline = Instant::now() + SETTLE_LIMIT;
        for (address, _) in &self.nodes.addresses {
            while Client::ask(*address, &Connect::new(V311, &unique("settled"))).1.reason == 3 {
                assert!(Instant::now() < deadline, "the server stays unavailable at {address}");
            }
        }
    }
}

impl Deref for Alone<'_> {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Alone<'_> {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Drop for Alone<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Ignore errors, because a second panic would hide the first. The next test detects a broken cluster.
            let inside = self.nodes.runtime.enter();
            let _ = self.cluster.heal();
            drop(inside);
            let _ = self.nodes.runtime.block_on(self.cluster.wait_ready());
        } else {
            self.heal();
        }
    }
}
