//! Tests operator errors and machine failures in a control group of real processes: silent, removed and duplicate nodes,
//! wrong clocks, full disks and mixed-up data directories. `CARILLON` names another program to test.

mod clocks;
mod disks;
mod silent;
mod space;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process,
};

use harness::{
    back_end::{LIMIT, until},
    cluster::{Cluster, Listeners, Node, find_binary},
};
use tokio::{process::Command, time::timeout};

const IS_LEADER: &str = "carillon_raft_is_leader";

fn directory(name: &str) -> PathBuf {
    env::temp_dir().join(format!("carillon-{name}-{}", process::id()))
}

/// Another process with the id and certificate of `first`, as after a copied configuration.
fn twin_of(first: &Node, control: &Node, dir: &Path) -> Node {
    let twin = Node::new(first.id, first.control, &find_binary().unwrap(), &dir.join("twin")).unwrap();
    fs::create_dir_all(twin.certs()).unwrap();
    for file in ["node.pem", "node.key"] {
        fs::copy(first.certs().join(file), twin.certs().join(file)).unwrap();
    }
    let (seeds, api) = ([Node::address(control.ports.link)], [Node::address(control.ports.api)]);
    twin.write_config(&dir.join("certs"), &seeds, &api, Listeners::default()).unwrap();
    twin
}

/// In the place of whatever is there.
fn copy(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).unwrap();
    }
    assert!(process::Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

fn described(node: &Node) -> String {
    format!("id={},link={},api={}", node.id, node.at(node.ports.link), node.at(node.ports.api))
}

/// `carillon cluster ARGUMENTS` of an operator at this node: its exit status, and all that it says.
async fn operate(dir: &Path, at: &Node, arguments: &[&str]) -> (i32, String) {
    as_operator(dir, at, &[&["cluster"], arguments].concat()).await
}

/// The same of any command.
async fn as_operator(dir: &Path, at: &Node, arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(find_binary().unwrap());
    command.current_dir(dir.join("certs")).kill_on_drop(true).args(arguments);
    command.args([
        "--api",
        &Node::address(at.ports.api),
        "--ca",
        "ca.pem",
        "--cert",
        "operator.pem",
        "--key",
        "operator.key",
    ]);
    let output = timeout(LIMIT, command.output()).await.expect("it ends").unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Waits until it gives this reason.
async fn is_unready(node: &Node, why: &str) {
    until(why, async || {
        node.get("/readyz").await.is_ok_and(|page| page.status() == 503 && page.text().contains(why))
    })
    .await;
}

async fn end(cluster: Cluster, dir: PathBuf) {
    assert_eq!(cluster.panics().unwrap(), [""; 0]);
    cluster.stop().await.unwrap();
    fs::remove_dir_all(dir).unwrap();
}
