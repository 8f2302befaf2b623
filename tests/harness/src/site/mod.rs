//! The fixture of the end-to-end tests: a running cluster, its command line and its terminals.
//!
//! Every method blocks, and panics if it fails. An asynchronous test needs `#[tokio::test(flavor = "multi_thread")]`.

mod cli;
mod nodes;
mod shared;

use std::{env, fs, ops::Deref, path::PathBuf, sync::LazyLock, thread};

use cluster_proto::Level;
use tokio::{runtime::Runtime, task::block_in_place};

pub use self::{
    cli::{Arguments, Cli, assert_refused, printed},
    shared::{EDGE, Exclusive, dev},
};
use crate::{
    back_end::bearer,
    build::Connect,
    client::Client,
    cluster::{Cluster, Listeners, Node, Setup, find_binary},
    eventually,
    http::{Request, Response},
    packet::Connack,
    unique, wait_for,
};

/// A cluster in a temporary directory. It dereferences to the administrator's [`Cli`], which calls the last node.
///
/// Dropping it kills the nodes. A cluster's directory is kept if the test has failed, or if `CONFORMANCE_KEEP` is set.
#[derive(Debug)]
pub struct Site {
    /// The nodes' files and processes.
    pub cluster: Cluster,
    cli: Cli,
}

/// The options of a [`Site`].
#[derive(Debug)]
#[must_use]
pub struct Builder<'a>(Setup<'a>);

impl<'a> Builder<'a> {
    /// Admits terminals without credentials.
    pub fn anonymous(mut self) -> Self {
        self.0.listeners.anonymous = true;
        self
    }

    /// Gives every node a WebSocket listener.
    pub fn websocket(mut self) -> Self {
        self.0.listeners.websocket = true;
        self
    }

    /// Appends TOML sections to every node's config.
    pub fn settings(self, settings: &'a str) -> Self {
        Self(Setup { settings, ..self.0 })
    }

    /// Runs the nodes with another program. The command line remains the program under test.
    pub fn program(self, binary: PathBuf) -> Self {
        Self(Setup { binary, ..self.0 })
    }

    /// Writes the nodes' files, which the test can edit before [`Site::begin`].
    pub fn prepare(self) -> Site {
        let cluster = block_on(Cluster::prepare(&new_dir(), &self.0)).expect("the cluster's files");
        let mut site = Site { cli: Cli::of_cluster(cluster.dir()), cluster };
        site.call(site.cluster.nodes.len() as u64);
        site
    }

    /// Starts and bootstraps the cluster.
    pub fn start(self) -> Site {
        let mut site = self.prepare();
        site.begin();
        site
    }
}

impl Site {
    /// Describes a cluster of `control` nodes with both roles, followed by `edges` dedicated edges. Ids count from 1.
    pub fn with(control: u64, edges: u64) -> Builder<'static> {
        let binary = find_binary().expect("the product");
        Builder(Setup { binary, control, edges, listeners: Listeners::default(), settings: "" })
    }

    /// Starts such a cluster with the default options.
    pub fn start(control: u64, edges: u64) -> Self {
        Self::with(control, edges).start()
    }

    /// Starts `carillon dev --anonymous` as node 1, with these environment variables.
    pub fn start_dev(environment: &'static [(&'static str, &'static str)]) -> Self {
        Self::start_dev_with(|node| node.environment = environment)
    }

    /// Like [`Self::start_dev`], but lets `prepare` change the node before its start.
    pub fn start_dev_with(prepare: impl FnOnce(&mut Node)) -> Self {
        let cluster = block_on(async { Cluster::prepare_dev(&new_dir()) }).expect("a directory");
        let mut site = Self { cli: Cli::of_dev(cluster.dir(), &cluster.nodes[0].data_dir()), cluster };
        site.call(1);
        prepare(site.cluster.node(1));
        site.heal();
        let token = site.node(1).data_dir().join("admin.token");
        eventually("the administrator's token is written", || {
            site.cluster.admin_token = fs::read_to_string(&token).unwrap_or_default().trim().to_owned();
            !site.cluster.admin_token.is_empty()
        });
        site
    }

    /// Starts and bootstraps a prepared cluster, and waits until all nodes are ready.
    pub fn begin(&mut self) {
        let binary = self.cluster.binary().to_owned();
        block_on(self.cluster.begin(&binary)).expect("a cluster");
    }

    /// Waits until the cluster has all features. On a busy machine, that happens only after the bootstrap.
    pub fn wait_for_level(&self) {
        eventually("the cluster has the newest level", || {
            let status =
                serde_json::from_slice::<serde_json::Value>(&self.run("cluster status --json").stdout);
            status.is_ok_and(|status| status["level"] == Level::NEWEST.number())
        });
    }

    /// Returns the administrator's command line at node `id`.
    pub fn at(&self, id: u64) -> Cli {
        Cli { api: self.api(id).to_string(), ..self.cli.clone() }
    }

    /// Sends all further commands to node `id`.
    pub fn call(&mut self, id: u64) {
        self.cli = self.at(id);
    }

    /// Sends all further commands to the first node that responds.
    pub fn call_any(&mut self) {
        let addresses: Vec<_> = self.cluster.nodes.iter().map(|node| self.api(node.id).to_string()).collect();
        self.cli.api = addresses.join(",");
    }

    /// Returns the administrator's token.
    pub fn token(&self) -> &str {
        &self.cluster.admin_token
    }

    /// Sends a request to the API of node `id`, with the administrator's token unless the request has another.
    pub fn request(&self, id: u64, request: Request) -> Response {
        let has_token = request.header("authorization").is_some();
        let request = if has_token { request } else { request.with_token(self.token()) };
        let ca = Some(&self.cluster.ca[..]).filter(|ca| !ca.is_empty());
        request.send_blocking(self.api(id), ca).expect("a response")
    }

    /// Returns a gRPC request with the administrator's token.
    pub fn grpc_request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("authorization", bearer(&self.cluster).expect("a token"));
        request
    }

    /// Connects a terminal to node `id`, which must accept it at once.
    pub fn connect(&self, id: u64, connect: &Connect) -> Client {
        Client::open_with(self.mqtt(id), connect).0
    }

    /// Connects a terminal to node `id`, and retries until it is accepted.
    pub fn open(&self, id: u64, connect: &Connect) -> Client {
        self.open_session(id, connect).0
    }

    /// Like [`Self::open`], and also returns the CONNACK.
    pub fn open_session(&self, id: u64, connect: &Connect) -> (Client, Connack) {
        wait_for("the terminal is accepted", || {
            Some(Client::ask(self.mqtt(id), connect)).filter(|(_, connack)| connack.reason == 0)
        })
    }

    /// Returns the reason code with which node `id` responds to a CONNECT.
    pub fn connack(&self, id: u64, connect: &Connect) -> u8 {
        Client::ask(self.mqtt(id), connect).1.reason
    }

    /// Stops every node, and asserts that none has panicked and that all exit successfully.
    pub fn finish(mut self) {
        assert_eq!(self.cluster.panics().expect("the logs"), [""; 0]);
        (1..=self.cluster.nodes.len() as u64).for_each(|id| self.stop(id));
    }
}

impl Deref for Site {
    type Target = Cli;

    fn deref(&self) -> &Cli {
        &self.cli
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.cluster.nodes.iter_mut().for_each(|node| drop(node.start_kill()));
        if thread::panicking() && self.cluster.ca.is_empty() {
            eprintln!("the log of carillon dev:\n{}", self.node(1).log().unwrap_or_default());
        } else if thread::panicking() || env::var_os("CONFORMANCE_KEEP").is_some() {
            eprintln!("the nodes' logs and data are in {}", self.dir.display());
        } else {
            // This may fail while killed nodes are still writing. Any leftovers are in the temporary directory.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

/// Runs a future on the runtime that owns the processes of all sites.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("a runtime"));
    block_in_place(|| RUNTIME.block_on(future))
}

fn new_dir() -> PathBuf {
    let dir = env::temp_dir().join(unique("carillon-test"));
    // An earlier process with the same id may have left the directory behind.
    let _ = fs::remove_dir_all(&dir);
    dir
}
