//! `carillon setup` and `carillon join`, with the configuration that they write.

mod acme;
mod bad_input;
mod edge_settings;
mod hosts;
mod interruptions;
mod issuers;
mod members;
mod rehearsal;
mod restore;
mod retention;
mod retirement;
mod s3;
mod settings;
mod three_machines;

use harness::back_end::until;
use harness::cluster::{Node, READY_LIMIT, find_binary, wait_until};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

/// The directories of a test's machines.
struct Machines(TempDir);

/// The address and token of a printed join command.
struct Invitation(Value);

impl Machines {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Returns a machine on which nothing is set up.
    fn machine(&self, number: u64) -> Node {
        Node::new(number, true, &find_binary().unwrap(), self.0.path()).unwrap()
    }

    /// Sets up and starts the first node of a cluster.
    async fn first_node(&self) -> (Node, Invitation) {
        let mut node = self.machine(1);
        let invitation = Invitation(node.install(&["setup"]).await.unwrap());
        start(&mut node).await;
        (node, invitation)
    }
}

impl Invitation {
    async fn create(node: &Node, options: &str) -> Self {
        Self(json(node, &format!("join-token create {options}")).await)
    }

    fn token(&self) -> &str {
        self.0["token"].as_str().unwrap()
    }

    fn address(&self) -> &str {
        self.0["address"].as_str().unwrap()
    }

    fn join(&self) -> [&str; 3] {
        ["join", self.address(), self.token()]
    }
}

async fn start(node: &mut Node) {
    node.start().unwrap();
    node.wait_for("/readyz", READY_LIMIT).await.unwrap();
}

/// Runs a command with nothing but the machine's context.
async fn json(node: &Node, line: &str) -> Value {
    let arguments: Vec<_> = line.split_whitespace().chain(["--json"]).collect();
    serde_json::from_str(&printed(node.cli(&arguments)).await).unwrap()
}

/// Returns the text of `doctor`'s finding with this code.
async fn finding(node: &Node, code: &str) -> Option<String> {
    let output = node.cli(&["doctor", "--json"]).output().await.unwrap();
    let diagnosis: Value = serde_json::from_slice(&output.stdout).unwrap();
    let found = diagnosis["findings"].as_array()?.iter().find(|finding| finding["code"] == code)?;
    found["what"].as_str().map(str::to_owned)
}

async fn wait_for_finding(node: &Node, code: &str) -> String {
    wait_until(code, READY_LIMIT, async || Ok(finding(node, code).await)).await.unwrap()
}

async fn printed(mut command: Command) -> String {
    let output = command.output().await.unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns all output of a command, whatever its exit status.
async fn output(node: &Node, line: &str) -> String {
    let output = node.cli(&line.split_whitespace().collect::<Vec<_>>()).output().await.unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

async fn wait_for_voters(node: &Node, count: usize) {
    let voters =
        async || json(node, "cluster status").await.to_string().matches(r#""member":"voter""#).count();
    until(&format!("{count} voters"), async || voters().await == count).await;
}

async fn wait_for_level(node: &Node) {
    until("the cluster has level 9", async || {
        json(node, "cluster status").await["level"].as_u64() >= Some(9)
    })
    .await;
}
